"""A plan uses the lengths of the task's prompts, and does not invent them without a tokenizer."""

import json

import pytest
from transformers import LlamaConfig, Qwen3Config

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate.needs import group_variants_by_estimate
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.models.build import build_character_tokenizer

DATA = ["task=math", "task.params.chat=false", "task.params.instruction=''", "resources.accelerator=l4-24gb"]


def estimate(write_spec, folder, num_characters, *settings):
    file = folder / f"{num_characters}.jsonl"
    rows = ({"question": f"What is {n}+1?".ljust(num_characters, "?"), "answer": str(n + 1)} for n in range(200))
    file.write_text("\n".join(map(json.dumps, rows)))
    overrides = [*DATA, f"task.params.train={file}", "rollout.max_response_length=4", *settings]
    spec = write_spec(variants={"grpo": ["algorithm=grpo"]}, seeds=[0], overrides=overrides, resources={"gpus": 1})
    [found] = group_variants_by_estimate(expand_to_trials(load_spec(spec), missing=[]))
    return found


def test_long_prompts_take_longer(write_spec, tmp_path):
    model = tmp_path / "model"
    LlamaConfig(architectures=["LlamaForCausalLM"], num_hidden_layers=2).save_pretrained(model)
    build_character_tokenizer().save_pretrained(model)
    short, long = (estimate(write_spec, tmp_path, size, f"model.path={model}") for size in (20, 200))
    assert [short.lengths.prompt, long.lengths.prompt] == pytest.approx([20, 200], abs=2)
    assert long.flops > 2 * short.flops


def test_a_folder_with_only_a_configuration_plans_for_the_longest_allowed_prompts(write_spec, tmp_path):
    Qwen3Config(architectures=["Qwen3ForCausalLM"], num_hidden_layers=2).save_pretrained(tmp_path / "model")
    found = estimate(write_spec, tmp_path, 20, f"model.path={tmp_path / 'model'}", "rollout.max_prompt_length=900")
    assert (found.prompt_known, found.prompt_tokens) == (False, 900)
