"""Simulates error rates of stars, contrasts, ratios and the gate, from curves to the verdict.

    python -m benchmarks.whole_studies

Unlike `benchmarks.few_seeds`, each study also goes through the conditions and the rule for collapses.
"""

import argparse
from collections.abc import Callable, Mapping, Sequence

import numpy as np

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.study import StudyCell, build_imported_study
from minrl.analysis.statistics.means import ALPHA, Array
from minrl.core.text_table import TextTable
from minrl.extras.gate.requirements import GateOutcome, Requirement, evaluate_requirements

SEEDS = (3, 5)
BATCH = 50
STEPS = np.arange(10, 101, 10)
SD, MARGIN = 0.02, 0.06  # of a run's level, and of the gate
HARD = [0.9] + [0.5] * 3 + [0.15] * 8 + [0.0] * 18  # 12%, as on AIME
EVEN = [0.4] * 30  # 40%, with the most noise
CurveArrays = Mapping[str, Array]  # [seeds, steps] by variant
StudySampler = Callable[[np.random.Generator, int], CurveArrays]
StudyEvent = Callable[[Comparisons, list[str]], bool]  # for the variants of one study


def draw_accuracy_curves(rng: np.random.Generator, seeds: int, gain: float = 0.0, sd: float = SD) -> Array:
    """A rising curve for each seed, evaluated on 400 problems."""
    levels = 0.3 + 0.003 * STEPS + gain + rng.normal(0, sd, (seeds, 1))
    return np.asarray(rng.binomial(400, levels) / 400)


def make_two_variant_sampler(gain: float) -> StudySampler:
    return lambda rng, seeds: {"a": draw_accuracy_curves(rng, seeds, gain), "b": draw_accuracy_curves(rng, seeds)}


def draw_four_variants(rng: np.random.Generator, seeds: int) -> CurveArrays:
    """The variants of a side share most of their noise, and one varies three times as much."""
    shared = rng.normal(0, 2 * SD, (2, seeds, 1))
    spreads = {"a": 3 * SD, "b": SD, "c": SD, "d": SD}
    sides = {"a": 0, "b": 0, "c": 1, "d": 1}
    return {name: draw_accuracy_curves(rng, seeds, sd=sd) + shared[sides[name]] for name, sd in spreads.items()}


def make_skewed_kl_sampler(mean: float) -> StudySampler:
    """KL whose logarithm varies by 0.8 in one variant, and by 0.2 in the other. mean: of the first logarithm."""
    logs = {"a": (mean, 0.8), "b": (0.0, 0.2)}
    return lambda rng, seeds: {
        name: np.exp(rng.normal(*mean_and_sd, (seeds, 1))) * STEPS / 500 for name, mean_and_sd in logs.items()
    }


def make_30_problem_sampler(evaluations: int, chances: Sequence[float]) -> StudySampler:
    """Two equal variants that do not learn, with one response to each problem. chances: of solving each."""

    def draw(rng: np.random.Generator, seeds: int) -> CurveArrays:
        return {name: (rng.random((seeds, evaluations, 30)) < chances).mean(axis=2).round(4) for name in "ab"}

    return draw


def add_random_collapses(variant_chance: float, baseline_chance: float, draw: StudySampler) -> StudySampler:
    """With these chances, a run of each side solves nothing in its last three evaluations."""

    def with_collapses(rng: np.random.Generator, seeds: int) -> CurveArrays:
        curves = draw(rng, seeds)
        for side, chance in zip(curves.values(), (variant_chance, baseline_chance), strict=True):
            side[rng.random(seeds) < chance, -3:] = 0.0
        return curves

    return with_collapses


def draw_with_one_collapse(rng: np.random.Generator, seeds: int) -> CurveArrays:
    curves = make_30_problem_sampler(11, EVEN)(rng, seeds)
    curves["a"][0, -3:] = 0.0
    return curves


def make_significance_event(metric: str) -> StudyEvent:
    """The event that the first half of the variants differs significantly from the second half."""
    return lambda runs, variants: (
        runs.difference(tuple(variants[: len(variants) // 2]), tuple(variants[len(variants) // 2 :]), metric).p < ALPHA
    )


def kl_interval_excludes_zero(runs: Comparisons, variants: list[str]) -> bool:
    difference = runs.difference(variants[0], variants[1], "kl")
    return difference.low * difference.high > 0


def make_gate_event(answer: GateOutcome) -> StudyEvent:
    return lambda runs, variants: (
        evaluate_requirements(runs, variants[0], variants[1], [Requirement("accuracy", True, -MARGIN)])[0].answer
        is answer
    )


def gate_does_not_fail(runs: Comparisons, variants: list[str]) -> bool:
    return not make_gate_event(GateOutcome.opposite)(runs, variants)


ROWS: Mapping[str, tuple[StudySampler, str, StudyEvent]] = {
    "star, equal variants": (make_two_variant_sampler(0), "accuracy", make_significance_event("accuracy")),
    "star of a contrast, equal sides": (draw_four_variants, "accuracy", make_significance_event("accuracy")),
    "star of skewed KL as a ratio, equal geometric means": (
        make_skewed_kl_sampler(0),
        "kl",
        make_significance_event("kl"),
    ),
    "interval of skewed KL in nats excludes 0, equal means": (
        make_skewed_kl_sampler((0.2**2 - 0.8**2) / 2),
        "kl",
        kl_interval_excludes_zero,
    ),
    "gate passes, loss at the margin": (
        make_two_variant_sampler(-MARGIN),
        "accuracy",
        make_gate_event(GateOutcome.shown),
    ),
    "gate fails, no loss": (make_two_variant_sampler(0), "accuracy", make_gate_event(GateOutcome.opposite)),
    "gate fails, no loss, 30 hard problems, 11 evaluations": (
        make_30_problem_sampler(11, HARD),
        "accuracy",
        make_gate_event(GateOutcome.opposite),
    ),
    "gate fails, no loss, 30 even problems, 11 evaluations": (
        make_30_problem_sampler(11, EVEN),
        "accuracy",
        make_gate_event(GateOutcome.opposite),
    ),
    "gate fails, no loss, 30 even problems, 6 evaluations": (
        make_30_problem_sampler(6, EVEN),
        "accuracy",
        make_gate_event(GateOutcome.opposite),
    ),
    "gate fails, no loss, 30 even problems, 1 evaluation": (
        make_30_problem_sampler(1, EVEN),
        "accuracy",
        make_gate_event(GateOutcome.opposite),
    ),
    "gate misses a collapse to 0, 30 even problems": (draw_with_one_collapse, "accuracy", gate_does_not_fail),
    "gate fails, 1 in 10 runs of both sides collapses": (
        add_random_collapses(0.1, 0.1, make_two_variant_sampler(0)),
        "accuracy",
        make_gate_event(GateOutcome.opposite),
    ),
}


def simulate_events(row: str, rng: np.random.Generator, seeds: int) -> list[bool]:
    """Whether the row's event occurs in each of `BATCH` studies.

    The studies are read together because that is faster. No pair depends on other runs.
    """
    draw, metric, event = ROWS[row]
    studies = [{f"{name}{index}": curves for name, curves in draw(rng, seeds).items()} for index in range(BATCH)]
    cells = [
        StudyCell(LoggedRun(name, "", {}, {metric: (10 * np.arange(1, len(curve) + 1), curve)}), name, seed, {})
        for study in studies
        for name, curves in study.items()
        for seed, curve in enumerate(curves)
    ]
    runs = Comparisons([build_imported_study("simulated", cells, (), {}, {}).runs()], checks=False)
    return [event(runs, list(study)) for study in studies]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--studies", type=int, default=2000, help="for each cell")
    studies, rows = parser.parse_args().studies, []
    for number, name in enumerate(ROWS):
        generators = {seeds: np.random.default_rng([number, seeds]) for seeds in SEEDS}
        rates = [
            np.mean([simulate_events(name, rng, seeds) for _ in range(max(1, studies // BATCH))])
            for seeds, rng in generators.items()
        ]
        rows.append([name, *(f"{rate:.1%}" for rate in rates)])
    print(TextTable(["Wrong result", *(f"{seeds} seeds" for seeds in SEEDS)], rows, "lr").markdown())


if __name__ == "__main__":
    main()
