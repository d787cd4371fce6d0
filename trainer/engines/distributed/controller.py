"""Runs several processes as one: rank 0 runs the trial, and the other ranks repeat its steps on command.

Rank 0 broadcasts the name of a method (``shard.update``) and its arguments. Every rank calls this method on its own
object, and sends the result to rank 0. Errors that leave all ranks at the same point are sent as results too.

After any other error, a rank reports it and never leaves the group, because NCCL would wait for all ranks. Rank 0 then
kills the other ranks, and raises the error as its own (`trainer.engines.distributed.watcher`).

Commands carry no weights. `TrialProcessGroup.scatter` sends each rank its part.
"""

import logging
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from operator import attrgetter
from typing import Any

from minrl.core.errors import ConfigError, DivergedError, RankDiedError
from minrl.trainer.engines.distributed.forced_exit import force_exit
from minrl.trainer.engines.distributed.launch import RankConfig, RankLauncher
from minrl.trainer.engines.distributed.process_group import JOIN_TIMEOUT, TrialProcessGroup
from minrl.trainer.engines.distributed.watcher import RankWatcher

log = logging.getLogger(__name__)

SHUTDOWN_TIMEOUT_S = 10.0
KILL_TIMEOUT_S = 20.0  # a rank that has reported an error waits so long for rank 0 to kill it
RECOVERABLE_ERRORS = (DivergedError, ConfigError)  # the ranks stay usable if all of them finish the command

_END = object()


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
        self._is_closed = False
        self.world = TrialProcessGroup(replace(rank_config, host=launcher.host))
        self._watcher = RankWatcher(self.world, launcher)
        rank_configs = [
            replace(rank_config, rank=rank, host=launcher.host, port=self.world.port)
            for rank in range(1, rank_config.ranks)
        ]
        try:
            launcher.start(rank_configs)
            self._watcher.start()
            self._run_in_step(self._join_ranks)
            self.served = self._run_in_step(partial(build, self.world))
            self.world.expose_earlier_groups()
        except BaseException:
            self._are_ranks_in_sync = False
            self.close()
            raise

    def call(self, method: str, *arguments: Any) -> list[Any]:
        """The results of all ranks, in rank order. Raises the first error of any rank."""
        results = self._run_in_step(partial(self._call_all_ranks, _RankCommand(method, arguments)))
        for result in results:
            if isinstance(result, RECOVERABLE_ERRORS):
                self.world.clear_recoverable_errors()
                raise result
        return results

    def _call_all_ranks(self, command: _RankCommand) -> list[Any]:
        self.world.broadcast(command)
        return self.world.collect(_execute_command(self.served, command, self.world))

    def stream(self, method: str, *arguments: Any) -> Iterator[Any]:
        """Yields the items of rank 0's iterator, while the other ranks advance theirs. Finish it before the next call.

        If the caller stops early, the remaining items are computed and dropped, so that the other ranks can finish.
        """
        self._run_in_step(partial(self.world.broadcast, _RankCommand(method, arguments)))
        self._are_ranks_in_sync = False
        items = self._watcher.run(partial(attrgetter(method)(self.served), *arguments))
        while (item := self._watcher.run(partial(next, items, _END))) is not _END:
            try:
                yield item
            except GeneratorExit:
                if self._is_closed or self._watcher.failure is not None:
                    raise
                self._watcher.run(partial(_exhaust, items))
                break
        self._watcher.run(partial(self.world.collect, None))
        self._are_ranks_in_sync = True

    def run_in_background[T](self, action: Callable[[], T]) -> T:
        """Calls `action`, which waits for threads of the other ranks. If a rank fails, raises that rank's error."""
        return self._watcher.run_in_background(action)

    def close(self, close_served: Callable[[], None] = lambda: None) -> None:
        """Ends the other ranks and leaves the group. `close_served` runs while the group still exists.

        After an error, also one that is being raised outside of a command, it kills the ranks and aborts the group.
        """
        self._watcher.stop()
        self._is_closed = True
        has_failed = self._watcher.failure is not None or isinstance(sys.exception(), Exception)
        can_leave = False
        try:
            if self._are_ranks_in_sync and not has_failed:
                close_served()
                can_leave = self._ask_ranks_to_leave()
            else:  # first, because `close_served` may wait for the GPU, and the GPU for a collective
                self._launcher.end(0.0)
                self.world.abort_collectives()
                close_served()
        finally:
            self._are_ranks_in_sync = False
            if can_leave:
                self.world.__exit__(None, None, None)
                self._launcher.end(SHUTDOWN_TIMEOUT_S)
            else:
                self._launcher.end(0.0)
                self.world.abandon()

    def _ask_ranks_to_leave(self) -> bool:
        """Returns whether all ranks are ready to leave the group. NCCL would wait for one that is not."""
        if self._launcher.list_dead_ranks():
            return False
        try:
            self.world.broadcast(None)
        except RuntimeError:  # a rank has just died
            return False
        deadline = time.monotonic() + SHUTDOWN_TIMEOUT_S
        while self.world.count_leaving_ranks() < self.world.ranks - 1:
            if reports := self.world.read_errors():
                log.warning("after its last command, %s", reports[0].summary)
            if reports or time.monotonic() > deadline:
                return False
            time.sleep(0.01)
        return True

    def _run_in_step[T](self, action: Callable[[], T]) -> T:
        """Calls `action`. After an error in it, the ranks are at different points and can only be closed."""
        self._watcher.raise_failure()
        if not self._are_ranks_in_sync:
            raise RankDiedError("the ranks are out of step after an earlier error")
        self._are_ranks_in_sync = False
        result = self._watcher.run(action)
        self._are_ranks_in_sync = True
        return result

    def _join_ranks(self) -> None:
        self.world.start_device()
        deadline = time.monotonic() + JOIN_TIMEOUT.total_seconds()
        while self.world.count_joined_ranks() < self.world.ranks - 1:
            self._watcher.raise_failure()
            if time.monotonic() > deadline:
                raise RankDiedError(f"not all of {self.world.ranks} ranks came within {JOIN_TIMEOUT}")
            time.sleep(0.05)
        self.world.__enter__()


@contextmanager
def exit_on_error(world: TrialProcessGroup) -> Iterator[None]:
    """For a rank other than 0: reports any error to rank 0, and ends the process without leaving the group."""
    try:
        yield
    except BaseException as error:
        try:
            world.report_error(error)
            time.sleep(KILL_TIMEOUT_S)  # if it exited now, the other ranks would report their lost connections
        finally:  # rank 0 is gone or stuck, so nobody else prints the error
            traceback.print_exception(error)
            force_exit()


def run_command_loop(served: Any, world: TrialProcessGroup) -> None:
    """The main loop of the other ranks: runs rank 0's commands until it sends None."""
    while (command := world.broadcast()) is not None:
        result = _execute_command(served, command, world)
        if isinstance(result, Iterator):
            _exhaust(result)
            result = None
        world.collect(result)


def _execute_command(served: Any, command: _RankCommand, world: TrialProcessGroup) -> Any:
    try:
        return attrgetter(command.method)(served)(*command.arguments)
    except RECOVERABLE_ERRORS as error:
        world.report_error(error, is_recoverable=True)
        return error


def _exhaust(items: Iterator[Any]) -> None:
    for _ in items:
        pass
