"""Every family goes in and comes out with the same tensors, and files that do not match their model are rejected."""

import json
import shutil
import warnings
from contextlib import closing
from functools import cache

import pytest
import torch
from safetensors.torch import load_file, save_file

from minrl.config import RolloutConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.extras.explain.source import _load_policy_weights
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.adapter_names import find_training_adapter
from minrl.trainer.models.attention_choice import AttentionKind
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.generation_defaults import save_generation_defaults
from minrl.trainer.models.loading import inspect_model
from minrl.trainer.models.lora import load_checkpoint_state_dict, load_training_models, trainable_parameters
from minrl.trainer.models.lora_files import merge_saved_adapter
from minrl.trainer.models.model_check import check_pretrained_model
from minrl.trainer.models.packing_check import find_packing_obstacle, probe_packed_sequences
from minrl.trainer.models.saving import copy_base_model_files, save_model
from minrl.trainer.recording.checkpoint import TrialProgress, save_checkpoint
from minrl.trainer.sampling.build import build_saved_model_sampler
from minrl.trainer.trial.build import _build_torch_engine
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from minrl.trainer.trial.preflight import check_vllm_supports_model
from tests.model_families import FAMILIES, load_as_user, load_declared_class, logprob_gap, update_once, write_family

CPU = torch.device("cpu")


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    return cache(lambda name: write_family(FAMILIES[name], tmp_path_factory.mktemp(name)))


@pytest.fixture
def base(written, name, tmp_path):
    return shutil.copytree(written(name), tmp_path / "base")


def configure(base, *settings):
    return compose([f"model.path={base}", *settings])


def build_engine(base, *settings):
    config = configure(base, "engine.gradient_checkpointing=true", *settings)
    return TorchEngine(*load_training_models(base, torch.float32, config, CPU), config.engine, config.optim, 16, CPU)


def save(engine, base, folder_name="policy", merged=True):
    policy = base.with_name(folder_name)
    engine.save_policy(policy, merged)
    copy_base_model_files(base, policy)
    return policy


def change_tensors(folder, changes, file="model.safetensors"):
    tensors = load_file(folder / file) | changes
    kept = {name: tensor.clone() for name, tensor in tensors.items() if tensor is not None}
    save_file(kept, folder / file, {"format": "pt"})


def change_config(folder, **changes):
    (folder / "config.json").write_text(json.dumps(json.loads((folder / "config.json").read_text()) | changes))


@pytest.mark.parametrize("rank", [0, 4])
@pytest.mark.parametrize("name", FAMILIES)
def test_a_tiny_step_saves_the_base_model_and_a_large_one_the_trained_model(base, name, rank, record_property):
    family, engine = FAMILIES[name], build_engine(base, f"model.lora_rank={rank}")
    original = load_as_user(family, base)
    update_once(engine, lr=1e-10)
    gap = logprob_gap(original, load_as_user(family, save(engine, base, "unchanged")))
    record_property("gap", gap)
    assert gap < 1e-5
    before = {name: weight.clone() for name, weight in trainable_parameters(engine.policy).items()}
    update_once(engine, lr=1e-2)
    assert not [
        name for name, weight in trainable_parameters(engine.policy).items() if torch.equal(weight, before[name])
    ]
    policy = save(engine, base)
    reloaded = load_as_user(family, policy)
    assert logprob_gap(engine.policy, reloaded) < 1e-4 < 1e-2 < logprob_gap(original, reloaded)
    assert logprob_gap(engine.policy, load_declared_class(policy)) < 1e-4
    stored, saved = (load_file(folder / "model.safetensors") for folder in (base, policy))
    assert all(torch.equal(stored[name], saved[name]) for name in family.unused)
    if "quantization_config" not in family.config:
        assert saved.keys() == stored.keys()
    if rank:
        from peft import PeftModel

        with warnings.catch_warnings():
            warnings.filterwarnings("error", message=".*missing adapter keys")
            adapter = policy / "adapter"
            for model, folder in ((load_declared_class(base), adapter), (original, find_training_adapter(adapter))):
                assert logprob_gap(engine.policy, PeftModel.from_pretrained(model, folder)) < 1e-5
        merge_saved_adapter(later := save(engine, base, "merged_later", merged=False))
        torch.testing.assert_close(load_file(later / "model.safetensors"), saved, rtol=0, atol=0)


@pytest.mark.parametrize("name", ["qwen3_5"])
def test_peft_rejects_the_adapter_of_the_other_class_and_earlier_adapters_still_merge(base, name):
    from peft import PeftModel

    update_once(engine := build_engine(base, "model.lora_rank=4"), lr=1e-2)
    adapter = save(engine, base) / "adapter"
    text_only = load_as_user(FAMILIES[name], base)
    for model, folder in ((text_only, adapter), (load_declared_class(base), adapter / "text_only")):
        with pytest.raises(ValueError, match="not found"):
            PeftModel.from_pretrained(model, folder)
    engine.save_policy(earlier := base.with_name("earlier"), merged=False)
    assert "language_model" not in min(load_file(earlier / "adapter" / "adapter_model.safetensors"))
    merge_saved_adapter(earlier)
    assert logprob_gap(engine.policy, load_declared_class(earlier)) < 1e-4


@pytest.mark.parametrize("name", FAMILIES)
def test_generate_samples_and_stops_as_in_training_by_default(base):
    published = {"do_sample": True, "top_p": 0.8, "repetition_penalty": 1.1, "eos_token_id": 1, "max_new_tokens": 1}
    (base / "generation_config.json").write_text(json.dumps(published))
    save_generation_defaults(base, RolloutConfig(temperature=0.7, max_response_length=3), end_tokens=range(128))
    output = load_declared_class(base).generate(
        torch.tensor([[5, 6]]), return_dict_in_generate=True, output_scores=True, output_logits=True
    )
    [scores] = output.scores
    torch.testing.assert_close(scores, output.logits[0] / 0.7)


@pytest.mark.parametrize("name", FAMILIES)
def test_the_dry_run_names_untrained_tensors_and_counts_the_parameters(base, name):
    family, config = FAMILIES[name], configure(base, "model.lora_rank=4")
    notes = " ".join(check_pretrained_model(base, config))
    assert ("experts" in notes) == family.has_experts
    assert ("vision" in notes or "visual" in notes) == ("vision_config" in family.config)
    assert ("quantized" in notes) == ("quantization_config" in family.config)
    assert ("does not use" in notes) == bool(family.unused)
    shape, (policy, _) = read_decoder_shape(config.model), load_training_models(base, torch.float32, config, CPU)
    assert shape.adapter_parameters(4) == policy.num_parameters(only_trainable=True)
    assert shape.parameters + shape.adapter_parameters(4) == policy.num_parameters()
    check_vllm_supports_model(configure(base, "rollout=vllm"))


@pytest.mark.parametrize(
    ("name", "tensor_name", "tensor", "cause"),
    [
        ("qwen2_5", "lm_head.weight", None, "lm_head"),
        ("gemma4", "model.language_model.layers.0.layer_scalar", None, "layer_scalar"),
        ("llama3", "model.norm.weight", torch.ones(3), r"norm.weight.*\[3\]"),
        ("llama3", "model.layers.0.self_attn.q_proj.bias", torch.ones(64), "q_proj.bias"),
        ("llama3", "model.layers.2.input_layernorm.weight", torch.ones(64), r"layers\.2"),
        ("llama3", "model.layers.0.self_attn.q_proj.lora_A.weight", torch.ones(4, 64), "lora_A"),
        ("llama3", "model.layers.0.self_attn.q_proj.weight_scale", torch.ones(1), "weight_scale"),
        ("qwen3_moe", "model.layers.0.mlp.experts.3.up_proj.weight", None, "experts"),
    ],
)
def test_tensors_that_do_not_match_the_model_are_rejected(base, tensor_name, tensor, cause):
    change_tensors(base, {tensor_name: tensor})
    with pytest.raises(ConfigError, match=cause):
        inspect_model(base)
    with pytest.raises(ConfigError, match=cause):
        load_policy(base, torch.float32)


@pytest.mark.parametrize("name", ["qwen3", "qwen3_5"])
@pytest.mark.parametrize("is_pickled", [False, True])
def test_a_value_head_is_named_and_kept_but_an_old_copy_of_a_tied_head_is_not(base, name, is_pickled):
    [embedding] = [tensor for key, tensor in load_file(base / "model.safetensors").items() if "embed_tokens" in key]
    change_tensors(base, {"v_head.summary.weight": torch.ones(1, 64), "lm_head.weight": embedding})
    if is_pickled:
        torch.save(load_file(base / "model.safetensors"), base / "pytorch_model.bin")
        (base / "model.safetensors").unlink()
    assert "v_head" in " ".join(check_pretrained_model(base, configure(base)))
    update_once(engine := build_engine(base), lr=1e-2)
    policy = save(engine, base)
    assert "v_head.summary.weight" in load_file(policy / "model.safetensors")
    assert logprob_gap(engine.policy, load_policy(policy, torch.float32)) < 1e-5


@pytest.mark.parametrize("name", ["gemma3"])
@pytest.mark.parametrize(
    ("changes", "setting", "cause"),
    [
        ({"quantization_config": {"quant_method": "awq"}}, "seed=0", "awq"),
        ({"model_type": "t5"}, "seed=0", "t5"),
        ({"model_type": "gemma99"}, "seed=0", "gemma99"),
        ({"mm_tokens_per_image": "four"}, "seed=0", "mm_tokens_per_image"),
    ],
)
def test_what_cannot_train_is_rejected_from_the_configuration_alone(base, changes, setting, cause):
    (base / "model.safetensors").unlink()
    check_pretrained_model(base, configure(base))
    change_config(base, **changes)
    with pytest.raises(ConfigError, match=cause):
        check_pretrained_model(base, configure(base, setting))


@pytest.mark.parametrize("name", ["llama3"])
def test_the_command_rejects_a_truncated_file_before_it_writes(base, minrl, tmp_path):
    weights = base / "model.safetensors"
    weights.write_bytes(weights.read_bytes()[:-100])
    done = minrl("train", f"model.path={base}")
    assert (done.returncode, "model.safetensors" in done.stderr) == (2, True)
    assert not (tmp_path / "runs").exists()


@pytest.mark.parametrize("name", ["gemma4"])
def test_incomplete_weights_are_neither_saved_nor_merged(base):
    model = load_policy(base, torch.float32)
    with pytest.raises(RuntimeError, match="lacks"):
        save_model(model, base.with_name("without_buffers"), dict(model.named_parameters()))
    policy = save(build_engine(base, "model.lora_rank=4"), base, merged=False)
    file = "adapter/adapter_model.safetensors"
    change_tensors(policy, {min(load_file(policy / file)): None}, file)
    with pytest.raises(ConfigError, match="lora_A"):
        merge_saved_adapter(policy)


@pytest.mark.parametrize("name", ["gemma3"])
@pytest.mark.parametrize("setting", ["model.lora_rank=0", "model.lora_rank=4"])
def test_weights_of_a_trial_that_also_trained_the_vision_part_still_load(base, setting, monkeypatch, tmp_path):
    with monkeypatch.context() as release_0_5:
        for module in ("loading", "lora"):
            release_0_5.setattr(f"minrl.trainer.models.{module}.get_language_model", lambda model: model)
        earlier = build_engine(base, setting)
    update_once(earlier, lr=1e-2)
    save_checkpoint(tmp_path, TrialProgress(step=1), earlier.state())
    loaded = build_engine(base, setting).policy
    assert len(trainable_parameters(loaded)) < len(trainable_parameters(earlier.policy))
    assert logprob_gap(earlier.policy, loaded) > 0
    load_checkpoint_state_dict(loaded, _load_policy_weights(tmp_path / "step_1", base, loaded))
    assert logprob_gap(earlier.policy, loaded) == 0
    if setting == "model.lora_rank=4":
        merge_saved_adapter(policy := save(earlier, base, merged=False))
        assert logprob_gap(earlier.policy, load_policy(policy, torch.float32)) < 1e-5


@pytest.mark.parametrize("name", FAMILIES)
def test_only_families_that_keep_sequences_apart_are_packed(base, name):
    model = load_policy(base, torch.float32)
    for kind in (AttentionKind.varlen, AttentionKind.flash):
        # transformers does not allow flash-attn for Gemma 3, because it would ignore the mask of images.
        packs = FAMILIES[name].packs and (name, kind) != ("gemma3", AttentionKind.flash)
        for checked in (model, inspect_model(base).model):
            assert (find_packing_obstacle(checked, kind) is None) == packs
    assert logprob_gap(model, load_policy(base, torch.float32)) == 0


def test_the_measurement_finds_a_convolution(written):
    assert probe_packed_sequences(load_policy(written("lfm2"), torch.float32)).leaks


@pytest.mark.parametrize("rank", [0, 4])
@pytest.mark.parametrize("name", FAMILIES)
def test_each_family_trains_samples_and_has_a_critic_in_bfloat16_as_on_a_gpu(base, name, rank):
    settings = [f"model.lora_rank={rank}", "engine.dtype=bfloat16", "rollout.max_response_length=3"]
    config = configure(base, *settings, "rollout=transformers", "engine.gradient_checkpointing=true")
    engine = _build_torch_engine(config, base, CPU)
    update_once(engine, lr=1e-3)
    policy = save(engine, base)
    with closing(build_saved_model_sampler(config, str(policy), CPU, prompt_tokens=8)) as generator:
        [rollouts] = generator.sample([Problem("p", "1+1=", "2", "set", "level", chat=False)], 2, seed=0)
    exact = _build_torch_engine(configure(policy, "algorithm=ppo"), policy, CPU).score(rollouts)
    torch.testing.assert_close(engine.score(rollouts).logprobs, exact.logprobs, rtol=0, atol=0.1)
    assert len(exact.values) == 2


@pytest.mark.long
@pytest.mark.parametrize("name", ["qwen3_5", "qwen3_vl", "gemma4"])
def test_the_copy_in_mlflow_has_all_tensors_of_the_policy(base, tmp_path):
    from minrl.records.directory import TrialRecord
    from minrl.trainer.recording.mlflow_models import _save_mlflow_model

    policy = save(build_engine(base), base)
    _save_mlflow_model(TrialRecord(tmp_path), "m-1", str(tmp_path / "logged"), tmp_path / "policy")
    logged = load_file(tmp_path / "logged" / "model" / "model.safetensors")
    torch.testing.assert_close(logged, load_file(policy / "model.safetensors"), rtol=0, atol=0)


def test_lora_leaves_out_the_layer_of_mamba_that_peft_cannot_adapt(tmp_path):
    from transformers import NemotronHConfig, NemotronHForCausalLM

    base = write_family(FAMILIES["llama3"], tmp_path)
    sizes = {"vocab_size": 128, "hidden_size": 32, "intermediate_size": 32, "head_dim": 8, "ssm_state_size": 8}
    heads = {
        "num_attention_heads": 4,
        "num_key_value_heads": 2,
        "mamba_num_heads": 8,
        "mamba_head_dim": 8,
        "n_groups": 1,
    }
    layers = ["mamba", "attention", "mlp"]
    NemotronHForCausalLM(NemotronHConfig(**sizes, **heads, layers_block_type=layers)).save_pretrained(base)
    config = configure(base, "model.lora_rank=4")
    shape, (policy, _) = read_decoder_shape(config.model), load_training_models(base, torch.float32, config, CPU)
    adapted = {name.split(".lora_")[0].rpartition(".")[2] for name, _ in policy.named_parameters() if ".lora_" in name}
    assert {"in_proj", "q_proj", "up_proj"} <= adapted
    assert "out_proj" not in adapted
    assert shape.adapter_parameters(4) == policy.num_parameters(only_trainable=True)
