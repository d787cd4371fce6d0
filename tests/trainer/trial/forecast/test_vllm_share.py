"""vLLM's share of a GPU next to the trainer, and whether it sleeps."""

import json
import re

import pytest

from minrl.config.accelerators import ACCELERATORS
from minrl.config.compose import compose
from minrl.trainer.sampling.vllm_settings import GpuMemory
from minrl.trainer.trial import gpu_fit
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.memory import GIB
from minrl.trainer.trial.forecast.recomputation import fit_to_planned_gpu

H200, L4 = "resources.accelerator=h200-141gb", "resources.accelerator=l4-24gb"
STEP_CACHE_GIB = 12  # 512 responses of 2,048 tokens, at 12,288 bytes


def forecast(*settings, **options):
    return estimate_trial_resources(compose(["scale=one_gpu", *settings]), **options)


def choose_on_gpu(monkeypatch, *settings, free_share=1.0):
    config = fit_to_planned_gpu(compose(["scale=one_gpu", *settings]))
    total = ACCELERATORS[config.resources.accelerator].memory_gib * GIB
    available = total * min(free_share, config.resources.gpus)
    monkeypatch.setattr(gpu_fit, "measure_gpu_memory", lambda _: GpuMemory(total, available))
    rollout = gpu_fit.choose_vllm_memory(config, 1024, 0).rollout
    return rollout.gpu_memory_utilization * total, rollout.sleep


def test_on_a_large_gpu_vllm_takes_what_a_step_needs_and_stays_awake():
    memory = forecast(H200).memory
    assert STEP_CACHE_GIB + 1 < memory.sampler / GIB < STEP_CACHE_GIB + 5
    assert not memory.lent


def test_it_sleeps_if_the_trainer_needs_its_memory():
    estimate = forecast(L4)
    assert estimate.memory.lent
    assert not estimate.warnings


def test_shorter_prompts_need_less():
    saved = forecast(H200).memory.sampler - forecast(H200, longest_prompt=512).memory.sampler
    assert saved == STEP_CACHE_GIB / 4 * GIB


def test_long_evaluations_get_what_is_left_and_cause_no_sleep():
    memory = forecast(H200, later_limit=30_000).memory
    assert memory.needed == pytest.approx(0.8 * 139.8 * GIB)
    assert not memory.lent


@pytest.mark.parametrize("gpu", [H200, L4])
@pytest.mark.parametrize("sleeps", [True, False])
def test_written_settings_hold(gpu, sleeps, monkeypatch):
    settings = (gpu, f"rollout.sleep={sleeps}", "rollout.gpu_memory_utilization=0.3")
    share, chosen = choose_on_gpu(monkeypatch, *settings)
    assert share == pytest.approx(0.3 * ACCELERATORS[gpu.partition("=")[2]].memory_gib * GIB)
    assert chosen is sleeps


def test_a_written_share_that_crowds_out_the_trainer_makes_vllm_sleep():
    assert forecast(H200, "rollout.gpu_memory_utilization=0.8").memory.lent
    assert not forecast(H200, "rollout.gpu_memory_utilization=0.3").memory.lent


def test_on_a_shared_gpu_it_stays_within_the_trials_part():
    estimate = forecast(H200, "resources.gpus=0.25")
    assert estimate.gpu_share <= 0.25
    assert not estimate.memory.lent


def test_fewer_trials_share_a_gpu_before_sampling_gets_slow():
    alone, crowded = forecast(H200), forecast(H200, "resources.gpus=0.125")
    assert "8 trials do not fit on one GPU" in crowded.warnings[0]
    assert crowded.seconds.sample < 1.2 * alone.seconds.sample


@pytest.mark.parametrize("settings", [[H200], [L4], [H200, "resources.gpus=0.25"]])
def test_a_trial_chooses_what_the_forecast_says(settings, monkeypatch):
    memory = forecast(*settings).memory
    assert choose_on_gpu(monkeypatch, *settings) == (pytest.approx(memory.sampler), memory.lent)


def test_memory_of_another_program_counts_as_missing(monkeypatch):
    assert choose_on_gpu(monkeypatch, H200, free_share=0.35)[1]


@pytest.mark.parametrize(("share", "is_too_small"), [(0.01, True), (0.3, False)])
def test_a_dry_run_shows_the_choice_and_checks_the_share_of_an_evaluation(share, is_too_small, minrl, tmp_path):
    content = {
        "name": "mine",
        "overrides": ["rollout=vllm", "model.num_heads=2"],
        "resources": {"gpus": 1},
        "variants": {"grpo": ["algorithm=grpo"]},
        "evaluations": {"low": [f"rollout.gpu_memory_utilization={share}"]},
        "seeds": [0],
    }
    (tmp_path / "mine.yaml").write_text(json.dumps(content))
    result = minrl("sweep", "mine.yaml", "--dry-run", "--details", "--machine", "1x4090")
    printed = " ".join((result.stdout + result.stderr).split())
    assert re.search(r"a trial chooses rollout.gpu_memory_utilization=0\.\d+ rollout.sleep=false", printed), printed
    assert ("evaluation low does not fit" in printed) is is_too_small
