"""Chooses the rows of a training set that are left out, because they ask a held-out question (`copies`)."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.core.values import pluralize
from minrl.trainer.data.copies import COPY_RULE, CopyKind, find_closest_copies, find_split_copies
from minrl.trainer.data.prepare.published_datasets import PUBLISHED_DATASETS
from minrl.trainer.data.prepared import PreparedProblem, read_manifest, was_excluded
from minrl.trainer.data.source import DataSource

type SetReader[Row] = Callable[[DataSource, str | None], Sequence[Row]]  # takes a benchmark's name; None for training


class LeftOutRows(NamedTuple):
    """kinds: how each row copies a held-out question, by id. notes: the lines for the user."""

    kinds: dict[str, CopyKind]
    notes: list[str]


def leave_out_held_back(
    train: DataSource, rows: Sequence[PreparedProblem], held_back: Collection[str], name: str
) -> LeftOutRows:
    """The copies of a part of the training set itself. That part has the ids `held_back`, and is called `name`."""
    ids = find_split_copies(
        [row for row in rows if row.id not in held_back], [row for row in rows if row.id in held_back]
    )
    notes = [_describe_copies(train, name, CopyKind.wrapped, len(ids))] if ids else []
    return LeftOutRows(dict.fromkeys(ids, CopyKind.wrapped), notes)


def leave_out_benchmarks(
    train: DataSource,
    benchmarks: Mapping[str, DataSource],
    read_rows: SetReader[PreparedProblem],
    read_bare: SetReader[Problem],
) -> LeftOutRows:
    """The copies of the benchmarks' questions. read_bare: gives the rows without their template.

    Raises `ConfigError` for an exact copy in a prepared set, which was then prepared for other benchmarks.
    """
    manifest = (read_manifest(train.path) or {}) if train.is_prepared else {}
    is_checked = manifest.get("set") in PUBLISHED_DATASETS and manifest.get("copy_rule") == COPY_RULE
    names = [
        name
        for name, source in benchmarks.items()
        if not (is_checked and was_excluded(source.path, train.path))  # a million questions would take a minute
    ]
    if not names:
        return LeftOutRows({}, [])
    rows = read_rows(train, None)
    copies = find_closest_copies(rows, [read_rows(benchmarks[name], name) for name in names])
    if len({train.phrasing, *(benchmarks[name].phrasing for name in names)}) > 1:  # some show only without templates
        found = {copy.row for copy in copies}
        bare = find_closest_copies(read_bare(train, None), [read_bare(benchmarks[name], name) for name in names])
        copies += [copy._replace(kind=CopyKind.wrapped) for copy in bare if copy.row not in found]
    notes = []
    for (name, kind), count in Counter((names[copy.heldout_set], copy.kind) for copy in copies).items():
        if kind is CopyKind.exact and train.is_prepared:
            raise ConfigError(
                f"{count} questions of {name} are in the training set {train}: "
                f"prepare it again with --exclude {benchmarks[name]}"
            )
        notes.append(_describe_copies(train, name, kind, count))
    return LeftOutRows({rows[copy.row].id: copy.kind for copy in copies}, notes)


def _describe_copies(train: DataSource, name: str, kind: CopyKind, count: int) -> str:
    return f"{train}: left out, question of {name}{kind.value}: {pluralize(count, 'row')}"
