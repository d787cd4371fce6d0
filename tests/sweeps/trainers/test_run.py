"""A trial that a command trains, in real processes."""

import shutil
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord
from minrl.records.stop_request import request_stop
from minrl.sweeps.trainers.custom import guard
from minrl.sweeps.trainers.custom.run import run_custom_trainer
from tests.command_configs import build_command_config

pytestmark = pytest.mark.long

COMMAND = "python trainer.py --seed {seed} --out {dir} --bonus {bonus} --end {end}"


def trial(folder: Path, end: str, resume: str | None = None) -> TrialConfig:
    shutil.copy(Path(__file__).with_name("trainer.py"), folder)
    program = ProgramConfig(COMMAND, resume, "jsonl:", str(folder))
    return build_command_config(program, ["bonus=0.25", f"end={end}"], 3)


def run(config: TrialConfig, path: Path, until: int | None = None) -> LifecycleState:
    """To its end, or until it has taken a step."""
    path.mkdir(exist_ok=True)
    printed = path / "log.txt"
    printed.touch()
    running = run_custom_trainer(config, TrialIdentity("mine", "a", 3, "1" * 16), path, printed, None)
    for status in running:
        if until is not None and status.step >= until:
            running.close()
    status = TrialRecord(path).status()
    assert status is not None
    return status.state


def test_logged_metrics_are_recorded_under_minrl_names(tmp_path: Path) -> None:
    assert run(trial(tmp_path, "''"), tmp_path / "trial") is LifecycleState.done
    lines = TrialRecord(tmp_path / "trial").metric_lines()
    assert [line.step for line in lines] == [0, 1, 2, 3, 4]
    assert lines[2].metrics == pytest.approx({"val/all/average_at_1": 0.48, "loss": 1 / 3})


def test_a_trainer_that_uses_ray_does_not_join_the_sweeps(tmp_path: Path) -> None:
    program = ProgramConfig('test "$RAY_ADDRESS" = local && ' + COMMAND, None, "jsonl:", str(tmp_path))
    shutil.copy(Path(__file__).with_name("trainer.py"), tmp_path)
    config = build_command_config(program, ["bonus=0", "end=''"], 3)
    assert run(config, tmp_path / "trial") is LifecycleState.done


def test_an_interrupted_trial_uses_the_resume_command(tmp_path: Path) -> None:
    config = trial(tmp_path, "wait", resume="python trainer.py --seed {seed} --out {dir} --resume")
    assert run(config, tmp_path / "trial", until=1) is LifecycleState.interrupted
    assert run(config, tmp_path / "trial") is LifecycleState.done
    accuracy = [line.metrics["val/all/average_at_1"] for line in TrialRecord(tmp_path / "trial").metric_lines()]
    assert accuracy == pytest.approx([0.28, 0.38, 0.48, 0.33, 0.43])  # the other command gives no bonus


def test_a_user_stops_a_trial_for_good(tmp_path: Path) -> None:
    config = trial(tmp_path, "wait")
    (tmp_path / "trial").mkdir()
    request_stop(tmp_path / "trial", "loss is flat")
    assert run(config, tmp_path / "trial") is LifecycleState.stopped, "without it, the command never ends"
    assert run(config, tmp_path / "trial") is LifecycleState.stopped
    status = TrialRecord(tmp_path / "trial").status()
    assert status is not None
    assert status.reason == "loss is flat"


def test_a_command_that_fails_is_named_with_its_last_line(tmp_path: Path) -> None:
    with pytest.raises(RuntimeError, match="the command ended with exit code 1"):
        run(trial(tmp_path, "fail"), tmp_path / "trial")
    status = TrialRecord(tmp_path / "trial").status()
    assert status is not None
    assert status.state is LifecycleState.failed


def test_killing_the_trial_process_leaves_no_child_process() -> None:
    """Its end closes the standard input of the guard, which ends the command."""
    process = subprocess.Popen([sys.executable, guard.__file__, "sleep 500 & sleep 501"], stdin=subprocess.PIPE)
    deadline = time.monotonic() + 30
    while len(started := psutil.Process(process.pid).children(recursive=True)) < 3 and time.monotonic() < deadline:
        time.sleep(0.05)
    assert len(started) >= 2
    assert process.stdin is not None
    process.stdin.close()
    assert process.wait(30) == 128 + 15
    assert psutil.wait_procs(started, 10)[1] == []
