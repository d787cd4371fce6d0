"""A second dry run repeats no check that needs PyTorch, and still notices each edit that such a check would reject."""

import json
import shutil
import subprocess
import sys

import pytest

from minrl.config import check_cache
from minrl.config.check_cache import run_cached_check
from minrl.config.compose import compose
from minrl.core.rollout import Problem
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.check import check_data
from tests.sweeps.conftest import SECOND_LONG, command_environment

SETTINGS = [setting for setting in SECOND_LONG if not setting.startswith("model.")]


@pytest.fixture(autouse=True)
def results(tmp_path, monkeypatch):
    monkeypatch.setattr(check_cache, "find_results_folder", lambda: tmp_path / "checks")
    return tmp_path / "checks"


@pytest.fixture
def model(bases, tmp_path):
    return shutil.copytree(next(bases.glob("*/config.json")).parent, tmp_path / "model")


def test_a_result_is_used_only_if_it_is_intact_and_has_the_same_inputs(results):
    assert run_cached_check("sum", [1], lambda: "first") == run_cached_check("sum", [1], lambda: "second") == "first"
    [file] = results.iterdir()
    file.write_text(file.read_text().replace("first", "wrong"))
    assert run_cached_check("sum", [1], lambda: "third") == "third"
    assert run_cached_check("sum", [2], lambda: "fourth") == "fourth"


def test_a_new_package_repeats_the_checks(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(check_cache, "_describe_installation", check_cache._describe_installation.__wrapped__)
    run_cached_check("sum", [], lambda: "first")
    (tmp_path / "peft-9.0.dist-info").mkdir()
    assert run_cached_check("sum", [], lambda: "second") == "second"


def test_the_cache_stays_small_and_need_not_be_writable(results, monkeypatch):
    monkeypatch.setattr(check_cache, "MAX_RESULTS", 2)
    for number in range(4):
        run_cached_check("sum", [number], list)
    assert len(list(results.iterdir())) == 2
    shutil.rmtree(results)
    results.touch()
    assert run_cached_check("sum", [], lambda: 7) == 7


@pytest.mark.parametrize(
    ("edit", "cause"),
    [("config", "lacks"), ("weights", "corrupted"), ("large weights", "corrupted"), ("limit", "prompt")],
)
def test_an_edit_after_a_passed_dry_run_is_rejected(minrl, write_spec, model, monkeypatch, edit, cause):
    if edit == "large weights":
        monkeypatch.setattr(check_cache, "MAX_HASHED_BYTES", 0)
    command = ["sweep", str(write_spec(overrides=[*SETTINGS, "model.path=model"])), "--dry-run"]
    assert minrl(*command)[0] == 0
    if edit == "config":
        config = json.loads((model / "config.json").read_text()) | {"num_hidden_layers": 2, "layer_types": None}
        (model / "config.json").write_text(json.dumps(config))
    elif edit == "limit":
        command.append("rollout.max_prompt_length=2")
    else:
        weights = model / "model.safetensors"
        weights.write_bytes(bytes(weights.stat().st_size))
    for _ in range(2):
        code, output = minrl(*command)
        assert (code, cause in output) == (2, True), output


def test_cached_prompts_are_those_of_the_trial_after_an_edit_of_the_data(model, monkeypatch):
    config = compose([*SETTINGS, f"model.path={model}", "task.params.train_problems=200"])
    task = load_task(config.task)
    problems = list(task.train())
    monkeypatch.setattr(type(task), "train", lambda _: problems)
    assert list(check_data(config, task).training) == problems
    problems[3] = Problem(problems[3].id, "1+" * 500, "1", "", "")
    in_trial = check_data(config, task, base=model)
    assert len(in_trial.training) == len(problems) - 1
    assert check_data(config, task) == check_data(config, task) == in_trial


@pytest.mark.long
def test_a_second_dry_run_prints_the_same_without_pytorch(write_spec, model, tmp_path):
    variants = {"grpo": ["algorithm=grpo"], "cispo": ["algorithm=cispo", "model.lora_rank=2"]}
    variables = {**command_environment(tmp_path), "XDG_CACHE_HOME": str(tmp_path / "cache")}
    runs = []
    for lr in ("2e-5", "3e-5"):
        spec = write_spec(overrides=[*SETTINGS, "model.path=model", f"optim.lr={lr}"], variants=variants)
        command = [sys.executable, "-X", "importtime", "-m", "minrl", "sweep", spec, "--dry-run", "--details"]
        runs.append(subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=True))
    assert runs[0].stdout.replace("2e-05", "3e-05") == runs[1].stdout
    assert [" torch\n" in run.stderr for run in runs] == [True, False]
