"""The measurement of LoRA in bfloat16, on a model of one layer."""

from __future__ import annotations

from pathlib import Path

import pytest

from benchmarks.lora_precision import METHODS, SETTINGS, measure
from minrl.trainer.config.compose import compose
from minrl.trainer.policy.model import build_model, character_tokenizer
from tests.trainer.conftest import TINY


@pytest.mark.parametrize("sampler", ["native", "transformers"])
def test_sampler_and_saved_model_have_the_trained_weights(sampler: str, tmp_path: Path) -> None:
    pytest.importorskip("peft")
    config = compose([*TINY, *SETTINGS, *METHODS["LoRA"], "algorithm=reinforce", f"rollout={sampler}"])
    build_model(config.model, character_tokenizer(), seed=1).save_pretrained(tmp_path)
    character_tokenizer().save_pretrained(tmp_path)
    [[updates, _, weights, update, accuracy, saved]] = measure(config, tmp_path, steps=[1])
    assert (updates, weights, saved) == ("5", "0.00000", accuracy)
    assert update != "0.00000"
