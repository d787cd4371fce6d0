"""A pretrained model and a dataset get fitting values at a scale that was made for others."""

import json

import pytest

from minrl.config.compose import compose
from minrl.config.setting_warnings import list_setting_warnings


@pytest.mark.parametrize(
    ("settings", "lr", "length"),
    [
        ("", 1e-4, 36),
        ("task=gsm8k", 1e-4, 36),
        ("model.path=gpt2", 1e-6, 512),
        ("model.path=gpt2 task=gsm8k", 1e-6, 512),
        ("model=smollm2_135m scale=small", 1e-6, 512),
        ("model.path=gpt2 model.lora_rank=8", 1e-5, 512),
        ("model.path=gpt2 optim.lr=1e-4 rollout.max_response_length=36", 1e-4, 36),
        ("scale=smollm2_135m", 1.5e-5, 32),
        ("scale=smollm2_135m task=gsm8k", 1.5e-5, 512),
        ("scale=smollm2_135m task.params.train=mine.jsonl", 1.5e-5, 512),
        ("scale=smollm2_135m task=gsm8k rollout.max_response_length=32", 1.5e-5, 32),
        ("scale=one_gpu model.path=gpt2 task=gsm8k", 1e-6, 1024),
    ],
)
def test_learning_rate_and_response_length(settings, lr, length):
    config = compose(settings.split())
    assert (config.optim.lr, config.rollout.max_response_length) == (lr, length)
    assert list_setting_warnings(config) == []


@pytest.mark.parametrize(
    ("config_json", "lr"),
    [
        ({"vocab_size": 98, "hidden_size": 512}, 1e-4),
        ({"vocab_size": 49152, "hidden_size": 64}, 1e-4),
        ({"vocab_size": 49152, "hidden_size": 576}, 1e-6),
        ({"text_config": {}}, 1e-6),
    ],
)
def test_a_saved_toy_keeps_the_toys_values(config_json, lr, tmp_path):
    (tmp_path / "config.json").write_text(json.dumps(config_json))
    assert compose([f"model.path={tmp_path}"]).optim.lr == lr


@pytest.mark.parametrize(
    ("settings", "problems"),
    [
        ("scale=smollm2_135m task=gsm8k", 48),
        ("scale=smollm2_135m task=gsm8k resources.gpus=1", 48),
        ("scale=smollm2_135m task=gsm8k evaluation.final_problems=null", None),
        ("scale=smollm2_135m", None),
        ("scale=one_gpu task=gsm8k", None),
    ],
)
def test_a_scale_for_cpus_does_not_evaluate_a_whole_dataset(settings, problems):
    assert compose(settings.split()).evaluation.final_problems == problems
