"""A signal to all processes kills the subprocess of a reward function. The resumed trial equals an undisturbed one."""

import signal
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from minrl.records.directory import LifecycleState, TrialRecord
from tests.command import Started
from tests.trainer.trial.test_stop_signals import read_results

pytestmark = pytest.mark.long

# While the file `pause` exists, the shell waits in the third step. dash unblocks the signals that Ray's workers block.
REWARD = """
import subprocess

def reward(completions, trainer_state):
    waits = "if [ -e pause ]; then touch paused; exec sleep 60; fi" if trainer_state.global_step == 2 else ""
    has_run = subprocess.run(waits, shell=True).returncode == 0
    return [float(has_run and len(response) % 2) for response in completions]
"""
SETTINGS = ["algorithm=grpo", "task.reward=in_shell:reward", "trainer.steps=3", "evaluation.every=3"]
TWO_RANKS = ["engine.backend=deepspeed", "engine.ranks=2"]


def wait_until_paused(folder: Path, process: Started) -> None:
    while not (folder / "paused").exists():
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.05)


@pytest.mark.parametrize(
    ("command", "number", "more"),
    [
        ("work", signal.SIGUSR1, []),
        pytest.param("train", signal.SIGINT, [], marks=pytest.mark.release),
        pytest.param("sweep", signal.SIGTERM, [], marks=pytest.mark.release),
        pytest.param("train", signal.SIGTERM, TWO_RANKS, marks=pytest.mark.release),
    ],
)
def test_a_killed_subprocess_gives_no_reward(
    tmp_path: Path,
    trained_here: Path,
    second_long: list[str],
    write_spec: Callable[..., Path],
    minrl: Callable[..., tuple[int, str]],
    start: Callable[..., Started],
    command: str,
    number: signal.Signals,
    more: list[str],
) -> None:
    (tmp_path / "in_shell.py").write_text(REWARD)
    (tmp_path / "pause").touch()
    settings = [*second_long, *SETTINGS, *more]
    arguments = settings if command == "train" else [str(write_spec(overrides=settings, variants={"a": []}))]
    process = start(command, *arguments, "--offline")
    wait_until_paused(tmp_path, process)
    first = psutil.Process(process.pid)
    for each in [*reversed(first.children(recursive=True)), first]:  # the reward's child dies first
        with suppress(psutil.NoSuchProcess):
            each.send_signal(number)
    printed, _ = process.communicate(timeout=120)
    assert process.returncode == 128 + number, printed
    [record] = (TrialRecord(file.parent) for file in trained_here.glob("*/*/metrics.jsonl"))
    assert (record.status().state, record.checkpoint_step()) == (LifecycleState.interrupted, 2)
    assert [line.step for line in record.metric_lines()] == [0, 1, 2]

    (tmp_path / "pause").unlink()
    (tmp_path / "undisturbed").mkdir()
    (tmp_path / "undisturbed" / ".bases").symlink_to(trained_here / ".bases")
    for runs in ("runs", "undisturbed"):
        code, printed = minrl("train" if command == "train" else "sweep", *arguments, "--offline", "--runs-dir", runs)
        assert code == 0, printed
    undisturbed = TrialRecord(tmp_path / "undisturbed" / record.path.relative_to(trained_here))
    assert read_results(record) == read_results(undisturbed)
    assert any(value for key, value in record.metric_lines()[3].metrics.items() if key.startswith("reward/"))


@pytest.mark.release
def test_a_signal_to_the_trial_alone_restarts_it_in_a_new_process(
    tmp_path: Path,
    runs_dir: Path,
    second_long: list[str],
    write_spec: Callable[..., Path],
    start: Callable[..., Started],
) -> None:
    (tmp_path / "in_shell.py").write_text(REWARD)
    (tmp_path / "pause").touch()
    process = start("work", str(write_spec(overrides=[*second_long, *SETTINGS], variants={"a": []})), "--offline")
    wait_until_paused(tmp_path, process)
    (tmp_path / "pause").unlink()
    [record] = (TrialRecord(file.parent) for file in runs_dir.glob("*/*/metrics.jsonl"))
    trial = psutil.Process(record.status().pid)
    for each in [*trial.children(recursive=True), trial]:
        each.terminate()
    printed, _ = process.communicate(timeout=120)
    assert (process.returncode, "received a stop signal" in printed) == (0, True), printed
    assert record.status().state is LifecycleState.done
    assert record.status().pid != trial.pid
