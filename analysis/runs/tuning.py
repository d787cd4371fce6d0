"""Separates tuning from testing: runs with which `minrl tune` chose a setting would favour it in a test."""

from collections.abc import Mapping, Sequence

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import BEST
from minrl.analysis.runs.contents import list_setting_columns
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.errors import ConfigError
from minrl.core.values import format_scalar
from minrl.records.plan import EMPTY_PLAN

TUNING_KEY = "evaluation.tuning"
TUNED_SUFFIX = "_tuned"  # `minrl tune` appends it to the name of a sweep
# The test takes a noisy choice as given, so equal methods get a verdict in up to a fifth of studies.
TUNED_VERDICT_LIMIT = "A verdict holds for the chosen values, and not for the methods at their best."


def has_tuning_runs(runs: Runs) -> bool:
    """Whether any of the runs was trained to choose settings."""
    return runs.cached(has_tuning_runs, lambda: TUNING_KEY in runs.runs and bool(runs.runs[TUNING_KEY].eq(True).any()))


def reject_tuning_runs(runs: Runs) -> None:
    """Raises `ConfigError` if any of the runs was trained to choose settings."""
    if has_tuning_runs(runs):
        sweeps = runs.runs.loc[runs.runs[TUNING_KEY].eq(True), "sweep"]
        raise ConfigError(
            f"the runs of {sweeps.iloc[0]} have chosen settings, so they cannot test them: run the tuned sweep, and "
            "compare its variants"
        )


def drop_tuned_settings(settings: pd.DataFrame, runs: Runs) -> pd.DataFrame:
    """The rows of `settings`, by key, without those that were tuned for each variant, or are at its best value."""
    best = [axis for axis, rule in runs.axis_rules.items() if rule == BEST]
    tuned = {name for key in (*_get_tuning_grid(runs), *best) for name in list_setting_columns(key)}
    return settings.loc[[key for key in settings.index if key not in tuned]]


def list_tuned_settings(sources: Sequence[Runs]) -> tuple[str, ...]:
    """The settings that were tuned in all of these sweeps. Comparing a tuned with an untuned variant is unfair."""
    return tuple(
        key
        for key in _get_tuning_grid(sources[0])
        if all(key in _get_tuning_grid(other) and not _list_untuned_variants(other) for other in sources)
    )


def list_tuned_variants(runs: Runs) -> dict[str, tuple[str, ...]]:
    """The variants that `minrl tune` has tuned, each with its tuned settings. Earlier releases tuned all of a file."""
    grid = _get_tuning_grid(runs)
    if not grid:
        return {}
    recorded = (runs.plan or EMPTY_PLAN)["tuned"].get("variants")
    if recorded is None:
        return dict.fromkeys(runs.variants, tuple(grid))
    by_variant = {
        variant: tuple(key for key in grid if any(setting.startswith(f"{key}=") for setting in settings))
        for variant, settings in recorded.items()
    }
    return {variant: keys for variant, keys in by_variant.items() if keys and variant in runs.variants}


def describe_tuned_settings(runs: Runs) -> str | None:
    """Which settings were tuned for which variants, and what a verdict then means; None if none was tuned."""
    tuned = list_tuned_variants(runs)
    if not tuned:
        return None
    parts = []
    for key, values in _get_tuning_grid(runs).items():
        table = runs.runs[runs.runs["variant"].isin([variant for variant in tuned if key in tuned[variant]])]
        column = next((name for name in list_setting_columns(key) if name in table), None)
        chosen = f" ({_format_chosen_values(table, column)})" if column and len(table) else ""
        parts.append(f"{key} from {', '.join(map(format_scalar, values))}{chosen}")
    others = [variant for variant in runs.variants if variant not in (*tuned, UNTRAINED_VARIANT)]
    subject = f"{', '.join(tuned)}, and not for {', '.join(others)}" if others else "each variant"
    return f"Tuned for {subject}: {' and '.join(parts)}. {TUNED_VERDICT_LIMIT}"


def _list_untuned_variants(runs: Runs) -> list[str]:
    """The variants that were added or edited after the tuning."""
    recorded = (runs.plan or EMPTY_PLAN)["tuned"].get("variants")
    return [] if recorded is None else [variant for variant in runs.variants if variant not in recorded]


def _format_chosen_values(table: pd.DataFrame, key: str) -> str:
    """Formats the tuned values, the most common one last: ``3 for raft, raftpp; 1 for the others``."""
    by_value: dict[str, list[str]] = {}
    for variant, value in table.groupby("variant", observed=True, sort=False)[key].first(skipna=False).items():
        by_value.setdefault(format_setting_value(value), []).append(str(variant))
    *rare, (common, others) = sorted(by_value.items(), key=lambda item: len(item[1]))
    if not rare:
        return f"{common} for all" if len(others) > 1 else common
    rest = "the others" if len(others) > 1 else others[0]
    return "; ".join([*(f"{value} for {', '.join(variants)}" for value, variants in rare), f"{common} for {rest}"])


def _get_tuning_grid(runs: Runs) -> Mapping[str, Sequence[object]]:
    """The values that `minrl tune` tried, by setting."""
    by_setting: Mapping[str, Sequence[object]] = (runs.plan or EMPTY_PLAN).get("tuned", {}).get("over", {})
    return by_setting
