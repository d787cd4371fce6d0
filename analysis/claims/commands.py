"""The commands that a verdict suggests."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from minrl.analysis.measures.cost import format_duration_suffix


class SuggestedCommand(NamedTuple):
    """A command line, with its estimated duration in seconds; 0 if unknown."""

    line: str
    seconds: float = 0.0


class CommandSequence(str):
    """Commands in their order, which read as a clause. before: what the user must do first, without a command."""

    steps: tuple[SuggestedCommand, ...]
    before: str

    def __new__(cls, steps: Sequence[SuggestedCommand], before: str = "") -> CommandSequence:
        texts = [before] if before else []
        texts += [f"`{step.line}`{format_duration_suffix(step.seconds)}" for step in steps]
        *first, last = texts
        commands = super().__new__(cls, f"{', '.join(first)}, then {last}" if first else last)
        commands.steps = tuple(steps)
        commands.before = before
        return commands

    def __reduce__(self) -> tuple[Any, ...]:
        return CommandSequence, (self.steps, self.before)
