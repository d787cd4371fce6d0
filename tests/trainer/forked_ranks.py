"""Starts the other ranks of an engine as forks of a process that has imported PyTorch and transformers.

`trainer.engines.distributed.launch.LocalLauncher` starts each as a program, which imports them for seconds.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import SimpleNamespace

import psutil
import torch.distributed as dist

from minrl.config import TrialConfig
from minrl.trainer.engines.distributed.controller import RankController, exit_on_error, run_command_loop
from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.trial.rank_worker import run_worker_rank
from tests.command import SERVER  # a process of pytest has one such server, with one list of what it imports


class ForkedLauncher:
    """A `trainer.engines.distributed.launch.RankLauncher`, whose processes call `target`."""

    host = "127.0.0.1"

    def __init__(self, target: Callable[[RankConfig], None] = run_worker_rank) -> None:
        self._target = target
        self._pids: list[int | None] = []
        self._processes: dict[int, BaseProcess] = {}

    def start(self, seats: Sequence[RankConfig]) -> None:
        for seat in seats:
            self._processes[seat.rank] = SERVER.Process(target=self._target, args=(seat,), daemon=True)
            self._processes[seat.rank].start()
            self._pids.append(self._processes[seat.rank].pid)

    def list_dead_ranks(self) -> list[int]:
        return [rank for rank, process in self._processes.items() if not process.is_alive()]

    def end(self, patience_s: float) -> None:
        deadline = time.monotonic() + patience_s
        for process in self._processes.values():
            process.join(max(0.0, deadline - time.monotonic()))
            process.kill()
            process.join()
        self._processes.clear()

    def assert_all_gone(self) -> None:
        """No process is left, and this process has no group."""
        assert self._pids
        assert not any(map(psutil.pid_exists, self._pids))
        assert not dist.is_initialized()


def do_nothing(*_: object) -> None:
    pass


@contextmanager
def start_function_ranks(
    folder: Path,
    ranks: int = 2,
    build: Callable[[TrialProcessGroup], None] = do_nothing,
    prepare: Callable[[], None] = do_nothing,
) -> Iterator[RankController]:
    """Ranks without models, on which ``call("run", function, *arguments)`` calls ``function(world, *arguments)``.

    All ranks call `build` in place of loading models. The other ranks call `prepare` first of all.
    """
    launcher = ForkedLauncher(partial(_serve_functions, build, prepare))
    rank_config = RankConfig(TrialConfig(), folder, 0, ranks, prompt_tokens=8)
    try:
        with closing(RankController(rank_config, launcher, partial(_build_runner, build))) as controller:
            yield controller
    finally:
        launcher.assert_all_gone()


def _build_runner(build: Callable[[TrialProcessGroup], None], world: TrialProcessGroup) -> SimpleNamespace:
    build(world)
    return SimpleNamespace(run=lambda function, *arguments: function(world, *arguments))


def _serve_functions(build: Callable[[TrialProcessGroup], None], prepare: Callable[[], None], seat: RankConfig) -> None:
    prepare()
    world = TrialProcessGroup(seat)
    with exit_on_error(world), world:
        run_command_loop(_build_runner(build, world), world)
