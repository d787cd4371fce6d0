"""Repeats a call in a background thread."""

import threading
from collections.abc import Callable
from typing import Self


class PeriodicThread:
    """Calls a function after each pause of `every_s` seconds, from `start` to `stop` or while a `with` block runs.

    An exception ends the thread, and Python prints it. The thread does not keep the process alive.
    """

    def __init__(self, call: Callable[[], None], every_s: float, name: str) -> None:
        self._call, self._every_s = call, every_s
        self._woken = threading.Event()
        self._thread = threading.Thread(target=self._repeat, name=name, daemon=True)
        self.is_stopped = False

    def start(self) -> None:
        self._thread.start()

    def wake(self) -> None:
        """Ends the current pause, or skips the next one."""
        self._woken.set()

    def stop(self) -> None:
        """Waits for a running call, and starts no other. The function itself may call this, too."""
        self.is_stopped = True
        self.wake()
        if threading.current_thread() is not self._thread:
            self._thread.join()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *error: object) -> None:
        self.stop()

    def _repeat(self) -> None:
        while True:
            self._woken.wait(self._every_s)
            self._woken.clear()
            if self.is_stopped:
                return
            self._call()
