"""Whole trials that train adapters: resumed, and with a policy that every command can read."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.extras.explain.source import SourceCheckpoint, load_source_policy
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.directory import TrialRecord
from minrl.trainer.trial.build import close_components
from tests.trainer.trial.test_run import numbers, policy, run, start, steps_taken

pytest.importorskip("peft")  # in an environment that was made before LoRA

Compose = Callable[..., TrialConfig]
Minrl = Callable[..., subprocess.CompletedProcess[str]]


def files(folder: Path) -> dict[str, bytes]:
    return {str(file.relative_to(folder)): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@pytest.mark.long
@pytest.mark.parametrize("overrides", [("algorithm=grpo", "rollout=native"), ("algorithm=ppo",)], ids=["grpo", "ppo"])
def test_an_interrupted_trial_resumes_to_the_same_bits(
    overrides: tuple[str, ...], tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    """PPO's critic has adapters, too."""
    config = tiny_config("model.lora_rank=4", "trainer.steps=4", "evaluation.every=4", *overrides)
    whole = run(config, tmp_path / "whole", bases_dir)
    first = start(config, tmp_path / "parts", bases_dir)
    steps_taken(first, 3)
    first.close()
    parts = run(config, tmp_path / "parts", bases_dir)
    assert numbers(parts) == numbers(whole)
    assert files(parts.path / "policy") == files(whole.path / "policy")
    assert numbers(whole)[-1][1]["val/all/kl_k3"] > 0
    if "rollout=native" in overrides:
        assert max(metrics[keys.SYNC_LOGPROB_DIFF_MAX] for step, metrics in numbers(whole) if step) < 2e-5


@pytest.mark.long
def test_an_adapter_saved_alone_is_merged_by_the_command_that_others_name(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path, minrl: Minrl
) -> None:
    settings = ("model.lora_rank=4", "trainer.steps=1")
    whole = run(tiny_config(*settings), tmp_path / "whole", bases_dir)
    alone = run(tiny_config(*settings, "model.lora_merge=false"), tmp_path / "alone", bases_dir)
    assert not (alone.path / "policy" / "config.json").exists()

    told = f"{alone.path / 'policy'} holds a LoRA adapter without its model: run `minrl model merge "
    rejected = minrl("train", f"model.path={alone.path / 'policy'}", "--offline")
    assert rejected.returncode == 2
    assert told in " ".join(rejected.stderr.split())
    assert minrl("evaluate", str(alone.path), "--problems", "4").returncode == 0

    assert minrl("model", "merge", str(alone.path)).returncode == 0
    assert policy(alone) == policy(whole)
    assert files(alone.path / "policy").keys() == files(whole.path / "policy").keys()
    assert find_checksum_mismatches(TrialRecord(alone.path).path) == []
    again = minrl("model", "merge", str(alone.path / "policy"))
    assert (again.returncode, "holds the merged model already" in again.stdout) == (0, True)
    assert minrl("evaluate", str(alone.path), "--problems", "4").returncode == 0


def test_explain_loads_an_adapter_with_its_base(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    config = tiny_config("model.lora_rank=4", "model.lora_merge=false", "trainer.steps=1")
    record = run(config, tmp_path / "trial", bases_dir)
    (tmp_path / ".bases").symlink_to(bases_dir)
    parts, _ = load_source_policy(SourceCheckpoint("trial", config, {}, record.path / "policy", record), tmp_path)
    assert all(weight.any() for weight in parts.engine.state()["policy"].values())  # a new B is zero
    close_components(parts)


def test_there_is_nothing_to_merge_in_another_folder(tmp_path: Path, minrl: Minrl) -> None:
    rejected = minrl("model", "merge", str(tmp_path))
    assert rejected.returncode == 2
    assert "holds no LoRA adapter: give the folder of a trial with model.lora_rank" in " ".join(rejected.stderr.split())
    (tmp_path / "adapter_config.json").write_text("{}")
    for command in (("model", "merge", str(tmp_path)), ("train", f"model.path={tmp_path}")):
        rejected = minrl(*command)
        assert (rejected.returncode, "merge_and_unload" in rejected.stderr) == (2, True)
