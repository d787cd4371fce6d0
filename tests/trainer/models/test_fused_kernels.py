"""`engine.fused` changes only the rounding. Each test compiles kernels, which takes a C++ compiler and seconds."""

import pytest
from transformers import AutoModelForCausalLM, GPT2Config

from minrl.core import keys
from minrl.trainer.models import fused_kernels
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.rehearsal.fused_check import compare_fused_with_unfused
from minrl.trainer.trial.rehearsal.job import RehearsalError
from tests.trainer.step.test_guarantees import resumed
from tests.trainer.step.test_partial_scoring import PLAIN, TWO_RANKS, two_steps
from tests.trainer.trial.test_run import numbers, policy, run

FUSED = "engine.fused=true"


@pytest.fixture
def base(tiny_config, bases_dir):
    return ensure_base_model(tiny_config(), bases_dir)


@pytest.mark.long
@pytest.mark.parametrize("setting", ["engine.gradient_checkpointing=true", "model.lora_rank=4"])
def test_the_updates_are_those_of_the_plain_operations(setting, tiny_config, base):
    expected, _ = two_steps(tiny_config(*PLAIN, setting), base)
    found, _ = two_steps(tiny_config(*PLAIN, setting, FUSED), base)
    assert 0 < (found - expected).norm() <= 1e-4 * expected.norm()


@pytest.mark.release
@pytest.mark.deepspeed
def test_fused_kernels_work_with_sharded_weights(tiny_config, base):
    _, expected = two_steps(tiny_config(*TWO_RANKS), base)
    _, found = two_steps(tiny_config(*TWO_RANKS, FUSED), base)
    assert found[keys.ACTOR_GRAD_NORM] == pytest.approx(expected[keys.ACTOR_GRAD_NORM], rel=1e-2)


@pytest.mark.long
def test_a_trial_resumes_to_the_same_bytes(tiny_config, bases_dir, tmp_path):
    config = tiny_config(FUSED, "trainer.steps=5")
    whole, parts = run(config, tmp_path / "whole", bases_dir), resumed(config, tmp_path / "parts", bases_dir)
    assert (numbers(parts), policy(parts)) == (numbers(whole), policy(whole))


@pytest.mark.long
def test_the_rehearsal_measures_them_and_finds_a_wrong_kernel(tiny_config, base, monkeypatch):
    layer = compare_fused_with_unfused(tiny_config(FUSED), base)
    assert layer.gradient_difference < 1e-5
    assert layer.speed > 0
    monkeypatch.setattr(fused_kernels, "_swiglu", lambda gate, up: gate.relu() * up)
    with pytest.raises(RehearsalError, match=r"engine\.fused=false"):
        compare_fused_with_unfused(tiny_config(FUSED), base)


def test_the_layers_of_another_family_stay_as_they_are():
    model = AutoModelForCausalLM.from_config(GPT2Config(n_layer=1, n_embd=8, n_head=1, vocab_size=8))
    fused_kernels.enable_fused_kernels(model)
    assert not any("forward" in vars(module) for module in model.modules())
