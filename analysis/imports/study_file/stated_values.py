"""Reads the metrics that a study file states. Each value has its own run, metric, step, problem and response."""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.endings import is_end_state_setting
from minrl.analysis.imports.formats.sheet import format_relative_path
from minrl.analysis.imports.groups import TextColumn, find_constant_spans
from minrl.analysis.imports.numbers import is_number
from minrl.analysis.imports.pieces import PLACEHOLDER_STEP, RunPiece
from minrl.analysis.imports.scores import ScoresByStep, average_problems, is_problem_text
from minrl.analysis.imports.study_file.counts import ImportCounts
from minrl.analysis.imports.study_file.description import UNIT_PERCENT, UNIT_SHARE, StudyFileMetric, StudyFileSource
from minrl.analysis.imports.study_file.reader import PlacedRows, RunKey
from minrl.analysis.imports.study_file.table import FINAL_STEP, NO_STEP, StudyFileRows
from minrl.analysis.imports.study_file.templates import (
    compile_template,
    evaluate_formula,
    list_formula_columns,
    list_template_columns,
)
from minrl.analysis.measures.evaluation_settings import (
    is_numeric_eval_setting,
    is_problem_count,
    is_training_length,
    may_affect_score,
)
from minrl.analysis.runs.problems import hash_prompt_to_id, make_positional_ids
from minrl.analysis.runs.read_options import ROW_NUMBER
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated

_KEY_COLUMNS = ["run", "part", "step", "problem", "response"]


class _ValueEncoder(dict[Any, int]):
    """Numbers values from 0, in the same way for all sources."""

    def encode(self, codes: Ints, values: Sequence[Hashable]) -> Ints:
        """The number of each row, from its code: a position in `values`. The code -1 of empty cells stays -1."""
        return np.array([*(self.setdefault(value, len(self)) for value in values), -1], np.int64)[codes]


class StatedValues:
    """Collects the values of all sources, because they may have different problems of one run.

    metrics: in the order of the study file. by_wildcard: the names of those that only a ``*`` has chosen.
    """

    def __init__(self, until: int | None, counts: ImportCounts) -> None:
        self.metrics: dict[str, StudyFileMetric] = {}
        self.by_wildcard: set[str] = set()
        self._until, self._counts = until, counts
        self._runs, self._parts, self._problems, self._responses = (_ValueEncoder() for _ in range(4))
        self._without_values: dict[RunKey, LoggedRun] = {}
        self._values: dict[str, list[pd.DataFrame]] = defaultdict(list)
        self._sources: list[tuple[StudyFileSource, StudyFileRows]] = []
        self._by_position: set[str] = set()
        self._truncated_runs: set[RunKey] = set()  # the runs that have steps after `until`

    def add(self, placed: PlacedRows) -> None:
        self._add_runs(placed)
        if self._until is not None:
            is_early = placed.steps <= self._until
            self._counts.exclude("until", int((~is_early).sum()))
            self._truncated_runs |= {placed.run_keys[run] for run in np.unique(placed.runs[~is_early]).tolist()}
            placed = placed.select_rows(is_early)
        source, rows, roles = placed.source, placed.rows, placed.roles
        keys = {
            "run": self._runs.encode(placed.runs, placed.run_keys),
            "part": self._parts.encode(placed.parts, placed.part_keys),
            "step": np.where(placed.steps == FINAL_STEP, NO_STEP, placed.steps),
        }
        for role, numbers in (("problem", self._problems), ("response", self._responses)):
            keys[role] = numbers.encode(*roles[role]) if role in roles else np.full(len(rows), -1)
        places = pd.DataFrame(keys | {"source": len(self._sources), "row": np.arange(len(rows))})
        for metric in self._expand_metrics(source, rows):
            values = _compute_metric_values(metric, rows)
            for role in ("step", "benchmark", "split", *source.conditions):
                if role in roles and (is_lacking := (roles[role].codes < 0) & ~np.isnan(values)).any():
                    raise rows.make_empty_cell_error(int(is_lacking.argmax()), role)
            self._values[metric.name].append(places.assign(value=values)[~np.isnan(values)])
            if placed.has_positional_problems:
                self._by_position.add(metric.name)
        self._sources.append((source, rows))

    def _add_runs(self, placed: PlacedRows) -> None:
        """Creates the runs, with the settings of their last step."""
        rows, runs = placed.rows, placed.runs
        columns = list(filter(_is_comparability_setting, _list_unused_columns(placed.source, rows, placed.roles)))
        is_last = placed.steps == pd.Series(placed.steps).groupby(runs).transform("max").to_numpy()
        constants = rows.select_rows(is_last).find_group_constants(columns, runs[is_last], len(placed.run_keys))
        for key, row, cells in zip(placed.run_keys, np.unique(runs, return_index=True)[1], constants, strict=True):
            run = self._without_values.get(key) or LoggedRun("", format_relative_path(rows.get_file(int(row))), {}, {})
            self._without_values[key] = replace(run, settings=_select_run_settings(cells) | run.settings)

    def _expand_metrics(self, source: StudyFileSource, rows: StudyFileRows) -> list[StudyFileMetric]:
        metrics = [metric for metric in source.metrics if not metric.is_pattern]
        for metric in metrics:
            earlier = self.metrics.get(metric.name, metric)
            if (
                len({(stated.unit.replace(UNIT_PERCENT, UNIT_SHARE), stated.better) for stated in (earlier, metric)})
                > 1
            ):
                raise ConfigError(
                    f"the metric {metric.name} has two units or directions: state the same in each source"
                )
        taken = {*source.referenced_columns, *(metric.name for metric in metrics)}
        for metric in source.metrics:
            if metric.is_pattern:
                names = [
                    name
                    for name in rows.logged
                    if name not in taken and compile_template(metric.name).match(name) is not None
                ]
                names = [name for name in names if rows.holds_numbers(name)]
                metrics += [replace(metric, name=name, formula=f"{{{name}}}") for name in names]
                self.by_wildcard |= set(names) - self.metrics.keys()
                taken |= set(names)
        for metric in metrics:
            self.metrics.setdefault(metric.name, metric)
        return metrics

    def build_pieces(self) -> list[tuple[RunKey, RunPiece]]:
        """A piece with the settings of each run, and one for each of its metrics and benchmarks."""
        pieces = [(key, RunPiece(run)) for key, run in self._without_values.items()]
        has_value, is_used = ([np.zeros(len(rows), np.bool_) for _, rows in self._sources] for _ in range(2))
        for name, tables in self._values.items():
            values = pd.concat(tables, ignore_index=True)
            if values.empty and name not in self.by_wildcard:
                raise ConfigError(f"the metric {name} has no value in any of the rows that are used")
            unique = self._resolve_duplicates(name, values)
            for marks, table in ((has_value, values), (is_used, unique)):
                for source, positions in table.groupby("source")["row"]:
                    marks[int(str(source))][positions.to_numpy()] = True
            pieces += self._split_into_pieces(name, unique)
        counts = self._counts
        counts.used = sum(int(mask.sum()) for mask in is_used)
        counts.exclude("metrics (no value)", sum(int((~mask).sum()) for mask in has_value))
        counts.exclude("repeats", sum(int(mask.sum()) for mask in has_value) - counts.used)
        assert counts.used + counts.excluded.total() == counts.rows
        return pieces

    def _resolve_duplicates(self, name: str, values: pd.DataFrame) -> pd.DataFrame:
        """Applies `repeats` within each source. Raises `ConfigError` if two values still have the same key.

        With ``repeats: mean`` all such rows stay, and `_split_into_pieces` takes their mean.
        """
        if not values.duplicated(_KEY_COLUMNS).any():
            return values
        rules = np.array([source.repeats or "" for source, _ in self._sources])[values["source"]]
        earlier, later = (values.duplicated([*_KEY_COLUMNS, "source"], keep=keep) for keep in ("first", "last"))
        is_kept = ~((rules == "first") & earlier) & ~((rules == "last") & later)
        single = values[is_kept & ~((rules == "mean") & earlier)]
        if len(duplicates := single[single.duplicated(_KEY_COLUMNS, keep=False)]):
            raise self._make_duplicate_error(
                name, duplicates[(duplicates[_KEY_COLUMNS] == duplicates[_KEY_COLUMNS].iloc[0]).all(axis=1)]
            )
        return values[np.asarray(is_kept, np.bool_)]

    def _make_duplicate_error(self, name: str, duplicates: pd.DataFrame) -> ConfigError:
        (first, first_row), (second, second_row) = (
            (self._sources[number], row) for number, row in duplicates[["source", "row"]].to_numpy()[:2]
        )
        run = list(self._runs)[int(duplicates["run"].iloc[0])]
        step = int(duplicates["step"].iloc[0])
        key = run.variant
        if run.seed is not None:
            key += f", seed {run.seed}"
        if step != NO_STEP:
            key += f" at step {step}"
        conflict = (
            f"{first[1].describe_row(first_row)} and {second[1].describe_row(second_row)} both have {name} of {key}"
        )
        if first is not second:
            return ConfigError(f"{conflict}: give the metric another name in one of the sources")
        rows = first[1]
        values = {column for metric in first[0].metrics for column in list_formula_columns(metric.formula)}
        if differing := [
            column for column in rows.list_differing_columns(first_row, second_row) if column not in values
        ]:
            cells = " and ".join(
                repr(rows.get_text_column(differing[0]).get_text(row)) for row in (first_row, second_row)
            )
            more = f", and in {join_truncated(differing[1:], 4)}" if len(differing) > 1 else ""
            return ConfigError(
                f"{conflict}. They differ in {differing[0]} ({cells}){more}: choose rows with `where`, or name the "
                "column as variant, seed, step, axis, condition or problem"
            )
        if rows.get_file(first_row) != rows.get_file(second_row):
            return ConfigError(f"{conflict}. They differ in their paths: add a placeholder to `files`, or `ignore` one")
        return ConfigError(
            f"{conflict}, and no other column differs: number such rows with `repeat`, `step`, `problem` or "
            f"`response`, as in `repeat: {ROW_NUMBER}`, or add `repeats: last` or `mean`"
        )

    def _split_into_pieces(self, name: str, table: pd.DataFrame) -> Iterator[tuple[RunKey, RunPiece]]:
        table = table.sort_values(_KEY_COLUMNS[:4])
        runs, parts, steps, problems, values = (table[column].to_numpy() for column in (*_KEY_COLUMNS[:4], "value"))
        run_keys, part_keys = list(self._runs), list(self._parts)
        ids = np.array([hash_prompt_to_id(text) if is_problem_text(text) else text for text in self._problems], object)
        for start, end in find_constant_spans(runs, parts):
            key, rows, has_steps = run_keys[runs[start]], slice(start, end), bool(steps[start] != NO_STEP)
            if not has_steps and key in self._truncated_runs:
                raise ConfigError(f"until: {name} has no step, and is from the end of a longer run: remove one of them")
            if not has_steps and steps[end - 1] != NO_STEP:
                raise ConfigError(
                    f"{name} of {key.variant} has values with and without a step: give those without one another "
                    "name, or a step as in `set: {step: 500}`"
                )
            own_steps = steps[rows] if has_steps else np.full(end - start, PLACEHOLDER_STEP)
            logged, starts = np.unique(own_steps, return_index=True)
            means = np.add.reduceat(values[rows], starts) / np.diff(starts, append=end - start)
            scores: ScoresByStep = {}
            if (has_problem := problems[rows] >= 0).any():
                if np.isin(own_steps[~has_problem], own_steps[has_problem]).any():
                    raise ConfigError(f"{name} of {key.variant} has rows with and without a problem: exclude one kind")
                names = ids[problems[rows][has_problem]]
                (scored, by_step), scores = average_problems(own_steps[has_problem], names, values[rows][has_problem])
                means[np.searchsorted(logged, scored)] = by_step
            if name in self._by_position:
                scores = {
                    step: replace(result, ids=np.array(make_positional_ids(len(result.ids)), object))
                    for step, result in scores.items()
                }
            piece = RunPiece(
                replace(self._without_values[key], metrics={name: (logged, means)}),
                split=part_keys[parts[start]].split,
                benchmark=part_keys[parts[start]].benchmark,
                has_steps=has_steps,
                problems=frozenset(list(scores.values())[-1].ids if scores else ()),
                scores={name: scores},
            )
            yield key, piece


def _list_unused_columns(source: StudyFileSource, rows: StudyFileRows, roles: Mapping[str, TextColumn]) -> list[str]:
    used = {name for metric in source.metrics for name in list_formula_columns(metric.formula)} | {
        *source.conditions,
        *roles,
    }
    used |= {
        name for role, text in source.roles.items() if text and role in roles for name in list_template_columns(text)
    }
    return [name for name in rows.names if name not in used]


def _is_comparability_setting(name: str) -> bool:
    """Whether the conditions of a comparison read this setting. It can prevent a test, and changes no value."""
    tests = (may_affect_score, is_training_length, is_problem_count, is_numeric_eval_setting, is_end_state_setting)
    return name == "max_steps" or any(test(name) for test in tests)


def _select_run_settings(cells: Mapping[str, str]) -> dict[str, str]:
    """The run's settings, without results such as ``eval_loss``.

    A number counts only if its name is certainly that of a setting, such as ``max_steps``.
    """

    def is_setting(name: str, value: str) -> bool:
        if not is_number(value):
            return not name.startswith("accuracy.")  # a tool's choice, which the study file replaces
        is_exact = any(
            test(name) for test in (is_training_length, is_problem_count, is_numeric_eval_setting, is_end_state_setting)
        )
        return is_exact or name.partition(".")[0] in ("max_steps", "shots", "limit")

    return {
        escape_unprintable(name): escape_unprintable(value) for name, value in cells.items() if is_setting(name, value)
    }


def _compute_metric_values(metric: StudyFileMetric, rows: StudyFileRows) -> Floats:
    """The metric's value in each row, [num_rows], with NaN for rows without one. Percentages become shares."""
    is_selected = np.ones(len(rows), np.bool_)
    for name, filter_values in metric.where.items():
        is_selected &= rows.mask_matching_rows(name, filter_values, f"where of {metric.name}")
    is_percent = metric.unit == UNIT_PERCENT
    values = evaluate_formula(
        metric.formula, lambda name: rows.parse_numbers(name, metric.name, is_selected, is_percent)
    )
    values = values / 100 if is_percent else values
    if metric.unit in (UNIT_SHARE, UNIT_PERCENT) and (is_outside := (values < 0) | (values > 1 + 1e-9)).any():
        row, max_value = int(is_outside.argmax()), 100 if is_percent else 1
        raise ConfigError(
            f"{rows.describe_row(row)} has {metric.name} {max_value * values[row]:g}, which is not between 0 and "
            f"{max_value}: state its unit, as in `{metric.name}: {{from: COLUMN, unit: percent}}`"
        )
    return values
