"""The trainer and all samplers keep a small LoRA update in bfloat16, on a model of one layer."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path

import pytest
import torch

from benchmarks.lora_precision import measure_lora_precision, train_adapters
from minrl.trainer.config.compose import compose
from minrl.trainer.models.build import build_character_tokenizer, build_model


@pytest.mark.both_transformers  # that environment has vLLM
def test_minrl_keeps_an_update_that_merging_and_peft_lose(tmp_path: Path) -> None:
    config = compose(["model.num_layers=1", "model.num_heads=2", "model.lora_rank=4", "optim.lr=4e-6"])
    build_model(config.model, build_character_tokenizer(), seed=1).bfloat16().save_pretrained(tmp_path)
    build_character_tokenizer().save_pretrained(tmp_path)
    texts = torch.randint(2, 90, (768, 24), generator=torch.Generator().manual_seed(0))
    adapters = train_adapters(config, str(tmp_path), texts, [10])
    kept = {
        name: share
        for name, [(share, _, _)] in measure_lora_precision(config, str(tmp_path), [adapters[10]], texts).items()
    }
    assert ("vLLM" in kept) is (find_spec("vllm") is not None)
    assert kept.pop("merged") < 0.5
    assert kept.pop("peft") < 0.5
    del kept["merged, random rounding"]  # unbiased, but noisy in so small a model
    assert kept == pytest.approx(dict.fromkeys(kept, 1.0), abs=0.1)
