"""The data model of detection.

A file has parts, such as tables. A part has pieces: the values of one run on one benchmark. Parts of the same form are
a family. When each piece has its variant and seed, the pieces of each run are joined.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.scores import ScoresByStep

PLACEHOLDER_STEP = 1  # the step of values that have none, until they are placed at the end of their run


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


GENERIC_KINDS = ("table", "json", "jsonl", "markdown", "console")  # kinds of files that any script may have written


@dataclass(frozen=True)
class RunPiece:
    """Values of one run, of one split and benchmark. What is not known yet is None or empty.

    run: the values. Its name is empty unless a column or a tracker names the run.
    step: from its name, for values without one. label: its original name, for messages.
    problems: if the values are means over problems, the ids of these problems.
    scores: the result on each of them, by metric.
    is_numbered: `seed` only numbers repeated runs.
    """

    run: LoggedRun
    variant: str = ""
    seed: int | None = None
    split: str = ""
    benchmark: str = ""
    axes: Mapping[str, str] = field(default_factory=dict)
    has_steps: bool = True
    step: int | None = None
    problems: frozenset[str] = frozenset()
    scores: Mapping[str, ScoresByStep] = field(default_factory=dict)
    is_numbered: bool = False
    label: str = ""
    file: Path | None = None

    @property
    def run_key(self) -> tuple[str, int | None, tuple[tuple[str, str], ...]]:
        """Equal for the pieces of one run."""
        return self.variant, self.seed, tuple(self.axes.items())

    @property
    def slot(self) -> tuple[object, ...]:
        """Equal for pieces that would overwrite each other's values."""
        return self.run_key, self.split, self.benchmark, self.step, self.has_steps


@dataclass(frozen=True)
class FilePart:
    """A table of a file, or the runs of a tracker.

    kind: as for `--kind`. source: the position of its source among those that the user gave.
    file: None for a server. named_by: the path that names its runs; None if the runs have names of their own.
    title: which part of the file it is, if the file has several. notes: how it was read. counter: the column of steps.
    is_counted: its steps are only the positions of its rows.
    study_keys: how a study file reads the same table. ``run``, ``key`` and ``value`` name further columns.
    """

    kind: str
    pieces: Sequence[RunPiece]
    file: Path | None = None
    named_by: Path | None = None
    title: str = ""
    notes: Sequence[str] = ()
    counter: str | None = None
    source: int = 0
    is_counted: bool = False
    study_keys: Mapping[str, Any] = field(default_factory=dict)
    doubts: Sequence[ImportDoubt] = ()

    @cached_property
    def metrics(self) -> frozenset[str]:
        return frozenset(key for piece in self.pieces for key in piece.run.metrics)

    @cached_property
    def names_runs(self) -> bool:
        """Whether the content names several runs."""
        return len({(piece.variant, piece.run.name) for piece in self.pieces}) > 1


@dataclass(frozen=True)
class ImportNote:
    """A decision that the user must know. other: what another reading does. options: the arguments that choose it."""

    text: str
    other: str = ""
    options: tuple[str, ...] = ()


@dataclass
class FileFamily:
    """Parts of the same form, such as the training logs of all runs.

    pieces: those of all parts, with their variants and seeds. used_options: those that have had an effect.
    """

    parts: Sequence[FilePart]
    pieces: list[RunPiece] = field(default_factory=list)
    notes: list[ImportNote] = field(default_factory=list)
    used_options: set[str] = field(default_factory=set)
    doubts: list[ImportDoubt] = field(default_factory=list)

    @property
    def variants(self) -> list[str]:
        return list(dict.fromkeys(piece.variant for piece in self.pieces))

    @property
    def metrics(self) -> frozenset[str]:
        return frozenset(key for part in self.parts for key in part.metrics)
