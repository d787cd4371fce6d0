"""Keeps the metrics of a trial equal to those in its trainer's logs, over all attempts."""

from __future__ import annotations

import time

from sweeps.external.logs import Steps, continued
from trainer.record.directory import MetricLine, TrialRecord

_APPENDED = 20  # more new lines are written at once, because each append waits for the disk


class Recording:
    """The trial's metrics.jsonl, with a line for each logged step. step, newest: its last step, and the last values."""

    def __init__(self, record: TrialRecord) -> None:
        self._record = record
        self._lines = {line.step: line for line in record.repair_metrics()}
        self._earlier: Steps = {step: dict(line.metrics) for step, line in self._lines.items() if line.metrics}
        self._sum_up()

    def _sum_up(self) -> None:
        self.step = max(self._lines, default=0)
        self.newest = {key: value for step in sorted(self._lines) for key, value in self._lines[step].metrics.items()}

    def take(self, logged: Steps) -> list[MetricLine]:
        """Records what the logs have now, after the earlier steps that they no longer have. Returns changed lines."""
        wanted, now = continued(self._earlier, logged), time.time_ns() // 1_000_000
        new = [
            MetricLine(step, now, metrics)
            for step, metrics in sorted(wanted.items())
            if step not in self._lines or self._lines[step].metrics != metrics
        ]
        is_added = self._lines.keys() <= wanted.keys() and all(
            line.step > max(self._lines, default=-1) for line in new[:1]
        )
        if is_added and len(new) <= _APPENDED:
            new = [self._record.append_metrics(line.step, line.metrics) for line in new]
        self._lines = {step: line for step, line in self._lines.items() if step in wanted} | {it.step: it for it in new}
        if not is_added or len(new) > _APPENDED:
            self._record.replace_metrics(self._lines[step] for step in sorted(self._lines))
        self._sum_up()
        return new
