"""Notices that Ray cannot start a process. Ray would try for ever, and give the reason only in its own log."""

import logging
import re
from collections.abc import Sequence
from pathlib import Path

from minrl.core.durations import format_duration
from minrl.core.errors import MachineError
from minrl.core.processes import is_process_alive
from minrl.core.terminal import escape_unprintable

FAILED_START = "have not registered within the timeout"  # Ray logs this after a minute, and then tries again
RAYLET_LINE = re.compile(r"\[\d{4}-.*?\] \(raylet\) \S+ ")  # all other lines are the output of its processes
START_TIMEOUT_S = 900.0  # on a cold network disk, a trial's imports take minutes
MAX_REASON_CHARS = 400

log = logging.getLogger(__name__)


class ProcessStartWatcher:
    """Follows the error log of this machine's raylet while no job has a process.

    On a cluster, jobs may wait for other users, so time alone is no error there.
    raylet_pids: of the raylets that this process has started. Without them, no process can start.
    """

    def __init__(self, raylet_log: Path, is_cluster: bool, raylet_pids: Sequence[int] = ()) -> None:
        self._raylet_log, self._is_cluster, self._raylet_pids = raylet_log, is_cluster, raylet_pids
        self._waiting_since: float | None = None
        self._offset = self._read_log_size()
        self._has_warned = False

    def check(self, num_jobs: int, num_started: int, now: float) -> None:
        """Raises `MachineError` if none of the jobs that Ray has got starts. `now` is in seconds."""
        if num_started or not num_jobs:
            self._waiting_since = None
            return
        if self._waiting_since is None:
            self._waiting_since, self._has_warned = now, False
            self._offset = self._read_log_size()
        self.check_failures(num_jobs)
        if now - self._waiting_since <= START_TIMEOUT_S:
            return
        if not self._is_cluster:
            raise self._make_error()
        if not self._has_warned:
            self._has_warned = True
            waited = format_duration(START_TIMEOUT_S)
            log.warning("warning: no trial has started for %s: `ray status` shows the cluster's resources", waited)

    def check_failures(self, num_jobs: int) -> None:
        """Raises `MachineError` if the raylet has died, or if there are more failed starts than jobs."""
        if not all(map(is_process_alive, self._raylet_pids)):
            raise MachineError(
                "Ray's raylet has died: it crashed or was killed, perhaps out of memory. "
                "Run the same command again to resume"
            )
        if sum(FAILED_START in line for line in self._read_new_lines()) > num_jobs:
            raise self._make_error()

    def _make_error(self) -> MachineError:
        return MachineError(
            f"Ray cannot start a process for any trial ({_find_reason(self._read_new_lines())}). Its log is "
            f"{self._raylet_log}: fix the cause, and run the same command again"
        )

    def _read_log_size(self) -> int:
        return self._raylet_log.stat().st_size if self._raylet_log.is_file() else 0

    def _read_new_lines(self) -> list[str]:
        if not self._raylet_log.is_file():
            return []
        with self._raylet_log.open("rb") as file:
            file.seek(self._offset)
            return [line for line in file.read().decode(errors="replace").splitlines() if line.strip()]


def _find_reason(lines: list[str]) -> str:
    """The last line that a process has printed, or else Ray's own last line."""
    if not lines:
        return f"it has reported nothing for {format_duration(START_TIMEOUT_S)}"
    printed = [line for line in lines if not RAYLET_LINE.match(line)]
    reason = printed[-1] if printed else RAYLET_LINE.sub("", lines[-1])
    return escape_unprintable(reason.strip()[:MAX_REASON_CHARS])
