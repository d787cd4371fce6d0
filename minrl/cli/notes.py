"""Holds back notes on how runs were read, so that a command can print its answer first."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

import typer


class Notes:
    """A context in which `add` replaces `typer.echo`. If `are_held`, its lines and logged warnings wait for `flush`.

    to_stderr: the standard output is for programs.
    """

    def __init__(self, are_held: bool, to_stderr: bool = False) -> None:
        self._are_held, self._to_stderr = are_held, to_stderr
        self._waiting: list[Callable[[], object]] = []
        handlers = (*logging.getLogger().handlers, logging.lastResort) if are_held else ()
        self._filters = {each: partial(self._hold, each) for each in handlers if each}

    def add(self, text: str, err: bool = False) -> None:
        self._waiting.append(
            partial(typer.echo, text.rstrip("\n") if self._are_held else text, err=err or self._to_stderr)
        )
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

    def __enter__(self) -> Notes:
        for handler, held in self._filters.items():
            handler.addFilter(held)
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()
