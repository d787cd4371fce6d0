"""Runs several processes as one: rank 0 runs the trial, and the other ranks repeat its steps on command.

Rank 0 broadcasts the name of a method (``shard.update``) and its arguments. Every rank calls this method on its own
object, and sends the result to rank 0. Errors that leave all ranks at the same point are sent as results too.

If another rank fails, it prints the error and exits. With gloo, rank 0 notices at once, because the connection closes.
NCCL may wait until its timeout instead. So a thread of rank 0 watches the processes, and ends that wait.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any

from minrl.core.errors import ConfigError, DivergedError, RankDiedError
from minrl.trainer.engines.distributed.launch import RankConfig, RankLauncher
from minrl.trainer.engines.distributed.process_group import JOIN_TIMEOUT, TrialProcessGroup

log = logging.getLogger(__name__)

WATCH_INTERVAL_S = 1.0
SHUTDOWN_TIMEOUT_S = 10.0
DEATH_NOTICE_S = 2.0
RECOVERABLE_ERRORS = (DivergedError, ConfigError)  # raised before a collective or after all of them, never in between


@dataclass(frozen=True)
class _RankCommand:
    method: str
    arguments: tuple[Any, ...]


class RankController:
    """Rank 0's side: calls methods on all ranks at once. Call `close` at the end."""

    def __init__(
        self, rank_config: RankConfig, launcher: RankLauncher, build: Callable[[TrialProcessGroup], Any]
    ) -> None:
        """Starts the other ranks. Meanwhile, `build` creates the object on which rank 0 runs commands."""
        self._launcher = launcher
        self._are_ranks_in_sync = True
        self._dead_rank: int | None = None
        self._launcher_lock = threading.Lock()
        self._closing = threading.Event()
        self._watcher = threading.Thread(target=self._watch_ranks, name="rank watcher", daemon=True)
        self.world = TrialProcessGroup(replace(rank_config, host=launcher.host))
        rank_configs = [
            replace(rank_config, rank=rank, host=launcher.host, port=self.world.port)
            for rank in range(1, rank_config.ranks)
        ]
        try:
            launcher.start(rank_configs)
            self._wait_for_ranks()
            self.world.__enter__()
        except BaseException:
            launcher.end(0.0)
            raise
        self._watcher.start()
        try:
            with self._guard_command():
                self.served = build(self.world)
                self.world.expose_earlier_groups()
        except BaseException:
            self.close()
            raise

    def call(self, method: str, *arguments: Any) -> list[Any]:
        """The results of all ranks, in rank order. Raises the first error of the types in `RECOVERABLE_ERRORS`."""
        with self._guard_command():
            command = _RankCommand(method, arguments)
            self.world.broadcast(command)
            results = self.world.collect(_execute_command(self.served, command))
        for result in results:
            if isinstance(result, RECOVERABLE_ERRORS):
                raise result
        return results

    def stream(self, method: str, *arguments: Any) -> Iterator[Any]:
        """Yields the items of rank 0's iterator, while the other ranks advance theirs. Finish it before the next call.

        If the caller stops early, the remaining items are computed and dropped, so that the other ranks can finish.
        """
        with self._guard_command():
            self.world.broadcast(_RankCommand(method, arguments))
            items = attrgetter(method)(self.served)(*arguments)
            try:
                for item in items:  # noqa: UP028  # `yield from` would close `items` if the caller stops early
                    yield item
            finally:
                _exhaust(items)
                self.world.collect(None)

    def close(self) -> None:
        """Ends the other ranks and leaves the group. Ranks in the middle of a command are killed."""
        self._closing.set()
        self._watcher.join(SHUTDOWN_TIMEOUT_S)
        if self._find_dead_rank() is not None:
            self._are_ranks_in_sync = False
        if self._are_ranks_in_sync:
            try:
                self.world.broadcast(None)
            except RuntimeError:  # one rank is gone already, and the others end when the connection closes
                self._are_ranks_in_sync = False
        if self._are_ranks_in_sync:  # all ranks leave at once, because NCCL waits for each of them
            self.world.__exit__(None, None, None)
            self._launcher.end(SHUTDOWN_TIMEOUT_S)
        else:
            self._launcher.end(0.0)
            self.world.abandon()

    @contextmanager
    def _guard_command(self) -> Iterator[None]:
        """Guards a command. After an error in it, the ranks are at different points and can only be closed."""
        if not self._are_ranks_in_sync:
            raise RankDiedError("the ranks are out of step after an earlier error")
        self._are_ranks_in_sync = False
        try:
            with self.reporting_dead_ranks():
                yield
        except GeneratorExit:  # the caller left a stream early, but it was still read to its end
            self._are_ranks_in_sync = True
            raise
        self._are_ranks_in_sync = True

    @contextmanager
    def reporting_dead_ranks(self) -> Iterator[None]:
        """Raises `RankDiedError` in place of torch's error about a closed connection."""
        try:
            yield
        except RuntimeError as error:
            rank_error = self._make_dead_rank_error() if self.world.ranks > 1 else None
            if rank_error is not None:
                raise rank_error from error
            raise

    def _wait_for_ranks(self) -> None:
        deadline = time.monotonic() + JOIN_TIMEOUT.total_seconds()
        while self.world.count_joined_ranks() < self.world.ranks - 1:
            if dead := self._launcher.list_dead_ranks():
                raise RankDiedError(f"rank {dead[0]} of {self.world.ranks} died at its start: see what it printed")
            if time.monotonic() > deadline:
                raise RankDiedError(f"not all of {self.world.ranks} ranks came within {JOIN_TIMEOUT}")
            time.sleep(0.05)

    def _make_dead_rank_error(self) -> RankDiedError | None:
        """An error that names a dead rank, or None. Waits a moment, because a process takes time to end."""
        deadline = time.monotonic() + DEATH_NOTICE_S
        while (rank := self._find_dead_rank()) is None and time.monotonic() < deadline:
            time.sleep(0.05)
        return None if rank is None else RankDiedError(f"rank {rank} of {self.world.ranks} died: see what it printed")

    def _find_dead_rank(self) -> int | None:
        """The rank that was first seen dead. Later deaths follow from it."""
        with self._launcher_lock:
            if self._dead_rank is None:
                self._dead_rank = next(iter(self._launcher.list_dead_ranks()), None)
            return self._dead_rank

    def _watch_ranks(self) -> None:
        """After a rank's death, makes rank 0's wait fail: it may wait for NCCL, or for a rank that waits for NCCL."""
        while self._find_dead_rank() is None:
            if self._closing.wait(WATCH_INTERVAL_S):
                return
        if self._closing.wait(DEATH_NOTICE_S):  # rank 0 has noticed by itself
            return
        log.error("rank %s of %s died, so the other ranks are stopped", self._dead_rank, self.world.ranks)
        with self._launcher_lock:
            self._launcher.end(0.0)
        self.world.abort_collectives()


def run_command_loop(served: Any, world: TrialProcessGroup) -> None:
    """The main loop of the other ranks: runs rank 0's commands until it sends None."""
    while (command := world.broadcast()) is not None:
        result = _execute_command(served, command)
        if isinstance(result, Iterator):
            _exhaust(result)
            result = None
        world.collect(result)


def _execute_command(served: Any, command: _RankCommand) -> Any:
    try:
        return attrgetter(command.method)(served)(*command.arguments)
    except RECOVERABLE_ERRORS as error:
        return error


def _exhaust(items: Iterator[Any]) -> None:
    for _ in items:
        pass
