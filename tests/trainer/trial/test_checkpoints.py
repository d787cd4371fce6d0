"""Checkpoints are written while training continues, and policies are kept on request."""

import copy
import errno
import os
import shutil
from collections.abc import Callable, Generator
from pathlib import Path
from threading import Event
from typing import Any

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.errors import MachineError
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.trainer.loop import train_step
from minrl.trainer.recording.checkpoint import save_checkpoint
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial import checkpoints, exits, run
from minrl.trainer.trial.finish import save_and_evaluate_policies
from minrl.trainer.trial.run import run_trial

Compose = Callable[..., TrialConfig]
EVERY_STEP = ("algorithm=grpo", "trainer.steps=4", "trainer.checkpoint_every=1", "evaluation.every=4")


def start(config: TrialConfig, path: Path, bases_dir: Path) -> Generator[TrialStatus]:
    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    return run_trial(config, identity, path, bases_dir, tracking=None)


def weights(policy: Path) -> bytes:
    return (policy / "model.safetensors").read_bytes()


def numbers(record: TrialRecord) -> list[dict[str, float]]:
    lines = record.metric_lines()
    return [{k: value for k, value in line.metrics.items() if not keys.is_machine_metric(k)} for line in lines]


def test_training_continues_while_a_checkpoint_is_written(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A process that is killed meanwhile leaves the checkpoint before, and the trial resumes to the same bits."""
    written = Event()

    def slowly(folder: Path, progress: Any, state: dict[str, Any], write_parts: None) -> None:
        if progress.step == 2:
            assert written.wait(60)
        save_checkpoint(folder, progress, state)

    monkeypatch.setattr(checkpoints, "save_checkpoint", slowly)
    config, alive, killed = tiny_config(*EVERY_STEP), TrialRecord(tmp_path / "alive"), TrialRecord(tmp_path / "killed")
    trial = start(config, alive.path, bases_dir)
    assert [next(trial).step for _ in range(3)] == [0, 1, 2]
    assert alive.checkpoint_step() == 1, "that of step 2 is being written"
    shutil.copytree(alive.path, killed.path)
    written.set()
    assert [status.step for status in trial] == [3, 4]
    assert alive.checkpoint_step() == 4
    assert [status.step for status in start(config, killed.path, bases_dir)] == [2, 3, 4]
    assert numbers(killed) == numbers(alive)
    assert weights(killed.path / "policy") == weights(alive.path / "policy")


def test_the_final_evaluation_does_not_change_the_last_checkpoint(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It puts other weights into the engine, while the checkpoint is written from tensors that are partly no copies."""
    copied, evaluated, unchanged = Event(), Event(), []

    def after_the_evaluation(folder: Path, progress: Any, state: dict[str, Any], write_parts: None) -> None:
        before = copy.deepcopy(state)
        copied.set()
        assert evaluated.wait(60)
        for part in ("policy", "average"):
            torch.testing.assert_close(state[part], before[part], rtol=0, atol=0)
        torch.testing.assert_close(state["optimizer"]["state"], before["optimizer"]["state"], rtol=0, atol=0)
        unchanged.append(progress.step)

    def evaluate(trial: Any) -> None:
        assert copied.wait(60)
        save_and_evaluate_policies(trial)
        evaluated.set()

    monkeypatch.setattr(checkpoints, "save_checkpoint", after_the_evaluation)
    monkeypatch.setattr(exits, "save_and_evaluate_policies", evaluate)
    config = tiny_config("algorithm=reinforce", "trainer.steps=2", "evaluation.final_k=1", "evaluation.average_power=1")
    list(start(config, tmp_path / "trial", bases_dir))
    assert unchanged == [2]


def test_a_checkpoint_that_cannot_be_written_fails_the_trial(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(checkpoints, "save_checkpoint", full)
    with pytest.raises(OSError, match="No space left"):
        list(start(tiny_config(*EVERY_STEP), tmp_path / "trial", bases_dir))
    status = TrialRecord(tmp_path / "trial").status()
    assert status is not None
    assert (status.state, status.step) == (LifecycleState.failed, 2)
    assert "No space left" in str(status.reason)


def test_a_trial_that_lacked_memory_resumes_with_smaller_micro_batches(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def step(*arguments: Any) -> Any:
        if arguments[0] == 3:
            torch.empty(2**50)
        return train_step(*arguments)

    monkeypatch.setattr(run, "train_step", step)
    with pytest.raises(MachineError, match="out of memory: add engine"):
        list(start(tiny_config(*EVERY_STEP), tmp_path / "trial", bases_dir))
    monkeypatch.undo()
    smaller = tiny_config(*EVERY_STEP, "engine.micro_batch_tokens=512")
    assert [status.step for status in start(smaller, tmp_path / "trial", bases_dir)] == [3, 4]


def test_policies_are_kept_as_they_were_after_their_step(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    trial = tmp_path / "trial"
    list(start(tiny_config(*EVERY_STEP, "trainer.keep_policy_every=2"), trial, bases_dir))
    list(start(tiny_config(*EVERY_STEP, "trainer.steps=2"), tmp_path / "short", bases_dir))
    [kept] = (trial / "policies").iterdir()
    assert kept.name == "step_2"
    assert weights(kept) == weights(tmp_path / "short" / "policy") != weights(trial / "policy")
    assert {file.name for file in kept.iterdir()} == {file.name for file in (trial / "policy").iterdir()}
    assert "policies/step_2/model.safetensors" in (trial / "SHA256SUMS").read_text()


@pytest.mark.parametrize(("final_k", "saved_step"), [("2", 2), ("null", None)])
def test_an_interrupted_final_evaluation_repeats_no_step(
    tmp_path: Path,
    tiny_config: Compose,
    bases_dir: Path,
    monkeypatch: pytest.MonkeyPatch,
    final_k: str,
    saved_step: int | None,
) -> None:
    def interrupt(_: object) -> None:
        raise KeyboardInterrupt

    settings = ("trainer.steps=2", "trainer.checkpoint_every=10", "trainer.keep_state=false")
    config = tiny_config(*settings, f"evaluation.final_k={final_k}", "evaluation.final_problems=4")
    record = TrialRecord(tmp_path / "trial")
    with monkeypatch.context() as patch:
        patch.setattr(exits, "save_and_evaluate_policies", interrupt)
        with pytest.raises(KeyboardInterrupt):
            list(start(config, record.path, bases_dir))
    assert (record.checkpoint_step() or None) == saved_step
    statuses = list(start(config, record.path, bases_dir))
    assert [status.step for status in statuses] == ([2] if saved_step else [0, 1, 2])
    assert statuses[-1].state is LifecycleState.done
    assert not list(record.path.glob("checkpoints/*"))
