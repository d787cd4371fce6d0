"""Micro-batches and recomputation follow the model and the GPU."""

import pytest
import torch

from minrl.config.compose import apply_overrides, compose
from minrl.config.schema import FITTED_KEYS
from minrl.trainer.trial import build
from minrl.trainer.trial.forecast.estimate import estimate_gpu_memory_share, estimate_trial_resources
from minrl.trainer.trial.forecast.fitting import get_setting, with_settings
from minrl.trainer.trial.forecast.recomputation import fit_to_gpu, fit_to_planned_gpu, format_fitted_settings

FULL_RECOMPUTATION = [16384, 1024, True, 0]


def fitted_values(config):
    return [get_setting(config, key) for key in FITTED_KEYS]


@pytest.mark.parametrize("scale", ["paper_small", "paper_24gb", "one_gpu", "paper_qwen_1_5b", "paper_llama_3b"])
def test_a_scale_recomputes_nothing_on_its_own_gpu(scale):
    config = compose([f"scale={scale}", "algorithm=grpo"])
    fitted = fit_to_planned_gpu(config)
    assert not fitted.engine.gradient_checkpointing
    assert fitted.engine.logit_chunk_tokens == fitted.engine.micro_batch_tokens
    estimate = estimate_trial_resources(config)
    assert not estimate.warnings
    assert estimate.fitted_settings.startswith(f"{format_fitted_settings(fitted)} rollout.")
    assert (estimate.memory, estimate.seconds) == ((same := estimate_trial_resources(fitted)).memory, same.seconds)


def test_as_many_layers_are_stored_as_leave_a_fifth_of_the_gpu_free():
    settings = ["scale=paper_qwen_7b", "algorithm=grpo", "rollout.gpu_memory_utilization=0.3"]  # updates need the most
    config = fit_to_planned_gpu(compose(settings))
    with_one_more = with_settings(config, {"engine.stored_layers": config.engine.stored_layers + 1})
    assert estimate_trial_resources(config).gpu_share <= 0.8 < estimate_trial_resources(with_one_more).gpu_share


def test_a_larger_model_or_a_smaller_gpu_recomputes_more():
    small, large = (compose(["scale=one_gpu", f"model.path=Qwen/Qwen2.5-Math-{size}"]) for size in ("1.5B", "7B"))
    assert not fit_to_gpu(small, 79).engine.gradient_checkpointing
    assert fitted_values(fit_to_gpu(small, 40)) == fitted_values(fit_to_gpu(large, 79)) == FULL_RECOMPUTATION
    assert estimate_gpu_memory_share(small, 79) * 79 > estimate_gpu_memory_share(small, 40) * 40


@pytest.mark.parametrize(
    "setting",
    [
        "engine.dtype=float32",
        "model.lora_rank=0",
        "model.path=nobody/unknown",
        "resources.gpus=0.5",
        "engine.fit_to_gpu=false",
    ],
)
def test_all_is_recomputed_if_memory_is_short_or_uncertain(setting):
    assert fitted_values(fit_to_planned_gpu(compose(["scale=paper_small", setting]))) == FULL_RECOMPUTATION


@pytest.mark.parametrize("key", FITTED_KEYS)
def test_a_value_of_the_user_ends_the_choice(key):
    usual = compose(["scale=one_gpu"])
    value = get_setting(usual, key)
    overrides = [f"{key}={value}"]
    for config in (
        compose(["scale=one_gpu", *overrides]),
        apply_overrides(usual, overrides),
        with_settings(usual, {key: value}),
    ):
        assert fitted_values(fit_to_gpu(config, 79)) == FULL_RECOMPUTATION != fitted_values(fit_to_gpu(usual, 79))


@pytest.mark.parametrize(("memory_gib", "recomputes"), [(80, False), (12, True)])
def test_a_trial_chooses_for_its_gpu_and_keeps_its_settings(memory_gib, recomputes, monkeypatch, tmp_path):
    def stop_with_config(config, *_):
        raise LookupError(config)

    monkeypatch.setattr("torch.cuda.is_available", lambda: True)
    monkeypatch.setattr("torch.cuda.mem_get_info", lambda: (0, memory_gib * 2**30))
    monkeypatch.setattr(build, "pick_device", lambda _: torch.device("cpu"))
    monkeypatch.setattr(build, "_build_policy_components", stop_with_config)
    config = compose(["scale=one_gpu"])
    with pytest.raises(LookupError) as stopped:
        build.build_components(config, tmp_path, None)
    assert stopped.value.args[0].engine.gradient_checkpointing is recomputes
    assert config == compose(["scale=one_gpu"])


def test_the_sizes_of_a_model_follow_its_path_and_not_the_scale():
    by_path, by_preset = (
        estimate_trial_resources(compose(["scale=one_gpu", setting]))
        for setting in ("model.path=Qwen/Qwen2.5-Math-7B", "model=qwen2_5_math_7b")
    )
    assert by_path == by_preset
    assert by_path.parameters == 7_615_616_512


@pytest.mark.long
def test_the_engine_spends_at_most_a_tenth_more_than_needed():
    from benchmarks.work import measure_shrunk_flop_ratio

    config = fit_to_planned_gpu(compose(["scale=paper_qwen_1_5b", "algorithm=raft"]))
    recomputing = with_settings(config, {"engine.gradient_checkpointing": True})
    assert 1 <= measure_shrunk_flop_ratio(config) <= 1.1 < measure_shrunk_flop_ratio(recomputing)
