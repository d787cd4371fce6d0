"""Separates tuning from testing: runs with which `minrl tune` chose a setting would favour it in a test."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import as_written
from minrl.core.errors import ConfigError
from minrl.core.values import written

SETTING = "evaluation.tuning"
TUNED = "_tuned"  # `minrl tune` appends it to the name of a sweep


def is_tuning(runs: Runs) -> bool:
    """Whether any of the runs was trained to choose settings."""
    return runs.cached(is_tuning, lambda: SETTING in runs.runs and bool(runs.runs[SETTING].eq(True).any()))


def reject_tuning(runs: Runs) -> None:
    """Raises `ConfigError` if any of the runs was trained to choose settings."""
    if is_tuning(runs):
        sweeps = runs.runs.loc[runs.runs[SETTING].eq(True), "sweep"]
        raise ConfigError(
            f"the runs of {sweeps.iloc[0]} have chosen settings, so they cannot test them: run the tuned sweep, and "
            "compare its variants"
        )


def without_tuned(settings: pd.DataFrame, runs: Runs) -> pd.DataFrame:
    """The rows of `settings`, by key, without those that were tuned for each variant of this sweep."""
    return settings.loc[[key for key in settings.index if key not in _tried(runs)]]


def tuned_settings(sources: Sequence[Runs]) -> tuple[str, ...]:
    """The settings that were tuned in all of these sweeps. Comparing a tuned with an untuned variant is unfair."""
    return tuple(key for key in _tried(sources[0]) if all(key in _tried(other) for other in sources))


def tuned(runs: Runs) -> str | None:
    """Which settings were tuned for each variant, over which values, and the chosen ones; None if there are none."""
    parts = [
        f"{key} from {', '.join(map(written, values))}" + (f" ({_chosen(runs, key)})" if key in runs.runs else "")
        for key, values in _tried(runs).items()
    ]
    return f"Tuned for each variant: {' and '.join(parts)}." if parts else None


def _chosen(runs: Runs, key: str) -> str:
    """Formats the tuned values, the most common one last: ``3 for raft, raftpp; 1 for the others``."""
    by_value: dict[str, list[str]] = {}
    for variant, value in runs.runs.groupby("variant", observed=True, sort=False)[key].first(skipna=False).items():
        by_value.setdefault(as_written(value), []).append(str(variant))
    *rare, (common, others) = sorted(by_value.items(), key=lambda item: len(item[1]))
    if not rare:
        return f"{common} for all"
    rest = "the others" if len(others) > 1 else others[0]
    return "; ".join([*(f"{value} for {', '.join(variants)}" for value, variants in rare), f"{common} for {rest}"])


def _tried(runs: Runs) -> Mapping[str, Sequence[object]]:
    """The values that `minrl tune` tried, by setting."""
    by_setting: Mapping[str, Sequence[object]] = (runs.plan or {}).get("tuned", {}).get("over", {})
    return by_setting
