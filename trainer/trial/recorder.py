"""Writes a running trial's metrics and status to its folder, and starts the trackers that follow the folder."""

import math
import os
import socket
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace

from minrl.config import TrialConfig
from minrl.core.errors import MachineError
from minrl.records.directory import (
    GROUPS_DIR,
    LifecycleState,
    TrialRecord,
    TrialStatus,
)
from minrl.records.samples import GroupRow, write_groups
from minrl.records.tracking.background import start_background_mirror
from minrl.records.tracking.store import MlflowTarget
from minrl.trainer.trial import memory


class TrialRecorder:
    """`previous` is the status that the trial's last process has left."""

    def __init__(
        self, config: TrialConfig, record: TrialRecord, tracking: MlflowTarget | None, previous: TrialStatus | None
    ) -> None:
        self._config = config
        self._record = record
        self.lines_by_step = {line.step: line for line in record.repair_metrics()}
        self.mirror = start_background_mirror(tracking, record)
        self.furthest_step = previous.step if previous else 0  # shown until a resumed trial has come as far again
        self._started_at = previous.started_at if previous else time.time()
        self._latest_metrics = dict(previous.metrics) if previous else {}

    def record_step(self, step: int, metrics: Mapping[str, float]) -> None:
        """The line of an earlier attempt at this step stays, because MLflow has its timestamp."""
        if not self._record.exists:
            raise MachineError(f"{self._record.path} was removed during training: run the same command to start again")
        if step not in self.lines_by_step:
            line = self._record.append_metrics(step, {**metrics, **memory.measure_peak_memory(self._config)})
            self.lines_by_step[step] = line
        self._latest_metrics |= self.lines_by_step[step].metrics

    def record_groups(self, step: int, rows: Sequence[GroupRow]) -> None:
        """Saves training responses. A step that is repeated replaces its file."""
        if rows and self._record.exists:
            write_groups(self._record.path / GROUPS_DIR / f"step_{step}.parquet", rows)

    def read_copied_steps(self) -> None:
        """Reads the steps that were copied into the folder."""
        self.lines_by_step = {line.step: line for line in self._record.metric_lines()}
        for line in self.lines_by_step.values():
            self._latest_metrics |= line.metrics

    def write_status(self, step: int, state: LifecycleState, reason: str | None = None) -> TrialStatus:
        status = self.build_status(step, state, reason)
        shown_step = max(step, self.furthest_step) if state is LifecycleState.running else step
        self._record.write_status(replace(status, step=shown_step))
        return status

    def build_status(self, step: int, state: LifecycleState, reason: str | None) -> TrialStatus:
        return TrialStatus(
            state=state,
            step=step,
            steps=self._config.trainer.steps,
            started_at=self._started_at,
            updated_at=time.time(),
            pid=os.getpid(),
            host=socket.gethostname(),
            reason=reason,
            metrics={key: value for key, value in self._latest_metrics.items() if math.isfinite(value)},
        )
