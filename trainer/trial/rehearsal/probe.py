"""Records what the trial's engine computes for a `ProbeBatch`. `float32_check` compares it in another process."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import torch
from torch import Tensor
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.optim.optimizer import register_optimizer_step_pre_hook
from transformers import PreTrainedModel

from minrl.config import TrialConfig
from minrl.config.choices import Attention, Baseline, Dtype
from minrl.core import keys
from minrl.core.rollout import Scores, Scoring
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.optimizers import BUILT_IN_OPTIMIZERS
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.attention import uses_packed_sequences, uses_prefix_tree
from minrl.trainer.models.build import load_policy_for_training
from minrl.trainer.models.lora import add_lora_adapters, load_checkpoint_state_dict, trainable_parameters
from minrl.trainer.models.prompt_sharing import count_group_tokens
from minrl.trainer.models.varlen_attention import VARLEN_ATTENTION
from minrl.trainer.trial.rehearsal.gradients import GradientSketch, sketch_gradient
from minrl.trainer.trial.rehearsal.probe_batch import GROUP_SIZE, ProbeBatch

if TYPE_CHECKING:
    from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine

type ProbedEngine = TorchEngine | DeepSpeedEngine

LOGIT_CHUNK_TOKENS = 40
ADAPTER_SIZE = 0.2  # the norm of an adapter's change, as a share of its weight's norm
MAX_CLIPPED_NORM = 100.0  # a larger optim.grad_clip is meant to switch clipping off


@dataclass(frozen=True)
class EngineProbeResult:
    """The engine's results.

    - saved_logprobs: of the batch's first group, under the weights that the trial has saved
    - adapter: with LoRA, the parameters with which `scores` and `gradient` were computed
    """

    batch: ProbeBatch
    saved_logprobs: Sequence[Tensor]
    adapter: Mapping[str, Tensor]
    scores: Scores
    gradient: GradientSketch


def probe_engine(engine: ProbedEngine, config: TrialConfig, batch: ProbeBatch) -> EngineProbeResult:
    """Records the engine's log-probabilities and gradient on `batch`.

    It changes the optimizer's moments, but no weights. `config.engine` must be the engine's own object.
    """
    saved_logprobs = engine.score(batch.rollouts[:GROUP_SIZE]).logprobs
    with use_large_adapter(engine, config) as adapter, _use_small_micro_batches(engine, config, batch):
        scores = engine.score(batch.rollouts)
        shifted = _shift_scores(scores, batch)
        has_critic = config.algorithm.baseline is Baseline.critic
        if isinstance(engine, TorchEngine) and (has_critic or config.optim.optimizer not in BUILT_IN_OPTIMIZERS):
            # An update would need the critic's returns, and a custom optimizer may move weights at a rate of zero.
            gradient = sketch_gradient(engine.gradient(batch.mini, shifted, batch.algorithm).items())
        else:
            # The second update gets twice the norm at which it is clipped. It also shows what the first left behind.
            if isinstance(engine, TorchEngine):
                metrics = engine.update(batch.mini, shifted, batch.algorithm, lr=0.0)
            else:  # this leaves a critic out
                metrics, _ = engine.probe_gradient(batch.mini, shifted, batch.algorithm)
            norm = metrics[keys.ACTOR_GRAD_NORM]
            batch = batch.scale_loss(2 * min(config.optim.grad_clip, MAX_CLIPPED_NORM) / (norm or 1.0))
            gradient = _capture_update_gradient(engine, batch, shifted, config.optim.grad_clip)
    return EngineProbeResult(batch, saved_logprobs, adapter, scores, gradient)


def recompute_gradient_in_float32(
    probe: EngineProbeResult, folder: Path, config: TrialConfig, device: torch.device
) -> GradientSketch:
    """The gradient of the trainer's own passes in float32, on one rank. Here rounding hides no small error of theirs.

    folder: the saved policy, or with LoRA the base model.
    """
    attention = Attention.auto if config.engine.attention is Attention.flash else config.engine.attention
    settings = replace(config.engine, dtype=Dtype.float32, attention=attention, fused=False)
    policy = load_policy_for_training(folder, torch.float32, settings, device)
    if probe.adapter:
        add_lora_adapters(policy, config.model, seed=0)
        load_checkpoint_state_dict(policy, probe.adapter)
    policy.to(device).eval()
    batch, rollout = probe.batch, config.rollout
    settings.micro_batch_tokens = _choose_token_budget(policy, config, batch)
    settings.logit_chunk_tokens = LOGIT_CHUNK_TOKENS
    passes = MicroBatchRunner(settings, rollout.max_response_length, device, temperature=rollout.temperature)
    # With attention logits as large as Qwen's, a fused kernel's gradient is inexact even in float32.
    with sdpa_kernel(SDPBackend.MATH):
        _, scores = passes.score(policy, None, batch.rollouts, Scoring.policy)
        passes.forward_backward(policy, batch.mini, _shift_scores(scores, batch), batch.algorithm, Tensor.backward)
    return sketch_gradient((name, parameter.grad) for name, parameter in trainable_parameters(policy).items())


def _shift_scores(scores: Scores, batch: ProbeBatch) -> Scores:
    """The old policy's and the reference's log-probabilities, from the policy's own `scores`."""
    return replace(
        scores,
        logprobs=list(map(torch.sub, scores.logprobs, batch.log_ratios, strict=True)),
        ref_logprobs=list(map(torch.sub, scores.logprobs, batch.reference_log_ratios, strict=True)),
    )


def describe_attention(policy: PreTrainedModel) -> str:
    """The kernel and the layout of sequences with which the engine trains."""
    if uses_packed_sequences(policy):
        kernel = "varlen_attn" if policy.config._attn_implementation == VARLEN_ATTENTION else "flash-attn"
        return f"{kernel}, with packed sequences"
    if uses_prefix_tree(policy):
        return "sdpa, with shared prompts"
    return f"{policy.config._attn_implementation}, with padded sequences"


def _capture_update_gradient(engine: ProbedEngine, batch: ProbeBatch, scores: Scores, clip: float) -> GradientSketch:
    """The gradient that reaches the optimizer, divided by the factor with which it should have been clipped."""
    if isinstance(engine, TorchEngine):
        parameters = trainable_parameters(engine.policy)
        seen: list[GradientSketch] = []

        def record_gradient(*_: object) -> None:
            if not seen:  # Muon has two optimizers
                seen.append(sketch_gradient((name, parameter.grad) for name, parameter in parameters.items()))

        with register_optimizer_step_pre_hook(record_gradient):
            metrics = engine.update(batch.mini, scores, batch.algorithm, lr=0.0)
        clipped = seen[0] if seen else GradientSketch({}, 0.0)
    else:
        metrics, tensors = engine.probe_gradient(batch.mini, scores, batch.algorithm)
        clipped = sketch_gradient(tensors)
    norm = metrics[keys.ACTOR_GRAD_NORM]
    factor = max(1.0, (norm + 1e-6) / clip)  # torch and DeepSpeed both add this epsilon
    return GradientSketch({name: factor * sketch for name, sketch in clipped.sketches.items()}, norm)


@contextmanager
def use_large_adapter(engine: ProbedEngine, config: TrialConfig) -> Iterator[dict[str, Tensor]]:
    """Gives LoRA a random B within the block. After two steps, B is so small that errors in its terms would hide."""
    if not config.model.lora_rank:
        yield {}
        return
    original = engine.state()["policy"]
    norms = {name: weight.float().norm().item() for name, weight in engine.weights()}
    scaling = config.model.lora_alpha / config.model.lora_rank
    generator = torch.Generator().manual_seed(0)
    adapter = dict(original)
    for name, up in original.items():
        layer, is_up, suffix = name.partition(".lora_B.")
        if is_up:
            unit_change = scaling * len(up) ** 0.5 * original[f"{layer}.lora_A.{suffix}"].norm().item()
            deviation = ADAPTER_SIZE * norms[f"{layer}.weight"] / unit_change
            adapter[name] = deviation * torch.randn(up.shape, generator=generator)
    engine.set_trained_weights(adapter)
    yield adapter
    engine.set_trained_weights(original)  # not after an error, when ranks take no more commands


@contextmanager
def _use_small_micro_batches(engine: ProbedEngine, config: TrialConfig, batch: ProbeBatch) -> Iterator[None]:
    """Within the block, each rank takes several micro-batches, with several chunks of logits."""
    settings = config.engine

    def resize_passes(micro_batch_tokens: int, logit_chunk_tokens: int) -> None:
        if isinstance(engine, TorchEngine):  # it reads this object in each pass
            settings.micro_batch_tokens, settings.logit_chunk_tokens = micro_batch_tokens, logit_chunk_tokens
        else:
            engine.resize_passes(micro_batch_tokens, logit_chunk_tokens)

    original = settings.micro_batch_tokens, settings.logit_chunk_tokens
    resize_passes(_choose_token_budget(engine.policy, config, batch), LOGIT_CHUNK_TOKENS)
    yield
    resize_passes(*original)


def _choose_token_budget(policy: PreTrainedModel, config: TrialConfig, batch: ProbeBatch) -> int:
    """At most half of a rank's tokens. If possible, one rank gets a pass that only keeps it in step with the others."""
    rollouts, ranks = batch.rollouts, config.engine.ranks
    groups = [range(start, start + GROUP_SIZE) for start in range(0, len(rollouts), GROUP_SIZE)]
    half = sum(count_group_tokens(rollouts, group) for group in groups) // (2 * ranks)
    for budget in range(half, 3 * half // 4, -1):
        settings = replace(config.engine, micro_batch_tokens=budget)
        for rank in range(ranks):
            passes = MicroBatchRunner(settings, config.rollout.max_response_length, torch.device("cpu"), rank, ranks)
            if not passes.local_micro_batches(policy, batch.mini, batch.algorithm)[-1].counts:
                return budget
    return half
