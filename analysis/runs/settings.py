"""Compares the settings of variants, and finds those that differ in exactly one part.

A part is a set of settings that always change together in a study, such as the four of dynamic sampling.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import combinations, product

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import (
    SettingDifference,
    format_settings_table,
    is_studied_setting,
    select_known_differences,
)
from minrl.analysis.runs.frames import NON_CONFIG_COLUMNS, format_setting_value
from minrl.analysis.runs.tuning import drop_tuned_settings
from minrl.config import default_settings
from minrl.core.values import join_truncated

MAX_FULLY_PAIRED = 12  # with more variants, not all pairs are compared, because their number grows quadratically
MAX_NAMED_SETTINGS = 4  # settings named in the message that there is no switch
_CONTROL_ADVANTAGE = "trainer.algorithm.methods.shuffled_rewards:advantages"
_CONTROL_IMPLIED_SETTINGS = {"algorithm.baseline": "group_mean", "algorithm.normalize": "group_std"}


@dataclass(frozen=True)
class AblationPair:
    """Two variants that differ only in one part, whose first setting is `key`: `of` has `value`, `against` has `usual`.

    together: the part's further settings, each with the value of `against` first.
    """

    key: str
    of: str
    against: str
    value: str
    usual: str
    together: tuple[SettingDifference, ...] = ()

    @property
    def settings(self) -> tuple[SettingDifference, ...]:
        return (SettingDifference(self.key, self.usual, self.value), *self.together)

    @property
    def change(self) -> str:
        """A single setting with both values, or the names of several."""
        if self.together:
            return join_truncated([setting.key.rpartition(".")[2] for setting in self.settings], MAX_NAMED_SETTINGS)
        return f"{self.key}: {self.usual} \N{RIGHTWARDS ARROW} {self.value}"

    def reverse(self) -> AblationPair:
        together = tuple(SettingDifference(setting.key, setting.second, setting.first) for setting in self.together)
        return AblationPair(self.key, self.against, self.of, self.usual, self.value, together)


def get_settings_by_variant(runs: Runs) -> pd.DataFrame:
    """The settings as in a sweep file: one row per configuration key, one column per variant.

    A cell lists all values in a variant's runs, such as those of an axis or of several base models.
    """
    return runs.cached(get_settings_by_variant, lambda: _build_settings_by_variant(runs)).copy(deep=False)


def _build_settings_by_variant(runs: Runs) -> pd.DataFrame:
    text = format_settings_table(runs.runs[[name for name in runs.runs if name not in NON_CONFIG_COLUMNS]])
    rows_by_variant = runs.runs.groupby("variant", sort=False).indices
    columns = text.to_numpy().T
    cells = {
        str(variant): [", ".join(sorted(set(column[rows]), key=_value_sort_key)) for column in columns]
        for variant, rows in rows_by_variant.items()
    }
    return pd.DataFrame(cells, index=text.columns)


def select_studied_settings(runs: Runs) -> pd.DataFrame:
    """The rows of `get_settings_by_variant` that can cause a difference between runs with the same seed, base model
    and axes.
    """
    table = get_settings_by_variant(runs)
    return table.loc[[str(key) for key in table.index if key not in runs.axes and is_studied_setting(runs, str(key))]]


def list_differing_settings(settings: pd.DataFrame, first: str, second: str) -> list[SettingDifference]:
    """The settings in which two columns of `settings` differ, with both values."""
    rows = zip(settings.index, settings[first], settings[second], strict=True)
    return select_known_differences(
        [SettingDifference(str(key), left, right) for key, left, right in rows if left != right]
    )


def list_ablation_pairs(runs: Runs) -> list[AblationPair]:
    """The pairs of variants that differ in exactly one part, in the order of the runs.

    `against` has more of the defaults, or else the smaller number or the first word. If more than `MAX_FULLY_PAIRED`
    variants differ in the same part, each is paired only with the most usual one.
    """
    return list(runs.cached(list_ablation_pairs, lambda: _find_ablation_pairs(runs)))


def list_control_variants(runs: Runs) -> list[str]:
    """The variants that train on shuffled or random rewards. They show what a gain is worth, and do not compete."""
    table = runs.runs
    is_control = pd.Series(False, table.index)
    if "algorithm.advantage" in table:
        is_control |= table["algorithm.advantage"].isin([_CONTROL_ADVANTAGE])
    if "algorithm.random_reward" in table:
        is_control |= pd.to_numeric(table["algorithm.random_reward"], errors="coerce").notna()
    by_variant = is_control.groupby(table["variant"], sort=False).all()
    return [str(variant) for variant in by_variant.index[by_variant]]


def _select_paired_settings(runs: Runs) -> pd.DataFrame:
    """The settings by which variants are paired.

    The control with shuffled rewards computes GRPO's advantages in its own function. Its stored settings would put it
    one part away from Reinforce, so it gets GRPO's here.
    """
    table = drop_tuned_settings(select_studied_settings(runs), runs).copy()
    if {"algorithm.advantage", *_CONTROL_IMPLIED_SETTINGS} <= set(table.index):
        for variant in table.columns:
            if table.loc["algorithm.advantage", variant] == _CONTROL_ADVANTAGE:
                for key, value in _CONTROL_IMPLIED_SETTINGS.items():
                    table.loc[key, variant] = value
    return table


def _find_ablation_pairs(runs: Runs) -> list[AblationPair]:
    table = _select_paired_settings(runs)
    variants = list(map(str, table))
    settings = dict(zip(map(str, table.index), table.to_numpy(dtype=object).tolist(), strict=True))
    parts = _group_covarying_settings(settings)
    if len(parts) == 1 and not _is_one_feature({key: settings[key] for key in parts[0]}):
        return []
    by_indices = {}
    for part in parts:
        by_other_parts: dict[tuple[str, ...], list[int]] = {}
        for index in _sort_defaults_first({key: settings[key] for key in part}):
            other_values = tuple(settings[other[0]][index] for other in parts if other is not part)
            by_other_parts.setdefault(other_values, []).append(index)
        for members in by_other_parts.values():
            pairs = combinations(members, 2) if len(members) <= MAX_FULLY_PAIRED else product(members[:1], members[1:])
            for baseline, variant in pairs:
                changed = [SettingDifference(key, settings[key][baseline], settings[key][variant]) for key in part]
                first, *together = select_known_differences(changed)
                if first.first != first.second:
                    by_indices[min(variant, baseline), max(variant, baseline)] = AblationPair(
                        first.key, variants[variant], variants[baseline], first.second, first.first, tuple(together)
                    )
    return [by_indices[indices] for indices in sorted(by_indices)]


def _group_covarying_settings(settings: Mapping[str, Sequence[str]]) -> list[list[str]]:
    """Groups the settings that divide the variants in the same way. settings: the value in each variant."""
    parts: dict[tuple[int, ...], list[str]] = {}
    for key, values in settings.items():
        numbers = {value: number for number, value in enumerate(dict.fromkeys(values))}
        if len(numbers) > 1:
            parts.setdefault(tuple(numbers[value] for value in values), []).append(key)
    return list(parts.values())


def _is_one_feature(part: Mapping[str, Sequence[str]]) -> bool:
    """For a study's only part: whether it is one setting, or several of one section that a variant leaves at defaults.

    Otherwise the study compares two different methods, in which any settings change together.
    """
    usual = _sort_defaults_first(part)[0]
    has_defaults = all(values[usual] == _get_default_texts().get(key) for key, values in part.items())
    sections = {key.partition(".")[0] for key in part}
    return len(part) == 1 or (has_defaults and len(sections) == 1)


def _sort_defaults_first(part: Mapping[str, Sequence[str]]) -> list[int]:
    """The indices of the variants, by how many of the part's settings depart from their defaults."""
    default = _get_default_texts()
    first_values = next(iter(part.values()))

    def distance_from_defaults(index: int) -> tuple[int, tuple[float, str]]:
        return sum(values[index] != default.get(key) for key, values in part.items()), _value_sort_key(
            first_values[index]
        )

    return sorted(range(len(first_values)), key=distance_from_defaults)


@cache
def _get_default_texts() -> dict[str, str]:
    return {key: format_setting_value(value) for key, value in default_settings().items()}


def _value_sort_key(value: str) -> tuple[float, str]:
    """Sorts numbers by size, then text."""
    try:
        return float(value), ""
    except ValueError:
        return float("inf"), value


def explain_no_ablation_pair(runs: Runs) -> str | None:
    """One line about why `list_ablation_pairs` finds nothing; None if it finds a pair."""
    settings = _select_paired_settings(runs)
    if settings.shape[1] < 2:
        return f"it takes two variants, and all runs are of {settings.columns[0]}"
    if list_ablation_pairs(runs):
        return None
    first, *others = map(str, settings)
    pairs = (
        combinations((first, *others), 2) if len(others) < MAX_FULLY_PAIRED else ((first, other) for other in others)
    )
    keys_by_pair = {pair: [difference.key for difference in list_differing_settings(settings, *pair)] for pair in pairs}
    (first, second), keys = min(keys_by_pair.items(), key=lambda item: len(item[1]) or len(settings))
    names = join_truncated(keys, MAX_NAMED_SETTINGS) or "none"
    return f"no two variants differ in one part alone: {first} and {second} differ in {names}"
