"""Finds running trials that make no progress. It works outside their processes, and so for any cause."""

import math
from collections.abc import Sequence

from minrl.core import keys
from minrl.core.durations import format_duration
from minrl.sweeps.planning.ledger import TrialRow, TrialState

MIN_STALL_S = 300.0
FIRST_STEP_STALL_S = 1800.0  # the time of a step is not known yet
STALL_STEPS, EVALUATION_STALL_STEPS = 5, 50  # in multiples of the trial's mean step


class StallDetector:
    """Remembers since when each trial has been in its phase."""

    def __init__(self) -> None:
        self._phase_started_at: dict[tuple[str, float | None, str | None], float] = {}

    def report_new_stalls(self, rows: Sequence[TrialRow], now: float) -> list[str]:
        """One line for each phase that has just exceeded its limit. `now` is in seconds."""
        running = [row for row in rows if row.state is TrialState.running and row.phase]
        phases = {(row.trial_id, row.updated_at, row.phase): row for row in running}
        self._phase_started_at = {phase: self._phase_started_at.get(phase, now) for phase in phases}
        lines = []
        for phase, row in phases.items():
            waited_s = now - self._phase_started_at[phase]
            if waited_s > _compute_stall_timeout_s(row):
                self._phase_started_at[phase] = math.inf
                lines.append(
                    f"{row.name} may hang: it has reported nothing for {format_duration(waited_s)} ({row.phase})"
                )
        return lines


def _compute_stall_timeout_s(row: TrialRow) -> float:
    if not row.step or keys.PERF_WALL_TIME not in row.metrics:
        return FIRST_STEP_STALL_S
    steps = EVALUATION_STALL_STEPS if "evaluating" in (row.phase or "") else STALL_STEPS
    return max(MIN_STALL_S, steps * row.metrics[keys.PERF_WALL_TIME] / row.step)
