"""Measures the phases of a step, and reports each one when it begins."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

OnPhase = Callable[[str], None]
PHASE_LABELS = {
    "sample": "sampling",
    "verify": "checking answers",
    "score": "scoring",
    "update": "updating",
    "evaluate": "evaluating",
}


class PhaseTimer:
    """Measures seconds per phase; a phase may occur several times. Calls `on_phase` when one begins."""

    def __init__(self, on_phase: OnPhase) -> None:
        self.seconds: dict[str, float] = {}
        self.on_phase = on_phase
        self._current_phase = ""

    @contextmanager
    def __call__(self, phase: str) -> Iterator[None]:
        if phase != self._current_phase:
            self.on_phase(PHASE_LABELS[phase])
        self._current_phase = phase
        start = time.perf_counter()
        yield
        self.seconds[phase] = self.seconds.get(phase, 0.0) + time.perf_counter() - start

    def move_seconds(self, seconds: float, source: str, target: str) -> None:
        """Counts a part of the phase `source` as the phase `target`."""
        self.seconds[source] -= seconds
        self.seconds[target] = self.seconds.get(target, 0.0) + seconds

    @property
    def total(self) -> float:
        return sum(self.seconds.values())
