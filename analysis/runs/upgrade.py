"""Upgrades the runs that earlier releases have stored. It works in memory, and changes no file.

No other module of the analysis asks which release wrote runs. Baseline files are upgraded by their own reader.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial, reduce
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.columns import read_columns
from minrl.analysis.runs.contents import find_standard_runs
from minrl.analysis.runs.default_rewards import REWARD_COLUMN, list_default_rewards
from minrl.analysis.runs.evaluations import (
    HEADLINE,
    LoggedEvaluation,
    format_logged_evaluations,
    parse_logged_evaluations,
)
from minrl.analysis.runs.frames import (
    EVALUATIONS,
    ORIGIN,
    REEVALUATION,
    REPLACED_REWARDS,
    format_grid_cells,
    format_setting_value,
    parse_param_texts,
)
from minrl.analysis.runs.setups import add_setup_columns
from minrl.analysis.runs.stores.history import MetricHistory, matches_any_glob
from minrl.config.choices import Reward
from minrl.config.compose import flatten_config_dict
from minrl.config.stored_settings import upgrade_settings
from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json
from minrl.records.environment import TrialEnvironment
from minrl.records.imported import ImportMetadata
from minrl.records.looks import list_trial_ids
from minrl.records.plan import EMPTY_PLAN, Plan, list_submission_files
from minrl.records.upgrade import (
    REEVALUATED,
    REPLACED_PREFIX,
    find_outdated_reason,
    has_known_trainer,
    may_have_replaced_rewards,
    upgrade_replaced_key,
)

_FORMER_METRICS = {"actor/entropy": keys.TRAINED_ENTROPY}
_REPLACED_REASON = "the scores of task.reward replaced the method's rewards for right and wrong, as up to minrl 0.7"


class StoredSweep(NamedTuple):
    """What a reader has found. table: becomes `Runs.runs`. folder: the sweep's, if it is read from there."""

    table: pd.DataFrame
    history: MetricHistory
    axes: tuple[str, ...]
    plan: Plan | None = None
    folder: Path | None = None
    imported: ImportMetadata | None = None


def upgrade_runs(stored: StoredSweep) -> StoredSweep:
    """The sweep as today's release would have stored it."""
    table = stored.table.assign(point=format_grid_cells(stored.table, stored.axes))
    if stored.imported is None:
        table = _mark_replaced_rewards(_upgrade_setting_columns(table), stored.table)
    plan = stored.plan
    if plan is not None and stored.folder is not None:
        plan = _add_unrecorded_looks(plan, stored.folder, table)
    table, history = _restore_planned_evaluations(table, _rename_metrics(stored.history))
    return stored._replace(table=table, history=history, plan=plan)


def list_stored_metric_patterns(patterns: Sequence[str]) -> list[str]:
    """What to read from a store, so that the upgraded runs have all metrics that match `patterns`."""
    replaced = [REPLACED_PREFIX + pattern for pattern in patterns if pattern.startswith(keys.PLANNED_SECTIONS)]
    if any(pattern.startswith(keys.EVALUATIONS) for pattern in patterns):
        replaced += [f"{section}*" for section in keys.PLANNED_SECTIONS]
    return [*patterns, *replaced, *(old for old, new in _FORMER_METRICS.items() if matches_any_glob(new, patterns))]


def _upgrade_setting_columns(table: pd.DataFrame) -> pd.DataFrame:
    """Gives the runs of minrl's trainer today's names of settings, and the values that missing settings had then."""
    if "task.name" not in table or table["task.name"].isna().any():
        return table
    columns = read_columns(table)
    sections = {name.rpartition(".")[0] for name in columns}
    names = [name for name in columns if "." in name and name not in sections and not name.startswith("task.params.")]
    rows = list(zip(*(columns[name] for name in names), strict=True))
    upgraded = {row: flatten_config_dict(upgrade_settings(_nest(zip(names, row, strict=True)))) for row in set(rows)}
    kept = sorted({name for settings in upgraded.values() for name in settings})
    new_columns = {name: [upgraded[row].get(name) for row in rows] for name in kept}
    changed = {name: _to_column(values) for name, values in new_columns.items() if values != columns.get(name)}
    removed = [name for name in names if name not in new_columns]
    return add_setup_columns(table.drop(columns=removed).assign(**changed)) if changed or removed else table


def _mark_replaced_rewards(table: pd.DataFrame, stored: pd.DataFrame) -> pd.DataFrame:
    """Marks the runs whose method trained on a reward function's scores, although the user did not ask for it.

    stored: the table with the setting ``task.scores_confirmed``, in which 0.8 has recorded that the user did.
    """
    defaults = list_default_rewards(table)
    if REPLACED_REWARDS in table or Reward.pm1 not in defaults:
        return table
    columns = read_columns(table)
    has_scores = [
        default is Reward.pm1 and reward == Reward.score and may_have_replaced_rewards(label)
        for default, reward, label in zip(defaults, columns[REWARD_COLUMN], columns["code_hash"], strict=True)
    ]
    if not any(has_scores):
        return table
    choices = read_columns(stored).get("task.scores_confirmed") or [None] * len(table)
    is_chosen = [format_setting_value(choice).lower() == "true" for choice in choices]
    marks = [scores and not chosen for scores, chosen in zip(has_scores, is_chosen, strict=True)]
    return table.assign(**{REPLACED_REWARDS: pd.array(marks, "boolean")})


def _nest(settings: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    content: dict[str, Any] = {}
    for name, value in settings:
        *path, key = name.split(".")
        reduce(lambda section, part: section.setdefault(part, {}), path, content)[key] = value
    return content


def _to_column(values: Sequence[Any]) -> Any:
    return parse_param_texts([None if value is None else str(value) for value in values])


def _rename_metrics(history: MetricHistory) -> MetricHistory:
    names = tuple(dict.fromkeys(_FORMER_METRICS.get(key, key) for key in history.keys))
    if names == history.keys:
        return history
    key = np.array([names.index(_FORMER_METRICS.get(key, key)) for key in history.keys], np.int32)[history.key]
    # A trial that was resumed with a newer version has logged both names, so its steps must be sorted again.
    return replace(history, keys=names, key=key).take_rows(np.lexsort((history.step, key, history.run)))


def _restore_planned_evaluations(table: pd.DataFrame, history: MetricHistory) -> tuple[pd.DataFrame, MetricHistory]:
    """Up to 0.8, `minrl reevaluate` replaced the planned evaluation. The newer one becomes a named evaluation."""
    if REEVALUATION not in table:
        return table, history
    columns = read_columns(table)
    evaluations = list(columns.get(EVALUATIONS) or [None] * len(table))
    replaced = set()
    for row, (run, text) in enumerate(zip(columns["run_id"], columns[REEVALUATION], strict=True)):
        if text:
            replaced.add(run)
            former = {
                HEADLINE: LoggedEvaluation(folder=REPLACED_PREFIX),
                REEVALUATED: LoggedEvaluation(_list_reevaluation_settings(text), folder=""),
            }
            evaluations[row] = format_logged_evaluations(former | parse_logged_evaluations(evaluations[row]))
    table = table.drop(columns=REEVALUATION).assign(**{EVALUATIONS: pd.array(evaluations, "string")})
    names = tuple(sorted({*history.keys, *map(upgrade_replaced_key, history.keys)}))
    codes = np.array([[names.index(key), names.index(upgrade_replaced_key(key))] for key in history.keys], np.int32)
    is_replaced = np.array([run in replaced for run in history.run_ids], np.intp)
    key = codes.reshape(-1, 2)[history.key, is_replaced[history.run]]
    history = replace(history, keys=names, key=key).take_rows(np.lexsort((history.step, key, history.run)))
    used = {names[code] for code in np.unique(key)}
    return table, history.drop_metrics(lambda name: name not in used)


def _list_reevaluation_settings(text: str) -> tuple[str, ...]:
    """The settings for the arguments of `minrl reevaluate`. Other text, as from an edited tag, is an unknown one."""
    try:
        asked = json.loads(text)
        problems = [] if asked["problems"] is None else [f"evaluation.final_problems={asked['problems']}"]
        return f"evaluation.final_k={asked['k']}", *problems, *map(str, asked["overrides"])
    except ValueError, KeyError, TypeError:
        return (f"unknown={text}",)


def _add_unrecorded_looks(plan: Plan, sweep_dir: Path, table: pd.DataFrame) -> Plan:
    """Submissions up to 0.8 have not recorded their looks. Each has the trials that began before the next added any."""
    submitted = []
    for file in list_submission_files(sweep_dir):
        with suppress(DamagedError, OSError):  # `minrl doctor` reports this
            submitted.append(_read_submitted_plan(file))
            if "earlier_looks" in submitted[-1]:
                break
    looks = []
    for earlier, later in pairwise(submitted):
        if "earlier_looks" not in later and not later.get("looks") and list_trial_ids(later) - list_trial_ids(earlier):
            has_begun = table["started"] < pd.Timestamp(later["submitted_at"], unit="s", tz="UTC")
            looks.append(sorted(list_trial_ids(earlier).intersection(table.loc[has_begun, "trial_id"])))
    return {**plan, "earlier_looks": [*looks, *plan.get("earlier_looks", ())]} if any(looks) else plan


@lru_cache(maxsize=64)  # a submission never changes, and a dashboard reads its sweep every second
def _read_submitted_plan(file: Path) -> Plan:
    plan: Plan = read_checksummed_json(file).get("plan", EMPTY_PLAN)
    return plan


# --- corrections of the training --------------------------------------------------------------------------------------


class TrainingVersion(NamedTuple):
    """How minrl has trained a run, compared with today.

    outdated: a clause on why it would be trained differently today; None if it would not.
    is_wrong: that is certain, and matters also among old runs. Otherwise it depends on the run's data and model.
    family: runs of two families never have the same training. is_recent: it was trained after all corrections.
    """

    family: str
    outdated: str | None
    is_wrong: bool
    is_recent: bool


def read_training_versions(runs: Runs) -> Mapping[str, TrainingVersion]:
    """For each run of minrl's trainer, by its id."""
    return runs.cached(TrainingVersion, lambda: _find_training_versions(runs))


def _find_training_versions(runs: Runs) -> dict[str, TrainingVersion]:
    def read_settings(row: int) -> dict[str, Any]:
        return {name: runs.read_column(name)[row] for name in runs.runs.columns}

    # Runs do not record with which rules they played episodes. These matter only if they had any.
    episodes: TrialEnvironment = {} if keys.EPISODE_TURNS in runs.all_keys else {"episode_version": None}
    names = ("run_id", "code_hash", ORIGIN, REPLACED_REWARDS)
    rows = zip(*map(runs.read_column, names), find_standard_runs(runs.runs), strict=True)
    versions = {}
    for row, (run, label, origin, has_replaced_rewards, is_standard) in enumerate(rows):
        if not is_standard or label is None:
            continue
        outdated = find_outdated_reason({"code_hash": label, "origin": origin, **episodes}, partial(read_settings, row))
        if has_replaced_rewards:
            outdated = _REPLACED_REASON
        family = "" if has_known_trainer(label) else label
        versions[run] = TrainingVersion(family, outdated, bool(has_replaced_rewards), bool(origin) and not outdated)
    return versions
