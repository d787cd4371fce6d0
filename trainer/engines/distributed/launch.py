"""Starts and ends the processes that share a trial's work with rank 0, by default on this machine.

A scheduler that gives a trial several machines passes its own `RankLauncher`.
"""

import os
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

import torch

from minrl.config import TrialConfig
from minrl.config.device import runs_on_gpu
from minrl.core.code_copy import (
    CodeCopy,
    get_active_copy,
)
from minrl.core.errors import ConfigError
from minrl.core.gpus import VISIBLE_DEVICES_VARIABLE, read_visible_gpus
from minrl.core.signals import STOP_SIGNALS
from minrl.trainer.custom_code.loading import get_code_search_folder

EXIT_TIMEOUT_S = 15.0  # for a killed process, which may hang in the driver of a broken GPU


@dataclass(frozen=True)
class RankConfig:
    """Everything that a process needs to join. Rank 0 waits for it at `host` and `port`.

    `prompt_tokens` is the approximate length of the longest prompts, which only rank 0 has read. With `code` and
    `beside`, the rank finds the same custom code as rank 0.
    """

    config: TrialConfig
    base: Path
    rank: int
    ranks: int
    prompt_tokens: int
    host: str = "127.0.0.1"
    port: int = 0
    code: CodeCopy = field(default_factory=get_active_copy)
    beside: Path | None = field(default_factory=get_code_search_folder)
    later_limit: int = 0


class RankLauncher(Protocol):
    """Starts processes that call `trainer.trial.rank_worker.run_worker_rank` with a `RankConfig`, and ends them.

    `host` is the address where they reach rank 0's process. They must end when that process ends.
    """

    host: str

    def start(self, seats: Sequence[RankConfig]) -> None: ...

    def list_dead_ranks(self) -> list[int]:
        """The ranks whose processes have ended."""

    def end(self, patience_s: float) -> None:
        """Returns when all have ended. Processes that are still running after `patience_s` seconds are killed."""


class LocalLauncher:
    """Processes on this machine. With CUDA, rank r uses the r-th device that this process sees."""

    host = "127.0.0.1"
    module = "minrl.trainer.trial.rank_worker"  # what each process runs

    def __init__(self) -> None:
        self._processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, seats: Sequence[RankConfig]) -> None:
        devices = _visible_devices() if seats and runs_on_gpu(seats[0].config) else None
        if devices is not None and len(seats) >= len(devices):
            raise ConfigError(
                f"engine.ranks={len(seats) + 1}, but there are {len(devices)} CUDA devices: set it to that"
            )
        for rank_config in seats:
            environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}  # imports the same code
            if devices is not None:
                environment[VISIBLE_DEVICES_VARIABLE] = devices[rank_config.rank]
            command = [sys.executable, "-P", "-m", self.module, str(os.getpid())]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, env=environment)
            assert process.stdin is not None
            process.stdin.write(pickle.dumps(rank_config))
            process.stdin.close()
            self._processes[rank_config.rank] = process

    def list_dead_ranks(self) -> list[int]:
        return [rank for rank, process in self._processes.items() if process.poll() is not None]

    def end(self, patience_s: float) -> None:
        deadline = time.monotonic() + patience_s
        for process in self._processes.values():
            try:
                process.wait(max(0.0, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                process.kill()
        deadline = time.monotonic() + EXIT_TIMEOUT_S
        for process in self._processes.values():  # all are killed first, because each takes seconds to free its GPU
            with suppress(subprocess.TimeoutExpired):
                process.wait(max(0.0, deadline - time.monotonic()))
        self._processes.clear()


def read_rank_config() -> RankConfig:
    """Reads this process's `RankConfig` from stdin. From then on the process ends when rank 0 ends.

    It ignores signals: a terminal's Ctrl-C also reaches rank 0, which then ends it properly.
    """
    for signal_number in STOP_SIGNALS:
        signal.signal(signal_number, signal.SIG_IGN)
    threading.Thread(target=exit_when_parent_dies, args=(int(sys.argv[1]),), daemon=True).start()
    rank_config = pickle.load(sys.stdin.buffer)
    assert isinstance(rank_config, RankConfig)
    return rank_config


def exit_when_parent_dies(parent: int) -> None:
    """Exits this process when `parent` has ended. It polls, because a busy process does not notice a closed pipe."""
    while os.getppid() == parent:
        time.sleep(0.5)
    os._exit(1)


def _visible_devices() -> list[str]:
    listed = list(read_visible_gpus()) if os.environ.get(VISIBLE_DEVICES_VARIABLE) else []
    return listed or [str(index) for index in range(torch.cuda.device_count())]
