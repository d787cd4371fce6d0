"""Prints notes on runs. It can hold them back, so that a command prints its answer first."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import TYPE_CHECKING

import typer

from minrl.api.notes import Notes
from minrl.core.terminal import Progress, progress_bar

if TYPE_CHECKING:
    from minrl.analysis.runs import Runs


class PrintedNotes(Notes):
    """Prints notes, and warnings to stderr. If `are_held`, they and logged warnings wait for `flush` or a block's end.

    to_stderr: the standard output is for programs.
    """

    def __init__(self, are_held: bool = False, to_stderr: bool = False) -> None:
        self._are_held, self._to_stderr = are_held, to_stderr
        self._waiting: list[Callable[[], object]] = []
        handlers = (*logging.getLogger().handlers, logging.lastResort) if are_held else ()
        self._filters = {each: partial(self._hold, each) for each in handlers if each}

    def add(self, line: str) -> None:
        self._print(line, self._to_stderr)

    def warn(self, line: str) -> None:
        self._print(f"warning: {line}", to_stderr=True)

    def add_paragraph(self, lines: Sequence[str]) -> None:
        if lines:
            self.add("\n".join([*lines, ""]))

    def add_draft(self, sources: Sequence[Runs]) -> None:
        """Also prints a description of the files, and the command that saves it."""
        from minrl.analysis.runs import drafts

        if questions := drafts.heading(sources):
            self.add_paragraph([*questions, *drafts.descriptions(sources), f"Next: {drafts.advice(sources)}."])

    def progress(self) -> AbstractContextManager[Progress | None]:
        return progress_bar("reading runs")

    def _print(self, text: str, to_stderr: bool) -> None:
        self._waiting.append(partial(typer.echo, text.rstrip("\n") if self._are_held else text, err=to_stderr))
        if not self._are_held:
            self.flush()

    def _hold(self, handler: logging.Handler, record: logging.LogRecord) -> bool:
        self._waiting.append(partial(handler.handle, record))
        return False

    def flush(self) -> None:
        """Prints what has waited. Later warnings are printed at once."""
        for handler, held in self._filters.items():
            handler.removeFilter(held)
        while self._waiting:
            self._waiting.pop(0)()

    def __enter__(self) -> PrintedNotes:
        for handler, held in self._filters.items():
            handler.addFilter(held)
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()
