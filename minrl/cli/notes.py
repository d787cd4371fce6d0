"""Prints notes on runs. It can hold them back, so that a command prints its answer first."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import TYPE_CHECKING

import typer

from minrl.api.notes import NoteLogger
from minrl.core.terminal import ProgressCallback, progress_bar

if TYPE_CHECKING:
    from minrl.analysis.runs import Runs


class PrintedNotes(NoteLogger):
    """Prints notes to stdout and warnings to stderr.

    Args:
        are_held: Buffers notes and logged warnings until `flush` or the end of the `with` block.
        to_stderr: Prints notes to stderr too, because a program reads stdout.
    """

    def __init__(self, are_held: bool = False, to_stderr: bool = False) -> None:
        self._are_held, self._to_stderr = are_held, to_stderr
        self._pending_output: list[Callable[[], object]] = []
        handlers = (*logging.getLogger().handlers, logging.lastResort) if are_held else ()
        self._filters = {handler: partial(self._buffer_log_record, handler) for handler in handlers if handler}

    def add(self, line: str) -> None:
        self._print_or_buffer(line, self._to_stderr)

    def warn(self, line: str) -> None:
        self._print_or_buffer(f"warning: {line}", to_stderr=True)

    def add_paragraph(self, lines: Sequence[str]) -> None:
        if lines:
            self.add("\n".join([*lines, ""]))

    def add_draft(self, sources: Sequence[Runs]) -> None:
        """Prints the open questions of a draft, a description of its files, and the command that saves it."""
        from minrl.analysis.runs import drafts

        if questions := drafts.format_draft_heading(sources):
            self.add_paragraph(
                [*questions, *drafts.format_draft_study_files(sources), f"Next: {drafts.format_draft_advice(sources)}."]
            )

    def progress(self) -> AbstractContextManager[ProgressCallback | None]:
        return progress_bar("reading runs")

    def _print_or_buffer(self, text: str, to_stderr: bool) -> None:
        self._pending_output.append(partial(typer.echo, text.rstrip("\n") if self._are_held else text, err=to_stderr))
        if not self._are_held:
            self.flush()

    def _buffer_log_record(self, handler: logging.Handler, record: logging.LogRecord) -> bool:
        self._pending_output.append(partial(handler.handle, record))
        return False

    def flush(self) -> None:
        """Prints the buffered output. Warnings that are logged later appear at once."""
        for handler, log_filter in self._filters.items():
            handler.removeFilter(log_filter)
        while self._pending_output:
            self._pending_output.pop(0)()

    def __enter__(self) -> PrintedNotes:
        for handler, log_filter in self._filters.items():
            handler.addFilter(log_filter)
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()
