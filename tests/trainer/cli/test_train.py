"""`minrl train`, `base` and `evaluate` from end to end, with a model too small to learn."""

import contextlib
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from mlflow import MlflowClient

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.installation import minrl_executable
from minrl.core.run_score import ACCURACY
from minrl.records.directory import LifecycleState, MetricLine, TrialRecord
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.memory import GIB
from minrl.trainer.trial.preflight import longest_prompt_tokens
from tests.command import Command

Minrl = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def quick(tiny_overrides: Sequence[str]) -> list[str]:
    """Of a base that has learned nothing: it is trained at once."""
    return [*tiny_overrides, "model.base.skill_steps=2"]


def only_trial(folder: Path) -> TrialRecord:
    (path,) = (folder / "runs" / "single").iterdir()
    return TrialRecord(path)


def without_machine(lines: list[MetricLine]) -> list[tuple[int, dict[str, float]]]:
    return [
        (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
        for line in lines
    ]


@pytest.mark.long
def test_a_run_shows_its_steps_and_leaves_a_policy_that_can_be_evaluated(
    minrl: Minrl, tmp_path: Path, quick: list[str], initialised_database: Path
) -> None:
    (tmp_path / "runs").mkdir()
    shutil.copy(initialised_database, tmp_path / "runs" / "mlflow.db")
    trained = minrl("train", "algorithm=grpo", *quick)
    assert trained.returncode == 0, trained.stderr
    assert "step 3/3  reward " in trained.stdout
    record = only_trial(tmp_path)
    status = record.status()
    assert status is not None
    assert status.state is LifecycleState.done
    assert record.identity().variant == "grpo"
    client = MlflowClient(default_tracking_uri(tmp_path / "runs"))
    [mirrored] = client.search_runs([client.get_experiment_by_name(keys.EXPERIMENT).experiment_id])
    assert mirrored.info.status == "FINISHED"
    done, heading, *reached, score, spent, following = trained.stdout.splitlines()[-8:]
    place = f"runs/single/{record.path.name}"
    assert done == f"done: {place}/policy"
    assert heading.split() == ["beginning", "end"]
    assert [line[:17].strip() for line in reached] == ["held-out curve", "entropy", "KL (k3)"]
    held_out = [ACCURACY.read(line.metrics) for line in record.metric_lines()]
    assert reached[0].split()[2:] == [f"{accuracy:.1%}" for accuracy in (held_out[0], held_out[-1])]
    assert score.startswith(f"late held-out accuracy {held_out[-1]:.1%} ")
    assert spent.endswith("evaluations included")
    with contextlib.chdir(tmp_path):  # the path of the program depends on the folder that it runs in
        assert following == f"next: {minrl_executable()} evaluate {place} --show 4"

    again = minrl("train", "algorithm=grpo", *quick)
    assert again.returncode == 0
    assert again.stdout.startswith("already done")

    edited = minrl("train", "algorithm=grpo", *quick, "evaluation.final_k=3")
    assert "the edit of evaluation.final_k is the evaluation k-3" in edited.stdout, edited.stderr
    assert "3 responses each" in edited.stdout
    assert only_trial(tmp_path).status() == status
    assert any(key.endswith("k-3/final/all/average_at_3") for key in client.get_run(mirrored.info.run_id).data.metrics)

    evaluated = minrl("evaluate", str(record.path), "--k", "2", "--problems", "8")
    assert evaluated.returncode == 0, evaluated.stderr
    assert "average@2" in evaluated.stdout


@pytest.mark.release
@pytest.mark.long
def test_a_run_that_is_stopped_twice_goes_on_to_the_same_numbers(
    minrl: Minrl, minrl_process: Minrl, tmp_path: Path, environment: dict[str, str], quick: list[str]
) -> None:
    """By Ctrl-C, then by SIGTERM."""
    arguments = ["train", *quick, "trainer.steps=40"]
    after, resuming = 0, ""
    for number, steps in ((signal.SIGINT, 3), (signal.SIGTERM, 1)):
        out = tmp_path / f"out_{number}"
        run = Command([*arguments, "--name", "stopped", "--offline"], tmp_path, (out, tmp_path / "err"), environment)
        while f"step {after + steps}/40" not in (out.read_text() if out.exists() else ""):
            assert run.running()
            time.sleep(0.01)
        run.send(number)
        assert run.wait() == 128 + number
        printed = out.read_text()
        assert resuming in printed
        assert "run the same command again to resume" in printed
        after = int(*re.findall(r"stopped after step (\d+) of 40", printed))
        resuming = f"resuming from its checkpoint of step {after} of 40: it was stopped after step {after}\n"

    resumed = minrl(*arguments, "--name", "stopped", "--offline")
    assert resumed.returncode == 0
    assert resuming in resumed.stdout
    assert not (tmp_path / "runs" / "mlflow.db").exists()
    assert minrl_process(*arguments, "--name", "whole").returncode == 0
    assert (tmp_path / "runs" / "mlflow.db").is_file()
    stopped, whole = (TrialRecord(path) for path in sorted((tmp_path / "runs" / "single").iterdir()))
    assert without_machine(stopped.metric_lines()) == without_machine(whole.metric_lines())
    weights = [record.path / "policy" / "model.safetensors" for record in (stopped, whole)]
    assert weights[0].read_bytes() == weights[1].read_bytes()

    status, config = whole.status(), whole.config()  # of a process that did nothing else
    assert status is not None
    expected = estimate_trial_resources(config, longest_prompt=longest_prompt_tokens(config)).memory.peak / GIB
    assert expected / 1.5 < status.metrics[keys.PERF_PEAK_MEMORY] < expected * 1.5


def test_base_trains_once_and_reports_by_difficulty(minrl: Minrl, tmp_path: Path, quick: list[str]) -> None:
    of_a_base = [each for each in quick if each.lstrip("+").startswith(("model", "task"))]
    first = minrl("base", *of_a_base)
    assert first.returncode == 0, first.stderr
    assert "one" in first.stdout
    assert "mixed" in first.stdout
    (folder,) = (report.parent for report in (tmp_path / "runs" / ".bases").glob("*/report.json"))
    assert "12 problems x 4 samples" in first.stdout
    assert first.stdout.splitlines()[-1].endswith(folder.name)
    assert first.stderr.count("warning") == first.stderr.count("write rollout.max_response_length=") == 1
    written = (folder / "model.safetensors").stat().st_mtime_ns
    assert minrl("base", *of_a_base).returncode == 0
    assert (folder / "model.safetensors").stat().st_mtime_ns == written


@pytest.mark.parametrize("name", ["../elsewhere", "a/b", "", "..."])
def test_a_name_that_is_no_folder_is_refused(name: str, minrl: Minrl, tmp_path: Path) -> None:
    done = minrl("train", "algorithm=grpo", "--name", name)
    assert done.returncode == 2
    assert done.stderr.startswith("error: --name ")
    assert not list(tmp_path.iterdir())


WITHOUT_PROC = """
import errno, sys

def hide(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).lstrip("b'").startswith("/proc"):
        raise FileNotFoundError(errno.ENOENT, "hidden", arguments[0])

sys.addaudithook(hide)
from minrl.cli.main import main
main()
"""


@pytest.mark.long
def test_the_toy_trains_without_proc(quick, tmp_path, environment):
    """A Mac has no /proc."""
    command = [sys.executable, "-c", WITHOUT_PROC, "train", *quick]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    record = only_trial(tmp_path)
    assert record.status().state is LifecycleState.done
    peaks = [line.metrics.get(keys.PERF_PEAK_MEMORY, 0) for line in record.metric_lines()]
    assert 0.1 < max(peaks) < 20
