"""The commands that a verdict suggests."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from minrl.analysis.measures.cost import about


class Command(NamedTuple):
    """A command line, with its estimated duration in seconds; 0 if unknown."""

    line: str
    seconds: float = 0.0


class Commands(str):
    """Commands in their order, which read as a clause. before: what the user must do first, without a command."""

    steps: tuple[Command, ...]
    before: str

    def __new__(cls, steps: Sequence[Command], before: str = "") -> Commands:
        texts = [before] if before else []
        texts += [f"`{step.line}`{about(step.seconds)}" for step in steps]
        *first, last = texts
        commands = super().__new__(cls, f"{', '.join(first)}, then {last}" if first else last)
        commands.steps = tuple(steps)
        commands.before = before
        return commands

    def __reduce__(self) -> tuple[Any, ...]:
        return Commands, (self.steps, self.before)
