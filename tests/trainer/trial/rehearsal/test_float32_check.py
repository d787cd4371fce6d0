"""The comparison with plain float32 passes sound engines, and rejects wrong gradients and weights in bfloat16."""

import random
from contextlib import closing
from dataclasses import replace

import pytest
import torch

from minrl.config import ModelConfig
from minrl.config.compose import compose
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.engines import forward_backward
from minrl.trainer.models import lora, tree_attention
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.trial.build import _build_torch_engine
from minrl.trainer.trial.rehearsal.float32_check import compare_with_float32
from minrl.trainer.trial.rehearsal.gradients import compare_gradients, sketch_gradient
from minrl.trainer.trial.rehearsal.job import RehearsalError
from minrl.trainer.trial.rehearsal.probe import probe_engine
from minrl.trainer.trial.rehearsal.probe_batch import build_probe_batch
from minrl.trainer.trial.rehearsal.saved_weights import check_saved_weights, checksum_engine_weights

LORA = "model.lora_rank=4"
TOKENS = tuple(random.Random(0).choices(range(2, 90), k=200))
SAMPLED = [Rollout(Problem("p", "", "", "set", "level"), 0, TOKENS[:20], TOKENS[20:], "", "length")]


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    folder = tmp_path_factory.mktemp("base")
    shape = ModelConfig(hidden_size=64, intermediate_size=192, num_layers=2, num_heads=2)
    build_model(shape, build_character_tokenizer(), seed=1).save_pretrained(folder)
    return folder


def build_engine(base, settings=""):
    config = compose(["algorithm=grpo", "engine.dtype=bfloat16", *settings.split()])
    return _build_torch_engine(config, base, torch.device("cpu")), config


def compare(engine, config, base, folder):
    engine.save_policy(folder)
    probe = probe_engine(engine, config, build_probe_batch(SAMPLED, 1, config))
    check_saved_weights(checksum_engine_weights(engine, config), folder, base)  # so the probe has changed none
    return compare_with_float32(probe, folder, base, config)


@pytest.mark.parametrize(
    "settings",
    [
        "",
        f"{LORA} engine.gradient_checkpointing=true",
        "algorithm=ppo",
        "engine.dtype=float32 algorithm=raft_sum optim.grad_clip=1e9",
        "engine.dtype=float32 algorithm=dr_grpo algorithm.denominator=all",
        f"engine.dtype=float32 {LORA} algorithm=dapo algorithm.entropy_coeff=0.01 rollout.temperature=0.7",
    ],
)
def test_a_sound_engine_passes(base, tmp_path, settings):
    engine, config = build_engine(base, settings)
    before = replace(config.engine)
    comparison = compare(engine, config, base, tmp_path)
    comparison.check()
    assert not comparison.list_unchecked()
    assert config.engine == before


def test_the_limit_of_float32_follows_its_rounding_error(base, tmp_path):
    """Large biases give attention logits in the tens of thousands, as in Qwen's first layer."""
    model = load_policy(base, torch.float32)
    attention = model.model.layers[0].self_attn
    for layer in (attention.q_proj, attention.k_proj):
        layer.bias.data[15::32] = 370  # at the lowest rotary frequency
    model.save_pretrained(tmp_path / "sensitive")
    limits = []
    for folder in (base, tmp_path / "sensitive"):
        comparison = compare(*build_engine(folder, LORA), folder, tmp_path / "saved" / folder.name)
        comparison.check()
        limits.append(max(deviation.limit for deviation in comparison.deviations if "float32" in deviation.aspect))
    assert limits[0] < 0.0055 < limits[1]


def wrap(patch, owner, name, wrapper):
    original = getattr(owner, name)
    patch.setattr(owner, name, lambda *arguments, **options: wrapper(original, *arguments, **options))


def detach_queries(engine, patch):
    wrap(
        patch,
        tree_attention,
        "scaled_dot_product_attention",
        lambda attend, q, *rest, **by: attend(q.detach(), *rest, **by),
    )


def shrink_queries_by_less_than_rounding(engine, patch):
    def attend_with_error(attend, queries, *others, **options):
        if queries.requires_grad:
            queries.register_hook(lambda gradient: 0.99 * gradient)
        return attend(queries, *others, **options)

    wrap(patch, tree_attention, "scaled_dot_product_attention", attend_with_error)


def shrink_one_matrix(engine, patch):
    engine.policy.model.layers[1].self_attn.k_proj.weight.register_hook(lambda gradient: 0.85 * gradient)


def transpose_one_matrix(engine, patch):
    engine.policy.model.layers[0].self_attn.o_proj.weight.register_hook(lambda gradient: gradient.T)


def shrink_the_loss(engine, patch):
    wrap(
        patch,
        forward_backward,
        "loss_aggregation_weights",
        lambda weigh, *arguments: [0.93 * it for it in weigh(*arguments)],
    )


def keep_only_the_last_micro_batch(engine, patch):
    wrap(
        patch,
        forward_backward.MicroBatchRunner,
        "_micro_batch_loss",
        lambda loss, *arguments: engine.policy.zero_grad() or loss(*arguments),
    )


def keep_the_previous_gradient(engine, patch):
    patch.setattr(engine.policy, "zero_grad", lambda set_to_none: None)


def skip_clipping(engine, patch):
    wrap(patch, torch.nn.utils, "clip_grad_norm_", lambda clip, parameters, limit: clip(parameters, 1e9))


def detach_the_kl(engine, patch):
    patch.setattr(
        "minrl.trainer.algorithm.loss.estimate_token_kl",
        lambda *arguments: forward_backward.estimate_token_kl(*arguments).detach(),
    )


def skip_the_adapter_in_the_gradient_of_inputs(engine, patch):
    def backward(original, context, gradient):
        _, *others = original(context, gradient)
        return gradient @ context.layer.base_layer.weight, *others

    wrap(patch, lora._LoraLinearFunction, "backward", backward)


FAULTS = [
    (detach_queries, "", "q_proj"),
    (shrink_one_matrix, "", "layers.1.self_attn.k_proj"),
    (transpose_one_matrix, "", "o_proj"),
    (shrink_the_loss, "", ""),
    (shrink_queries_by_less_than_rounding, "", "q_proj"),
    (keep_only_the_last_micro_batch, "", ""),
    (keep_the_previous_gradient, "", ""),
    (skip_clipping, "", "all"),
    (detach_the_kl, "", ""),
    (skip_the_adapter_in_the_gradient_of_inputs, LORA, "lora"),
]


@pytest.mark.long
@pytest.mark.parametrize(("plant", "settings", "where"), FAULTS)
def test_a_wrong_gradient_is_rejected(base, tmp_path, monkeypatch, plant, settings, where):
    engine, config = build_engine(base, settings)
    plant(engine, monkeypatch)
    comparison = compare(engine, config, base, tmp_path)
    assert comparison.logprob_difference < comparison.logprob_limit
    assert where in comparison.worst.parameters
    with pytest.raises(RehearsalError):
        comparison.check()


@pytest.mark.deepspeed
@pytest.mark.parametrize(
    ("stage", "settings"),
    [
        (2, "engine.dtype=bfloat16"),
        (3, f"engine.dtype=bfloat16 {LORA}"),
        pytest.param(0, "", marks=pytest.mark.release),
        pytest.param(1, "engine.dtype=bfloat16", marks=pytest.mark.release),
    ],
)
def test_two_ranks_pass_unless_one_loses_its_first_micro_batch(base, tmp_path, monkeypatch, stage, settings):
    pytest.importorskip("deepspeed")
    from tests.trainer.engines.test_deepspeed import deepspeed

    def without_the_first(share, *arguments):
        first, second, *others = share(*arguments)
        return [replace(first, counts=False), second, *others]

    with closing(deepspeed(base, stage, 2, "engine.micro_batch_tokens=4096", *settings.split())) as engine:
        compare(engine, engine._config, base, tmp_path).check()
        wrap(monkeypatch, engine._shard._passes, "local_micro_batches", without_the_first)
        assert compare(engine, engine._config, base, tmp_path).worst.share_of_limit > 1


@pytest.mark.parametrize("settings", ["", LORA, f"{LORA} model.lora_merge=false"])
def test_saved_weights_that_lack_a_tiny_update_are_rejected(base, tmp_path, settings):
    engine, config = build_engine(base, settings)
    engine.save_policy(tmp_path, config.model.lora_merge)
    check_saved_weights(checksum_engine_weights(engine, config), tmp_path, base)
    list(lora.trainable_parameters(engine.policy).values())[-1].data.view(-1)[0] += 1e-6
    with pytest.raises(RehearsalError):
        check_saved_weights(checksum_engine_weights(engine, config), tmp_path, base)


def test_a_sketch_keeps_the_error_of_one_row_in_a_large_matrix():
    true = torch.zeros(5000, 64)
    true[::200] = 1.0
    wrong = true.clone()
    wrong[4001] = 1.0
    deviations = compare_gradients(sketch_gradient([("w", wrong)]), sketch_gradient([("w", true)]), [])
    assert max(deviation.error for deviation in deviations) == pytest.approx(0.2, rel=0.1)
