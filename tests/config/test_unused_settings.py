"""Settings that a command does not look at are reported, with what to write instead."""

import subprocess
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from pathlib import Path
from typing import Any

import pytest

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.config.unused_settings import (
    UNUSED_BY_BASE,
    UNUSED_BY_EVALUATE,
    UNUSED_BY_TRAIN,
    UnusedSettings,
    find_unused_settings,
    reject_unused_overrides,
    warn_unused_overrides,
)
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.evaluation.settings import build_evaluation_config

Minrl = Callable[..., subprocess.CompletedProcess[str]]

SHAPE = ("hidden_size", "intermediate_size", "num_layers", "num_heads", "num_kv_heads", "max_positions")
OF_A_MODEL = {f"model.{name}" for name in (*SHAPE, "architecture", "initializer_range", "rope_theta")}
OF_A_SFT = {f"model.sft.{item.name}" for item in fields(TrialConfig().model.sft)}
OF_A_GIVEN_MODEL = {"model.path"} | OF_A_SFT
OF_A_BASE = OF_A_MODEL | OF_A_GIVEN_MODEL | {"model.tie_embeddings", "model.base_seed"}
OF_A_BASE |= {f"model.base.{item.name}" for item in fields(TrialConfig().model.base)}
OF_A_TASK = {"scale", "resources.gpus", *(f"task.{item.name}" for item in fields(TrialConfig().task))}


def keys_of(section: Any, prefix: str = "") -> list[str]:
    found: list[str] = []
    for item in fields(section):
        value = getattr(section, item.name)
        found += keys_of(value, f"{prefix}{item.name}.") if is_dataclass(value) else [f"{prefix}{item.name}"]
    return found


OF_A_COMMAND = {key for key in keys_of(TrialConfig()) if key.startswith("program.")}


def test_no_override_reaches_the_settings_of_a_command() -> None:
    for key in OF_A_COMMAND:
        with pytest.raises(ConfigError, match="with the key `command`"):
            compose([f"{key}=1"])


def acting(unread: UnusedSettings) -> set[str]:
    """The schema's keys that are not refused."""
    found = set()
    for key in keys_of(TrialConfig()):
        try:
            reject_unused_overrides([f"{key}=1"], unread)
        except ConfigError:
            continue
        found.add(key)
    return found - OF_A_COMMAND


def test_settings_that_affect_an_evaluation() -> None:
    sampling = {f"rollout.{name}" for name in ("backend", "max_response_length", "max_tokens_in_flight", "sleep")}
    assert acting(UNUSED_BY_EVALUATE) == OF_A_TASK | {
        "model.chat_template",
        "model.chat_template_kwargs",
        "model.response_template",
    } | sampling | {
        *("rollout.temperature", "evaluation.temperature", "evaluation.top_p", "evaluation.top_k"),
        "evaluation.max_response_length",
        "evaluation.max_turns",
        "rollout.gpu_memory_utilization",
        "engine.dtype",
        "engine.threads",
    }


def test_settings_that_affect_a_base_model() -> None:
    lengths = {f"rollout.max_{name}" for name in ("response_length", "prompt_length", "tokens_in_flight")}
    assert (
        acting(UNUSED_BY_BASE)
        == OF_A_TASK
        | {"model.chat_template", "model.chat_template_kwargs", "model.response_template"}
        | OF_A_BASE
        | lengths
    )


def test_settings_that_affect_a_trial() -> None:
    assert set(keys_of(TrialConfig())) - acting(UNUSED_BY_TRAIN) - OF_A_COMMAND == {
        "resources.cpus",
        "resources.accelerator",
    }
    own = compose(["model.path=some/model"])
    assert acting(find_unused_settings(own)) & OF_A_BASE == OF_A_GIVEN_MODEL
    tuned = compose(["model=smollm2_135m", "model.sft.steps=1"])
    assert acting(find_unused_settings(tuned)) & OF_A_BASE == OF_A_GIVEN_MODEL | {"model.base_seed"}
    assert "rollout.gpu_memory_utilization" not in acting(find_unused_settings(own))
    assert acting(find_unused_settings(compose([]))) >= OF_A_BASE
    assert "rollout.gpu_memory_utilization" in acting(
        find_unused_settings(compose(["rollout=vllm", "resources.gpus=1"]))
    )
    assert "trainer.shuffle_responses" in acting(find_unused_settings(compose([])))
    assert "trainer.shuffle_responses" not in acting(find_unused_settings(compose(["trainer.updates_per_step=1"])))


def test_train_continues_without_a_setting_that_has_no_effect(minrl: Minrl) -> None:
    done = minrl("train", "resources.cpus=2", "model.path=missing", "model.base_seed=1")
    notes = [line for line in done.stderr.splitlines() if line.startswith("note: ")]
    assert notes == [
        "note: resources.cpus=2 has no effect here: it reserves cores for the trials of a sweep: engine.threads is "
        "what a trial computes with",
        "note: model.base_seed=1 has no effect here: a pretrained model has its own shape and weights",
    ]
    assert "missing" in done.stderr.splitlines()[-1]  # its only error


def test_evaluate_and_base_continue_without_a_setting_that_has_no_effect(capsys: pytest.CaptureFixture[str]) -> None:
    assert (
        build_evaluation_config(["algorithm=dr_grpo", "seed=7"], None, []).task
        == build_evaluation_config([], None, []).task
    )
    warn_unused_overrides(["evaluation.k=3", "rollout.max_response_length=4"], UNUSED_BY_EVALUATE)
    warn_unused_overrides(["seed=8", "++optim.lr=1"], UNUSED_BY_BASE)
    assert [line.removeprefix("note: ") for line in capsys.readouterr().err.splitlines()] == [
        "algorithm=dr_grpo has no effect here: no policy is trained, so leave it out",
        "seed=7 has no effect here: write --seed",
        "evaluation.k=3 has no effect here: write --k",
        "seed=8 has no effect here: write model.base_seed",
        "++optim.lr=1 has no effect here: write model.base.lr, or model.sft.lr for a given model",
    ]


@pytest.mark.parametrize(("model", "is_reported"), [("some/model", True), ("null", False)])
def test_a_sweep_reports_a_size_of_a_pretrained_model(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], model: str, is_reported: bool
) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text(f"name: mine\nvariants: {{grpo: [model.path={model}, model.num_layers=7]}}\nseeds: [0]\n")
    expand_to_trials(load_spec(file), missing=[])
    assert ("model.num_layers=7 has no effect here" in capsys.readouterr().err) == is_reported


def test_an_axis_along_which_nothing_changes_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text(
        "name: mine\noverrides: [model.path=some/model]\nvariants: {grpo: [algorithm=grpo]}\nseeds: [0]\n"
        "axes: {model.base_seed: [0, 1]}\n"
    )
    with pytest.raises(ConfigError, match=r"model\.base_seed has no effect here: a pretrained model has its own shape"):
        expand_to_trials(load_spec(file))
