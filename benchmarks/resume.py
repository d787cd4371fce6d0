"""Measures the bytes that each rank receives when a DeepSpeed trial resumes, and its peak memory.

    python -m benchmarks.resume

The model has 103 M parameters and computes in bfloat16, on a CPU. Each row starts new processes. The bytes are those of
all TCP connections of a process, as Linux counts them. The memory is sampled every 2 ms, and leaves out the pages of
mapped files, which the system can drop at any time. The script also runs in a checkout of an earlier commit.
"""

import multiprocessing
import os
import re
import socket
import struct
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from importlib import import_module
from multiprocessing.connection import Connection
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from minrl.config import ModelConfig, TrialConfig
from minrl.config.compose import compose
from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.recording.checkpoint import TrialProgress, save_checkpoint
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.rank_worker import build_rank_worker, run_worker_rank
from minrl.trainer.trial.restore import _load_newest_state

SHAPE = ModelConfig(hidden_size=1024, intermediate_size=2816, num_layers=8, num_heads=8)
IN_PARTS, IN_ONE_FILE = "parts", "one file"
ROWS = [(3, 2, IN_PARTS), (3, 4, IN_PARTS), (2, 2, IN_PARTS), (2, 4, IN_PARTS), (3, 4, IN_ONE_FILE)]
FORK = multiprocessing.get_context("fork")
TCP_INFO_COUNTS = struct.Struct("120xQQ")  # bytes_acked and bytes_received of Linux's tcp_info


def count_tcp_bytes() -> tuple[int, int]:
    """The bytes that this process has sent and received on its open TCP connections."""
    sent = received = 0
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with suppress(OSError):  # it is no TCP socket
            connection = socket.socket(fileno=descriptor)
            try:
                info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO_COUNTS.size)
            finally:
                connection.detach()
            counts = TCP_INFO_COUNTS.unpack(info)
            sent, received = sent + counts[0], received + counts[1]
    return sent, received


def read_anonymous_bytes(pid: int) -> int:
    return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024


def _sample_peaks(pids: list[int], connection: Connection) -> None:
    """Runs in its own process, because a rank may hold Python's lock during its peak."""
    peaks = [0] * len(pids)
    while not connection.poll(0.002):
        peaks = [max(peak, read_anonymous_bytes(pid)) for peak, pid in zip(peaks, pids, strict=True)]
    connection.send(peaks)


class _ForkingLauncher:
    """Forks the other ranks before this process has threads, so that they need not import the libraries again."""

    host = "127.0.0.1"

    def __init__(self, ranks: int) -> None:
        self._configs = FORK.SimpleQueue()
        self._processes = [FORK.Process(target=lambda: run_worker_rank(self._configs.get())) for _ in range(ranks - 1)]
        for process in self._processes:
            process.start()

    def start(self, seats: Sequence[RankConfig]) -> None:
        for rank_config in seats:
            self._configs.put(rank_config)

    def list_dead_ranks(self) -> list[int]:
        return []

    def end(self, patience_s: float) -> None:
        for process in self._processes:
            process.join(patience_s)
            process.kill()


def _start_engine(folder: Path, stage: int, ranks: int) -> tuple[TrialConfig, DeepSpeedEngine, RankController]:
    cast(Any, DeepSpeedShard).meter = SimpleNamespace(pid=os.getpid, received=lambda: count_tcp_bytes()[1])
    launcher = _ForkingLauncher(ranks)
    engine = ["engine=deepspeed", f"engine.zero_stage={stage}", f"engine.ranks={ranks}", "engine.dtype=bfloat16"]
    config = compose(["algorithm=reinforce", *engine])
    rank_config = RankConfig(config, folder / "base", 0, ranks, prompt_tokens=16)
    controller = RankController(rank_config, launcher, lambda world: build_rank_worker(rank_config, world))
    return config, DeepSpeedEngine(config, controller), controller


def write_model(folder: Path) -> None:
    build_model(SHAPE, build_character_tokenizer(), seed=1).save_pretrained(folder / "base")


def write_checkpoints(folder: Path) -> None:
    """One checkpoint in the parts of two ranks, and one in a single file, as on nodes that share no folder."""
    _, engine, controller = _start_engine(folder, stage=3, ranks=2)
    with closing(engine):
        controller.call("shard.state.set_updates", 1)  # creates Adam's moments
        save_checkpoint(folder / IN_PARTS / "checkpoints", TrialProgress(1), *engine.snapshot(folder))
        save_checkpoint(folder / IN_ONE_FILE / "checkpoints", TrialProgress(1), engine.state())


def print_resume_row(folder: Path, stage: int, ranks: int, layout: str) -> None:
    config, engine, controller = _start_engine(folder, stage, ranks)
    trial: Any = SimpleNamespace(
        config=config,
        record=SimpleNamespace(path=folder / layout, has_steps=lambda step: True),
        components=SimpleNamespace(engine=engine, state={}, frozen=None),
        average=WeightAverage(None),
    )
    with closing(engine):
        ours, theirs = multiprocessing.Pipe()
        arguments = (controller.call("shard.meter.pid"), theirs)
        sampler = FORK.Process(target=_sample_peaks, args=arguments, daemon=True)
        sampler.start()
        before, start = controller.call("shard.meter.received"), time.perf_counter()
        _load_newest_state(trial)
        seconds, after = time.perf_counter() - start, controller.call("shard.meter.received")
        ours.send(None)
        peaks = ours.recv()
        sampler.join()
    received = max(new - old for old, new in zip(before[1:], after[1:], strict=True))
    sizes = " | ".join(f"{size / 1e6:,.0f}" for size in (received, peaks[0], max(peaks[1:])))
    print(f"| {stage} | {ranks} | {layout} | {sizes} | {seconds:.1f} |", flush=True)


def _run_in_new_process(function: Callable[..., None], *arguments: object) -> None:
    process = FORK.Process(target=function, args=arguments)
    process.start()
    process.join()
    if process.exitcode:
        raise SystemExit(process.exitcode)


def main() -> None:
    os.environ["DS_ACCELERATOR"] = "cpu"
    for module in ("deepspeed", "transformers.models.llama.modeling_llama"):  # once for all processes
        import_module(module)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        _run_in_new_process(write_model, folder)
        _run_in_new_process(write_checkpoints, folder)
        size = sum(file.stat().st_size for file in (folder / IN_PARTS).rglob("*.pt"))
        print(f"The checkpoint has {size / 1e6:,.0f} MB. Of ranks 1 and above, the table shows the largest value.\n")
        print("| ZeRO | Ranks | Checkpoint | Received MB | Peak MB, rank 0 | Peak MB, other ranks | Seconds |")
        print("|---|---|---|---|---|---|---|", flush=True)
        for row in ROWS:
            _run_in_new_process(print_resume_row, folder, *row)


if __name__ == "__main__":
    main()
