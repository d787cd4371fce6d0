"""A trial with ZeRO-3 runs out of memory on each rank in each phase. It ends at once, with the same advice."""

import threading
import time
import traceback
from collections.abc import Callable, Generator
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core.errors import MachineError
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.trainer.engines import deepspeed_state
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.deepspeed_state import ShardState
from minrl.trainer.engines.distributed import watcher
from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.sampling.sampler import Sampler
from minrl.trainer.trial import build, rank_worker
from minrl.trainer.trial.run import run_trial
from tests.command import SERVER
from tests.trainer.forked_ranks import ForkedLauncher

pytestmark = [
    pytest.mark.deepspeed,
    pytest.mark.timeout(900),
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]

SETTINGS = (
    *("algorithm=reinforce", "trainer.steps=2", "trainer.checkpoint_every=1"),
    *("engine=deepspeed", "engine.zero_stage=3", "engine.ranks=2"),
)
MESSAGE = "CUDA out of memory. Tried to allocate 2.00 GiB"
# The function that fails, and a part of the phase that rank 0 must have reported.
FAULTS: dict[str, tuple[object, str, str]] = {
    "connecting": (TrialProcessGroup, "start_device", ""),
    "loading": (rank_worker, "load_training_models", ""),
    "sampling": (Sampler, "sample_together", "sampling"),
    "scoring": (DeepSpeedShard, "_agree_on_num_chunks", "scoring"),  # in the middle of a forward pass
    "updating": (DeepSpeedShard, "_make_backward_fn", ""),
    "evaluating": (Sampler, "sample_together", "evaluating"),
    "saving a checkpoint": (ShardState, "stage", ""),
    "writing a checkpoint": (deepspeed_state, "atomic_path", ""),
    "saving the policy": (DeepSpeedShard, "_gather_full_weight", "saving"),
    "resuming": (ShardState, "_set_local_part", ""),
}
IN_CI = [("updating", 1), ("resuming", 1)]


def prepare_rank(patch: pytest.MonkeyPatch, folder: Path, phase: str | None) -> None:
    """Makes this rank sample, as with vLLM, and fail in `phase`."""
    for module in (build, rank_worker):
        patch.setattr(module, "every_rank_samples", lambda config: True)
    if phase is None:
        return
    owner, name, reported = FAULTS[phase]
    function = getattr(owner, name)

    def fail_in_phase(*arguments: Any) -> Any:
        if reported not in (folder / "phase").read_text():
            return function(*arguments)
        (folder / "raised").touch()
        raise torch.OutOfMemoryError(MESSAGE)

    patch.setattr(owner, name, fail_in_phase)


def run_other_rank(folder: Path, phase: str | None, seat: RankConfig) -> None:
    prepare_rank(pytest.MonkeyPatch(), folder, phase)
    rank_worker.run_worker_rank(seat)


def start_trial(config: TrialConfig, folder: Path, bases_dir: Path, launcher: ForkedLauncher) -> Generator[TrialStatus]:
    def write_phase(step: int, phase: str) -> None:
        (folder / "phase").write_text(phase)

    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    return run_trial(config, identity, folder / "trial", bases_dir, None, launcher, write_phase)


def assert_failed_with_advice(folder: Path, rank: int) -> None:
    status = TrialRecord(folder / "trial").status()
    assert status is not None
    assert status.state is LifecycleState.failed
    assert "engine.micro_batch_tokens=" in str(status.reason)
    assert ("rank 1 of 2" in str(status.reason)) == (rank == 1)


@pytest.mark.parametrize(
    ("phase", "rank"),
    [
        pytest.param(phase, rank, marks=[] if (phase, rank) in IN_CI else pytest.mark.release)
        for phase in FAULTS
        for rank in (0, 1)
    ],
)
def test_an_error_ends_the_trial(
    phase: str,
    rank: int,
    tmp_path: Path,
    tiny_config: Callable[..., TrialConfig],
    bases_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watcher, "FORCED_EXIT_S", 900)  # it would end pytest while DeepSpeed compiles
    config = tiny_config(*SETTINGS)
    prepare_rank(monkeypatch, tmp_path, phase if rank == 0 else None)
    run_rank_1 = partial(run_other_rank, tmp_path, phase if rank == 1 else None)
    if phase == "resuming":  # which is also the control: a trial that does not reach the fault trains and stops
        statuses = start_trial(config, tmp_path, bases_dir, ForkedLauncher(run_rank_1))
        next(status for status in statuses if status.step == 1)
        statuses.close()
    launcher = ForkedLauncher(run_rank_1)
    with pytest.raises(MachineError, match=r"engine\.micro_batch_tokens=") as raised:
        list(start_trial(config, tmp_path, bases_dir, launcher))
    seconds = time.time() - (tmp_path / "raised").stat().st_mtime
    print(f"{phase}, rank {rank}: the trial ended {seconds:.1f} s after the error")
    assert seconds < 60
    launcher.assert_all_gone()
    assert_failed_with_advice(tmp_path, rank)
    printed = "".join(traceback.format_exception(raised.value))
    assert MESSAGE in printed
    assert "in fail_in_phase" in printed


def run_stuck_rank_0(config: TrialConfig, folder: Path, bases_dir: Path) -> None:
    patch = pytest.MonkeyPatch()
    prepare_rank(patch, folder, None)
    patch.setattr(DeepSpeedShard, "update", lambda *_: threading.Event().wait())
    list(start_trial(config, folder, bases_dir, ForkedLauncher(partial(run_other_rank, folder, "updating"))))


@pytest.mark.release
def test_a_rank_0_that_nothing_wakes_records_the_error_and_exits(
    tmp_path: Path, tiny_config: Callable[..., TrialConfig], bases_dir: Path
) -> None:
    process = SERVER.Process(target=run_stuck_rank_0, args=(tiny_config(*SETTINGS), tmp_path, bases_dir))
    process.start()
    try:
        process.join(800)
    finally:
        process.kill()
    seconds = time.time() - (tmp_path / "raised").stat().st_mtime
    print(f"stuck: the process ended {seconds:.1f} s after the error")
    assert process.exitcode == 1
    assert watcher.FORCED_EXIT_S < seconds < 60
    assert_failed_with_advice(tmp_path, rank=1)
