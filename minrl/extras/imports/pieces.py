"""The data model of detection.

A file has parts, such as tables. A part has pieces: the values of one run on one benchmark. Parts of the same form are
a family. A piece is labelled when it has its variant and seed, and the pieces of each run are then joined.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.extras.imports import LoggedRun
from minrl.extras.imports.scores import ScoresByStep

PLACEHOLDER_STEP = 1  # the step of values that have none, until they are placed at the end of their run


class StepRepair(StrEnum):
    """How a table gets one value for each step. Each is also the text of its note."""

    COUNTED = "there are no steps, so rows are counted as steps"
    AVERAGED = "several rows for one step count with their mean"
    RESUMED = "the step counter goes back, as after a resume: the last attempt counts"
    RESTARTED = "the step counter starts again from its first value: the last attempt counts"


@dataclass(frozen=True)
class ImportDoubt:
    """An open question: the files allow more than one reading. It makes the study a draft.

    variants: those whose results depend on it; empty for all.
    axis: it only asks whether to average over this axis, so --at answers it.
    is_of_headline: it only asks which metric is the main result, so naming a metric answers it.
    ambiguous: names of metrics that do not answer it.
    """

    question: str
    variants: tuple[str, ...] = ()
    axis: str = ""
    is_of_headline: bool = False
    ambiguous: tuple[str, ...] = ()


@dataclass(frozen=True)
class RunPiece:
    """Values of one run, of one split and benchmark. What the file does not record is None or empty.

    run: the values. Its name is empty unless a column or a tracker names the run.
    variant, seed: as a column has them.
    dimensions: the values of other columns that tell rows of one run and step apart.
    problems: if the values are means over problems, the ids of these problems.
    scores: the result on each of them, by metric.
    is_numbered: `seed` only numbers repeated runs.
    """

    run: LoggedRun
    variant: str | None = None
    seed: str | None = None
    split: str = ""
    benchmark: str = ""
    dimensions: Mapping[str, str] = field(default_factory=dict)
    has_steps: bool = True
    problems: frozenset[str] = frozenset()
    scores: Mapping[str, ScoresByStep] = field(default_factory=dict)
    is_numbered: bool = False


@dataclass
class TableEdits:
    """What detection has done to a table, in the terms of a study file.

    keys: study file keys with the same effect, such as ``exclude``. formulas: of the metrics that were calculated.
    moved: for each column that has become rows, its variant or seed, and its metric.
    """

    keys: dict[str, Any] = field(default_factory=dict)
    formulas: dict[str, str] = field(default_factory=dict)
    moved: Mapping[str, tuple[str, str]] = field(default_factory=dict)

    def add(self, key: str, column: str, value: Any) -> None:
        self.keys.setdefault(key, {})[column] = value


@dataclass(frozen=True)
class FilePart:
    """A table of a file, or the runs of a tracker.

    kind: as for `--kind`. source: the position of its source among those that the user gave.
    file: None for a server. named_by: the path that names its runs; None if the runs have names of their own.
    title: which part of the file it is, if the file has several. notes: how it was read. counter: the column of steps.
    columns: of a table, the one for each role. doubts: choices that had an alternative.
    """

    kind: str
    pieces: Sequence[RunPiece]
    file: Path | None = None
    named_by: Path | None = None
    title: str = ""
    notes: Sequence[str] = ()
    counter: str | None = None
    source: int = 0
    columns: Mapping[str, str] = field(default_factory=dict)
    doubts: Sequence[ImportDoubt] = ()
    warnings: Sequence[str] = ()
    edits: TableEdits = field(default_factory=TableEdits)

    @property
    def is_counted(self) -> bool:
        """Whether its steps are only the positions of its rows."""
        return StepRepair.COUNTED in self.notes

    @cached_property
    def metrics(self) -> frozenset[str]:
        return frozenset(key for piece in self.pieces for key in piece.run.metrics)

    @cached_property
    def names_runs(self) -> bool:
        """Whether the content names several runs."""
        return len({(piece.variant, piece.run.name) for piece in self.pieces}) > 1


@dataclass(frozen=True)
class LabelledPiece:
    """A piece with its variant, seed and axes.

    step: from its name, for values without one. label: its original name, for messages and to separate runs.
    is_numbered: `seed` only numbers repeated runs.
    """

    piece: RunPiece
    variant: str
    seed: int | None = None
    step: int | None = None
    split: str = ""
    benchmark: str = ""
    prefix: str = ""
    axes: Mapping[str, str] = field(default_factory=dict)
    label: str = ""
    is_numbered: bool = False
    file: Path | None = None

    @property
    def run(self) -> LoggedRun:
        return self.piece.run

    @property
    def has_steps(self) -> bool:
        return self.piece.has_steps or self.step is not None


@dataclass(frozen=True)
class ImportNote:
    """A decision that the user must know.

    other: what the other reading does. options, sources: the arguments that choose it, if they differ from those given.
    question: set if the decision is in doubt, which makes the study a draft.
    """

    text: str
    other: str = ""
    options: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    question: str = ""


@dataclass
class FileFamily:
    """Parts of the same form, such as the training logs of all runs.

    used_options: those that have had an effect. in_order: the variants whose repeats are numbered by their order.
    only_benchmark: the benchmark of its evaluations, if all have the same. The names of metrics then lack it.
    """

    parts: Sequence[FilePart]
    placed: list[LabelledPiece] = field(default_factory=list)
    notes: list[ImportNote] = field(default_factory=list)
    used_options: set[str] = field(default_factory=set)
    in_order: set[str] = field(default_factory=set)
    doubts: list[ImportDoubt] = field(default_factory=list)
    only_benchmark: str = ""

    @property
    def variants(self) -> list[str]:
        return list(dict.fromkeys(entry.variant for entry in self.placed))

    @property
    def metrics(self) -> frozenset[str]:
        return frozenset(key for part in self.parts for key in part.metrics)
