"""The recipes for verl and Minimal-RL, with a stand-in that reads its arguments with Hydra and logs as verl does."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import minrl
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.sweeps.file.spec import SPECS_DIR, find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.trainers.custom.commands import format_training_command
from minrl.sweeps.trainers.custom.run import run_custom_trainer
from minrl.sweeps.trainers.registry import get_trial_trainer

MAIN = """
import json, os, pathlib, sys
from hydra.core.override_parser.overrides_parser import OverridesParser
got = {each.key_or_group: each.value() for each in OverridesParser.create().parse_overrides(sys.argv[1:])}
print(json.dumps(got))
if "VERL_FILE_LOGGER_ROOT" in os.environ:  # two responses of 100 and 28 tokens, each token with an entropy of 0.5
    is_by_token = got["actor_rollout_ref.actor.loss_agg_mode"] == "token-mean"
    entropy = 0.5 if is_by_token else (50 + 14) / 2 / got["actor_rollout_ref.actor.loss_scale_factor"]
    data = {"actor/entropy": entropy, "critic/score/mean": 0.5, "response_length_non_aborted/mean": 64}
    lines = [json.dumps({"step": step, "data": data}) + "\\n" for step in (1, 2)]
    pathlib.Path(os.environ["VERL_FILE_LOGGER_ROOT"], "gsm8k.jsonl").write_text("".join(lines))
"""
RAY = "import types\n_private = types.SimpleNamespace(state=types.SimpleNamespace(next_job_id=None))"
EMPTY = ("vllm.py", "flash_attn.py", "transfer_queue.py", "tensorboard.py", "math_verify.py", "verl/__init__.py")
DATA = ("train.parquet", "test.parquet", "data/numina_math/train.parquet", "data/math500/test.parquet")
FILES = {
    **dict.fromkeys((*EMPTY, *DATA), ""),
    "verl/trainer/main_ppo.py": MAIN,
    "ray.py": RAY,
    ".venv/bin/python": f'#!/bin/sh\nexec "{sys.executable}" "$@"',
}


@pytest.fixture
def installed(tmp_path, monkeypatch):
    folder = tmp_path / "größe=1 b"
    for name, text in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    (folder / ".venv/bin/python").chmod(0o755)
    for name in ("GSM8K", "MINIMAL_RL", "PYTHONPATH"):
        monkeypatch.setenv(name, str(folder))
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    return folder


def trial_of(recipe, variant):
    return next(
        it for it in expand_to_trials(load_spec(find_sweep_file(recipe)), [3]) if it.identity.variant == variant
    )


def started(recipe, path):
    command = format_training_command(trial_of(recipe, "grpo").config, "grpo", path)
    return subprocess.run(["sh", "-ec", command], cwd=SPECS_DIR, capture_output=True, text=True)


@pytest.mark.parametrize("recipe", ["verl_advantages", "minimal_rl"])
@pytest.mark.parametrize("folder", ["grpo-lr=1e-6,n=4", "läufe/my runs"])
def test_hydra_reads_the_folder_of_any_trial(installed, recipe, folder):
    got = json.loads(started(recipe, Path("/runs", folder)).stdout)
    assert got["trainer.default_local_dir"] == f"/runs/{folder}/output/checkpoints"
    assert got["hydra.run.dir"] == f"/runs/{folder}/output/hydra"
    assert (installed / got["data.train_files"]).is_file()
    assert got["data.seed"] == 3


@pytest.mark.parametrize(
    ("recipe", "missing", "named"),
    [
        ("verl_advantages", "GSM8K", "GSM8K"),
        ("verl_advantages", "transfer_queue.py", "transfer_queue"),
        ("verl_advantages", "test.parquet", "test.parquet"),
        ("minimal_rl", "MINIMAL_RL", "MINIMAL_RL"),
        ("minimal_rl", ".venv/bin/python", ".venv/bin/python"),
        ("minimal_rl", "flash_attn.py", "pip install flash-attn"),
        ("minimal_rl", "data/math500/test.parquet", "math_dataset.py"),
    ],
)
def test_a_recipe_names_what_is_missing_before_its_trainer_starts(installed, monkeypatch, recipe, missing, named):
    if missing.isupper():
        monkeypatch.delenv(missing)
    else:
        (installed / missing).unlink()
    ended = started(recipe, installed)
    [line] = (ended.stdout + ended.stderr).splitlines()
    assert (ended.returncode, named in line) == (1, True)


@pytest.mark.parametrize("script", ["trl_train.py", "trl_calculator.py"])
def test_the_scripts_for_trl_name_what_to_install(script):
    ended = subprocess.run([sys.executable, "-I", "-S", SPECS_DIR / script], capture_output=True, text=True)
    [line] = ended.stderr.splitlines()
    assert (ended.returncode, "pip install trl" in line) == (1, True)


@pytest.mark.parametrize(("variant", "logged"), [("grpo", None), ("dr_grpo", 0.0625)])
def test_equal_models_have_equal_entropy_in_all_variants_of_verl(installed, tmp_path, variant, logged):
    trial, path = trial_of("verl_advantages", variant), tmp_path / "trial"
    path.mkdir()
    (path / "log.txt").touch()
    assert [*run_custom_trainer(trial.config, trial.identity, path, path / "log.txt", None)][
        -1
    ].state is LifecycleState.done
    lines = [line.metrics for line in TrialRecord(path).metric_lines()]
    assert [(each[keys.ROLLOUT_ENTROPY], each.get("actor/entropy")) for each in lines] == [(0.5, logged)] * 2


GRADING = """
import json, runpy, sys
from omegaconf import OmegaConf
config = OmegaConf.from_dotlist([argument.lstrip("+") for argument in sys.argv[1:]])
compute_score = runpy.run_path(config.custom_reward_function.path)["compute_score"]
print(json.dumps([compute_score(solution_str=text, ground_truth="2") for text in "23"]))
"""


def test_a_copy_of_minimal_rl_trains_with_rewards_of_one_and_minus_one(installed, tmp_path):
    (installed / "verl/trainer/main_ppo.py").write_text(GRADING)
    (installed / "verl/utils").mkdir()
    checker = "def _default_compute_score(solution_str, ground_truth):\n    return float(solution_str == ground_truth)"
    (installed / "verl/utils/reward_score.py").write_text(checker)
    file = minrl.init("minimal_rl", out=tmp_path / "my study" / "copy.yaml")
    configs = {trial.identity.variant: trial.config for trial in expand_to_trials(load_spec(file), [0])}
    command = format_training_command(configs["reinforce_rej_pm1"], "reinforce_rej_pm1", tmp_path)
    printed = subprocess.check_output(["sh", "-ec", command], cwd=file.parent)
    assert json.loads(printed) == [{"score": 1, "acc": 1}, {"score": -1, "acc": 0}]
    assert [variant for variant, config in configs.items() if get_trial_trainer(config).list_warnings(config)] == [
        "reinforce_rej"
    ]
