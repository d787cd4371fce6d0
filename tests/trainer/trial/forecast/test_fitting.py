"""What a dry run suggests for a trial that does not fit."""

import re

import pytest

from minrl.config.compose import compose
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources

HALF_FOR_VLLM = "rollout.gpu_memory_utilization=0.5"
LARGE_PASSES = ["engine.gradient_checkpointing=false", "engine.micro_batch_tokens=32768"]


def suggested(warning: str) -> list[list[str]]:
    """The settings of each way that a warning names."""
    return [found.split() for found in re.findall(r"with ((?:[\w.]+=\S+ )+)\(", warning)]


@pytest.mark.parametrize(
    ("overrides", "gpus", "expected"),
    [
        (["scale=one_gpu", "model=qwen2_5_math_1_5b"], 1, "engine.offload=optimizer"),
        (["scale=one_gpu", "model=qwen2_5_math_7b", "resources.accelerator=h100-80gb"], 4, "engine.ranks=4"),
        (["scale=paper_qwen_7b", "engine.ranks=4", HALF_FOR_VLLM], None, "rollout.gpu_memory_utilization=null"),
        (["scale=paper_qwen_1_5b", *LARGE_PASSES], None, "engine.micro_batch_tokens=16384"),
        (["scale=small", "resources.gpus=0.25"], None, "engine.micro_batch_tokens=8192"),
    ],
)
def test_a_trial_fits_with_the_settings_that_are_suggested(
    overrides: list[str], gpus: int | None, expected: str
) -> None:
    (warning,) = estimate_trial_resources(compose(overrides), gpus=gpus).warnings
    ways = suggested(warning)
    assert expected in ways[0], warning
    for settings in ways:
        assert estimate_trial_resources(compose([*overrides, *settings]), gpus=gpus).warnings == (), settings
        for left_out in settings:
            if left_out.startswith(("engine.backend", "engine.zero_stage", "engine.ranks", "model.lora_rank")):
                continue  # which others need
            fewer = [each for each in settings if each != left_out]
            assert estimate_trial_resources(compose([*overrides, *fewer]), gpus=gpus).warnings, (
                f"{left_out} is not needed"
            )


def test_lora_is_a_second_way_unless_it_is_in_use() -> None:
    scale = ["scale=one_gpu", "model=qwen2_5_math_7b", "resources.accelerator=a100-80gb"]
    (warning,) = estimate_trial_resources(compose(scale)).warnings
    assert "model.lora_rank=32" in suggested(warning)[-1]
    assert not estimate_trial_resources(compose([*scale, "model.lora_rank=32"])).warnings


@pytest.mark.parametrize("share", [0.03, 0.95])
def test_a_share_that_is_too_small_or_too_large_is_left_to_minrl(share: float) -> None:
    (warning,) = estimate_trial_resources(
        compose(["scale=one_gpu", f"rollout.gpu_memory_utilization={share}"])
    ).warnings
    assert suggested(warning)[0] == ["rollout.gpu_memory_utilization=null"]
