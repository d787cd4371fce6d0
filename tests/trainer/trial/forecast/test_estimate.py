"""Estimates against what is built and measured at toy scale, and for every shipped scale without its weights."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import EngineConfig, ModelConfig, OptimConfig, TrialConfig
from minrl.config.accelerators import ACCELERATORS
from minrl.config.choices import Architecture, Attention
from minrl.config.compose import compose
from minrl.config.preset_files import list_presets
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.attention import configure_attention
from minrl.trainer.models.build import build_character_tokenizer, build_hf_config, build_model
from minrl.trainer.models.collate import TokenBatch, collate_prefix_tree, collate_rollouts
from minrl.trainer.models.decoder_shape import Precision
from minrl.trainer.models.loading import build_meta_model, load_hf_config
from minrl.trainer.models.logprobs import response_hidden_states
from minrl.trainer.trial.forecast.compute_time import count_update_passes
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.fitting import with_settings
from minrl.trainer.trial.forecast.memory import (
    BUCKET_VALUES,
    GIB,
    LOGITS_BYTES,
    PROCESS_GIB,
    RESERVED_GIB,
    MicroBatchSize,
    largest_micro_batch,
)
from minrl.trainer.trial.forecast.shapes import (
    TOY_VOCAB_SIZE,
    find_shipped_config_file,
    read_decoder_shape,
)
from minrl.trainer.trial.forecast.transfers import count_transferred_bytes
from tests.model_configs import QWEN3_1_7B, write_model_config

CPU = torch.device("cpu")
NO_TREE = Attention.flash  # packed sequences store as much as rows without padding
BFLOAT16 = [False, pytest.param(True, marks=pytest.mark.long)]  # slow on a CPU
PARAMETERS = {  # of the checkpoints as published
    "qwen2_5_math_1_5b": 1_543_714_304,
    "qwen2_5_math_7b": 7_615_616_512,
    "llama_3_2_3b_instruct": 3_212_749_824,
    "smollm2_135m": 134_515_008,
}


def scale(name: str, *overrides: str) -> TrialConfig:
    return compose([f"scale={name}", *overrides])


@pytest.mark.parametrize("name", list_presets("model"))
def test_the_parameters_are_those_of_the_model_that_is_built(name: str) -> None:
    model = compose([f"model={name}"]).model
    counted = read_decoder_shape(model).parameters
    file = model.path and find_shipped_config_file(model.path)
    built = build_meta_model(load_hf_config(file) if file else build_hf_config(model, TOY_VOCAB_SIZE))
    assert counted == sum(parameter.numel() for parameter in built.parameters())
    assert counted == PARAMETERS.get(name, counted)


def test_the_toy_vocabulary_is_the_tokenizer_s() -> None:
    assert len(build_character_tokenizer()) == TOY_VOCAB_SIZE


def test_a_shape_is_read_from_the_model_s_own_file(tmp_path: Path) -> None:
    shape = ModelConfig(architecture=Architecture.llama, hidden_size=48, num_heads=4, num_kv_heads=2, num_layers=2)
    build_model(shape, build_character_tokenizer(), 0).save_pretrained(tmp_path)
    assert read_decoder_shape(ModelConfig(path=str(tmp_path))) == read_decoder_shape(shape)
    (tmp_path / "config.json").write_text(json.dumps({"n_embd": 48}))
    with pytest.raises(ConfigError, match=r"config\.json does not give the shape of a decoder: 'num_attention_heads'"):
        read_decoder_shape(ModelConfig(path=str(tmp_path)))


def test_a_size_that_the_file_leaves_out_has_the_default_of_its_family(tmp_path: Path) -> None:
    file = write_model_config(tmp_path, num_hidden_layers=2) / "config.json"
    complete = read_decoder_shape(ModelConfig(str(tmp_path)))
    file.write_text(file.read_text().replace("max_position_embeddings", "other"))
    shape = read_decoder_shape(ModelConfig(str(tmp_path)))
    assert (shape.parameters, shape.max_positions) == (complete.parameters, 32768)


def batch_of(tokens: int) -> list[Rollout]:
    return [Rollout(Problem("p", "", "", "s", "d"), i, (1,) * 4, (2,) * 60, "", "stop") for i in range(tokens // 64)]


def test_weights_gradients_and_optimizer_take_the_bytes_that_are_estimated() -> None:
    config = compose([])
    policy, reference = (build_model(config.model, build_character_tokenizer(), seed) for seed in (0, 1))
    engine = TorchEngine(policy, reference, config.engine, OptimConfig(), 64, CPU)
    for parameter in policy.parameters():
        parameter.grad = torch.ones_like(parameter)
    engine._optimizers._all[0].step()
    moments = [value for state in engine._optimizers._all[0].state.values() for value in state.values() if value.dim()]

    def size(tensors: list[Tensor]) -> int:
        return sum(tensor.nbytes for tensor in tensors)

    memory = estimate_trial_resources(config).memory
    assert memory.weights == size(list(policy.parameters()))
    assert memory.reference == size(list(reference.parameters()))
    assert memory.gradients == size([p.grad for p in policy.parameters() if p.grad is not None])
    assert memory.optimizer == pytest.approx(size(moments), rel=0.01)


def kept_bytes(model: PreTrainedModel, batch: TokenBatch, bfloat16: bool) -> int:
    """What a forward pass keeps for the backward one, without the weights."""
    found: dict[int, Tensor] = {}
    weights = {parameter.untyped_storage().data_ptr() for parameter in model.parameters()}

    def keep(tensor: Tensor) -> Tensor:
        found[tensor.untyped_storage().data_ptr()] = tensor  # held, so that no other takes its place
        return tensor

    with (
        torch.autograd.graph.saved_tensors_hooks(keep, lambda tensor: tensor),
        torch.autocast("cpu", torch.bfloat16, enabled=bfloat16),
    ):
        response_hidden_states(model, batch)
    return sum(t.untyped_storage().nbytes() for place, t in found.items() if place not in weights)


@pytest.mark.parametrize("kv_heads", [2, 4])
@pytest.mark.parametrize("bfloat16", BFLOAT16)
def test_activations_of_shared_prompts_take_the_bytes_that_are_estimated(bfloat16: bool, kv_heads: int) -> None:
    shape = ModelConfig(hidden_size=64, intermediate_size=256, num_layers=6, num_kv_heads=kv_heads)
    model = build_model(shape, build_character_tokenizer(), 0).eval()
    configure_attention(model, EngineConfig(), CPU)

    def kept(problems: int) -> int:
        rows = [
            replace(each, prompt_ids=(problem,) * 60, response_ids=(number,) * 16)
            for problem in range(problems)
            for number, each in enumerate(batch_of(256))
        ]
        return kept_bytes(model, collate_prefix_tree(rows, CPU), bfloat16)

    dtype = "bfloat16" if bfloat16 else "float32"
    settings = ["rollout.max_response_length=16", "rollout.prompts_per_step=8", "trainer.updates_per_step=1"]
    config = replace(compose([f"engine.dtype={dtype}", *settings]), model=shape)
    expected = estimate_trial_resources(config, longest_prompt=60).memory.activations  # of 8 * 124 tokens
    assert kept(16) - kept(8) == pytest.approx(expected, rel=0.05)


@pytest.mark.parametrize("kv_heads", [2, 4])
@pytest.mark.parametrize("recompute", [False, True])
@pytest.mark.parametrize("bfloat16", BFLOAT16)
def test_activations_take_the_bytes_that_are_estimated(bfloat16: bool, recompute: bool, kv_heads: int) -> None:
    """The difference between two batches leaves out what does not grow with them, such as casts of the weights."""
    from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing

    shape = ModelConfig(hidden_size=64, intermediate_size=256, num_layers=6, num_kv_heads=kv_heads)
    model = build_model(shape, build_character_tokenizer(), 0).eval()
    if recompute:
        enable_gradient_checkpointing(model)

    def kept(tokens: int) -> int:
        return kept_bytes(model, collate_rollouts(batch_of(tokens), CPU), bfloat16)

    engine = EngineConfig(micro_batch_tokens=1280, gradient_checkpointing=recompute)
    dtype = "bfloat16" if bfloat16 else "float32"
    config = replace(compose([f"engine.dtype={dtype}"]), model=shape)
    config = replace(config, engine=replace(engine, dtype=config.engine.dtype, attention=NO_TREE))
    expected = estimate_trial_resources(config, longest_prompt=4).memory.activations
    if recompute:  # what one layer needs while it is computed again is not among the kept
        expected -= 1280 * read_decoder_shape(shape).activation_bytes(Precision(2 if bfloat16 else 4, 4))
    assert kept(2560) - kept(1280) == pytest.approx(expected, rel=0.05)


@pytest.mark.parametrize("bfloat16", BFLOAT16)
def test_adapters_take_the_bytes_that_are_estimated(bfloat16: bool) -> None:
    pytest.importorskip("peft")
    from minrl.trainer.models.lora import add_lora_adapters, trainable_parameters

    shape = ModelConfig(hidden_size=64, intermediate_size=256, num_layers=6, num_kv_heads=2, lora_rank=8)
    dtype = torch.bfloat16 if bfloat16 else torch.float32
    model = build_model(shape, build_character_tokenizer(), 0).eval().to(dtype)
    frozen = sum(parameter.nbytes for parameter in model.parameters())
    add_lora_adapters(model, shape, 0)
    adapters = sum(parameter.numel() for parameter in trainable_parameters(model).values())

    config = replace(compose([f"engine.dtype={'bfloat16' if bfloat16 else 'float32'}"]), model=shape)
    config = replace(config, engine=replace(config.engine, micro_batch_tokens=1280, attention=NO_TREE))
    memory = estimate_trial_resources(config, longest_prompt=4).memory
    assert adapters == read_decoder_shape(shape).adapter_parameters(8)
    assert memory.weights == frozen + 4 * adapters
    assert (memory.gradients, memory.optimizer, memory.reference) == (4 * adapters, 8 * adapters, 0)
    kept = [kept_bytes(model, collate_rollouts(batch_of(tokens), CPU), bfloat16) for tokens in (1280, 2560)]
    assert kept[1] - kept[0] == pytest.approx(memory.activations, rel=0.05)


@pytest.mark.parametrize("name", list_presets("scale"))
def test_every_built_in_scale_fits_its_hardware(name: str) -> None:
    config = scale(name)
    found = estimate_trial_resources(config)
    assert found.warnings == ()
    assert config.scale == name
    assert (found.seconds is None) == (config.resources.gpus == 0)
    if config.resources.accelerator:
        room = ACCELERATORS[config.resources.accelerator].memory_gib - RESERVED_GIB
        assert 0.1 * room < found.memory.peak / GIB < room


def test_the_paper_s_scales_have_the_paper_s_numbers() -> None:
    for name in ("paper_qwen_1_5b", "paper_qwen_7b", "paper_llama_3b"):
        config = scale(name)
        assert (config.rollout.prompts_per_step, config.rollout.n) == (1024, 4)
        assert config.optim == OptimConfig(lr=1e-6, weight_decay=0.01, grad_clip=1.0)
        assert config.rollout.max_response_length == (4096 if name == "paper_llama_3b" else 3072)
    assert scale("paper_qwen_1_5b").trainer.updates_per_step == 4
    assert scale("paper_qwen_7b").evaluation.final_k == scale("paper_llama_3b").evaluation.final_k >= 16


@pytest.mark.parametrize(
    ("overrides", "says"),
    [
        (
            ["resources.accelerator=l4-24gb", "rollout.gpu_memory_utilization=0.6"],
            r"may not fit: a trial needs [\d.]+ GiB, and one l4-24gb has 22\.5 GiB\. It fits with ",
        ),
        (["rollout.sleep=false", "engine.zero_stage=0", "engine.dtype=float32"], r"fits with rollout\.sleep=true"),
        (["rollout.gpu_memory_utilization=0.03"], r"no room for vLLM's copy of the weights and one response"),
        (["rollout.max_response_length=4096"], r"leaves no room for a prompt in the model's 4096 positions"),
    ],
)
def test_trial_that_does_not_fit_gets_suggested_settings(overrides: list[str], says: str) -> None:
    found = estimate_trial_resources(scale("paper_qwen_1_5b", "engine.micro_batch_tokens=32768", *overrides))
    assert any(re.search(says, warning) for warning in found.warnings)


@pytest.mark.parametrize(("overrides", "casts"), [([], 0), (["engine.dtype=bfloat16"], 2), (["engine=deepspeed"], 0)])
def test_autocast_adds_a_copy_of_the_weights(overrides: list[str], casts: int) -> None:
    """In bfloat16; its own engine's weights DeepSpeed has in bfloat16 already."""
    found = estimate_trial_resources(compose(overrides))
    assert found.memory.casts == casts * found.parameters


def test_sharing_among_more_ranks_takes_memory_and_time_away() -> None:
    few, many = (
        estimate_trial_resources(scale("paper_qwen_7b", f"engine.ranks={ranks}", "engine.fit_to_gpu=false"))
        for ranks in (4, 8)
    )
    assert many.memory.weights == few.memory.weights / 2
    assert many.memory.optimizer == few.memory.optimizer / 2
    assert many.memory.reference == few.memory.reference
    assert few.seconds is not None
    assert many.seconds is not None
    assert many.seconds.update == few.seconds.update / 2
    assert few.seconds.sample / 2 <= many.seconds.sample < 0.7 * few.seconds.sample, "each rank samples its share"
    assert many.work == few.work
    few, many = (
        estimate_trial_resources(scale("small", "engine=deepspeed", f"engine.ranks={ranks}")) for ranks in (1, 2)
    )
    assert few.seconds is not None
    assert many.seconds is not None
    assert many.seconds.sample == few.seconds.sample, "without vLLM rank 0 samples alone"


def test_only_a_large_trial_needs_fast_links_and_a_fast_disk() -> None:
    config = scale("paper_qwen_7b")
    large = estimate_trial_resources(config)
    transferred = count_transferred_bytes(config, large.parameters, large.parameters, large.work)
    # Two gathers in bfloat16 and one sum in float32, of the seven eighths that the other ranks have.
    assert transferred / count_update_passes(config, large.work) == pytest.approx(
        7.62e9 * (2 + 2 + 4) * 7 / 8, rel=0.01
    )
    links, disk = large.requirements
    assert ("NVLink" in links, "trainer.checkpoint_every" in disk) == (True, True)
    rarely_saved = estimate_trial_resources(scale("paper_qwen_7b", "trainer.checkpoint_every=50"))
    assert rarely_saved.requirements == (links,)
    assert estimate_trial_resources(scale("paper_small")).requirements == ()


def test_offloading_moves_the_optimizer_to_the_host() -> None:
    stays, moved = (estimate_trial_resources(scale("paper_qwen_7b", f"engine.offload={o}")) for o in ("none", "all"))
    assert moved.memory.optimizer == moved.memory.weights == 0
    assert moved.memory.gradients == 4 * BUCKET_VALUES  # the bucket, in float32, stays on the GPU
    assert stays.memory.host == 0
    assert moved.memory.host == 20 * moved.parameters + 8 * 2**31  # a rank pins 1.9 GB of weights


def test_offloading_with_zero_2_keeps_the_sum_of_gradients_on_the_gpu() -> None:
    moved = estimate_trial_resources(scale("paper_qwen_7b", "engine.zero_stage=2", "engine.offload=optimizer"))
    assert moved.memory.gradients == 4 * moved.parameters / 8
    assert moved.memory.host == 18 * moved.parameters + 8 * 2 * 152_064 * 3584  # each rank can hold the head's gradient


def test_the_work_of_a_step_is_two_operations_a_weight_and_token() -> None:
    """6 * parameters * tokens for an update is the rule of thumb; short responses leave attention small."""
    settings = ("rollout.max_response_length=256", "rollout.score_problems=null", "engine.gradient_checkpointing=false")
    found = estimate_trial_resources(scale("paper_qwen_7b", *settings))
    body = found.parameters - 152064 * 3584  # an embedding is looked up, not multiplied by
    assert found.work.update_flops == pytest.approx(6 * body * found.work.tokens, rel=0.06)
    assert found.work.score_flops == pytest.approx(2 / 3 * found.work.update_flops)
    assert found.work.responses == 4096


def test_policy_scoring_is_skipped_if_sampler_logprobs_are_reused() -> None:
    """Native, in float32, in the policy's own weights; the one response in sixteen that is scored is left out."""
    for overrides, passes in (
        ([], 1),
        (["engine.dtype=bfloat16"], 2),
        (["rollout=transformers"], 2),
        (["engine=deepspeed"], 2),
    ):
        work = estimate_trial_resources(compose([*overrides, "rollout.score_problems=null"])).work
        assert work.score_flops == pytest.approx(passes / 3 * work.update_flops), overrides


def test_small_step_does_not_reach_the_token_limits() -> None:
    """8 prompts of 16 tokens at most with 4 responses of 64: 2,176 tokens to score, and half of it an update."""
    config = compose(
        [
            "rollout.prompts_per_step=8",
            "rollout.max_response_length=64",
            "trainer.updates_per_step=2",
            "evaluation.problems=2",
            "evaluation.final_k=null",
            "engine.logit_chunk_tokens=1000",
            "rollout=transformers",
        ]
    )
    shape = read_decoder_shape(config.model)
    layer = shape.activation_bytes(Precision(4, 4)) + 4 * 64  # attention's result once more
    token, copy = 3 * layer + 8 * 64, 3 * 4 * 4 * 64  # a copy has queries, keys, values and that result
    group = 272 + 3 * 16 * copy / token

    def largest(problems: int, prompt: int = 16) -> tuple[float, float]:
        size = largest_micro_batch(config, shape, problems, 4, prompt)
        return size.tokens, size.predicted

    assert largest(8) == pytest.approx((8 * group, 1000))
    assert largest(1) == pytest.approx((group, 256))
    assert largest(100) == (4096, 1000), "engine.micro_batch_tokens"
    assert largest(8, prompt=5000) == (5064, 1000), "one response has a pass, whatever the bound"
    found = estimate_trial_resources(config, longest_prompt=16)
    assert found.memory.sampler == 8 * 4 * 80 * shape.cache_bytes(4)
    assert found.memory.logits == 1000 * shape.vocab_size * LOGITS_BYTES + 4 * shape.vocab_size * shape.hidden_size
    assert found.memory.activations == pytest.approx(4 * (272 * token + 3 * 16 * copy))
    allowed = estimate_trial_resources(config)
    assert (found.prompt_tokens, allowed.prompt_tokens) == (16, 256 - 64)
    assert found.memory.peak < allowed.memory.peak


def test_a_process_counts_on_a_cpu_and_so_does_a_generator_s_copy() -> None:
    plain, sharded = (
        estimate_trial_resources(compose([])),
        estimate_trial_resources(compose(["engine=deepspeed", "engine.zero_stage=1"])),
    )
    assert plain.memory.process == PROCESS_GIB * GIB
    assert plain.memory.copy == 0
    assert sharded.memory.copy == sharded.memory.weights
    assert sharded.memory.optimizer == 1.5 * plain.memory.optimizer, "ZeRO steps a copy of the weights of its own"
    assert sharded.memory.peak > plain.memory.peak + sharded.memory.copy
    assert estimate_trial_resources(scale("small")).memory.process == 0


def test_a_shared_prompt_counts_once_and_its_copies_in_part_on_every_device() -> None:
    """Prompts of 64 tokens with 4 responses of 16 are 4 * 80 tokens by themselves, and 128 with 3 * 64 copies."""
    config = compose(["rollout.prompts_per_step=8", "rollout.max_response_length=16", "engine.dtype=bfloat16"])
    shape = read_decoder_shape(config.model)
    shared = largest_micro_batch(config, shape, 8, 4, 64)
    assert shared.copies == 8 * 3 * 64
    assert 8 * 128 + shared.copies / 10 < shared.tokens < 8 * 128 + shared.copies / 5
    on_a_gpu = with_settings(config, {"resources.gpus": 1, "engine.attention": Attention.sdpa})
    assert largest_micro_batch(on_a_gpu, shape, 8, 4, 64) == shared
    packed = with_settings(on_a_gpu, {"engine.attention": Attention.flash})
    other_family = replace(shape, shares_prompts=False)
    unshared = MicroBatchSize(8 * 320, 512, copies=0)
    assert (
        largest_micro_batch(packed, shape, 8, 4, 64) == largest_micro_batch(config, other_family, 8, 4, 64) == unshared
    )


def test_a_shuffled_update_has_the_prompts_of_the_whole_step() -> None:
    """Four updates of 2 prompts with 4 responses each, or of 8 prompts with one response each."""
    sizes = ["rollout.prompts_per_step=8", "rollout.max_response_length=16", "rollout.n=4"]
    grouped, shuffled = (
        estimate_trial_resources(
            compose([*sizes, f"trainer.shuffle_responses={value}"]), longest_prompt=64
        ).memory.activations
        for value in ("false", "true")
    )
    assert shuffled / grouped == pytest.approx(8 * 80 / (2 * 128), rel=0.2)


def test_documented_commands_fit_the_gpu_that_they_name(tmp_path: Path) -> None:
    """A command that names no GPU in a comment above it must fit in 24 GB."""
    shapes = {  # add one for each new model in the pages
        "Qwen/Qwen2.5-1.5B-Instruct": "model=qwen2_5_math_1_5b",
        "Qwen/Qwen2.5-7B-Instruct": "model=qwen2_5_math_7b",
        "Qwen/Qwen3-1.7B": f"model.path={write_model_config(tmp_path, **QWEN3_1_7B)}",
    }
    gpus = {"": "l4-24gb", "40": "a100-40gb", "80": "a100-80gb"}
    root = Path(__file__).parents[4]
    pages = "".join(page.read_text() for page in (root / "README.md", *(root / "docs").rglob("*.md")))
    pages = pages.replace("\\\n", " ")  # joins continued lines
    commands = re.findall(r"(?:GPU with (\d+) GB.*\n)?minrl train (scale=one_gpu .*)model\.path=(\S+/\S+)(.*)", pages)
    assert commands
    for size, before, model, after in commands:
        config = compose(f"{before} {after} {shapes[model]} resources.accelerator={gpus[size]}".split())
        assert estimate_trial_resources(config).warnings == (), model


@pytest.mark.parametrize("ranks", [2, 8])
def test_deepspeed_does_not_shard_the_critic(ranks: int) -> None:
    grpo, ppo = (
        estimate_trial_resources(scale("paper_qwen_7b", f"engine.ranks={ranks}", f"algorithm={name}")).memory
        for name in ("grpo", "ppo")
    )
    added = [getattr(ppo, part) - getattr(grpo, part) for part in ("weights", "gradients", "optimizer")]
    assert added == pytest.approx([size * PARAMETERS["qwen2_5_math_7b"] for size in (4, 4, 8)])
