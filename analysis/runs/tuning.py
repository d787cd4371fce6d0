"""Separates tuning from testing: runs with which `minrl tune` chose a setting would favour it in a test."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_setting_value
from minrl.core.errors import ConfigError
from minrl.core.values import format_scalar

TUNING_KEY = "evaluation.tuning"
TUNED_SUFFIX = "_tuned"  # `minrl tune` appends it to the name of a sweep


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
    """The rows of `settings`, by key, without those that were tuned for each variant of this sweep."""
    return settings.loc[[key for key in settings.index if key not in _get_tuning_grid(runs)]]


def list_tuned_settings(sources: Sequence[Runs]) -> tuple[str, ...]:
    """The settings that were tuned in all of these sweeps. Comparing a tuned with an untuned variant is unfair."""
    return tuple(
        key for key in _get_tuning_grid(sources[0]) if all(key in _get_tuning_grid(other) for other in sources)
    )


def describe_tuned_settings(runs: Runs) -> str | None:
    """Which settings were tuned for each variant, over which values, and the chosen ones; None if there are none."""
    parts = [
        f"{key} from {', '.join(map(format_scalar, values))}"
        + (f" ({_format_chosen_values(runs, key)})" if key in runs.runs else "")
        for key, values in _get_tuning_grid(runs).items()
    ]
    return f"Tuned for each variant: {' and '.join(parts)}." if parts else None


def _format_chosen_values(runs: Runs, key: str) -> str:
    """Formats the tuned values, the most common one last: ``3 for raft, raftpp; 1 for the others``."""
    by_value: dict[str, list[str]] = {}
    for variant, value in runs.runs.groupby("variant", observed=True, sort=False)[key].first(skipna=False).items():
        by_value.setdefault(format_setting_value(value), []).append(str(variant))
    *rare, (common, others) = sorted(by_value.items(), key=lambda item: len(item[1]))
    if not rare:
        return f"{common} for all"
    rest = "the others" if len(others) > 1 else others[0]
    return "; ".join([*(f"{value} for {', '.join(variants)}" for value, variants in rare), f"{common} for {rest}"])


def _get_tuning_grid(runs: Runs) -> Mapping[str, Sequence[object]]:
    """The values that `minrl tune` tried, by setting."""
    by_setting: Mapping[str, Sequence[object]] = (runs.plan or {}).get("tuned", {}).get("over", {})
    return by_setting
