"""Prints what the seeds of a sweep can decide, for `minrl init` and `--dry-run --details`."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

import numpy as np
import pandas as pd
from rich.console import Console

from minrl.analysis.claims.catalogue import Claim
from minrl.analysis.claims.claims_file import PAPER_STATEMENTS, PILOT_SUFFIX, format_claims_option
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.runs import Runs
from minrl.analysis.runs.methods import match_configs
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import ALPHA
from minrl.analysis.statistics.power import TARGET_POWER, min_detectable_difference
from minrl.core import keys
from minrl.core.text_table import align_columns
from minrl.core.values import pluralize
from minrl.records.plan import EMPTY_PLAN
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.power.noise import (
    SeedNoise,
    assume_seed_noise,
    bound_base_variance,
    has_same_settings,
    measure_seed_noise,
)
from minrl.sweeps.planning.power.pilot import advise_after_pilot, describe_pilot, evaluate_pilot, explain_unusable_pilot
from minrl.sweeps.planning.power.seeds import count_independent_seeds, has_enough_seeds
from minrl.sweeps.planning.power.statements import (
    CONTROL,
    MAX_STEPS,
    MIN_BATCH,
    MIN_STEPS,
    assume_paper_effects,
    choose_nearest_paper_model,
    is_length_covered,
    load_paper_statements,
    simulate_claim_power,
)
from minrl.sweeps.planning.trials import PlannedTrial

PAPER_SWEEPS = ("paper", PAPER_STATEMENTS)
EFFECT_SIZES = {"its effects": 1.0, "half of them": 0.5}


def print_power_analysis(
    spec: SweepSpec, trials: Sequence[PlannedTrial], similar_runs: Iterable[Runs], console: Console
) -> Runs | None:
    """Prints the smallest difference that the trials can show, and for the paper the chance of each statement.

    similar_runs: runs that may show the noise, best first.
    Returns those that it has used, or None if it assumes the noise.
    """
    if not has_enough_seeds(trials):
        return None
    num_seeds = count_independent_seeds(trials)
    noises, source, pilot_runs = _choose_noise(spec, trials, similar_runs)
    differences = [estimate_detectable_effect(noise, num_seeds, len(spec.variants)) for noise in noises]
    lines = [_describe_detectable_effect(num_seeds, differences), _describe_noise(spec, noises, source)]
    if _is_paper_replication(spec, _find_paper_methods(spec, trials)):
        lines += _describe_prospects(spec, trials, noises, pilot_runs)
    console.print("\n".join(lines), soft_wrap=True, markup=False)
    return source


def estimate_detectable_effect(noise: SeedNoise, num_seeds: int, variants: int) -> float:
    """The difference in accuracy that `minrl compare` finds with `TARGET_POWER`, if only one variant differs."""
    comparisons = max(1, variants - 1)
    return min_detectable_difference(noise.accuracy_sd, num_seeds, ALPHA / 2 / comparisons, noise.df)


def _choose_noise(
    spec: SweepSpec, trials: Sequence[PlannedTrial], similar_runs: Iterable[Runs]
) -> tuple[list[SeedNoise], Runs | None, Runs | None]:
    """The noise, the runs that have measured it, and the pilot's runs unless the sweep's own have replaced them."""
    config, pilot_runs = trials[0].config, None
    for runs in similar_runs:
        if runs.sweep == spec.name + PILOT_SUFFIX:
            pilot_runs = runs
        if (noise := measure_seed_noise(runs)) is not None:
            return [replace(noise, base_variance=bound_base_variance(config, noise.accuracy_sd))], runs, pilot_runs
    return assume_seed_noise(config), None, pilot_runs


def _describe_detectable_effect(num_seeds: int, differences: Sequence[float]) -> str:
    if min(differences) >= 1:
        return f"{num_seeds} seeds can show no difference in final accuracy: add seeds, or evaluate on more problems."
    points = _format_point_range([min(difference, 1.0) for difference in differences])
    return f"{num_seeds} seeds can show a difference of {points} in final accuracy ({TARGET_POWER:.0%} power)."


def _describe_noise(spec: SweepSpec, noises: Sequence[SeedNoise], source: Runs | None) -> str:
    text = f"Noise: a difference varies by {_format_point_range([noise.accuracy_sd for noise in noises])} between seeds"
    if source is None:
        return f"{text}. This range is assumed, until finished runs measure it."
    finished = pluralize(int(source.runs["state"].isin(keys.ENDED).sum()), "finished run")
    settings = "" if has_same_settings(spec, source.plan or EMPTY_PLAN) else ", which had other settings"
    return f"{text}, measured in {finished} of {source.sweep}{settings}."


def _find_paper_methods(spec: SweepSpec, trials: Sequence[PlannedTrial]) -> set[str]:
    """The methods of the paper's statements that `minrl claims` will find."""
    configs = {trial.identity.variant: trial.config for trial in trials}
    if "algorithm.sign" not in spec.trainer.list_settings(trials[0].config):  # only their labels name methods
        return set(spec.variants)
    return set(match_configs(configs, load_paper_statements().roles.values()).labels)


def _is_paper_replication(spec: SweepSpec, methods: Collection[str]) -> bool:
    """Whether the sweep has the variants of all statements, or those of one and the paper's name or scale."""
    is_testable = [not _list_missing_methods(methods, claim) for claim in load_paper_statements().claims]
    is_named = spec.name in PAPER_SWEEPS or spec.scale.startswith("paper_")
    return all(is_testable) or (is_named and any(is_testable))


def _list_missing_methods(methods: Collection[str], claim: Claim) -> list[str]:
    needed = load_paper_statements().list_needed_variants(claim)
    return [method for method in needed if method not in (*methods, UNTRAINED_VARIANT, CONTROL)]


def _describe_prospects(
    spec: SweepSpec, trials: Sequence[PlannedTrial], noises: Sequence[SeedNoise], pilot_runs: Runs | None
) -> list[str]:
    """The chance of each statement. After a pilot, also its results, and whether the study is worth running."""
    model = choose_nearest_paper_model(trials[0].config)
    if pilot_runs is None:
        effects = {name: assume_paper_effects(model, size) for name, size in EFFECT_SIZES.items()}
        lines, chances = _tabulate_chances(spec, trials, noises, effects)
        if chances:
            gain = _format_point_range([assume_paper_effects(model)[STEADY_SCORE]["grpo"]])
            lines.append(f"The effects are those of {model}, where GRPO gains {gain}. Smaller gains lower the chances.")
            lines.append("Figure 4, behind statements 3 and 4, shows only Llama.")
        return lines
    if reason := explain_unusable_pilot(spec, pilot_runs):
        return [reason]
    pilot = evaluate_pilot(pilot_runs)
    lines, chances = [], {}
    if pilot.shows_gain and pilot.lead.measured is not None:
        lines, chances = _tabulate_chances(spec, trials, noises, {"the pilot's gains": pilot.estimate_effects(model)})
    if chances:
        lines.append("These chances take the pilot's means as true, with the paper's shares for the other variants.")
    return [*describe_pilot(pilot), *lines, advise_after_pilot(pilot, chances)]


def _tabulate_chances(
    spec: SweepSpec, trials: Sequence[PlannedTrial], noises: Sequence[SeedNoise], columns: Mapping[str, pd.DataFrame]
) -> tuple[list[str], dict[int, float]]:
    """The lines of a table with a column for each set of effects, and the lowest chance of each statement."""
    if not all(is_length_covered(trial.config) for trial in trials):
        lengths = f"{MIN_STEPS} to {MAX_STEPS} steps of at least {MIN_BATCH} responses"
        return [f"The paper's statements get no chances: minrl assumes their effects only for {lengths}."], {}
    methods = _find_paper_methods(spec, trials)
    catalogue, num_seeds = load_paper_statements().for_variants(methods), count_independent_seeds(trials)
    rows, lowest = [[*columns, "", "statement"]], {}
    for claim in catalogue.claims:
        statement = claim.statement.partition(":")[0].rstrip(".")
        if missing := _list_missing_methods(methods, claim):
            rows.append([*("-" for _ in columns), str(claim.id), f"{statement} (needs {', '.join(missing)})"])
            continue
        chances = [
            [simulate_claim_power(catalogue, claim, effects, num_seeds, noise) for noise in noises]
            for effects in columns.values()
        ]
        lowest[claim.id] = float(np.min(chances))
        rows.append([*map(_format_percent_range, chances), str(claim.id), statement])
    command = f"minrl claims {spec.name}{format_claims_option(catalogue.file, [spec.name])}"
    table = [f"  {line}" for line in align_columns(rows, "r" * len(columns) + "rl")]
    return [f'The chance of a "yes" from `{command}`, if the paper is right:', *table], lowest


def _format_point_range(shares: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{100 * share:.1f}" for share in sorted(shares))) + " points"


def _format_percent_range(chances: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys(f"{chance:.0%}" for chance in sorted(chances)))
