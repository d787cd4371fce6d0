"""The data model of detection.

A file has parts, such as tables. A part has pieces: the rows of one run on one benchmark. Parts of the same form are
a family. Detection looks at the values of pieces only to label them. The study gets its values from the reader.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.analysis.imports.formats.sheet import Sheet
from minrl.analysis.imports.pieces import ImportDoubt, ImportNote, RunPiece

GENERIC_KINDS = ("table", "json", "jsonl", "markdown", "console")  # kinds of files that any script may have written


@dataclass(frozen=True, kw_only=True)
class FoundPiece(RunPiece):
    """A piece and where it is. The name of its run is empty unless a column or a tracker gives one.

    cells: what tells its rows from the others in the sheet. step, condition: from its name.
    """

    sheet: Sheet
    cells: Mapping[str, str | None] = field(default_factory=dict)
    step: int | None = None
    condition: str = ""

    @property
    def slot(self) -> tuple[object, ...]:
        return *super().slot, self.step, self.condition


@dataclass(frozen=True)
class ToolFiles:
    """The files that a tool's reader has got together, and the folder that the user has named."""

    root: Path
    files: tuple[Path, ...]


@dataclass(frozen=True)
class FilePart:
    """A table of a file, or the runs of a tracker.

    kind: as for `--kind`. format: as in a study file. source: the position of its source among those of the user.
    file: None for a server. named_by: the path that names its runs; None if the runs have names of their own.
    title: which part of the file it is, if the file has several. notes: what detection has decided.
    is_counted: its steps are only the positions of its rows. columns: those of its table.
    roles: the column of each role of a study file. name_column: that with the names of runs.
    study_keys: its other keys in a study file. config: the files with its settings.
    """

    kind: str
    format: str
    pieces: Sequence[FoundPiece]
    file: Path | None = None
    named_by: Path | None = None
    title: str = ""
    notes: Sequence[str] = ()
    source: int = 0
    is_counted: bool = False
    columns: Sequence[str] = ()
    roles: Mapping[str, str] = field(default_factory=dict)
    name_column: str | None = None
    study_keys: Mapping[str, Any] = field(default_factory=dict)
    config: tuple[str, ...] = ()
    tool_files: ToolFiles | None = None
    doubts: Sequence[ImportDoubt] = ()

    @cached_property
    def metrics(self) -> frozenset[str]:
        return frozenset(key for piece in self.pieces for key in piece.run.metrics)

    @cached_property
    def names_runs(self) -> bool:
        """Whether the content names several runs."""
        return len({(piece.variant, piece.run.name) for piece in self.pieces}) > 1


@dataclass
class FileFamily:
    """Parts of the same form, such as the training logs of all runs.

    pieces: those of all parts in their order, with their variants and seeds. used_options: those with an effect.
    """

    parts: Sequence[FilePart]
    pieces: list[FoundPiece] = field(default_factory=list)
    notes: list[ImportNote] = field(default_factory=list)
    used_options: set[str] = field(default_factory=set)
    doubts: list[ImportDoubt] = field(default_factory=list)

    @property
    def variants(self) -> list[str]:
        return list(dict.fromkeys(piece.variant for piece in self.pieces))

    @property
    def metrics(self) -> frozenset[str]:
        return frozenset(key for part in self.parts for key in part.metrics)
