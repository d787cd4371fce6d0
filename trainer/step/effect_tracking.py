"""Follows what a step function does through a trial, and reports the lines that have no effect on training.

An action has an effect if an update uses it, or if it feeds another action that has one. One effect in the whole
trial is enough, because correct code also changes responses that it then drops.
"""

import sys
from collections import defaultdict
from collections.abc import Callable, Iterable
from os.path import basename
from types import FrameType
from typing import NamedTuple

_MINRL_PACKAGES = ("minrl.trainer.", "minrl.api.", "minrl.extras.explain.")
STEPS_BEFORE_WARNING = 10  # steps after which an action is reported that might still have an effect with other samples


class StepModification(NamedTuple):
    """What a line of custom code does, such as setting ``reward``. `place` is its location; empty for a setting."""

    place: str
    what: str


class EffectTracker:
    """Tracks which actions of a step function have reached an update.

    Attributes:
        seen: The actions whose values custom code has read in this step.
        has_state: Whether the function has kept values, which a later step may use.
    """

    def __init__(self) -> None:
        self.seen: set[StepModification] = set()
        self._warning_texts: dict[StepModification, str] = {}
        self._current_actions: set[StepModification] = set()
        self._steps: dict[StepModification, set[int]] = defaultdict(set)
        self._sources: dict[StepModification, set[StepModification]] = defaultdict(set)
        self._used: set[StepModification] = set()
        self._missed: set[StepModification] = set()
        self._certainly_missed: set[StepModification] = set()
        self._faults: dict[str, None] = {}
        self.has_state = self._has_first_step = False
        self._deferred_check: Callable[[], None] | None = None

    def expect_effect(self, action: StepModification, text: str) -> None:
        """Registers an action that should have an effect. `text` is the warning if it has none."""
        self._warning_texts[action] = text
        self._current_actions.add(action)

    def mark_used(self, actions: Iterable[StepModification]) -> None:
        self._used.update(actions)

    def add_dependencies(self, sources: Iterable[StepModification], action: StepModification) -> None:
        """Records that `sources` have an effect if `action` has one."""
        self._sources[action].update(sources)

    def mark_ignored(self, action: StepModification, is_certain: bool) -> None:
        """Records that a call has ignored or overwritten the value; `is_certain` if it would with any samples."""
        self._missed.add(action)
        if is_certain:
            self._certainly_missed.add(action)

    def warn(self, text: str) -> None:
        """Records a warning that no later step can withdraw."""
        self._faults[text] = None

    def defer(self, check: Callable[[], None]) -> None:
        """Keeps a check for the next `run_deferred_check`."""
        self._deferred_check = check

    def run_deferred_check(self) -> None:
        check, self._deferred_check = self._deferred_check, None
        if check is not None:
            check()

    def end_step(self, number: int, has_trained: bool) -> None:
        self.mark_used(self.seen - self._missed)  # a value that met no update served only the code itself
        if has_trained:
            for action in self._current_actions:
                self._steps[action].add(number)
        self._has_first_step |= number == 1
        self.seen = set()
        self._current_actions = set()

    def warnings(self, is_over: bool = False) -> list[str]:
        """The warnings so far. `is_over` means that no step will follow."""
        min_steps = STEPS_BEFORE_WARNING
        if is_over and self._has_first_step:  # a resumed trial does not know the effects in its earlier steps
            min_steps = 2 if self.has_state else 1
        lines = list(self._faults)
        effective = self._find_effective_actions()
        certain = self._certainly_missed.difference(*(sources - {action} for action, sources in self._sources.items()))
        for action, text in self._warning_texts.items():
            is_certain = action in certain and (is_over or not self.has_state)
            if action not in effective and (is_certain or len(self._steps[action]) >= min_steps):
                lines.append(text)
        return lines

    def _find_effective_actions(self) -> set[StepModification]:
        effective, pending = set(self._used), list(self._used)
        while pending:
            new = self._sources[pending.pop()] - effective
            effective |= new
            pending += new
        return effective


def is_minrl_frame(frame: FrameType) -> bool:
    """Whether the code is minrl's."""
    return str(frame.f_globals.get("__name__")).startswith(_MINRL_PACKAGES)


def is_replace_frame(frame: FrameType) -> bool:
    """Whether the code is that of `dataclasses.replace` or `copy.replace`."""
    return frame.f_globals.get("__name__") in ("dataclasses", "copy") and frame.f_code.co_name.endswith("replace")


def find_caller_location() -> str:
    """The line of custom code that is running: ``mine.py line 3``."""
    frame = sys._getframe()
    while frame.f_back is not None and (is_minrl_frame(frame) or is_replace_frame(frame)):
        frame = frame.f_back
    return f"{basename(frame.f_code.co_filename)} line {frame.f_lineno}"
