"""Stops a runner, or one of its jobs. Each request is a line in a file, which the trials read before each step."""

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from minrl.core.files import read_bytes
from minrl.core.full_disk import is_lack_of_space, keep_spares
from minrl.core.signals import StopSignalHandler

STOP_FILE = ".stop"
STOP_ALL = "stop"
CLOSED = "closed"  # the runner is ending, and takes no further submission
_STOP_GAP = bytes(4096)  # stands for `STOP_ALL` on a full disk. NFS may show a shorter gap while a line is added


def read_stop_lines(file: Path) -> list[str]:
    """The lines of a stop file: `STOP_ALL`, `CLOSED`, or the key of a job.

    The file exists from the start of the runner and is empty. Other hosts see new content at once, but on NFS a new
    file can take up to a minute to appear.
    """
    try:
        content = read_bytes(file)
    except FileNotFoundError:
        return []
    return content.replace(_STOP_GAP, f"{STOP_ALL}\n".encode(), 1).replace(b"\0", b"").decode().splitlines()


def add_stop_line(file: Path, line: str = STOP_ALL) -> None:
    """Adds the line unless the file has it. `STOP_ALL` needs no free space."""
    if line in read_stop_lines(file):
        return
    try:
        with open(file, "a") as lines:
            lines.write(f"{line}\n")
    except OSError as error:
        if line != STOP_ALL or not is_lack_of_space(error):
            raise
        os.truncate(file, file.stat().st_size + len(_STOP_GAP))


def is_sweep_stop_requested(file: Path) -> bool:
    """Whether all trials of this runner are to stop."""
    return STOP_ALL in read_stop_lines(file)


def is_runner_ending(file: Path) -> bool:
    return not {STOP_ALL, CLOSED}.isdisjoint(read_stop_lines(file))


class StopRequest:
    """Stops a sweep after a signal, `minrl stop` or an exceeded budget.

    After the first signal, trials finish their step and write a checkpoint. `KeyboardInterrupt` is raised at once by a
    second signal, by any signal while no trial runs (`trials_run` is False), and if trials take longer than `grace_s`
    seconds after the signal. Trials get the request through a file, because they may run on other hosts, which share
    only the runs folder with the driver.
    """

    def __init__(
        self,
        sweep_dir: Path,
        budget_s: float | None,
        grace_s: float | None = None,
        command_exit_code: int = 128 + signal.SIGTERM,
    ) -> None:
        self.file = sweep_dir / STOP_FILE
        self.trials_run = False
        self.grace_over = False
        self._is_by_command = False
        self._owns_file = False
        self._command_exit_code = command_exit_code
        self._signals = StopSignalHandler(self._on_first_signal)
        self._deadline = None if budget_s is None else time.monotonic() + budget_s
        self._grace_s = grace_s
        self._signalled_at = 0.0
        self._is_deferring = False

    def install(self) -> None:
        """Installs the signal handlers. Call this again after `ray.init`, which replaces the handler of SIGTERM."""
        self._signals.install()

    @contextmanager
    def defer_signals(self) -> Iterator[None]:
        """Delays a first signal within the block until its end."""
        self._is_deferring = True
        try:
            yield
        finally:
            self._is_deferring = False
        if self._signals.number is not None:
            raise KeyboardInterrupt

    @contextmanager
    def fresh_stop_file(self) -> Iterator[None]:
        """Removes the request of an earlier submission that was killed. Removes that of this one after the block.

        Meanwhile it keeps spare files, with which `minrl stop` can end trials on a full disk.
        """
        self.file.write_bytes(b"")
        self._owns_file = True
        try:
            with keep_spares(self.file.parent):
                yield
        finally:
            with suppress(OSError):  # other workers have dismissed this one, or the disk is full
                self.file.write_text(f"{CLOSED}\n")

    def stop_job(self, key: str) -> None:
        """Lets one job finish its step and write a checkpoint."""
        add_stop_line(self.file, key)

    def close(self) -> None:
        """Shows later submissions that this runner will not take them."""
        with suppress(OSError):  # they fail on a full disk, too
            add_stop_line(self.file, CLOSED)

    @property
    def over_budget(self) -> bool:
        return self._deadline is not None and time.monotonic() > self._deadline

    def is_requested(self) -> bool:
        """Whether to stop. The driver calls this regularly, which also checks the budget and the grace period."""
        if self.over_budget:
            add_stop_line(self.file)
        elif self._owns_file and not self._signalled_at and is_sweep_stop_requested(self.file):
            self._is_by_command = True
            self._signalled_at = time.monotonic()
        if self._signals.number is None and not self._is_by_command:
            return self.over_budget
        if self.trials_run and self._grace_s is not None and time.monotonic() - self._signalled_at > self._grace_s:
            self.grace_over = True
            raise KeyboardInterrupt
        return True

    @property
    def exit_code(self) -> int | None:
        """130 after SIGINT, 143 after SIGTERM, `command_exit_code` after `minrl stop`, or None."""
        return self._signals.exit_code or (self._command_exit_code if self._is_by_command else None)

    def _on_first_signal(self) -> None:
        self._signalled_at = time.monotonic()
        if self._is_deferring:
            return
        if not self.trials_run:
            raise KeyboardInterrupt
        add_stop_line(self.file)
