"""Which modules in the current folder may run without `--allow-code`: what ran here, or what the user agrees to."""

import json
from pathlib import Path

import pytest

from minrl.api import consent
from minrl.api.consent import collect_allowed_modules
from minrl.config import AlgorithmConfig, TaskConfig, TrialConfig
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.approved_hashes import hash_task_modules
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed, check_task_code_allowed
from tests.conftest import Minrl

TASK = "from minrl.trainer.tasks.arithmetic import ArithmeticTask\n\nclass Own(ArithmeticTask): ...\n"


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def ran(runs: Path, code: dict[str, str]) -> None:
    trial = runs / "sweep" / "trial"
    trial.mkdir(parents=True)
    (trial / "environment.json").write_text(json.dumps({"task_code": code}))


def test_code_that_a_trial_here_has_run_may_run_again_until_it_changes(here: Path, monkeypatch) -> None:
    file = here / "ran_before.py"
    file.write_text(TASK)
    monkeypatch.syspath_prepend(here)
    runs = here / "runs"
    assert collect_allowed_modules([], ["ran_before:Own"], runs) == []
    ran(runs, hash_task_modules(TaskConfig("ran_before:Own")))
    assert collect_allowed_modules(["other"], ["ran_before:Own", "arithmetic"], runs) == ["other", "ran_before"]
    file.write_text(TASK + "print('changed')\n")
    from minrl.trainer.custom_code import trial_hashes

    trial_hashes.module_source_hash.cache_clear()
    assert collect_allowed_modules([], ["ran_before:Own"], runs) == []


def test_a_terminal_asks_once_a_module_and_not_for_one_beside_the_file(here: Path, monkeypatch) -> None:
    asked = []
    monkeypatch.setattr(consent, "_ask_user_consent", lambda file: asked.append(file.name) or file.name == "good.py")
    for name in ("good", "bad", "beside"):
        (here / f"{name}.py").write_text(TASK)
    (here / "sweeps").mkdir()
    (here / "sweeps" / "beside.py").write_text(TASK)
    (here / "runs").mkdir()
    names = ["good:Own", "good:Other", "bad:Own", "beside:Own", "nowhere:Own"]
    assert collect_allowed_modules([], names, here / "runs", here / "sweeps") == ["good"]
    assert collect_allowed_modules([], names[:2], here / "runs") == ["good"]
    assert asked == ["good.py", "bad.py"]


def test_a_module_on_pythonpath_needs_no_consent(here: Path, monkeypatch) -> None:
    (here / "lib").mkdir()
    (here / "lib" / "on_path.py").write_text(TASK)
    with pytest.raises(ConfigError, match="--allow-code on_path"):
        check_task_code_allowed(TaskConfig("on_path:Own"), (), here)
    monkeypatch.setenv("PYTHONPATH", f"{here / 'lib'}")
    monkeypatch.syspath_prepend(here / "lib")
    check_task_code_allowed(TaskConfig("on_path:Own"), (), here)
    check_task_code_allowed(TaskConfig("on_path:Own"), ())


def test_a_sweep_file_elsewhere_names_a_module_of_the_current_folder(here: Path, minrl: Minrl) -> None:
    (here / "sweeps").mkdir()
    (here / "from_here.py").write_text(TASK)
    (here / "sweeps" / "own.yaml").write_text(
        "name: own\nvariants: {grpo: [algorithm=grpo, 'task.name=from_here:Own']}\nseeds: [0]\n"
    )
    refused = minrl("sweep", "sweeps/own.yaml", "--dry-run")
    assert refused.returncode == 2
    assert "--allow-code from_here" in refused.stderr


def test_a_custom_loss_needs_the_same_permission_as_a_task(here: Path, minrl: Minrl) -> None:
    (here / "sweeps").mkdir()
    (here / "from_here.py").write_text("def loss(batch):\n    return -batch.advantages * batch.logprobs\n")
    file = here / "sweeps" / "own.yaml"
    file.write_text("name: own\nvariants: {mine: [algorithm.loss=from_here:loss]}\nseeds: [0]\n")
    refused = minrl("sweep", str(file), "--dry-run")
    assert (refused.returncode, "--allow-code from_here" in refused.stderr) == (2, True)
    assert minrl("sweep", str(file), "--dry-run", "--allow-code", "from_here").returncode == 0
    (here / "from_here.py").rename(here / "sweeps" / "from_here.py")
    assert minrl("sweep", str(file), "--dry-run").returncode == 0


def test_of_minrl_itself_a_file_may_name_the_methods_alone(here: Path, monkeypatch) -> None:
    monkeypatch.setenv("PYTHONPATH", "")
    check_algorithm_code_allowed(
        TrialConfig(algorithm=AlgorithmConfig(loss="trainer.algorithm.methods.sapo:loss")), (), here
    )
    with pytest.raises(ConfigError, match=r"--allow-code minrl\.core\.files"):
        check_algorithm_code_allowed(
            TrialConfig(algorithm=AlgorithmConfig(loss="minrl.core.files:write_json")), (), here
        )
