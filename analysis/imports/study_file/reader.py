"""Gives every row of the described files its run, split, benchmark and step. It guesses nothing.

Every row is used, or is counted under the key of the study file that excludes it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np
import pandas as pd

from minrl.analysis.imports.groups import Mask, TextColumn, positions_in_group
from minrl.analysis.imports.study_file.counts import ImportCounts
from minrl.analysis.imports.study_file.description import DEFAULT_ROLE_COLUMNS, ROLES, StudyFileSource
from minrl.analysis.imports.study_file.table import NO_STEP, FileTable, StudyFileRows
from minrl.analysis.imports.study_file.templates import list_template_columns
from minrl.analysis.runs.read_options import ROW_NUMBER
from minrl.analysis.runs.stores.history import Ints
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated


class RunKey(NamedTuple):
    variant: str
    seed: int | None
    repeat: str | None
    axes: tuple[tuple[str, str], ...]


class PartKey(NamedTuple):
    """split: empty for the held-out one. benchmark: with the conditions, such as ``gsm8k shots=5``."""

    split: str
    benchmark: str


@dataclass(frozen=True)
class PlacedRows:
    """The rows of a source that its filters keep. All arrays have the shape [num_rows].

    roles: the cells of each role, axis and condition. runs, parts: positions in `run_keys` and `part_keys`.
    """

    source: StudyFileSource
    rows: StudyFileRows
    roles: Mapping[str, TextColumn]
    steps: Ints
    runs: Ints
    run_keys: Sequence[RunKey]
    parts: Ints
    part_keys: Sequence[PartKey]

    @property
    def has_positional_problems(self) -> bool:
        return self.source.roles.get("problem") == ROW_NUMBER and ROW_NUMBER not in self.rows

    def select_rows(self, kept: Mask) -> PlacedRows:
        roles = {role: cells.select_rows(kept) for role, cells in self.roles.items()}
        steps, runs, parts = self.steps[kept], self.runs[kept], self.parts[kept]
        return replace(self, rows=self.rows.select_rows(kept), roles=roles, steps=steps, runs=runs, parts=parts)


def place_rows(source: StudyFileSource, tables: Sequence[FileTable], counts: ImportCounts) -> PlacedRows:
    """Applies the keys of a source to its tables. Raises `ConfigError` with the file, the row and the key."""
    rows = StudyFileRows(tables)
    counts.rows += len(rows)
    rows = _apply_row_filters(source, rows, counts)
    roles = _read_role_columns(source, rows)
    steps = rows.parse_integers(roles["step"], "step") if "step" in roles else np.full(len(rows), NO_STEP)
    return PlacedRows(source, rows, roles, steps, *_find_runs(source, rows, roles), *_find_parts(source, rows, roles))


def _get_role_key(source: StudyFileSource, column: str) -> str:
    """The key of an axis or a condition among the roles. An axis ``seed`` must not replace ``seed: train_seed``."""
    return column if source.roles.get(column) in (None, column) else f"{column}_name"


def _find_runs(
    source: StudyFileSource, rows: StudyFileRows, roles: Mapping[str, TextColumn]
) -> tuple[Ints, list[RunKey]]:
    axes = {axis: _get_role_key(source, axis) for axis in source.axes}
    for role in ("variant", *(() if source.is_auto else axes.values())):
        if (roles[role].codes < 0).any():
            raise rows.make_empty_cell_error(int(roles[role].codes.argmin()), role)
    seeds = rows.parse_integers(roles["seed"], "seed") if "seed" in roles else np.full(len(rows), -1)
    columns = [roles[role] for role in ("variant", "repeat", *axes.values()) if role in roles]
    groups, first_rows = rows.group_rows_by(columns, pd.factorize(seeds)[0])
    return groups, [
        RunKey(
            str(roles["variant"].get_text(row)),
            None if seeds[row] < 0 else int(seeds[row]),
            roles["repeat"].get_text(row) if "repeat" in roles else None,
            tuple((axis, roles[key].get_text(row) or "") for axis, key in axes.items()),
        )
        for row in first_rows
    ]


def _find_parts(
    source: StudyFileSource, rows: StudyFileRows, roles: Mapping[str, TextColumn]
) -> tuple[Ints, list[PartKey]]:
    conditions = (_get_role_key(source, name) for name in source.conditions)
    part_roles = [role for role in ("split", "benchmark", *conditions) if role in roles]
    groups, first_rows = rows.group_rows_by([roles[role] for role in part_roles])
    if "split" in roles and source.held_out not in (None, *roles["split"].texts):
        raise ConfigError(
            f"held_out: no row has the split {source.held_out!r}, only {join_truncated(roles['split'].texts, 8)}"
        )
    keys = []
    for row in first_rows:
        texts = {role: text for role in part_roles if (text := roles[role].get_text(row))}
        split = texts.pop("split", "")
        benchmark = " ".join(text if role == "benchmark" else f"{role}={text}" for role, text in texts.items())
        keys.append(PartKey("" if split == source.held_out else split, benchmark))
    return groups, keys


def _apply_row_filters(source: StudyFileSource, rows: StudyFileRows, counts: ImportCounts) -> StudyFileRows:
    """Applies `rename` to columns, then `parse`, `assign`, `where` and `exclude`."""
    for name, values in source.rename.items():
        if name not in ROLES:
            rows = rows.with_column(name, rows.get_text_column(name, "rename").replace_texts(values))
    unparsed = {}
    for name, template in source.parse.items():
        rows, unparsed[name] = rows.parse_column(name, template)
    if source.assign:
        rows = rows.assign_cells(source.assign)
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
    by_name = {_get_role_key(source, name): name for name in (*source.axes, *source.conditions)}
    return {role: text for role, text in roles.items() if text} | by_name


def _read_role_columns(source: StudyFileSource, rows: StudyFileRows) -> dict[str, TextColumn]:
    """The cells of each role, axis and condition.

    A role that is `ROW_NUMBER` numbers the rows that agree in all others. With ``metrics: auto``, each table is a log
    of its own, and has its own numbers.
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
        filters += [rows.get_text_column(name, "pivot") for name in (source.pivot or ())[:1]]
        groups, _ = rows.group_rows_by([*by_role.values(), *filters], rows.table_of if source.is_auto else None)
        numbers = positions_in_group(groups)
        texts = [str(index + 1) for index in range(int(numbers.max()) + 1)]
        by_role[role] = TextColumn(numbers, texts).replace_texts(source.rename.get(role, {}))
    return by_role
