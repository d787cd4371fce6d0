"""Oddities in the files of published models."""

import json

import pytest
import torch

from minrl.config import ModelConfig, RolloutConfig
from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Problem
from minrl.trainer.models import lora, lora_files
from minrl.trainer.models.build import build_character_tokenizer, load_policy, load_tokenizer
from minrl.trainer.models.eos_tokens import decode_response
from minrl.trainer.models.saving import copy_base_model_files, save_model
from tests.hot_path import build_native, build_transformers
from tests.small_model import write_model


def change(file, **values):
    file.write_text(json.dumps(json.loads(file.read_text()) | values))


def test_a_byte_level_tokenizer_that_names_llamas_class_keeps_its_spaces(tmp_path):
    write_model(tmp_path)
    change(tmp_path / "config.json", model_type="llama")
    change(tmp_path / "tokenizer_config.json", tokenizer_class="LlamaTokenizerFast", legacy=True)
    text = "Add 1 and 2.\nAnswer: "
    assert load_tokenizer(tmp_path).encode(text, add_special_tokens=False) == build_character_tokenizer().encode(text)


@pytest.mark.parametrize(
    "settings", [{"temperature": 0.8, "top_p": 0.7}, {"length_penalty": 2.0}, {"pad_token_id": -1}]
)
def test_generation_settings_that_transformers_would_not_save_are_kept(tmp_path, settings):
    base = write_model(tmp_path / "base")
    change(base / "generation_config.json", **settings)
    save_model(load_policy(base, torch.float32), tmp_path / "policy")
    copy_base_model_files(base, tmp_path / "policy")
    assert json.loads((tmp_path / "policy" / "generation_config.json").read_text()).items() >= settings.items()


@pytest.mark.parametrize(
    ("written", "graded"),
    [
        ("7<|im_end|>\n<|im_start|>user\n4", "7"),
        ("7<|eot_id|>4", "7"),
        ("7\n<|im_start|>user\n4", "7\n"),
        ("<|im_start|>think 4<|im_start|>answer 7", "think 4answer 7"),
    ],
)
def test_only_the_models_own_turn_is_graded(written, graded):
    tokenizer = build_character_tokenizer()
    tokenizer.add_tokens(["<|im_start|>", "<|im_end|>", "<|eot_id|>"], special_tokens=True)
    assert decode_response(tokenizer, tokenizer.encode(written), [tokenizer.eos_token_id]) == graded


def test_only_the_response_to_a_long_prompt_is_shortened_to_the_positions(tmp_path):
    policy, tokenizer = load_policy(write_model(tmp_path, positions=32), torch.float32), build_character_tokenizer()
    config = RolloutConfig(max_prompt_length=10, max_response_length=12)
    problems = [Problem(str(length), "1" * length, "", "", "") for length in (5, 31, 15, 25)]
    native = build_native(policy, tokenizer, config, torch.float32, prompt_tokens=31)
    for generator in (native, build_transformers(policy, tokenizer, config, prompt_tokens=31)):
        groups = generator.sample(problems, 2, 0, SamplingOptions(stops=False))
        assert [len(group[1].response_ids) for group in groups] == [12, 1, 12, 7]


def test_a_merged_model_has_the_same_files_if_its_weights_wait_on_the_disk(tmp_path, monkeypatch):
    model = load_policy(write_model(tmp_path / "base"), torch.float32)
    lora.add_lora_adapters(model, ModelConfig(lora_rank=2), 0)
    for adapter in lora.checkpoint_state_dict(model).values():
        adapter.fill_(0.01)
    saved = []
    for large in (10**9, 1):
        monkeypatch.setattr(lora_files, "MIN_MAPPED_NUMEL", large)
        folder = tmp_path / str(large)
        lora_files.save_lora_policy(model, folder, lora.checkpoint_state_dict(model), lora.iter_merged_weights(model))
        saved.append({file.relative_to(folder): file.read_bytes() for file in folder.rglob("*") if file.is_file()})
    assert saved[0] == saved[1]
