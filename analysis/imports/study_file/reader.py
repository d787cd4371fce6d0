"""Gives every value of the described files its one key: run, metric, step and problem. It guesses nothing.

Every row is used, or is counted under the key of the study file that excludes it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from minrl.analysis.imports import Series
from minrl.analysis.imports.scores import Scores
from minrl.analysis.imports.study_file.description import (
    BY_NAME,
    PERCENT,
    ROLES,
    ROW,
    SHARE,
    Description,
    Metric,
    Source,
)
from minrl.analysis.imports.study_file.rows import Ledger, Progress, tables_of
from minrl.analysis.imports.study_file.table import Cells, Rows
from minrl.analysis.imports.study_file.templates import calculated, columns_of, operands, pattern
from minrl.analysis.runs.problems import position_ids, text_id
from minrl.analysis.runs.stores.points import Floats, Ints
from minrl.core.errors import ConfigError
from minrl.core.values import few

NO_STEP = -1
_KEY = ["run", "part", "step", "problem", "response"]
_LONGEST_ID = 100  # characters; a longer name of a problem is its text


class RunKey(NamedTuple):
    variant: str
    seed: int | None
    repeat: str | None
    axes: tuple[tuple[str, str], ...]


class MetricKey(NamedTuple):
    """split: empty for the held-out one. part: the benchmark and the conditions."""

    name: str
    split: str
    part: str


@dataclass
class ReadRun:
    """curves: with steps. finals: without. scores: the result on each problem by step; None for a final one."""

    file: Path
    settings: dict[str, str] = field(default_factory=dict)
    curves: dict[MetricKey, Series] = field(default_factory=dict)
    finals: dict[MetricKey, float] = field(default_factory=dict)
    scores: dict[MetricKey, dict[int | None, Scores]] = field(default_factory=lambda: defaultdict(dict))


@dataclass
class Loaded:
    """metrics: in the order of the study file. kept: the names of those that only a pattern has chosen."""

    runs: dict[RunKey, ReadRun] = field(default_factory=dict)
    metrics: dict[str, Metric] = field(default_factory=dict)
    kept: set[str] = field(default_factory=set)
    ledger: Ledger = field(default_factory=Ledger)


def load(description: Description, keeps: Callable[[str], bool], progress: Progress | None = None) -> Loaded:
    """keeps: which other columns become settings of the runs.

    Raises `ConfigError` with the file, the row and the key of the study file.
    """
    reader = _Reader(description.until, keeps)
    try:
        for source in description.sources:
            reader.add(source, Rows(tables_of(source, reader.found.ledger, progress), source.named, keeps))
        return reader.finish()
    except ConfigError as error:
        raise type(error)(f"{description.file}: {error}") from error


class _Numbers(dict[Any, int]):
    """Numbers values from 0, in the same way for all sources."""

    def of(self, codes: Ints, values: Sequence[Hashable]) -> Ints:
        """The code -1 stays."""
        return np.array([*(self.setdefault(each, len(self)) for each in values), -1], np.int64)[codes]


class _Reader:
    def __init__(self, until: int | None, keeps: Callable[[str], bool]) -> None:
        self.found, self._until, self._keeps = Loaded(), until, keeps
        self._runs, self._parts, self._problems, self._responses = (_Numbers() for _ in range(4))
        self._values: dict[str, list[pd.DataFrame]] = defaultdict(list)
        self._sources: list[tuple[Source, Rows]] = []
        self._by_position: set[str] = set()
        self._cut: set[int] = set()  # the runs that have steps after `until`

    def add(self, source: Source, rows: Rows) -> None:
        ledger = self.found.ledger
        ledger.rows += len(rows)
        rows = _filtered(source, rows, ledger)
        roles = _roles(source, rows)
        steps = rows.whole_numbers(roles["step"], "step") if "step" in roles else np.full(len(rows), NO_STEP)
        runs = self._run_numbers(source, rows, roles, steps)
        if self._until is not None:
            is_early = steps <= self._until
            ledger.exclude("until", int((~is_early).sum()))
            self._cut |= {*runs[~is_early].tolist()}
            rows, roles = rows.only(is_early), {role: cells.only(is_early) for role, cells in roles.items()}
            runs, steps = runs[is_early], steps[is_early]
        keys = {"run": runs, "part": self._part_numbers(source, rows, roles)}
        for role, numbers in (("problem", self._problems), ("response", self._responses)):
            keys[role] = numbers.of(*roles[role]) if role in roles else np.full(len(rows), -1)
        placed = pd.DataFrame(keys | {"step": steps, "source": len(self._sources), "row": np.arange(len(rows))})
        for metric in self._metrics(source, rows):
            values = _values(metric, rows)
            own = placed.assign(value=values)[~np.isnan(values)]
            for role in (role for role in ("step", "benchmark", "split", *source.conditions) if role in roles):
                if len(lacking := own["row"][roles[role].codes[own["row"]] < 0]):
                    raise rows.lacks(int(lacking.iloc[0]), role)
            self._values[metric.name].append(own)
            self._by_position |= {metric.name} if source.roles.get("problem") == ROW and ROW not in rows else set()
        self._sources.append((source, rows))

    def _run_numbers(self, source: Source, rows: Rows, roles: Mapping[str, Cells], steps: Ints) -> Ints:
        """A run's settings are those of its last step."""
        for role in ("variant", *source.axes):
            if (roles[role].codes < 0).any():
                raise rows.lacks(int(roles[role].codes.argmin()), role)
        seeds = rows.whole_numbers(roles["seed"], "seed") if "seed" in roles else np.full(len(rows), -1)
        columns = [roles[role] for role in ("variant", "repeat", *source.axes) if role in roles]
        groups, firsts = rows.groups([seeds, *(each.codes for each in columns)])
        keys = [
            RunKey(
                str(roles["variant"].at(at)),
                None if seeds[at] < 0 else int(seeds[at]),
                roles["repeat"].at(at) if "repeat" in roles else None,
                tuple((axis, str(roles[axis].at(at))) for axis in source.axes),
            )
            for at in firsts
        ]
        others = [*filter(self._keeps, _unused_columns(source, rows, roles))]
        is_last = steps == pd.Series(steps).groupby(groups).transform("max").to_numpy()
        constants = rows.only(is_last).constant(others, groups[is_last], len(keys))
        for key, at, settings in zip(keys, firsts, constants, strict=True):
            run = self.found.runs.setdefault(key, ReadRun(rows.file(at)))
            run.settings = settings | run.settings
        return self._runs.of(groups, keys)

    def _part_numbers(self, source: Source, rows: Rows, roles: Mapping[str, Cells]) -> Ints:
        named = [role for role in ("split", "benchmark", *source.conditions) if role in roles]
        groups, firsts = rows.groups([roles[role].codes for role in named])
        if "split" in roles and source.held_out not in roles["split"].texts:
            raise ConfigError(
                f"held_out: no row has the split {source.held_out!r}, only {few(roles['split'].texts, 8)}"
            )
        keys = []
        for at in firsts:
            texts = {role: str(roles[role].at(at)) for role in named}
            split = texts.pop("split", "")
            part = " ".join(text if role == "benchmark" else f"{role}={text}" for role, text in texts.items())
            keys.append(("" if split == source.held_out else split, part))
        return self._parts.of(groups, keys)

    def _metrics(self, source: Source, rows: Rows) -> list[Metric]:
        found = [metric for metric in source.metrics if not metric.is_pattern]
        for metric in found:
            known = self.found.metrics.get(metric.name, metric)
            if (known.unit.replace(PERCENT, SHARE), known.better) != (
                metric.unit.replace(PERCENT, SHARE),
                metric.better,
            ):
                raise ConfigError(
                    f"the metric {metric.name} has two units or directions: state the same in each source"
                )
        taken = {*source.named, *(metric.name for metric in found)}
        for metric in (metric for metric in source.metrics if metric.is_pattern):
            names = [name for name in rows.logged if name not in taken and pattern(metric.name).match(name) is not None]
            names = [name for name in names if rows.holds_numbers(name)]
            found += [replace(metric, name=name, formula=f"{{{name}}}") for name in names]
            self.found.kept |= {*names} - self.found.metrics.keys()
            taken |= {*names}
        for metric in found:
            self.found.metrics.setdefault(metric.name, metric)
        return found

    def finish(self) -> Loaded:
        has_value, is_used = ([np.zeros(len(rows), np.bool_) for _, rows in self._sources] for _ in range(2))
        for name, tables in self._values.items():
            given = pd.concat(tables, ignore_index=True)
            if given.empty and name not in self.found.kept:
                raise ConfigError(f"the metric {name} has no value in any of the rows that are used")
            kept = self._one_per_key(name, given)
            for marks, table in ((has_value, given), (is_used, kept)):
                for source, own in table.groupby("source")["row"]:
                    marks[int(str(source))][own.to_numpy()] = True
            self._store(name, kept)
        ledger = self.found.ledger
        ledger.used = sum(int(each.sum()) for each in is_used)
        ledger.exclude("metrics (no value)", sum(int((~each).sum()) for each in has_value))
        ledger.exclude("repeats", sum(int(each.sum()) for each in has_value) - ledger.used)
        assert ledger.used + ledger.excluded.total() == ledger.rows
        return self.found

    def _one_per_key(self, name: str, values: pd.DataFrame) -> pd.DataFrame:
        """Applies `repeats` within each source. Only rows for their mean may then share a key."""
        if not values.duplicated(_KEY).any():
            return values
        rules = np.array([source.repeats or "" for source, _ in self._sources])[values["source"]]
        earlier, later = (values.duplicated([*_KEY, "source"], keep=keep) for keep in ("first", "last"))
        is_kept = ~((rules == "first") & earlier) & ~((rules == "last") & later)
        single = values[is_kept & ~((rules == "mean") & earlier)]
        if len(twice := single[single.duplicated(_KEY, keep=False)]):
            raise self._conflict(name, twice[(twice[_KEY] == twice[_KEY].iloc[0]).all(axis=1)])
        return values[np.asarray(is_kept, np.bool_)]

    def _conflict(self, name: str, same: pd.DataFrame) -> ConfigError:
        (first, one), (second, other) = ((self._sources[it], at) for it, at in same[["source", "row"]].to_numpy()[:2])
        run, step = [*self._runs][int(same["run"].iloc[0])], int(same["step"].iloc[0])
        key = run.variant + (f", seed {run.seed}" if run.seed is not None else "") + f" at step {step}" * (step >= 0)
        what = f"{first[1].where(one)} and {second[1].where(other)} both have {name} of {key}"
        if first is not second:
            return ConfigError(f"{what}: give the metric another name in one of the sources")
        rows, values = first[1], {it for metric in first[0].metrics for it in operands(metric.formula)}
        if differing := [it for it in rows.differing(one, other) if it not in values]:
            cells = " and ".join(repr(rows.cells(differing[0]).at(at)) for at in (one, other))
            more = f", and in {few(differing[1:], 4)}" * (len(differing) > 1)
            return ConfigError(
                f"{what}. They differ in {differing[0]} ({cells}){more}: choose rows with `where`, or name the column "
                "as variant, seed, step, axis, condition or problem"
            )
        if rows.file(one) != rows.file(other):
            return ConfigError(f"{what}. They differ in their paths: add a placeholder to `files`, or `ignore` one")
        return ConfigError(
            f"{what}, and no other column differs: number such rows with `repeat`, `step`, `problem` or `response`, as "
            f"in `repeat: {ROW}`, or add `repeats: last` or `mean`"
        )

    def _store(self, name: str, values: pd.DataFrame) -> None:
        """Takes the mean over the responses to each problem, then over the problems."""
        if values.empty:
            return
        by_problem = values.groupby(_KEY[:4])["value"].agg(["mean", "size"])
        run, part, step, problem = (by_problem.index.get_level_values(at).to_numpy() for at in range(4))
        means, sizes = by_problem["mean"].to_numpy(), by_problem["size"].to_numpy()
        runs, parts, ids = [*self._runs], [*self._parts], np.array([*map(_problem_id, self._problems)], object)
        for start, end in _spans(run, part):
            own, key = self.found.runs[runs[run[start]]], MetricKey(name, *parts[part[start]])
            spans = (
                [(start + a, start + b) for a, b in _spans(step[start:end])] if problem[start:end].max() >= 0 else []
            )
            series = step[start:end], means[start:end]
            for a, b in spans:
                if problem[a] < 0 < b - a - 1:
                    raise ConfigError(
                        f"{name} of {runs[run[a]].variant} has rows with and without a problem: exclude one kind"
                    )
                names = np.array(position_ids(b - a), object) if name in self._by_position else ids[problem[a:b]]
                if problem[a] >= 0:
                    own.scores[key][None if step[a] < 0 else int(step[a])] = Scores(names, means[a:b], sizes[a:b])
            if spans:
                series = np.array([step[a] for a, _ in spans]), np.array([means[a:b].mean() for a, b in spans])
            if series[0][0] >= 0:
                own.curves[key] = series
            elif run[start] in self._cut:
                raise ConfigError(f"until: {name} has no step, and is from the end of a longer run: remove one of them")
            elif len(series[0]) == 1:
                own.finals[key] = float(series[1][0])
            else:
                raise ConfigError(
                    f"{name} of {runs[run[start]].variant} has values with and without a step: give those without one "
                    "another name, or a step as in `set: {step: 500}`"
                )


def _spans(*sorted_by: Ints) -> list[tuple[int, int]]:
    changes = np.flatnonzero(np.any([np.diff(each) != 0 for each in sorted_by], axis=0)) + 1
    return [*pairwise([0, *changes.tolist(), len(sorted_by[0])])]


def _problem_id(text: str) -> str:
    return text_id(text) if " " in text or len(text) > _LONGEST_ID else text


def _unused_columns(source: Source, rows: Rows, roles: Mapping[str, Cells]) -> list[str]:
    used = {name for it in source.metrics for name in operands(it.formula)} | {*source.conditions, *roles}
    used |= {name for role, text in source.roles.items() if text and role in roles for name in columns_of(text)}
    return [name for name in rows.names if name not in used]


def _filtered(source: Source, rows: Rows, ledger: Ledger) -> Rows:
    """Applies `rename` to columns, then `parse`, `where` and `exclude`."""
    for name, values in source.rename.items():
        if name not in ROLES:
            rows = rows.with_column(name, rows.cells(name, "rename").renamed(values))
    unparsed = {}
    for name, template in source.parse.items():
        rows, unparsed[name] = rows.parsed(name, template)
    is_kept = np.ones(len(rows), np.bool_)
    for key, filters in (("where", source.where), ("exclude", source.exclude)):
        for name, wanted in filters.items():
            fits = rows.having(name, wanted, key) == (key == "where")
            ledger.exclude(f"{key}: {name}", int((is_kept & ~fits).sum()))
            is_kept &= fits
    if not is_kept.any():
        raise ConfigError("where and exclude leave no row: loosen them")
    for name, failed in unparsed.items():
        if (failed & is_kept).any():
            at = int((failed & is_kept).argmax())
            raise ConfigError(
                f"{rows.where(at)} has {name} {rows.cells(name).at(at)!r}, which is not like {source.parse[name]!r}: "
                "change `parse`, or `exclude` such rows"
            )
    return rows.only(is_kept)


def _columns_by_role(source: Source, rows: Rows) -> dict[str, str]:
    """The column or template of each role, axis and condition."""
    stated = {
        name for text in (*source.roles.values(), *source.axes, *source.conditions) if text for name in columns_of(text)
    }
    roles = {name: name for name in BY_NAME if name in rows and name not in stated} | dict(source.roles)
    if not roles.get("variant"):
        raise ConfigError(
            f"variant is missing: name one of the columns {few(rows.names, 12)}, or add {{variant}} to files"
        )
    return {role: text for role, text in roles.items() if text} | {it: it for it in (*source.axes, *source.conditions)}


def _roles(source: Source, rows: Rows) -> dict[str, Cells]:
    """The cells of each role, axis and condition. A role that is `ROW` numbers the rows that agree in all others."""
    named = _columns_by_role(source, rows)
    counted = [role for role, text in named.items() if text == ROW and ROW not in rows]
    if len(counted) > 1 or counted[:1] == ["seed"]:
        raise ConfigError(
            f"only one of repeat, step, problem and response can be {ROW}: name a column for {counted[0]}"
        )
    found = {
        role: rows.filled(text, role).renamed(source.rename.get(role, {}))
        for role, text in named.items()
        if role not in counted
    }
    for role in counted:
        filters = [rows.cells(name, "where") for metric in source.metrics for name in metric.where]
        groups, _ = rows.groups([each.codes for each in (*found.values(), *filters)])
        numbers = np.asarray(pd.Series(groups).groupby(groups).cumcount(), np.int64)
        found[role] = Cells(numbers, [str(at + 1) for at in range(int(numbers.max()) + 1)])
    return found


def _values(metric: Metric, rows: Rows) -> Floats:
    """NaN for rows without a value. Percentages become shares."""
    is_own = np.ones(len(rows), np.bool_)
    for name, wanted in metric.where.items():
        is_own &= rows.having(name, wanted, f"where of {metric.name}")
    found = calculated(metric.formula, lambda name: rows.numbers(name, metric.name, is_own, metric.unit == PERCENT))
    found = found / 100 if metric.unit == PERCENT else found
    if metric.unit in (SHARE, PERCENT) and (is_outside := (found < 0) | (found > 1 + 1e-9)).any():
        at, top = int(is_outside.argmax()), 100 if metric.unit == PERCENT else 1
        raise ConfigError(
            f"{rows.where(at)} has {metric.name} {top * found[at]:g}, which is not between 0 and {top}: state its "
            f"unit, as in `{metric.name}: {{from: COLUMN, unit: percent}}`"
        )
    return found
