"""Trials of two ranks under Ray Tune: they end; stopped or killed, they leave no process and nothing reserved."""

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.storage.stopping import STOP_FILE
from tests.command import Started
from tests.sweeps.slow_task import PAUSED, write_paused_task

pytestmark = [pytest.mark.deepspeed, pytest.mark.long, pytest.mark.timeout(1500)]
pytest.importorskip("deepspeed")

STEPS = 8
TIMEOUT_S = 600.0

Start = Callable[..., Started]
WriteSpec = Callable[..., Path]


def test_two_ranks_run_trial_after_trial_and_end_when_their_sweep_is_stopped_or_killed(
    tmp_path: Path,
    runs_dir: Path,
    second_long: list[str],
    write_spec: WriteSpec,
    base_for: Callable[[str], None],
    start: Start,
) -> None:
    """Together the ranks of both trials need more cores than there may be: the second one starts once the first has
    given back all of its. It is stopped, then killed.
    """
    sweep = runs_dir / "small"
    write_paused_task(tmp_path, until=[sweep / STOP_FILE])
    base_for("paused:Paused")
    paused = ["algorithm=raft", *PAUSED, f"trainer.steps={STEPS}", "trainer.checkpoint_every=1"]

    overrides = [*second_long, "engine=deepspeed", "engine.zero_stage=2", "engine.ranks=2"]
    spec = str(write_spec(overrides=overrides, variants={"grpo": ["algorithm=grpo"], "raft": paused}))

    process = start("sweep", spec, "--offline")
    _wait_for_steps(sweep, process, 1)
    first, _ = read_ledger(sweep)
    assert (first.variant, first.state) == ("grpo", TrialState.done)
    assert (first.path / "policy" / "model.safetensors").is_file()
    assert len(_followers(tmp_path)) == 1
    os.killpg(process.pid, signal.SIGINT)
    printed, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 130, printed
    assert _followers(tmp_path) == []
    stopped = read_ledger(sweep)[1]
    assert (stopped.path / "checkpoints" / f"step_{stopped.step}").is_dir()

    process = start("sweep", spec, "--offline")
    _wait_for_steps(sweep, process, stopped.step + 1)
    process.kill()  # the driver alone
    while _followers(tmp_path):  # or pytest ends it
        time.sleep(0.2)


FAILING_LOSS = """
import torch

def run_out_of_memory(*arguments):
    raise torch.OutOfMemoryError("CUDA out of memory")

def loss(batch):
    if torch.distributed.is_initialized() and torch.distributed.get_rank() == 1:
        torch.optim.AdamW.step = run_out_of_memory
    return -batch.advantages * batch.logprobs
"""


def test_an_error_of_a_ray_actor_fails_its_trial_once_and_leaves_no_process(
    tmp_path: Path, runs_dir: Path, second_long: list[str], write_spec: WriteSpec, start: Start
) -> None:
    (tmp_path / "failing.py").write_text(FAILING_LOSS)
    overrides = [*second_long, "engine=deepspeed", "engine.zero_stage=2", "engine.ranks=2"]
    variants = {"failing": ["algorithm=reinforce", "algorithm.loss=failing:loss"]}
    process = start("sweep", str(write_spec(overrides=overrides, variants=variants)), "--offline")
    printed, _ = process.communicate(timeout=TIMEOUT_S)
    [row] = read_ledger(runs_dir / "small")
    assert row.state is TrialState.failed, printed
    log = (row.path / "log.txt").read_text()
    assert "engine.micro_batch_tokens=" in log
    assert log.count("rank 1 of 2 failed") == 1, "it is not tried again"
    assert _followers(tmp_path) == []


def _followers(folder: Path) -> list[int]:
    """Processes of further ranks whose log is in `folder`."""
    found: list[int] = []
    for entry in Path("/proc").iterdir():
        try:
            if "_RankActor" in (entry / "cmdline").read_text() and _writes_below(entry, folder):
                found.append(int(entry.name))
        except FileNotFoundError, ProcessLookupError, PermissionError, NotADirectoryError:
            continue
    return found


def _writes_below(entry: Path, folder: Path) -> bool:
    return os.readlink(entry / "fd" / "1").startswith(str(folder.resolve()))


def _wait_for_steps(sweep_dir: Path, process: Started, steps: int) -> None:
    """Until the second trial has taken so many."""
    while len(rows := read_ledger(sweep_dir)) < 2 or rows[1].step < steps:  # or pytest ends it
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.05)
