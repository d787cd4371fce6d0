"""Prints what the seeds of a sweep can decide, for `minrl init` and the dry run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np
from rich.console import Console

from minrl.analysis.claims.catalogue import Claim
from minrl.analysis.claims.claims_file import claims_option
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import ALPHA, LEAST, estimate, subject
from minrl.analysis.statistics.power import POWER, detectable_difference
from minrl.core import keys
from minrl.core.text_table import aligned
from minrl.core.values import plural
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.estimate.needs import warn
from minrl.sweeps.planning.power.noise import SeedNoise, assume_noise, has_same_settings, measure_noise
from minrl.sweeps.planning.power.statements import STATEMENTS, chance_to_confirm, load_statements, nearest_paper_model
from minrl.sweeps.planning.trials import Trial

PAPER_SWEEPS = ("paper", STATEMENTS)
EFFECT_SIZES = {"its effects": 1.0, "half of them": 0.5}


def print_power(
    spec: SweepSpec, trials: Sequence[Trial], similar_runs: Iterable[Runs], console: Console
) -> Runs | None:
    """Prints the smallest difference that the trials can show, and for the paper the chance of each statement.

    similar_runs: runs that may show the noise, best first.
    Returns those that it has used, or None if it assumes the noise.
    """
    num_seeds = count_independent_seeds(trials)
    if num_seeds < LEAST:
        if len(spec.variants) > 1 or spec.axes:
            warn(f"{plural(num_seeds, 'seed')} cannot show any difference: a verdict needs at least {LEAST}", console)
        return None
    noises, source = _choose_noise(trials, similar_runs)
    differences = [smallest_difference(noise, num_seeds, len(spec.variants)) for noise in noises]
    lines = [_describe_difference(num_seeds, differences), _describe_noise(spec, noises, source)]
    if _tests_the_paper(spec):
        lines += _describe_chances(spec, nearest_paper_model(trials[0].config), num_seeds, noises)
    console.print("\n".join(lines), soft_wrap=True, markup=False)
    return source


def count_independent_seeds(trials: Sequence[Trial]) -> int:
    """The independent units of a comparison: the seeds on all base models, or the base models if there are many."""
    units = {(str(trial.identity.axes.get("model.base_seed")), trial.identity.seed) for trial in trials}
    bases = [base for base, _ in units]
    return estimate(np.zeros(len(bases)), bases, subject(bases)).n


def smallest_difference(noise: SeedNoise, num_seeds: int, variants: int) -> float:
    """The difference in accuracy that `minrl compare` finds with `POWER`, if only one variant differs."""
    comparisons = max(1, variants - 1)
    return detectable_difference(noise.accuracy_sd, num_seeds, ALPHA / 2 / comparisons, noise.df)


def _choose_noise(trials: Sequence[Trial], similar_runs: Iterable[Runs]) -> tuple[list[SeedNoise], Runs | None]:
    for runs in similar_runs:
        if (noise := measure_noise(runs)) is not None:
            return [noise], runs
    return assume_noise(trials[0].config), None


def _describe_difference(num_seeds: int, differences: Sequence[float]) -> str:
    if min(differences) >= 1:
        return f"{num_seeds} seeds can show no difference in final accuracy: add seeds, or evaluate on more problems."
    points = _format_points([min(difference, 1.0) for difference in differences])
    return f"{num_seeds} seeds can show a difference of {points} in final accuracy ({POWER:.0%} power)."


def _describe_noise(spec: SweepSpec, noises: Sequence[SeedNoise], source: Runs | None) -> str:
    text = f"Noise: a difference varies by {_format_points([noise.accuracy_sd for noise in noises])} between seeds"
    if source is None:
        return f"{text}. This range is assumed, until finished runs measure it."
    finished = plural(int(source.runs["state"].isin(keys.ENDED).sum()), "finished run")
    settings = "" if has_same_settings(spec, source.plan or {}) else ", which had other settings"
    return f"{text}, measured in {finished} of {source.sweep}{settings}."


def _tests_the_paper(spec: SweepSpec) -> bool:
    """Whether the sweep has the variants of all statements, or those of one and the paper's name or scale."""
    is_testable = [not _missing_variants(spec, claim) for claim in load_statements().claims]
    is_named = spec.name in PAPER_SWEEPS or spec.scale.startswith("paper_")
    return all(is_testable) or (is_named and any(is_testable))


def _missing_variants(spec: SweepSpec, claim: Claim) -> list[str]:
    variants = [load_statements().roles[role] for role in claim.roles]
    return [variant for variant in variants if variant not in spec.variants]


def _describe_chances(spec: SweepSpec, model: str, num_seeds: int, noises: Sequence[SeedNoise]) -> list[str]:
    catalogue = load_statements()
    rows = [[*EFFECT_SIZES, "", "statement"]]
    for claim in catalogue.claims:
        statement = claim.statement.partition(":")[0].rstrip(".")
        if missing := _missing_variants(spec, claim):
            rows.append(["-", "-", str(claim.id), f"{statement} (needs {', '.join(missing)})"])
            continue
        cells = [
            _format_chances([chance_to_confirm(claim, model, num_seeds, noise, size) for noise in noises])
            for size in EFFECT_SIZES.values()
        ]
        rows.append([*cells, str(claim.id), statement])
    command = f"minrl claims {spec.name}{claims_option(catalogue.file, [spec.name])}"
    return [
        f'The chance of a "yes" from `{command}`, if the paper is right:',
        *(f"  {line}" for line in aligned(rows, "rrrl")),
        f"The effects are those of {model}. Figure 4, behind statements 3 and 4, shows only Llama.",
    ]


def _format_points(shares: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{100 * share:.1f}" for share in sorted(shares))) + " points"


def _format_chances(chances: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{chance:.0%}" for chance in sorted(chances)))
