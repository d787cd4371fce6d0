"""What real trials record about the files that their reward loads."""

import shutil
import sys
from pathlib import Path

import pytest
import yaml

from minrl.config.trunks import embed_trunk_configs
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.origin import read_origin
from minrl.records.reevaluation import read_final_metrics
from minrl.trainer.custom_code.loading import SEARCH_FOLDER_ENV_VAR
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial

REWARD = """
from pathlib import Path
import yaml
from origin_helper import POINTS

def reward(response):
    with open("calls.csv", "a") as log:
        log.write("1")
    return POINTS * float(Path("weight.yaml").read_text()) + 0 * len(Path("calls.csv").read_text())
"""
SETTINGS = ("algorithm=grpo", "trainer.steps=2", "trainer.checkpoint_every=1", "task.reward=origin_reward.py:reward")
EVALUATION = ("evaluation.final_k=1", "evaluation.final_problems=2", "evaluation.greedy=false")


@pytest.fixture
def start(tiny_config, bases_dir, tmp_path, monkeypatch):
    """Starts a trial as in a new process. The helper is on the path, as an editable package is."""
    ensure_base_model(tiny_config(), bases_dir)
    shutil.copytree(bases_dir, tmp_path / "bases", ignore=shutil.ignore_patterns("trunks", "final-*"))
    monkeypatch.setenv(SEARCH_FOLDER_ENV_VAR, "")  # an earlier sweep in this process may have set it
    monkeypatch.chdir(tmp_path)
    Path("src").mkdir()
    monkeypatch.syspath_prepend("src")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for name, text in {"origin_reward.py": REWARD, "src/origin_helper.py": "POINTS = 1", "weight.yaml": "1"}.items():
        Path(name).write_text(text)

    def start_trial(name, *more):
        for module in ("origin_reward", "origin_helper"):
            sys.modules.pop(module, None)
        config = embed_trunk_configs(tiny_config(*SETTINGS, *more), lambda label: tiny_config(*SETTINGS))
        return run_trial(config, TrialIdentity("sweep", name, 0, "0" * 16), tmp_path / name, tmp_path / "bases", None)

    return start_trial


def list_steps_of_versions(name):
    files = read_origin(Path(name)).files
    return {file: [step for step, _ in history] for file, history in files.items() if not file.startswith(("/", "~"))}


def test_the_base_model_is_evaluated_again_only_after_an_edit(start):
    def measure_base_score(name):
        list(start(name, *EVALUATION))
        return read_final_metrics(TrialRecord(Path(name)))["base_final/all/score"]

    assert measure_base_score("first") == measure_base_score("second") == 1
    assert len(list(Path("bases").rglob("final-*/metrics.json"))) == 1
    assert list_steps_of_versions("first") == {"origin_reward.py": [0], "src/origin_helper.py": [0], "weight.yaml": [0]}
    assert read_origin(Path("first")).setup["pyyaml"][0][1].startswith(f"{yaml.__version__}~")
    Path("src/origin_helper.py").write_text("POINTS = 3")
    assert measure_base_score("third") == 3


def test_a_resumed_trial_and_a_fork_keep_the_versions_of_their_first_steps(start):
    list(start("first_fork", "trainer.start_from=grpo@1"))
    steps = start("resumed")
    while next(steps).step < 1:
        pass
    steps.close()
    Path("weight.yaml").write_text("2")
    list(start("resumed"))
    list(start("second_fork", "trainer.start_from=grpo@1"))
    assert list_steps_of_versions("first_fork")["weight.yaml"] == [0]
    for name in ("resumed", "second_fork"):
        assert list_steps_of_versions(name)["weight.yaml"] == [0, 1]
