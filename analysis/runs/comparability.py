"""Checks whether runs are comparable: their configurations may differ only in the settings under study.

If two groups of runs also differ in the learning rate, they say nothing about the filter. The check compares complete
configurations, so it also finds differences that nobody thought of.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.columns import read_columns
from minrl.analysis.runs.contents import PROGRAM_KEY, list_setting_columns
from minrl.analysis.runs.default_rewards import label_default_rewards
from minrl.analysis.runs.frames import NON_CONFIG_COLUMNS, format_setting_value
from minrl.analysis.runs.setups import describe_model_and_task
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.config.measurement import SAMPLING_PARAMETERS
from minrl.config.run_names import short_model_name
from minrl.config.schema import operational_settings
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.records.plan import EMPTY_PLAN

log = logging.getLogger(__name__)

_FINAL_K = "evaluation.final_k"
_FINAL_SIZE_KEYS = (_FINAL_K, "evaluation.final_problems")
_EVALUATE_KEY = "program.evaluate"
# These change what is measured, so `find_config_mismatch` checks them, although a trial can resume with other values.
# Within a sweep, `analysis.runs.in_progress` gives all runs their planned steps.
_MEASURING_SETTINGS = {"trainer.steps", *_FINAL_SIZE_KEYS, _EVALUATE_KEY}
# Settings that cannot change a result, or by which runs are paired.
IGNORED_SETTINGS = (
    *sorted(operational_settings() - _MEASURING_SETTINGS),
    "seed",
    "scale",
    "resources.*",
    "model.base_seed",
    keys.PARAM_BASE_WEIGHTS,
    "task.data.*",
    "rollout.score_problems",  # a random sample changes neither a gradient nor what a metric estimates
    "task.clean",  # it matters only for data files, for which comparisons have a condition
    "trainer.trunks",  # it follows from trainer.start_from and model.others
)
DEPENDENT_SETTINGS = {"model.lora_rank": "optim.lr"}  # the default of the second setting depends on the first
MAX_LISTED_DIFFERENCES = 12
_MODEL_KEY = "model.path"
_HELDOUT = "heldout"
# A study of these settings may have several numbers of held-out problems.
_DATA_PREFIXES = ("task.", "evaluation.", "*")


@dataclass(frozen=True)
class SettingDifference:
    """A setting in which two runs differ, with both values."""

    key: str
    first: str
    second: str


class SettingsMismatchError(ConfigError):
    """Two runs differ in settings that are not under study."""

    differences: Sequence[SettingDifference] = ()


def check_comparable(runs: Runs, allowed: Collection[str], accept: bool = False) -> list[SettingDifference]:
    """Raises `ConfigError` if configurations differ in a setting that is not `allowed`.

    allowed: shell patterns of the settings under study (``algorithm.*``). Seeds, resources and settings that cannot
    change a result may always differ.
    accept: only warns about differences.

    The first line of the error names the two runs, with their models and tasks if these differ. The next lines list the
    settings with both values, including the number of held-out problems if every run has one. Returns
    the differences, which are empty if there are none.
    """
    mismatch = find_config_mismatch(runs, allowed)
    if mismatch is None:
        return []
    first, second, differing = mismatch
    varied = ", ".join(allowed) or "their seeds"
    lines = [
        f"{first} and {second} differ in more than {varied}: compare runs that differ in nothing else, "
        "or add --accept-differences"
    ]
    lines += [
        f"  {difference.key}: {difference.first} | {difference.second}"
        for difference in differing[:MAX_LISTED_DIFFERENCES]
    ]
    if len(differing) > MAX_LISTED_DIFFERENCES:
        lines.append(f"  and {len(differing) - MAX_LISTED_DIFFERENCES} more keys")
    if not accept:
        error = SettingsMismatchError("\n".join(lines))
        error.differences = differing
        raise error
    log.warning("\n".join(lines))
    return differing


def resolve_settings_in_effect(table: pd.DataFrame) -> pd.DataFrame:
    """The table of runs, with equal values for settings that have the same effect.

    If one run sets a parameter of its evaluations, the others get the value that they inherit from training.
    """
    table = label_default_rewards(table)
    for _, own, inherited in SAMPLING_PARAMETERS:
        if own in table and inherited in table and table[own].notna().any():
            values = table[own].astype(object).where(table[own].notna(), table[inherited])
            table = table.assign(**{own: values})
    return table


def find_varying_columns(runs: Runs, run_ids: Collection[str]) -> list[str]:
    """The columns of the run table in which these runs differ. True and 1 differ, as they do in a sweep file."""

    def varies(values: Sequence[Any]) -> bool:
        return len(set(values)) > 1 or len(set(map(type, values))) > 1

    def find_in_all_runs() -> dict[str, Sequence[Any]]:
        return {name: column for name in runs.runs.columns.tolist() if varies(column := runs.read_column(name))}

    chosen = set(run_ids)
    rows = [row for row, run_id in enumerate(runs.read_column("run_id")) if run_id in chosen]
    columns = runs.cached(find_varying_columns, find_in_all_runs)
    return [name for name, column in columns.items() if varies([column[row] for row in rows])]


def _list_free_patterns(allowed: Collection[str]) -> tuple[str, ...]:
    """The settings in which runs may differ."""
    return (*IGNORED_SETTINGS, *(column for name in allowed for column in list_setting_columns(name)))


def may_have_config_mismatch(varying: Iterable[str], allowed: Collection[str]) -> bool:
    """Whether `find_config_mismatch` can find anything in runs that differ only in these columns.

    This is much faster.
    """
    patterns = _list_free_patterns(allowed)
    return any(
        name == _HELDOUT or (name not in NON_CONFIG_COLUMNS and not matches_any_glob(name, patterns))
        for name in varying
    )


def find_config_mismatch(runs: Runs, allowed: Collection[str]) -> tuple[str, str, list[SettingDifference]] | None:
    """The names of two runs and all settings in which they differ, except `allowed` ones. None if all runs agree."""
    table = resolve_settings_in_effect(runs.runs)
    patterns = _list_free_patterns(allowed)
    columns = [
        name for name in table.columns if name not in NON_CONFIG_COLUMNS and not matches_any_glob(name, patterns)
    ]
    if (
        _HELDOUT in table
        and table[_HELDOUT].notna().all()
        and not any(pattern.startswith(_DATA_PREFIXES) for pattern in allowed)
    ):
        columns.append(_HELDOUT)  # with equal settings, this number differs only if the data have changed
    if keys.PARAM_CONTENTS in columns and (
        table[keys.PARAM_CONTENTS].isna().any() or matches_any_glob(_MODEL_KEY, patterns)
    ):
        columns.remove(keys.PARAM_CONTENTS)  # runs of earlier versions do not have it
    if _EVALUATE_KEY in columns and table.loc[table["state"] == "done", _EVALUATE_KEY].nunique() < 2:
        columns.remove(_EVALUATE_KEY)  # only finished runs have its results
    if table["sweep"].nunique() == 1:  # `analysis.measures.end_scores` chooses an evaluation that all runs share
        columns = [name for name in columns if name not in _FINAL_SIZE_KEYS]
    elif _FINAL_K in table:  # a run without a final evaluation is compared in late accuracy
        evaluated = table[table[_FINAL_K].notna()]
        columns = [
            name for name in columns if name not in _FINAL_SIZE_KEYS or evaluated[name].nunique(dropna=False) > 1
        ]
    text = format_settings_table(table[columns])
    cells = text.to_numpy()
    num_differences = (cells != cells[:1]).sum(axis=1)
    if not num_differences.any():
        return None
    first, most_different = text.iloc[0], num_differences.argmax()
    second = text.iloc[most_different]
    unequal = [
        SettingDifference(str(key), str(first[key]), str(second[key])) for key in columns if first[key] != second[key]
    ]
    rows = [table.iloc[0], table.iloc[most_different]]
    labels = [describe_model_and_task(row) for row in rows]
    names = [
        _describe_run(row) + (f" ({label})" if label and labels[0] != labels[1] else "")
        for row, label in zip(rows, labels, strict=True)
    ]
    return names[0], names[1], select_known_differences(unequal)


def select_known_differences(unequal: list[SettingDifference]) -> list[SettingDifference]:
    """If only one side has standard settings, keeps only that difference, because the others are unknown."""
    commands = [
        difference
        for difference in unequal
        if difference.key == PROGRAM_KEY and format_setting_value(None) in (difference.first, difference.second)
    ]
    return commands or unequal


def format_settings_table(settings: pd.DataFrame) -> pd.DataFrame:
    """The settings as text, written as in a sweep file, so that values with the same meaning are equal."""
    in_effect = read_columns(resolve_settings_in_effect(settings))
    columns = [format_setting_column(name, values) for name, values in in_effect.items()]
    cells = np.array(columns, dtype=object).reshape(len(columns), len(settings)).T
    return pd.DataFrame(cells, settings.index, settings.columns, dtype=object)


def format_setting_column(name: str, values: Sequence[Any]) -> list[str]:
    """`format_settings_table` for the values of one setting."""
    texts = map(_format_value_cached, values)
    # A model at another path is the same model. Trained models, all in policy/, stay different.
    return list(map(short_model_name, texts) if name == _MODEL_KEY else texts)


_format_value_cached = lru_cache(maxsize=4096, typed=True)(format_setting_value)  # thousands of runs share most values


def list_varied_settings(sources: Sequence[Runs]) -> tuple[str, ...]:
    """The settings that the sweeps vary (overrides of variants, and axes), as patterns for `check_comparable`.

    ``algorithm=grpo`` selects a preset and becomes ``algorithm.*``. A scale allows everything. Without a plan, the
    algorithm may differ.
    """
    return tuple(dict.fromkeys(name for source in sources for name in _list_varied_in_sweep(source)))


def is_studied_setting(runs: Runs, name: str) -> bool:
    """Whether a setting can explain a difference between variants. A harmless one can if a sweep varies it."""
    if name not in _FINAL_SIZE_KEYS and not matches_any_glob(name, IGNORED_SETTINGS):
        return True
    varied = runs.cached(list_varied_settings, lambda: list_varied_settings(runs.pooled_from or (runs,)))
    return name in operational_settings() and matches_any_glob(name, varied)


def _list_varied_in_sweep(source: Runs) -> Sequence[str]:
    if not source.are_trials:  # the import has already warned about differences
        return ("*",)
    overrides = chain.from_iterable((source.plan or EMPTY_PLAN).get("variants", {}).values())
    names = dict.fromkeys(override.lstrip("+~").partition("=")[0].partition("@")[0] for override in overrides)
    if "scale" in names:
        return ("*",)
    patterns = [name if "." in name else f"{name}.*" for name in names] or ["algorithm.*"]
    varied = (*patterns, *source.axes, *source.labelled_axes)
    return (*varied, *(DEPENDENT_SETTINGS[name] for name in varied if name in DEPENDENT_SETTINGS))


def _describe_run(row: pd.Series[Any]) -> str:
    return f"{row['point']} seed {row['seed']} of {row['sweep']}"
