"""Simulates the error rate and the power of each method of `minrl compare`, and of its gate, with 2 to 10 seeds.

    python -m benchmarks.few_seeds

Each study goes through the functions that the command calls after it has read the runs. Units are standard deviations
of one baseline run.
"""

import argparse
import itertools
from collections.abc import Callable, Iterator, Mapping
from functools import cache
from pathlib import Path

import numpy as np
import pandas as pd

from minrl.analysis.compare.advice import advise_on_difference
from minrl.analysis.compare.comparing import Comparison
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference, build_difference
from minrl.analysis.compare.estimator import UnitSample, UnpairedSamples
from minrl.analysis.compare.over_problems import ProblemIntervalEstimator
from minrl.analysis.compare.ranking import apply_holm_correction
from minrl.analysis.compare.request import ComparisonRequest, HypothesisKind
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.analysis.runs.source import open_sources
from minrl.analysis.statistics.means import MIN_UNITS, Array, estimate_mean
from minrl.core.text_table import TextTable
from minrl.extras.gate.requirements import GateOutcome, Requirement, decide_requirement

SEEDS = (2, 3, 5, 10)
EFFECT = 3.0  # the difference behind each power, and the margin of the gate
FORECAST_EFFECT = 1.3  # the difference behind forecasts: 2 points if runs vary by 1.5
COLLAPSE = 25.0  # 0.5 if runs vary by 0.02
FINAL = ENDPOINTS["final_score"]
ScoreSampler = Callable[[np.random.Generator, int], Array]


@cache
def load_archived_runs(name: str) -> Runs:
    return open_sources([str(BUILT_IN_ARCHIVES_DIR / name)], Path("runs"), None, ALL_KEYS)[0]


@cache
def load_real_residuals() -> Array:
    """Final accuracies of SmolLM2 and of the toy task around the means of their variant and base model, scaled to 1."""
    scaled_residuals = []
    for runs in map(load_archived_runs, ("word_problems.zip", "tuned.zip:ranking_tuned")):
        table = (
            runs.runs[["point", "model.base_seed"]]
            .assign(value=RunHistories(runs).measure(FINAL).to_numpy())
            .dropna(subset="value")
        )
        for name in ("point", "model.base_seed"):
            table["value"] -= table.groupby(name)["value"].transform("mean")
        scaled_residuals.append(table["value"] / table["value"].std(ddof=0))
    return np.concatenate(scaled_residuals)


def _draw_normal(rng: np.random.Generator, n: int) -> Array:
    return rng.standard_normal(n)


def _draw_real_residuals(rng: np.random.Generator, n: int) -> Array:
    return rng.choice(load_real_residuals(), n)


def _draw_with_collapses(rng: np.random.Generator, n: int) -> Array:
    """Draws [n] scores, of which one in ten collapses. They are shifted so that their expected value is 0."""
    scores: Array = rng.standard_normal(n) - COLLAPSE * ((rng.random(n) < 0.1) - 0.1)
    return scores


DISTRIBUTIONS: Mapping[str, tuple[ScoreSampler, ScoreSampler]] = {  # of the new variant, and of the baseline
    "normal": (_draw_normal, _draw_normal),
    "included runs": (_draw_real_residuals, _draw_real_residuals),
    "new varies 3 times as much": (lambda rng, n: 3 * rng.standard_normal(n), _draw_normal),
    "1 in 10 new runs collapses": (_draw_with_collapses, _draw_normal),
    "1 in 10 of both collapses": (_draw_with_collapses, _draw_with_collapses),
}


def compare_final_scores(new: Array, old: Array, paired: bool) -> PairedDifference:
    """The result for these final scores on one base model."""
    new_sample, old_sample = (
        UnitSample(scores, ("0",) * len(scores), tuple(range(len(scores)))) for scores in (new, old)
    )
    samples = None if paired and len(new) >= MIN_UNITS else UnpairedSamples(new_sample, old_sample)
    values = new - old if samples is None else samples.differences
    request = ComparisonRequest("final_score", ("new",), ("old",), HypothesisKind.description)
    differences = UnitDifferences(values, new_sample.bases, new_sample.seeds, samples=samples)
    return build_difference(Comparison(request, differences), FINAL)


def is_significant(difference: PairedDifference) -> bool:
    return apply_holm_correction([difference])[0].is_clear


def is_outside_repeat_range(difference: PairedDifference) -> bool:
    return abs(difference.effect) > difference.repeat_range


def _make_gate_event(answer: GateOutcome) -> Callable[[PairedDifference], bool]:
    return lambda difference: decide_requirement(Requirement("accuracy", True, -EFFECT), difference).answer is answer


# The event, whether there is only one new run, whether runs are paired, and the true difference if the event is wrong,
# and if it is right.
ROWS: Mapping[str, tuple[Callable[[PairedDifference], bool], bool, bool, float, float]] = {
    "star, paired": (is_significant, False, True, 0, EFFECT),
    "star, Welch": (is_significant, False, False, 0, EFFECT),
    "one run outside the range of repeats": (is_outside_repeat_range, True, False, 0, EFFECT),
    "gate passes, paired": (_make_gate_event(GateOutcome.shown), False, True, -EFFECT, 0),
    "gate passes, Welch": (_make_gate_event(GateOutcome.shown), False, False, -EFFECT, 0),
    "gate fails, Welch": (_make_gate_event(GateOutcome.opposite), False, False, -EFFECT, -2 * EFFECT),
    "alarm of one run, loss at the margin": (_make_gate_event(GateOutcome.opposite), True, False, -EFFECT, -2 * EFFECT),
    "alarm of one run, no loss": (_make_gate_event(GateOutcome.opposite), True, False, 0, -3 * EFFECT),
}


def simulate_event_rate(row: str, data: str, seeds: int, studies: int, is_right: bool) -> float:
    """The share of studies with the row's event."""
    event, is_single, paired, truth_if_wrong, truth_if_right = ROWS[row]
    new, old = DISTRIBUTIONS[data]
    truth = truth_if_right if is_right else truth_if_wrong
    new_runs = 1 if is_single else seeds
    rng = np.random.default_rng([list(ROWS).index(row), list(DISTRIBUTIONS).index(data), seeds])
    sample_pairs = ((new(rng, new_runs) + truth, old(rng, seeds)) for _ in range(studies))
    return float(np.mean([event(compare_final_scores(*samples, paired)) for samples in sample_pairs]))


def describe_problem_intervals(studies: int) -> Iterator[str]:
    """How often the interval over problems excludes 0."""
    rng = np.random.default_rng(0)
    for problems in (30, 100, 500):
        level, shares = rng.standard_normal((studies, problems)), []
        for gain in (0.0, 0.25):  # 0.25 is about 7 points
            new, old = (level + shift + rng.standard_normal(level.shape) > 0 for shift in (gain, 0.0))
            low, high = estimate_mean(new.astype(float) - old).interval()
            shares.append(((low > 0) | (high < 0)).mean())
        yield f"{problems} problems, one response each: {shares[0]:.0%} for equal models, {shares[1]:.0%} at 7 points"
    runs = load_archived_runs("word_problems.zip")
    by_problem = ProblemIntervalEstimator([runs], RunHistories(runs))
    pairs = [pair for _, ids in runs.runs.groupby("variant")["run_id"] for pair in itertools.combinations(ids, 2)]
    intervals = [
        interval for pair in pairs if not isinstance(interval := by_problem.interval(*pair, FINAL), str | None)
    ]
    share = np.mean([interval.low > 0 or interval.high < 0 for interval in intervals])
    yield f"two seeds of one method on SmolLM2: {share:.0%} of {len(intervals)} pairs"


def simulate_candidate_search(studies: int, gain: float, candidates: int = 20) -> str:
    """One run of each candidate, then five new seeds of the best and of the baseline. One candidate has the `gain`."""
    rng = np.random.default_rng(2)
    truths = np.append(gain, np.zeros(candidates - 1))
    better = []
    confirmed = []
    for _ in range(studies):
        scores = truths + _draw_normal(rng, candidates)
        better.append(scores.max() > _draw_normal(rng, 1)[0])
        difference = compare_final_scores(_draw_normal(rng, 5) + truths[scores.argmax()], _draw_normal(rng, 5), True)
        confirmed.append(is_significant(difference) and difference.effect > 0)
    return f"gain {gain:g}: one run is better in {np.mean(better):.0%}, confirmed in {np.mean(confirmed):.1%}"


def simulate_seed_forecasts(studies: int, first: int, paired: bool = True) -> pd.DataFrame:
    """Mean forecasts from `first` seeds, and what new seeds really give at the stated difference, by their number."""
    rng, rows = np.random.default_rng(1), []
    for _ in range(studies):
        old = compare_final_scores(_draw_normal(rng, first), _draw_normal(rng, first), paired)
        advice = advise_on_difference(old, margin=FORECAST_EFFECT)
        assert advice is not None
        for forecast in advice.options:
            new = compare_final_scores(
                _draw_normal(rng, forecast.seeds) + FORECAST_EFFECT, _draw_normal(rng, forecast.seeds), True
            )
            rows.append([forecast.seeds, forecast.half_width, new.half_width, forecast.chance, new.low > 0])
    columns = ["new seeds", "half width", "real half width", "power", "real power"]
    return pd.DataFrame(rows, columns=columns).groupby("new seeds").mean()


def describe_collapse_counts() -> Iterator[str]:
    """How many of the included runs count as collapsed."""
    for archive in ("word_problems.zip", "recipe.zip", "papers.zip", "tuned.zip", "tuning.zip"):
        sources = open_sources([str(BUILT_IN_ARCHIVES_DIR / archive)], Path("runs"), None, ALL_KEYS)
        num_collapsed = sum(len(Comparisons([runs], checks=False).collapses.by_run) for runs in sources)
        yield f"{archive}: {num_collapsed} of {sum(len(runs.runs) for runs in sources)} runs"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--studies", type=int, default=2000, help="for each error rate; a quarter for each power")
    studies = parser.parse_args().studies
    rows = []
    for row, data in itertools.product(ROWS, DISTRIBUTIONS):
        cells = []
        for n in SEEDS:
            error_rate = simulate_event_rate(row, data, n, studies, is_right=False)
            power = simulate_event_rate(row, data, n, studies // 4, is_right=True)
            cells.append(f"{100 * error_rate:.0f} / {100 * power:.0f}")
        label = row if data == "normal" else ""
        rows.append([label, data, *cells])
    print(
        TextTable(
            ["Result", "Runs", *(f"{n} seeds" for n in SEEDS)], rows, "llr", "Wrong / right, in percent"
        ).markdown()
    )
    print("\nIntervals over problems that exclude 0", *describe_problem_intervals(studies), sep="\n")
    for first in SEEDS[1:]:
        print(f"\nForecasts from {first} seeds\n{simulate_seed_forecasts(studies, first).round(2)}")
    print(
        "\nThe best of 20 candidates",
        simulate_candidate_search(studies, 0),
        simulate_candidate_search(studies, EFFECT),
        sep="\n",
    )
    print("\nCollapsed", *describe_collapse_counts(), sep="\n")


if __name__ == "__main__":
    main()
