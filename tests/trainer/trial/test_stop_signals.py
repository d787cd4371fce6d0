"""A signal that kills the subprocess of custom code never changes a trial's numbers.

The custom code sends real signals to its own child and to this process, in one chosen call.
"""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.trainer.custom_code import stop_signals
from minrl.trainer.custom_code.stop_signals import StopSignalInterrupt, forget_stop_signal, record_stop_signal
from tests.trainer.trial.evaluated_again import evaluate_again
from tests.trainer.trial.test_run import run

Compose = Callable[..., TrialConfig]

CUSTOM_CODE = """
import sys
from minrl.trainer.loop import default_step

def reward(completions):
    is_alive = sys.modules["test_server"].ask()
    return [float(is_alive and len(response) % 2) for response in completions]

def strict_reward(completions):
    assert sys.modules["test_server"].ask()
    return [float(len(response) % 2) for response in completions]

def step(step):
    default_step(step)
    step.log(alive=float(sys.modules["test_server"].ask()))

class Sandbox:
    def reset(self, **row):
        assert sys.modules["test_server"].ask()
"""
REWARD = ("algorithm=grpo", "task.reward=custom:reward", "evaluation.final_k=2", "trainer.checkpoint_every=10")


class Server:
    """A child process that stays dead after a signal. The signal comes when `is_due` first returns True."""

    def __init__(self) -> None:
        self.is_due: Callable[[], bool] = lambda: False
        self.delay_s: float | None = 0.0  # until this process is signalled, too; None for never
        self.process = subprocess.Popen(["sleep", "600"])

    def ask(self) -> bool:
        if self.process.poll() is None and self.is_due():
            self.process.send_signal(signal.SIGUSR1)
            self.process.wait()
            if self.delay_s:
                threading.Timer(self.delay_s, os.kill, (os.getpid(), signal.SIGUSR1)).start()
            elif self.delay_s is not None:
                signal.raise_signal(signal.SIGUSR1)
        return self.process.poll() is None

    def restart(self) -> None:
        self.is_due = lambda: False
        self.process = subprocess.Popen(["sleep", "600"])
        forget_stop_signal()


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    (tmp_path / "custom.py").write_text(CUSTOM_CODE)
    monkeypatch.syspath_prepend(tmp_path)
    started = Server()
    monkeypatch.setitem(sys.modules, "test_server", SimpleNamespace(ask=started.ask))
    previous = signal.signal(signal.SIGUSR1, record_stop_signal)
    yield started
    signal.signal(signal.SIGUSR1, previous)
    forget_stop_signal()
    started.process.kill()
    started.process.wait()


def name_frame(frame) -> str:
    is_greedy = frame.f_code.co_name == "evaluate_model" and frame.f_locals["evaluation"].sampling.temperature == 0
    return "greedy" if is_greedy else frame.f_code.co_name


def is_called_by(name: str, path: Path, after_step: int) -> bool:
    """Whether a function of this name is on the stack, once the trial has recorded this step."""
    frame = sys._getframe()
    while frame.f_back is not None and name_frame(frame) != name:
        frame = frame.f_back
    return name_frame(frame) == name and len(TrialRecord(path).metric_lines()) > after_step


def read_results(record: TrialRecord) -> tuple[list[tuple[int, dict[str, float]]], bytes]:
    lines = [
        (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
        for line in read_all_metric_lines(record)
    ]
    return lines, (record.path / "policy" / "model.safetensors").read_bytes()


def assert_resumes_undisturbed(
    config: TrialConfig, folder: Path, bases_dir: Path, server: Server, where: tuple[str, int], saved: int | None
) -> None:
    """The disturbed trial comes first, because trials share the evaluation of their base model."""
    path = folder / "disturbed"
    server.is_due = lambda: is_called_by(where[0], path, where[1])
    with pytest.raises(StopSignalInterrupt):
        run(config, path, bases_dir)
    record = TrialRecord(path)
    assert (record.status().state, record.checkpoint_step()) == (LifecycleState.interrupted, saved)
    server.restart()
    resumed = read_results(run(config, path, bases_dir))
    assert resumed == read_results(run(config, folder / "undisturbed", bases_dir))


@pytest.mark.parametrize(
    ("overrides", "where", "saved"),
    [
        ((), ("train_step", 1), 1),
        (("task.reward=custom:strict_reward",), ("train_step", 1), 1),
        (("algorithm=dapo",), ("train_step", 1), 1),
        ((), ("evaluate_policy", 1), None),
        ((), ("save_and_evaluate_policies", 3), 3),
        (("task.reward=custom:strict_reward",), ("greedy", 3), 3),
        (("task.reward=null", "task.environment=custom:Sandbox"), ("train_step", 1), 1),
        (("task.reward=null", "algorithm.step=custom:step"), ("train_step", 1), None),
    ],
)
def test_a_resumed_trial_equals_an_undisturbed_one(
    tiny_config: Compose,
    tmp_path: Path,
    bases_dir: Path,
    server: Server,
    overrides: tuple[str, ...],
    where: tuple[str, int],
    saved: int | None,
) -> None:
    assert_resumes_undisturbed(tiny_config(*REWARD, *overrides), tmp_path, bases_dir, server, where, saved)


def test_a_disturbed_evaluation_of_the_base_model_is_not_shared(
    tiny_config: Compose, tmp_path: Path, bases_dir: Path, server: Server
) -> None:
    shared_before = set(bases_dir.glob("answers/final-*/metrics.json"))
    server.is_due = lambda: is_called_by("evaluate_base", tmp_path / "trial", 3)
    with pytest.raises(StopSignalInterrupt):
        run(tiny_config(*REWARD, "evaluation.final_k=3"), tmp_path / "trial", bases_dir)
    assert set(bases_dir.glob("answers/final-*/metrics.json")) == shared_before


def test_a_disturbed_evaluation_of_a_saved_policy_is_not_written(
    tiny_config: Compose, tmp_path: Path, bases_dir: Path, server: Server
) -> None:
    record = run(tiny_config(*REWARD), tmp_path / "trial", bases_dir)
    before = read_results(record)
    server.is_due = lambda: True
    with pytest.raises(StopSignalInterrupt):
        evaluate_again(record, bases_dir, "evaluation.final_k=3")
    assert not record.list_evaluation_records()
    assert read_results(record) == before


def test_the_child_may_die_before_the_trial_is_signalled(
    tiny_config: Compose, tmp_path: Path, bases_dir: Path, server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_due() -> bool:
        is_second_step = is_called_by("train_step", tmp_path / "trial", 1)
        monkeypatch.setattr(stop_signals, "SIGNAL_DELAY_S", 1.0 if is_second_step else 0.0)
        return is_second_step

    server.is_due, server.delay_s = is_due, 0.3
    with pytest.raises(StopSignalInterrupt):
        run(tiny_config(*REWARD), tmp_path / "trial", bases_dir)
    record = TrialRecord(tmp_path / "trial")
    assert ([line.step for line in record.metric_lines()], record.checkpoint_step()) == ([0, 1], 1)


def test_a_dead_child_changes_the_results_without_a_signal_to_the_trial(
    tiny_config: Compose, tmp_path: Path, bases_dir: Path, server: Server
) -> None:
    """The control of the tests above."""
    config = tiny_config(*REWARD)
    undisturbed = read_results(run(config, tmp_path / "undisturbed", bases_dir))
    server.is_due, server.delay_s = lambda: is_called_by("train_step", tmp_path / "trial", 1), None
    lines, weights = read_results(run(config, tmp_path / "trial", bases_dir))
    assert (lines != undisturbed[0], weights != undisturbed[1]) == (True, True)


def test_a_trial_without_custom_code_continues_after_a_signal(
    tiny_config: Compose, tmp_path: Path, bases_dir: Path, server: Server
) -> None:
    signal.raise_signal(signal.SIGUSR1)
    assert run(tiny_config(), tmp_path / "trial", bases_dir).status().state is LifecycleState.done
