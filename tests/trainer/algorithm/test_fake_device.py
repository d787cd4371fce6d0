"""No step mixes tensors of two devices. The second device is pretended, so these tests need no GPU."""

from collections.abc import Callable
from functools import partial
from itertools import cycle
from pathlib import Path

import pytest
import torch
from torch.utils.checkpoint import checkpoint

from minrl.config import TrialConfig
from minrl.config.preset_files import list_presets, precompose_algorithms
from minrl.core import keys
from minrl.core.rollout import Verdict
from minrl.records.directory import TrialIdentity
from minrl.trainer.algorithm.fake_device import FakeDeviceMode
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.engines import passes
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.loop import train_step
from minrl.trainer.models import head, tree_attention
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.trial import build
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial

Configure = Callable[..., TrialConfig]
Step = Callable[..., list[str]]
SMALL = ("trainer.updates_per_step=1", "rollout.prompts_per_step=4", "rollout.max_response_length=4")


@pytest.fixture
def second(monkeypatch: pytest.MonkeyPatch, tiny_config: Configure) -> FakeDeviceMode:
    pretended = FakeDeviceMode("cpu:1")
    monkeypatch.setattr(build, "pick_device", lambda config: pretended.device)
    monkeypatch.setattr(
        tree_attention, "_is_mask_faster", lambda tree: False
    )  # as on a GPU, which never uses this mask
    # Backward passes see the true device, which a checkpoint would compare with the pretended one.
    monkeypatch.setattr(head, "checkpoint", partial(checkpoint, determinism_check="none"))
    # Groups of each kind, whatever the toy model writes, so that every algorithm has an update.
    verdicts = cycle([Verdict.correct if each == "1" else Verdict.wrong for each in "1010000011101100"])
    monkeypatch.setattr(load_task(tiny_config().task).__class__, "verify", lambda *given: next(verdicts))
    return pretended


def places(second: FakeDeviceMode) -> list[str]:
    """Each operation that was found, with the innermost line of the trainer."""
    found = []
    for mixed in second.found:
        *_, frame = (
            each for each in mixed.stack if "/trainer/" in each.filename and "fake_device" not in each.filename
        )
        found.append(f"{Path(frame.filename).name}: {mixed.operation} in {frame.line}")
    return found


@pytest.fixture
def step(second: FakeDeviceMode, tiny_config: Configure, bases_dir: Path) -> Step:
    """Takes a step with these settings, and returns its `places`."""

    def take(*overrides: str) -> list[str]:
        config = tiny_config(*SMALL, *overrides)
        base = ensure_base_model(config, bases_dir)
        with second:
            parts = build.build_components(config, base, LocalLauncher())
            metrics = train_step(1, parts, TrialProgress(), lambda phase: None)
            assert {weight.device for _, weight in parts.engine.weights()} == {second.device}
        assert metrics[keys.ACTOR_GRAD_NORM] > 0, "the step must include an update"
        return places(second)

    return take


@pytest.mark.parametrize("preset", list_presets("algorithm"))
def test_a_step_of_each_algorithm(step: Step, preset: str) -> None:
    precompose_algorithms(list_presets("algorithm"))
    assert step(f"algorithm={preset}") == []


@pytest.mark.parametrize(
    "settings",
    [
        "rollout=transformers rollout.temperature=0.8",
        "rollout=native algorithm.tis_clip=2.0 algorithm.kl_loss_coef=0",
        "algorithm=kl_cov algorithm.tis_clip=2.0",
        "algorithm=ppo model.lora_rank=2 algorithm.kl_reward_coef=0.01",
        "model.lora_rank=2 engine.dtype=bfloat16",
        "algorithm.ratio=sequence algorithm.entropy_coeff=0.01 engine.logit_chunk_tokens=8",
        "engine.gradient_checkpointing=true engine.micro_batch_tokens=32",
        "engine.attention=sdpa",
    ],
)
def test_a_step_with_settings_that_change_the_path_of_tensors(step: Step, settings: str) -> None:
    assert step("algorithm=grpo", *settings.split()) == []


@pytest.mark.parametrize("settings", ["algorithm=ppo", "model.lora_rank=2"])
def test_a_trial_that_resumes_evaluates_and_saves(
    second: FakeDeviceMode, tiny_config: Configure, bases_dir: Path, tmp_path: Path, settings: str
) -> None:
    config = tiny_config(*SMALL, settings, "trainer.steps=2", "evaluation.final_k=2", "evaluation.average_power=1")
    ensure_base_model(config, bases_dir)
    arguments = (config, TrialIdentity("s", "v", 0, "0" * 16), tmp_path, bases_dir, None)
    with second:
        first = run_trial(*arguments)
        next(status for status in first if status.step == 1)
        first.close()
        *_, status = run_trial(*arguments)
    assert (status.state, places(second)) == ("done", [])


def test_a_tensor_that_stays_on_the_cpu_is_found(step: Step, monkeypatch: pytest.MonkeyPatch) -> None:
    flatten = passes.flatten_values
    monkeypatch.setattr(passes, "flatten_values", lambda *arguments: flatten(*arguments[:-1], torch.device("cpu")))
    assert step("algorithm=grpo")[0].startswith("collate.py: index_copy_")


def test_a_tensor_that_a_method_creates_on_the_cpu_is_found(step: Step, monkeypatch: pytest.MonkeyPatch) -> None:
    like = torch.zeros_like
    monkeypatch.setattr(torch, "zeros_like", lambda tensor, **more: like(tensor, **{**more, "device": "cpu"}))
    assert any(place.startswith("kl_cov.py: __setitem__") for place in step("algorithm=kl_cov"))
