"""Gives every value of the described files its one key: run, metric, step and problem. It guesses nothing.

Every row is used, or is counted under the key of the study file that excludes it.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from minrl.analysis.imports import FileProgress, StepSeries
from minrl.analysis.imports.groups import TextColumn, find_constant_spans, positions_in_group
from minrl.analysis.imports.scores import LoggedProblemScores, is_problem_text
from minrl.analysis.imports.study_file.description import (
    DEFAULT_ROLE_COLUMNS,
    ROLES,
    UNIT_PERCENT,
    UNIT_SHARE,
    StudyDescription,
    StudyFileMetric,
    StudyFileSource,
)
from minrl.analysis.imports.study_file.rows import ImportCounts, read_source_tables
from minrl.analysis.imports.study_file.table import StudyFileRows
from minrl.analysis.imports.study_file.templates import (
    compile_template,
    evaluate_formula,
    list_formula_columns,
    list_template_columns,
)
from minrl.analysis.runs.problems import hash_prompt_to_id, make_positional_ids
from minrl.analysis.runs.read_options import ROW_NUMBER
from minrl.analysis.runs.stores.history import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated

NO_STEP = -1
_KEY_COLUMNS = ["run", "part", "step", "problem", "response"]


class RunKey(NamedTuple):
    variant: str
    seed: int | None
    repeat: str | None
    axes: tuple[tuple[str, str], ...]


class MetricKey(NamedTuple):
    """Identifies a metric within a run.

    split: empty for the held-out split. part: the benchmark and conditions, such as ``gsm8k shots=5``.
    """

    name: str
    split: str
    part: str


@dataclass
class LoadedRun:
    """The values that were read for one run.

    curves: with steps. finals: without. scores: the result on each problem by step; None for a final one.
    """

    file: Path
    settings: dict[str, str] = field(default_factory=dict)
    curves: dict[MetricKey, StepSeries] = field(default_factory=dict)
    finals: dict[MetricKey, float] = field(default_factory=dict)
    scores: dict[MetricKey, dict[int | None, LoggedProblemScores]] = field(default_factory=lambda: defaultdict(dict))


@dataclass
class LoadedStudyData:
    """The runs and metrics that were read from all sources.

    metrics: in the order of the study file. by_wildcard: the names of those that only a ``*`` has chosen.
    """

    runs: dict[RunKey, LoadedRun] = field(default_factory=dict)
    metrics: dict[str, StudyFileMetric] = field(default_factory=dict)
    by_wildcard: set[str] = field(default_factory=set)
    ledger: ImportCounts = field(default_factory=ImportCounts)


def load_study_data(
    description: StudyDescription, is_setting: Callable[[str], bool], progress: FileProgress | None = None
) -> LoadedStudyData:
    """Reads all sources. is_setting: which of the unused columns become settings of the runs.

    Raises `ConfigError` with the file, the row and the key of the study file.
    """
    reader = _StudyDataBuilder(description.until, is_setting)
    try:
        for source in description.sources:
            reader.add(source, StudyFileRows(read_source_tables(source, reader.loaded.ledger, progress)))
        return reader.finish()
    except ConfigError as error:
        raise type(error)(f"{description.file}: {error}") from error


class _ValueEncoder(dict[Any, int]):
    """Numbers values from 0, in the same way for all sources."""

    def encode(self, codes: Ints, values: Sequence[Hashable]) -> Ints:
        """The number of each row, from its code: a position in `values`. The code -1 of empty cells stays -1."""
        return np.array([*(self.setdefault(value, len(self)) for value in values), -1], np.int64)[codes]


class _StudyDataBuilder:
    def __init__(self, until: int | None, is_setting: Callable[[str], bool]) -> None:
        self.loaded, self._until, self._is_setting = LoadedStudyData(), until, is_setting
        self._runs, self._parts, self._problems, self._responses = (_ValueEncoder() for _ in range(4))
        self._values: dict[str, list[pd.DataFrame]] = defaultdict(list)
        self._sources: list[tuple[StudyFileSource, StudyFileRows]] = []
        self._by_position: set[str] = set()
        self._truncated_runs: set[int] = set()  # the runs that have steps after `until`

    def add(self, source: StudyFileSource, rows: StudyFileRows) -> None:
        counts = self.loaded.ledger
        counts.rows += len(rows)
        rows = _apply_row_filters(source, rows, counts)
        roles = _read_role_columns(source, rows)
        steps = rows.parse_integers(roles["step"], "step") if "step" in roles else np.full(len(rows), NO_STEP)
        runs = self._encode_runs(source, rows, roles, steps)
        if self._until is not None:
            is_early = steps <= self._until
            counts.exclude("until", int((~is_early).sum()))
            self._truncated_runs |= set(runs[~is_early].tolist())
            rows = rows.select_rows(is_early)
            roles = {role: cells.select_rows(is_early) for role, cells in roles.items()}
            runs, steps = runs[is_early], steps[is_early]
        keys = {"run": runs, "part": self._encode_parts(source, rows, roles)}
        for role, numbers in (("problem", self._problems), ("response", self._responses)):
            keys[role] = numbers.encode(*roles[role]) if role in roles else np.full(len(rows), -1)
        placed = pd.DataFrame(keys | {"step": steps, "source": len(self._sources), "row": np.arange(len(rows))})
        for metric in self._expand_metrics(source, rows):
            values = _compute_metric_values(metric, rows)
            with_value = placed.assign(value=values)[~np.isnan(values)]
            for role in ("step", "benchmark", "split", *source.conditions):
                if role not in roles:
                    continue
                lacking = with_value["row"][roles[role].codes[with_value["row"]] < 0]
                if len(lacking):
                    raise rows.make_empty_cell_error(int(lacking.iloc[0]), role)
            self._values[metric.name].append(with_value)
            if source.roles.get("problem") == ROW_NUMBER and ROW_NUMBER not in rows:
                self._by_position.add(metric.name)
        self._sources.append((source, rows))

    def _encode_runs(
        self, source: StudyFileSource, rows: StudyFileRows, roles: Mapping[str, TextColumn], steps: Ints
    ) -> Ints:
        """The number of each row's run. Also creates the runs, with the settings of their last step."""
        for role in ("variant", *source.axes):
            if (roles[role].codes < 0).any():
                raise rows.make_empty_cell_error(int(roles[role].codes.argmin()), role)
        seeds = rows.parse_integers(roles["seed"], "seed") if "seed" in roles else np.full(len(rows), -1)
        columns = [roles[role] for role in ("variant", "repeat", *source.axes) if role in roles]
        groups, first_rows = rows.group_rows_by(columns, pd.factorize(seeds)[0])
        keys = [
            RunKey(
                str(roles["variant"].get_text(row)),
                None if seeds[row] < 0 else int(seeds[row]),
                roles["repeat"].get_text(row) if "repeat" in roles else None,
                tuple((axis, str(roles[axis].get_text(row))) for axis in source.axes),
            )
            for row in first_rows
        ]
        setting_columns = list(filter(self._is_setting, _list_unused_columns(source, rows, roles)))
        is_last = steps == pd.Series(steps).groupby(groups).transform("max").to_numpy()
        constants = rows.select_rows(is_last).find_group_constants(setting_columns, groups[is_last], len(keys))
        for key, row, settings in zip(keys, first_rows, constants, strict=True):
            run = self.loaded.runs.setdefault(key, LoadedRun(rows.get_file(row)))
            run.settings = settings | run.settings
        return self._runs.encode(groups, keys)

    def _encode_parts(self, source: StudyFileSource, rows: StudyFileRows, roles: Mapping[str, TextColumn]) -> Ints:
        part_roles = [role for role in ("split", "benchmark", *source.conditions) if role in roles]
        groups, first_rows = rows.group_rows_by([roles[role] for role in part_roles])
        if "split" in roles and source.held_out not in roles["split"].texts:
            raise ConfigError(
                f"held_out: no row has the split {source.held_out!r}, only {join_truncated(roles['split'].texts, 8)}"
            )
        keys = []
        for row in first_rows:
            texts = {role: str(roles[role].get_text(row)) for role in part_roles}
            split = texts.pop("split", "")
            part = " ".join(text if role == "benchmark" else f"{role}={text}" for role, text in texts.items())
            keys.append(("" if split == source.held_out else split, part))
        return self._parts.encode(groups, keys)

    def _expand_metrics(self, source: StudyFileSource, rows: StudyFileRows) -> list[StudyFileMetric]:
        metrics = [metric for metric in source.metrics if not metric.is_pattern]
        for metric in metrics:
            earlier = self.loaded.metrics.get(metric.name, metric)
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
                self.loaded.by_wildcard |= set(names) - self.loaded.metrics.keys()
                taken |= set(names)
        for metric in metrics:
            self.loaded.metrics.setdefault(metric.name, metric)
        return metrics

    def finish(self) -> LoadedStudyData:
        has_value, is_used = ([np.zeros(len(rows), np.bool_) for _, rows in self._sources] for _ in range(2))
        for name, tables in self._values.items():
            values = pd.concat(tables, ignore_index=True)
            if values.empty and name not in self.loaded.by_wildcard:
                raise ConfigError(f"the metric {name} has no value in any of the rows that are used")
            unique = self._resolve_duplicates(name, values)
            for marks, table in ((has_value, values), (is_used, unique)):
                for source, positions in table.groupby("source")["row"]:
                    marks[int(str(source))][positions.to_numpy()] = True
            self._aggregate_into_runs(name, unique)
        counts = self.loaded.ledger
        counts.used = sum(int(mask.sum()) for mask in is_used)
        counts.exclude("metrics (no value)", sum(int((~mask).sum()) for mask in has_value))
        counts.exclude("repeats", sum(int(mask.sum()) for mask in has_value) - counts.used)
        assert counts.used + counts.excluded.total() == counts.rows
        return self.loaded

    def _resolve_duplicates(self, name: str, values: pd.DataFrame) -> pd.DataFrame:
        """Applies `repeats` within each source. Raises `ConfigError` if two values still have the same key.

        With ``repeats: mean`` all such rows stay, and `_aggregate_into_runs` takes their mean.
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
        if step >= 0:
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

    def _aggregate_into_runs(self, name: str, values: pd.DataFrame) -> None:
        """Takes the mean over the responses to each problem, then over the problems."""
        if values.empty:
            return
        by_problem = values.groupby(_KEY_COLUMNS[:4])["value"].agg(["mean", "size"])
        run, part, step, problem = (by_problem.index.get_level_values(level).to_numpy() for level in range(4))
        means, sizes = by_problem["mean"].to_numpy(), by_problem["size"].to_numpy()
        runs = list(self._runs)
        parts = list(self._parts)
        ids = np.array(list(map(_to_problem_id, self._problems)), object)
        for start, end in find_constant_spans(run, part):
            loaded_run = self.loaded.runs[runs[run[start]]]
            key = MetricKey(name, *parts[part[start]])
            has_problems = problem[start:end].max() >= 0
            by_step = (
                [(start + low, start + high) for low, high in find_constant_spans(step[start:end])]
                if has_problems
                else []
            )
            series = step[start:end], means[start:end]
            for low, high in by_step:
                if problem[low] < 0 and high - low > 1:
                    raise ConfigError(
                        f"{name} of {runs[run[low]].variant} has rows with and without a problem: exclude one kind"
                    )
                names = (
                    np.array(make_positional_ids(high - low), object)
                    if name in self._by_position
                    else ids[problem[low:high]]
                )
                if problem[low] >= 0:
                    loaded_run.scores[key][None if step[low] < 0 else int(step[low])] = LoggedProblemScores(
                        names, means[low:high], sizes[low:high]
                    )
            if by_step:
                series = (
                    np.array([step[low] for low, _ in by_step]),
                    np.array([means[low:high].mean() for low, high in by_step]),
                )
            if series[0][0] >= 0:
                loaded_run.curves[key] = series
            elif run[start] in self._truncated_runs:
                raise ConfigError(f"until: {name} has no step, and is from the end of a longer run: remove one of them")
            elif len(series[0]) == 1:
                loaded_run.finals[key] = float(series[1][0])
            else:
                raise ConfigError(
                    f"{name} of {runs[run[start]].variant} has values with and without a step: give those without one "
                    "another name, or a step as in `set: {step: 500}`"
                )


def _to_problem_id(text: str) -> str:
    return hash_prompt_to_id(text) if is_problem_text(text) else text


def _list_unused_columns(source: StudyFileSource, rows: StudyFileRows, roles: Mapping[str, TextColumn]) -> list[str]:
    used = {name for metric in source.metrics for name in list_formula_columns(metric.formula)} | {
        *source.conditions,
        *roles,
    }
    used |= {
        name for role, text in source.roles.items() if text and role in roles for name in list_template_columns(text)
    }
    return [name for name in rows.names if name not in used]


def _apply_row_filters(source: StudyFileSource, rows: StudyFileRows, counts: ImportCounts) -> StudyFileRows:
    """Applies `rename` to columns, then `parse`, `where` and `exclude`."""
    for name, values in source.rename.items():
        if name not in ROLES:
            rows = rows.with_column(name, rows.get_text_column(name, "rename").replace_texts(values))
    unparsed = {}
    for name, template in source.parse.items():
        rows, unparsed[name] = rows.parse_column(name, template)
    is_kept = np.ones(len(rows), np.bool_)
    for key, filters in (("where", source.where), ("exclude", source.exclude)):
        for name, filter_values in filters.items():
            fits = rows.mask_matching_rows(name, filter_values, key) == (key == "where")
            counts.exclude(f"{key}: {name}", int((is_kept & ~fits).sum()))
            is_kept &= fits
    if not is_kept.any():
        raise ConfigError("where and exclude leave no row: loosen them")
    for name, failed in unparsed.items():
        if (failed & is_kept).any():
            row = int((failed & is_kept).argmax())
            raise ConfigError(
                f"{rows.describe_row(row)} has {name} {rows.get_text_column(name).get_text(row)!r}, which is not like "
                f"{source.parse[name]!r}: change `parse`, or `exclude` such rows"
            )
    return rows.select_rows(is_kept)


def _map_roles_to_columns(source: StudyFileSource, rows: StudyFileRows) -> dict[str, str]:
    """The column or template of each role, axis and condition."""
    stated = {
        name
        for text in (*source.roles.values(), *source.axes, *source.conditions)
        if text
        for name in list_template_columns(text)
    }
    roles = {name: name for name in DEFAULT_ROLE_COLUMNS if name in rows and name not in stated} | dict(source.roles)
    if not roles.get("variant"):
        raise ConfigError(
            f"variant is missing: name one of the columns {join_truncated(rows.names, 12)}, or add {{variant}} to files"
        )
    by_name = {name: name for name in (*source.axes, *source.conditions)}
    return {role: text for role, text in roles.items() if text} | by_name


def _read_role_columns(source: StudyFileSource, rows: StudyFileRows) -> dict[str, TextColumn]:
    """The cells of each role, axis and condition.

    A role that is `ROW_NUMBER` numbers the rows that agree in all others.
    """
    columns = _map_roles_to_columns(source, rows)
    row_number_roles = [role for role, text in columns.items() if text == ROW_NUMBER and ROW_NUMBER not in rows]
    if len(row_number_roles) > 1 or row_number_roles[:1] == ["seed"]:
        raise ConfigError(
            f"only one of repeat, step, problem and response can be {ROW_NUMBER}: name a column for "
            f"{row_number_roles[0]}"
        )
    by_role = {
        role: rows.build_template_column(text, role).replace_texts(source.rename.get(role, {}))
        for role, text in columns.items()
        if role not in row_number_roles
    }
    for role in row_number_roles:
        filters = [rows.get_text_column(name, "where") for metric in source.metrics for name in metric.where]
        groups, _ = rows.group_rows_by([*by_role.values(), *filters])
        numbers = positions_in_group(groups)
        texts = [str(index + 1) for index in range(int(numbers.max()) + 1)]
        by_role[role] = TextColumn(numbers, texts).replace_texts(source.rename.get(role, {}))
    return by_role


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
