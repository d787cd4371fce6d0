"""What the files record about how each run was evaluated. The conditions of a comparison rest on this."""

import hashlib
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import pandas as pd

from minrl.analysis.measures.evaluation_settings import may_affect_score
from minrl.analysis.measures.held_out_names import find_held_out_set
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import format_setting_column
from minrl.analysis.runs.contents import is_standard_setting
from minrl.analysis.runs.evaluations import read_logged_evaluations
from minrl.analysis.runs.frames import NON_CONFIG_COLUMNS
from minrl.analysis.runs.problems import PROBLEMS_TABLE
from minrl.analysis.runs.step_tables import collect_step_tables
from minrl.config.compose import override_key
from minrl.config.measurement import NOT_SET, SettingRole, classify_setting
from minrl.config.schema import operational_settings
from minrl.core.values import format_scalar, parse_scalar

REEVALUATED = "reevaluated:"  # also in baseline files: before a setting that only an evaluation after training had
_SECTIONS = ("task.", "model.", "rollout.", "engine.", "evaluation.", "heldout")


class Provenance(NamedTuple):
    """What is known about one run.

    settings: those that describe its evaluation, as text, and with `REEVALUATED` those of its named
    evaluations. is_planned: it is a trial, whose sweep file sets them.
    logged_as: another tool's name for each of minrl's metrics.
    reported: a status such as "failed" that its files give it, although it has all steps.
    is_averaged: an evaluation has several values at one step, whose mean counts.
    only_benchmark: the name of the benchmark, if the files have only one, so that the names of metrics lack it.
    had_training_logs: it is from a baseline file, whose logs had more than the results of finished models.
    """

    settings: Mapping[str, str]
    is_planned: bool
    logged_as: Mapping[str, str]
    reported: str = ""
    is_averaged: bool = False
    only_benchmark: str = ""
    had_training_logs: bool = False

    def find_benchmark(self, key: str) -> str:
        """The benchmark on which this metric was measured; "" if the files do not name it."""
        return find_held_out_set(self.logged_as.get(key, "")) or self.only_benchmark

    def select_evaluation_settings(self, evaluation: str | None) -> dict[str, str]:
        """The settings that a named evaluation has changed. None is the one that stands in the planned one's place."""
        prefix = _get_evaluation_prefix(evaluation)
        names = (name for name in self.settings if name.rpartition(":")[0] + ":" == prefix)
        return {name.removeprefix(prefix): self.settings[name] for name in names}

    @property
    def has_standard_settings(self) -> bool:
        """Whether the settings are those of the schema."""
        return "task.name" in self.settings


def read_provenance(pool: Runs) -> Mapping[str, Provenance]:
    """The provenance of each run, by run_id. Copies of the untrained model that minrl has added have none."""
    sources = pool.pooled_from or (pool,)
    return pool.cached(
        Provenance,
        lambda: {run: recorded for source in sources for run, recorded in _read_source_provenance(source).items()},
    )


def _read_source_provenance(source: Runs) -> dict[str, Provenance]:
    declared, has_standard_settings = source.declared, source.has_standard_settings
    names = [
        name
        for name in source.runs.columns
        if (_may_change_scores(name) if has_standard_settings else _describes_evaluation(name))
    ]
    logged_as = {minrl_name: original for original, minrl_name in declared.names.items()}
    columns = [format_setting_column(name, source.read_column(name)) for name in names]
    evaluations = read_logged_evaluations(source)
    by_run = {}
    for run, *values in zip(source.read_column("run_id"), *columns, strict=True):
        settings = {
            name: value for name, value in zip(names, values, strict=True) if has_standard_settings or value != NOT_SET
        }
        for evaluation, logged in evaluations[run].items():
            settings |= _parse_evaluation_settings(logged.settings, _get_evaluation_prefix(evaluation))
        by_run[run] = Provenance(
            settings={**settings, **declared.settings, **declared.evaluations.get(run, {})},
            is_planned=source.are_trials,
            logged_as=logged_as,
            reported=declared.reported.get(run, ""),
            is_averaged=run in declared.averaged,
            only_benchmark=declared.only_benchmark,
            had_training_logs=declared.had_training_logs,
        )
    return by_run


def _get_evaluation_prefix(evaluation: str | None) -> str:
    return f"{REEVALUATED}{evaluation}:" if evaluation else REEVALUATED


def _parse_evaluation_settings(overrides: Sequence[str], prefix: str) -> dict[str, str]:
    """Leaves out the settings that cannot change a score, such as the number of threads."""
    values = {override_key(override): override.partition("=")[2] for override in overrides}
    return {
        prefix + name: format_scalar(parse_scalar(value))
        for name, value in sorted(values.items())
        if name not in operational_settings() and (name == "scale" or classify_setting(name) is not SettingRole.none)
    }


def _may_change_scores(name: str) -> bool:
    return name.startswith(_SECTIONS) and classify_setting(name) is not SettingRole.none


def _describes_evaluation(name: str) -> bool:
    """Whether another tool's setting describes the evaluation. Settings that minrl adds when pooling do not count."""
    return (
        name not in NON_CONFIG_COLUMNS
        and is_standard_setting(name)
        and not name.startswith("evaluation.")
        and may_affect_score(name)
    )


def read_problem_set_hashes(pool: Runs, key: str) -> Mapping[str, Mapping[int, str]]:
    """The recorded problems behind a metric by run_id and step, as ``200:3f2a9c1d``: number and hash."""

    def read() -> dict[str, dict[int, str]]:
        by_run = {
            run: {int(step): name for name, steps in by_key[key].items() for step in steps}
            for run, by_key in pool.declared.problem_sets.items()
            if key in by_key
        }
        for (run, step), ids in _read_logged_problem_ids(pool, key).items():
            unique = sorted(ids)
            digest = _hash_text("\n".join(unique))
            by_run.setdefault(run, {})[step] = f"{len(unique)}:{digest}"
        return by_run

    return pool.cached((read_problem_set_hashes, key), read)


def read_hashed_problem_ids(pool: Runs, key: str) -> Mapping[tuple[str, int], frozenset[str]]:
    """A hash of each id behind `read_problem_set_hashes`, by run_id and step.

    A baseline file may have none.
    """

    def read() -> dict[tuple[str, int], frozenset[str]]:
        sets = read_problem_set_hashes(pool, key)
        by_name = {name: frozenset(ids) for name, ids in pool.declared.problem_ids.items()}
        logged = {sets[run][step]: ids for (run, step), ids in _read_logged_problem_ids(pool, key).items()}
        by_name |= {name: frozenset(map(_hash_text, ids)) for name, ids in logged.items()}
        return {(run, step): by_name[name] for run in sets for step, name in sets[run].items() if name in by_name}

    return pool.cached((read_hashed_problem_ids, key), read)


def _hash_text(text: str) -> str:
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:8]


def _read_logged_problem_ids(pool: Runs, key: str) -> Mapping[tuple[str, int], frozenset[str]]:
    def read() -> dict[tuple[str, int], frozenset[str]]:
        rows = pool.cached(PROBLEMS_TABLE, lambda: _read_problem_table(pool))
        if rows.empty:
            return {}
        distinct: dict[frozenset[str], frozenset[str]] = {}  # most evaluations can share one set in memory
        by_run_and_step = {}
        for (run, step), column in rows[rows["key"] == key].groupby(["run_id", "step"])["problem_id"]:
            ids = frozenset(column)
            by_run_and_step[str(run), int(str(step))] = distinct.setdefault(ids, ids)
        return by_run_and_step

    return pool.cached((_read_logged_problem_ids, key), read)


def _read_problem_table(pool: Runs) -> pd.DataFrame:
    table = collect_step_tables(PROBLEMS_TABLE, pool)
    columns = ["key", "problem_id", "step", "run_id"]
    return pd.DataFrame(columns=columns) if table is None else table.select(columns).to_pandas()
