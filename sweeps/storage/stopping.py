"""Stops a sweep. A signal or an exceeded time budget is written to a file, which all trials read before each step."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from minrl.core.files import read_bytes
from minrl.core.signals import StopSignalHandler

STOP_FILE = ".stop"


def is_sweep_stop_requested(file: Path) -> bool:
    """Whether a `StopRequest` has asked the trials of this sweep to stop.

    The file exists from the start of the sweep and is empty. Other hosts see new content at once, but on NFS a new file
    can take up to a minute to appear.
    """
    try:
        return bool(read_bytes(file))
    except FileNotFoundError:
        return False


class StopRequest:
    """Stops a sweep after a signal or an exceeded budget.

    After the first signal, trials finish their step and write a checkpoint. `KeyboardInterrupt` is raised at once by a
    second signal, by any signal while no trial runs (`trials_run` is False), and if trials take longer than `grace_s`
    seconds after the signal. Trials get the request through a file, because they may run on other hosts, which share
    only the runs folder with the driver.
    """

    def __init__(self, sweep_dir: Path, budget_s: float | None, grace_s: float | None = None) -> None:
        self.file = sweep_dir / STOP_FILE
        self.trials_run = False
        self.grace_over = False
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
        """Removes the request of an earlier submission that was killed. Removes that of this one after the block."""
        self.file.write_bytes(b"")
        try:
            yield
        finally:
            with suppress(FileNotFoundError):  # other workers have dismissed this one
                self.file.write_bytes(b"")

    def _write_stop_file(self) -> None:
        if not is_sweep_stop_requested(self.file):
            self.file.write_text("stop\n")

    @property
    def over_budget(self) -> bool:
        return self._deadline is not None and time.monotonic() > self._deadline

    def is_requested(self) -> bool:
        """Whether to stop. The driver calls this regularly, which also checks the budget and the grace period."""
        if self.over_budget:
            self._write_stop_file()
        if self._signals.number is None:
            return self.over_budget
        if self.trials_run and self._grace_s is not None and time.monotonic() - self._signalled_at > self._grace_s:
            self.grace_over = True
            raise KeyboardInterrupt
        return True

    @property
    def exit_code(self) -> int | None:
        """130 after SIGINT, 143 after SIGTERM, as in a shell; None without a signal."""
        return self._signals.exit_code

    def _on_first_signal(self) -> None:
        self._signalled_at = time.monotonic()
        if self._is_deferring:
            return
        if not self.trials_run:
            raise KeyboardInterrupt
        self._write_stop_file()
