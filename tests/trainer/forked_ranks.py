"""Starts the other ranks of an engine as forks of a process that has imported PyTorch and transformers.

`trainer.engines.distributed.launch.LocalLauncher` starts each as a program, which imports them for seconds.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from multiprocessing.process import BaseProcess

from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.trial.rank_worker import run_worker_rank
from tests.command import SERVER  # a process of pytest has one such server, with one list of what it imports


class ForkedLauncher:
    """A `trainer.engines.distributed.launch.RankLauncher`."""

    host = "127.0.0.1"

    def __init__(self) -> None:
        self._processes: dict[int, BaseProcess] = {}

    def start(self, seats: Sequence[RankConfig]) -> None:
        for seat in seats:
            self._processes[seat.rank] = SERVER.Process(target=run_worker_rank, args=(seat,), daemon=True)
            self._processes[seat.rank].start()

    def list_dead_ranks(self) -> list[int]:
        return [rank for rank, process in self._processes.items() if not process.is_alive()]

    def end(self, patience_s: float) -> None:
        deadline = time.monotonic() + patience_s
        for process in self._processes.values():
            process.join(max(0.0, deadline - time.monotonic()))
            process.kill()
            process.join()
        self._processes.clear()
