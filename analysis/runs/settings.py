"""Compares the settings of variants, and finds those that differ in exactly one."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import combinations

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import IGNORED, Difference, known_differences, settings_as_written
from minrl.analysis.runs.frames import NOT_CONFIGURATION
from minrl.analysis.runs.stores.points import matches
from minrl.analysis.runs.tuning import without_tuned
from minrl.core.values import few
from minrl.trainer.config import defaults

ALL_PAIRED = 12  # with more variants, not all pairs are compared, because their number grows quadratically
MOST_NAMED = 4  # settings named in the message that there is no switch


@dataclass(frozen=True)
class Switch:
    """Two variants that differ only in the setting `key`: `of` has `value`, and `against` has `usual`."""

    key: str
    of: str
    against: str
    value: str
    usual: str


def by_variant(runs: Runs) -> pd.DataFrame:
    """The settings as in a sweep file: one row per configuration key, one column per variant.

    A cell lists all values in a variant's runs, such as those of an axis or of several base models.
    """
    return runs.cached(by_variant, lambda: _by_variant(runs)).copy(deep=False)


def _by_variant(runs: Runs) -> pd.DataFrame:
    text = settings_as_written(runs.runs[[name for name in runs.runs if name not in NOT_CONFIGURATION]])
    places = runs.runs.groupby("variant", sort=False).indices
    columns = text.to_numpy().T
    cells = {
        str(variant): [", ".join(sorted(set(column[rows]), key=_order)) for column in columns]
        for variant, rows in places.items()
    }
    return pd.DataFrame(cells, index=text.columns)


def studied_settings(runs: Runs) -> pd.DataFrame:
    """The rows of `by_variant` that can cause a difference between runs with the same seed, base model and axes."""
    table = by_variant(runs)
    return table.loc[[str(key) for key in table.index if not matches(str(key), (*IGNORED, *runs.axes))]]


def differing(settings: pd.DataFrame, first: str, second: str) -> list[Difference]:
    """The settings in which two columns of `settings` differ, with both values."""
    rows = zip(settings.index, settings[first], settings[second], strict=True)
    return known_differences([Difference(str(key), one, other) for key, one, other in rows if one != other])


def switches(runs: Runs) -> list[Switch]:
    """The pairs of variants that differ in exactly one setting, in the order of the runs.

    `usual` is the default if one of the two variants has it, otherwise the smaller number or the first word. If more
    than `ALL_PAIRED` variants differ in the same setting, each is paired only with the one that has the usual value.
    """
    settings = without_tuned(studied_settings(runs), runs)
    default = _written_defaults()
    places = {str(variant): place for place, variant in enumerate(settings)}
    changes = []
    for key, members in _groups_by_setting(settings):
        usual_first = sorted(members, key=lambda each: (each[1] != default.get(key), _order(each[1])))
        pairs = (
            combinations(usual_first, 2)
            if len(members) <= ALL_PAIRED
            else ((usual_first[0], each) for each in usual_first[1:])
        )
        changes += [Switch(key, of, against, value, usual) for (against, usual), (of, value) in pairs if value != usual]
    return sorted(changes, key=lambda each: sorted((places[each.of], places[each.against])))


@cache
def _written_defaults() -> pd.Series[str]:
    return settings_as_written(pd.DataFrame([defaults()])).iloc[0]


def _groups_by_setting(settings: pd.DataFrame) -> Iterator[tuple[str, list[tuple[str, str]]]]:
    """Each setting with groups of variants that agree in all others, and their values of this setting."""
    cells = settings.to_numpy(dtype=object)
    varying = settings[(cells != cells[:, :1]).any(axis=1)]
    values = {str(variant): tuple(varying[variant]) for variant in varying}
    for place, key in enumerate(varying.index):
        groups: dict[tuple[str, ...], list[tuple[str, str]]] = {}
        for variant, row in values.items():
            groups.setdefault((*row[:place], *row[place + 1 :]), []).append((variant, row[place]))
        yield from ((str(key), members) for members in groups.values() if len(members) > 1)


def _order(value: str) -> tuple[float, str]:
    """Sorts numbers by size, then text."""
    try:
        return float(value), ""
    except ValueError:
        return float("inf"), value


def no_switch(runs: Runs) -> str | None:
    """One line about why `switches` finds nothing; None if it finds a pair."""
    settings = without_tuned(studied_settings(runs), runs)
    if settings.shape[1] < 2:
        return f"it takes two variants, and all runs are of {settings.columns[0]}"
    if any(len({value for _, value in members}) > 1 for _, members in _groups_by_setting(settings)):
        return None
    first, *others = map(str, settings)
    pairs = combinations((first, *others), 2) if len(others) < ALL_PAIRED else ((first, other) for other in others)
    differ = {pair: [each.key for each in differing(settings, *pair)] for pair in pairs}
    (first, second), keys = min(differ.items(), key=lambda item: len(item[1]) or len(settings))
    names = few(keys, MOST_NAMED) or "none"
    return f"no two variants differ in one setting alone: {first} and {second} differ in {names}"
