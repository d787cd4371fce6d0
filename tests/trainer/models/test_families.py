"""Other families than Llama and Qwen2: their logits, and what is saved of them. The models are tiny and random."""

import json

import pytest
import torch
import transformers
from safetensors.torch import load_file

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.models.build import build_character_tokenizer, load_policy
from minrl.trainer.models.collate import collate_for_model
from minrl.trainer.models.saving import copy_base_model_files, save_model
from tests.hot_path import padded_scores

TEXT = {"vocab_size": 98, "hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 2, "head_dim": 32}
TEXT |= {"num_attention_heads": 1, "num_key_value_heads": 1, "initializer_range": 0.5, "eos_token_id": 1}
LINEAR = {"layer_types": ["linear_attention", "full_attention"], "linear_num_key_heads": 1, "linear_num_value_heads": 1}
IMAGES = {"hidden_size": 16, "intermediate_size": 16}
MODELS = {
    "qwen2": ("Qwen2ForCausalLM", {**TEXT, "rope_parameters": {"rope_type": "default", "rope_theta": 1e6}}),
    "granite": ("GraniteForCausalLM", {**TEXT, "logits_scaling": 8.0}),
    "cohere": ("CohereForCausalLM", {**TEXT, "logit_scale": 0.0625}),
    "capped": ("Gemma3ForCausalLM", {**TEXT, "final_logit_softcapping": 3.0}),
    "gemma3": (
        "Gemma3ForConditionalGeneration",
        {"text_config": TEXT, "vision_config": {**IMAGES, "num_hidden_layers": 1, "num_attention_heads": 1}},
    ),
    "qwen3_5": (
        "Qwen3_5ForConditionalGeneration",
        {"text_config": TEXT | LINEAR, "vision_config": {**IMAGES, "depth": 1, "num_heads": 1, "out_hidden_size": 32}},
    ),
}


@pytest.fixture
def base(tmp_path, family):
    name, settings = MODELS[family]
    kind, folder = getattr(transformers, name), tmp_path / "base"
    torch.manual_seed(0)
    kind(kind.config_class(**settings)).bfloat16().save_pretrained(folder)
    build_character_tokenizer().save_pretrained(folder)
    return folder


def saved_from(base, **options):
    model, policy = load_policy(base, torch.float32), base.with_name("policy")
    with torch.no_grad():
        model.get_input_embeddings().weight.add_(1e-4)  # too little for bfloat16
    model.save_pretrained(policy, **options) if options else save_model(model, policy)
    copy_base_model_files(base, policy)
    return model, policy


@pytest.mark.parametrize("family", MODELS)
def test_log_probabilities_and_their_gradient_are_those_of_the_model(base):
    model, ids = load_policy(base, torch.float32), torch.tensor([[5, 6, 7, 8, 9]])
    rollout = Rollout(Problem("p", "", "", "set", "level"), 0, (5, 6), (7, 8, 9), "", "length")
    found, _ = padded_scores(model, collate_for_model(model, [rollout], model.device), chunk_tokens=2)
    expected = model(ids).logits[:, 1:-1].log_softmax(-1).gather(-1, ids[:, 2:, None])[..., 0]
    torch.testing.assert_close(found, expected, rtol=1e-4, atol=1e-4)
    gradients = [torch.autograd.grad(it.sum(), model.get_output_embeddings().weight) for it in (found, expected)]
    torch.testing.assert_close(*gradients, rtol=1e-3, atol=1e-3)


@pytest.mark.parametrize("family", ["granite"])
def test_an_unknown_function_of_the_logits_is_rejected(base, monkeypatch):
    forward = transformers.GraniteForCausalLM.forward

    def squared(model, **inputs):
        output = forward(model, **inputs)
        output.logits = output.logits**2
        return output

    monkeypatch.setattr(transformers.GraniteForCausalLM, "forward", squared)
    with pytest.raises(ConfigError, match="logits"):
        load_policy(base, torch.float32)


@pytest.mark.parametrize("family", ["gemma3", "qwen3_5"])
@pytest.mark.parametrize("options", [{}, {"max_shard_size": "40KB"}])
def test_a_saved_model_has_all_parts_of_its_base_and_the_new_weights(base, options):
    model, policy = saved_from(base, **options)
    tensors = {name for file in policy.glob("*.safetensors") for name in load_file(file)}
    assert tensors == load_file(base / "model.safetensors").keys()
    loaded, report = transformers.AutoModelForImageTextToText.from_pretrained(policy, output_loading_info=True)
    assert not any(report.values())
    assert torch.equal(loaded.get_input_embeddings().weight, model.get_input_embeddings().weight)


@pytest.mark.parametrize("family", ["qwen2"])
@pytest.mark.parametrize("dtype", ["bfloat16", "float32"])
def test_a_configuration_of_transformers_4_is_kept_with_the_type_of_the_weights(base, dtype):
    former = json.loads((base / "config.json").read_text())
    del former["rope_parameters"], former["dtype"]
    former |= {"rope_theta": 1e6, "torch_dtype": dtype, "note": "mine"}
    (base / "config.json").write_text(json.dumps(former))
    (base / "LICENSE").write_text("terms")
    _, policy = saved_from(base)
    assert json.loads((policy / "config.json").read_text()) == former | {"torch_dtype": "float32"}
    assert ((policy / "config.json").read_text() == json.dumps(former)) == (dtype == "float32")
    assert (policy / "LICENSE").read_text() == "terms"


@pytest.mark.parametrize("family", ["qwen2"])
def test_a_configuration_of_transformers_5_gets_the_key_that_4_reads(base):
    model, policy = saved_from(base)
    assert json.loads((policy / "config.json").read_text())["rope_theta"] == 1e6
    assert load_policy(policy, torch.float32).config.rope_parameters == model.config.rope_parameters
