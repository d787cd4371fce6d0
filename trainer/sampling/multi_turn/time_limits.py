"""Time limits for tool calls that run at the same time. Waiting for other calls does not count.

Python threads take turns: 64 calls that compute for 50 ms each all return after 3 s. So the calls share a clock, which
runs N times slower while N of them compete for the interpreter. It also slows down while child processes, such as
sandboxes, outnumber the cores. While all calls only wait, it shows the real time.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import psutil

from minrl.core.host import available_cores

TICKS_PER_LIMIT = 10
BUSY_SHARE = 0.1  # a process that uses more of one core is computing


class SharedClock:
    """The time that each running call has had for itself.

    Args:
        shortest_limit_s: Decides how often the clock ticks.
        max_delay_s: The most real time that a call gets in addition to its limit.
    """

    def __init__(self, shortest_limit_s: float, max_delay_s: float) -> None:
        self._tick_s = min(1.0, shortest_limit_s / TICKS_PER_LIMIT)
        self._max_delay_s = max_delay_s
        self._seconds_left: dict[asyncio.Timeout, float] = {}
        self._next_tick: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def timeout(self, limit_s: float) -> AsyncIterator[asyncio.Timeout]:
        """Like `asyncio.timeout`, by this clock."""
        async with asyncio.timeout(limit_s + self._max_delay_s) as timer:
            self._seconds_left[timer] = limit_s + self._tick_s  # the current tick began before this call
            if self._next_tick is None:
                self._schedule_tick()
            try:
                yield timer
            finally:
                del self._seconds_left[timer]
                if not self._seconds_left and self._next_tick is not None:
                    self._next_tick.cancel()
                    self._next_tick = None

    def _schedule_tick(self) -> None:
        self._next_tick = asyncio.get_running_loop().call_later(self._tick_s, self._tick, time.process_time())

    def _tick(self, previous_cpu_s: float) -> None:
        """Counts one tick even if it is late, because another call has then blocked the event loop."""
        slowdown = float(len(self._seconds_left))
        is_computing = time.process_time() - previous_cpu_s > BUSY_SHARE * self._tick_s
        if slowdown > 1 and not is_computing:
            slowdown = min(slowdown, _count_running_children() / available_cores())
        for timer in self._seconds_left:
            self._seconds_left[timer] -= self._tick_s / max(1.0, slowdown)
            if self._seconds_left[timer] <= 0 and not timer.expired():
                timer.reschedule(asyncio.get_running_loop().time())
        self._schedule_tick()


def _count_running_children() -> int:
    """The child processes that compute or wait for a core; 0 where the system does not list them."""
    count = 0
    with suppress(psutil.Error, OSError):
        for child in psutil.Process().children(recursive=True):
            with suppress(psutil.Error):  # it has ended meanwhile
                count += child.status() == psutil.STATUS_RUNNING
    return count
