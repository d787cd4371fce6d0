"""Finds out before training whether a sweep's trials would be evaluated differently."""

from collections.abc import Iterator, Sequence

from minrl.config.compose import flatten_config
from minrl.config.measurement import (
    NOT_SET,
    SAMPLING_PARAMETERS,
    SettingRole,
    classify_setting,
    effective_sampling_values,
)
from minrl.core.values import format_scalar, join_truncated
from minrl.sweeps.planning.trials import PlannedTrial

_SCORING_KEYS = ("evaluation.mean_of_sets", "task.correct_by", "task.correct_from")


def describe_evaluation_mismatches(trials: Sequence[PlannedTrial]) -> Iterator[str]:
    """A line for each difference, with the setting that removes it."""
    first_seed_trials = [trial for trial in trials if trial.config.seed == trials[0].config.seed]
    variants = [trial.identity.variant for trial in first_seed_trials]
    settings = [
        {name: format_scalar(value) for name, value in flatten_config(trial.config).items()}
        for trial in first_seed_trials
    ]
    for quantity in SAMPLING_PARAMETERS:
        values = [effective_sampling_values(flat_config)[quantity] for flat_config in settings]
        if len(set(values)) > 1:
            yield (
                f"the evaluations would differ in their {quantity.words} "
                f"({_format_examples(_group_by_variant(variants, values))}), so a trial could win without learning: "
                f"add {quantity.suggest_override(values)} for all variants"
            )
    differing = []
    for name in dict.fromkeys(name for flat_config in settings for name in flat_config):
        if classify_setting(name) in (SettingRole.grading, SettingRole.problems) or name in _SCORING_KEYS:
            by_variant = _group_by_variant(variants, [flat_config.get(name, NOT_SET) for flat_config in settings])
            if len(set(by_variant.values())) > 1:
                differing.append(name)
    if differing:
        yield (
            f"the variants would be evaluated with another {join_truncated(differing, 3)}: give all the same, or "
            "compare them with --accept-differences"
        )


def _group_by_variant(variants: Sequence[str], values: Sequence[str]) -> dict[str, str]:
    """The values of each variant, which has several if they are an axis."""
    sets: dict[str, set[str]] = {}
    for variant, value in zip(variants, values, strict=True):
        sets.setdefault(variant, set()).add(value)
    return {variant: " or ".join(sorted(variant_values)) for variant, variant_values in sets.items()}


def _format_examples(by_variant: dict[str, str]) -> str:
    """One variant for each value."""
    examples: dict[str, str] = {}
    for variant, value in by_variant.items():
        examples.setdefault(value, variant)
    return join_truncated([f"{variant}: {value}" for value, variant in examples.items()], 4, "; ")
