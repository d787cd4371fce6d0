"""Estimates a trial's memory from sizes alone, before anything runs.

The estimate is for the fullest GPU, which is that of rank 0, because it may sample alone. It includes:

- weights, gradients and optimizer state as the engine keeps them, and the reference
- what one micro-batch stores for the backward pass
- the logits of one chunk, and the gradient that it gives the head
- what autocast converts, and the sampler's cache
- on a CPU, what the process needs before it has a model

rollout.max_tokens_in_flight, engine.micro_batch_tokens and logit_chunk_tokens are upper limits, which a step with fewer
tokens does not reach.
"""

import math
from dataclasses import astuple, dataclass, replace

from minrl.config import ModelConfig, TrialConfig
from minrl.config.accelerators import Accelerator
from minrl.config.choices import Baseline, Dtype, EngineBackend, GeneratorBackend, Objective, Offload
from minrl.config.evaluation import weight_averaging_power
from minrl.config.sampling import longest_response_limit
from minrl.config.schema import uses_vllm_sleep
from minrl.config.trainings import find_trained_other
from minrl.trainer.models.attention_choice import AttentionKind, choose_attention, is_flash_attn_installed
from minrl.trainer.models.decoder_shape import DecoderShape, Precision, StoredBytes, estimate_stored_bytes
from minrl.trainer.models.prompt_lengths import peak_tokens_in_flight
from minrl.trainer.models.prompt_sharing import count_stored_tokens
from minrl.trainer.sampling.vllm_sizes import ModelBytes, SamplingLoad
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from minrl.trainer.trial.forecast.vllm_share import TrainerBytes, choose_vllm_share, estimate_vllm_needs

GIB = 2**30
RESERVED_GIB = 2.0  # of a GPU, for the driver and for fragmented memory
STATE_BYTES = 12.0  # of a checkpoint, per trained parameter: the float32 weight, and Adam's two moments
BUCKET_VALUES = 5e8  # ZeRO's default reduce_bucket_size
# Memory of Python, torch and everything else that a trial imports, alone or in a Ray worker. It is between the values
# with and without vLLM and DeepSpeed installed. DeepSpeed's own memory is extra.
PROCESS_GIB = 0.6
DEEPSPEED_GIB = 0.1
GPU_PROCESS_GIB = 4.0  # assumed host memory of a rank with CUDA's libraries and vLLM
LOGITS_BYTES = 6  # per logit: float32, reused for log-probability and gradient, and perhaps bfloat16 before


@dataclass(frozen=True, slots=True)
class MemoryEstimate:
    """Bytes on the fullest GPU (or of the process, on a CPU), and in the host's memory if DeepSpeed offloads.

    - others: the frozen models of `model.others`
    - copy: the sampler's own weights, if it has any. For vLLM on a GPU they are part of `sampler`.
    - casts: a bfloat16 copy of the weights, if the engine has float32 weights but computes in bfloat16.
    - scoring: what a forward pass over a micro-batch needs
    - sampler: its cache, and for `native` also the weights during sampling. For vLLM on a GPU, the whole share that
      it takes.
    - process: what the process needs before it has any model
    - checkpoint: the rank's copy of weights and moments in the host's memory, while it is written
    - average: the averaged weights, in the host's memory of all ranks together
    - backward: the gradients of the values inside one layer. They come after the logits are freed.
    - lent: whether updates can use the sampler's memory
    - kept: whether the gradients' memory stays reserved between updates. ZeRO-3 allocates it once, with a bucket to
      reduce them in. DeepSpeed's plain gradients stay until the next ones. The torch engine frees them.
    """

    weights: float
    optimizer: float
    reference: float
    copy: float
    gradients: float
    activations: float
    logits: float
    casts: float
    scoring: float
    sampler: float
    host: float
    process: float
    checkpoint: float
    average: float
    lent: bool
    kept: bool
    others: float = 0.0
    backward: float = 0.0

    @property
    def resident(self) -> float:
        """The permanent memory."""
        resident = self.process + self.weights + self.optimizer + self.reference + self.others + self.copy
        resident += self.gradients if self.kept else 0
        resident += self.checkpoint + self.average if self.process else 0  # on a GPU, they are not in the GPU's memory
        return resident

    @property
    def peak(self) -> float:
        """The permanent memory, plus the largest need of updates, scoring and sampling.

        If updates cannot use the sampler's memory (`lent`), that is added to their need.
        """
        updating = self.activations + max(self.logits, self.backward) + (0 if self.kept else self.gradients)
        working = self.casts + max(self.scoring, updating)
        return self.resident + (max(working, self.sampler) if self.lent else working + self.sampler)

    @property
    def needed(self) -> float:
        """The size that users see, and that must fit: the peak, on a GPU with its reserve."""
        return self.peak + (0.0 if self.process else RESERVED_GIB * GIB)


def estimate_host_bytes(memory: MemoryEstimate, parameters: int, ranks: int) -> float:
    """A rough peak of all ranks. On GPUs, each loads the model on the host, and later stages checkpoints there."""
    if memory.process:
        return ranks * memory.peak + memory.host
    training = ranks * memory.checkpoint + memory.average + memory.host
    return ranks * GPU_PROCESS_GIB * GIB + max(ranks * 4.0 * parameters, training)


@dataclass(frozen=True, slots=True)
class MicroBatchSize:
    """Upper limits of a micro-batch.

    - tokens: as its budget counts them, with padding and attention's copies
    - predicted: the tokens that have logits at once
    - copies: those of prompts in tree attention's rows
    """

    tokens: float
    predicted: float
    copies: float = 0.0


def largest_micro_batch(
    config: TrialConfig, shape: DecoderShape, problems: int, n: int, prompt_tokens: int
) -> MicroBatchSize:
    """The largest pass with n responses to each of `problems` prompts, split over the ranks.

    `prompt_tokens` is a maximum.
    """
    response = config.rollout.max_response_length
    rows = math.ceil(problems * n / config.engine.ranks)
    per_prompt = min(rows, n) if shares_prompts(config, shape) else 1
    weight = forecast_stored_bytes(config, shape).copy_weight
    group = count_stored_tokens(prompt_tokens + per_prompt * response, per_prompt * (prompt_tokens + response), weight)
    inseparable = 2 if config.algorithm.objective is Objective.dpo else 1  # responses, which may exceed the budget
    budget = max(config.engine.micro_batch_tokens, inseparable * (prompt_tokens + response))
    groups = math.ceil(rows / per_prompt)
    tokens = min(budget, groups * group)
    # A pass has the most prompts if their responses are short.
    prompts = min(groups * prompt_tokens, tokens / count_stored_tokens(1, per_prompt, weight))
    predicted = min(config.engine.logit_chunk_tokens, rows * response, tokens)
    return MicroBatchSize(tokens, predicted, (per_prompt - 1) * prompts)


def forecast_attention(config: TrialConfig, shape: DecoderShape) -> AttentionKind:
    """The attention that a trial will choose, if its GPU and its model can pack sequences."""
    runs_kernels = config.resources.gpus > 0 and computes_in_bfloat16(config)
    return choose_attention(
        config.engine.attention,
        runs_kernels,
        runs_kernels and is_flash_attn_installed(),
        lambda kind: kind is not AttentionKind.tree or shape.shares_prompts,
    )


def shares_prompts(config: TrialConfig, shape: DecoderShape) -> bool:
    """Whether a pass counts a prompt once for all its responses. DPO's pairs count it twice."""
    return forecast_attention(config, shape) is AttentionKind.tree and config.algorithm.objective is not Objective.dpo


def forecast_stored_bytes(config: TrialConfig, shape: DecoderShape) -> StoredBytes:
    is_tree = forecast_attention(config, shape) is AttentionKind.tree
    return estimate_stored_bytes(shape, config.engine, _forecast_precision(config), is_tree)


def _forecast_precision(config: TrialConfig) -> Precision:
    compute = 2 if computes_in_bfloat16(config) else 4
    # The torch engine keeps float32 weights, and casts them when needed.
    weights = compute if config.engine.backend is EngineBackend.deepspeed else 4
    return Precision(compute, weights, config.model.lora_rank)


def computes_in_bfloat16(config: TrialConfig) -> bool:
    """Whether the engine computes in bfloat16, assuming a GPU if the trial reserves one."""
    on_gpu = config.resources.gpus > 0
    return config.engine.dtype is Dtype.bfloat16 or (config.engine.dtype is Dtype.auto and on_gpu)


def count_trained_parameters(config: TrialConfig, shape: DecoderShape, parameters: int) -> int:
    """The parameters with an optimizer state: all, or only the adapters."""
    return _count_trained_models(config) * (shape.adapter_parameters(config.model.lora_rank) or parameters)


def averaged_weights_bytes(config: TrialConfig, shape: DecoderShape, parameters: int) -> float:
    """The size of the float32 average of the policy's trained parameters; 0 without one."""
    if weight_averaging_power(config.evaluation) is None:
        return 0.0
    return 4.0 * (shape.adapter_parameters(config.model.lora_rank) or parameters)


def _count_trained_models(config: TrialConfig) -> int:
    """2 with a critic (PPO), which has its own weights, gradients and optimizer. Policy and critic run in turns."""
    return 2 if config.algorithm.baseline is Baseline.critic else 1


def estimate_memory(
    config: TrialConfig,
    shape: DecoderShape,
    parameters: int,
    device: Accelerator | None,
    prompt_tokens: int,
    later_limit: int = 0,
) -> MemoryEstimate:
    """The memory for a model of this `shape` with so many parameters. vLLM takes a share of `device` if that is known.

    prompt_tokens: the length of the longest prompt. later_limit: as in `SamplingLoad.of_trial`.
    """
    memory = _estimate_with_own_cache(config, shape, parameters, prompt_tokens)
    if not config.rollout.traits.reserves_memory or device is None:
        return memory
    trainer, gpu_bytes = replace(memory, copy=0.0, sampler=0.0), device.memory_gib * GIB
    load = SamplingLoad.of_trial(config, prompt_tokens, later_limit)
    needs = estimate_vllm_needs(config, forecast_vllm_model_bytes(config, shape), load, gpu_bytes)
    share = choose_vllm_share(
        config, needs, TrainerBytes(trainer.resident + RESERVED_GIB * GIB, trainer.needed), gpu_bytes
    )
    return replace(trainer, sampler=share.bytes, lent=share.sleeps)


def forecast_vllm_model_bytes(config: TrialConfig, shape: DecoderShape) -> ModelBytes:
    width = _forecast_precision(config).compute
    return ModelBytes.from_sizes(shape.parameters, shape.hidden_size, shape.vocab_size, shape.cache_bytes(1), width)


def _estimate_with_own_cache(
    config: TrialConfig, shape: DecoderShape, parameters: int, prompt_tokens: int
) -> MemoryEstimate:
    """The memory with a sampler that holds at most `rollout.max_tokens_in_flight`."""
    engine = config.engine
    bf16 = computes_in_bfloat16(config)
    sharded = engine.backend is EngineBackend.deepspeed
    precision = _forecast_precision(config)
    compute, width = precision.compute, precision.weights
    stage = engine.zero_stage if sharded else 0
    lora_rank = config.model.lora_rank
    has_whole_critic = sharded and config.algorithm.baseline is Baseline.critic  # on rank 0, as in the torch engine
    models = 1 if sharded else _count_trained_models(config)
    trained = models * (shape.adapter_parameters(lora_rank) or parameters)
    frozen = models * parameters if lora_rank else 0

    weights = (trained * width + frozen * (2 if bf16 else 4)) / (engine.ranks if stage == 3 else 1)
    gradients = trained * 4 / (engine.ranks if stage >= 2 else 1)  # summed in float32 over the micro-batches
    has_master_weights = width == 2 or stage >= 1  # ZeRO updates its own float32 weights, whatever the model's type
    # This includes the two moments.
    optimizer = trained * (12 if has_master_weights else 8) / (engine.ranks if stage >= 1 else 1)
    kept_gradients = sharded and stage in (0, 3)
    host = 0.0
    if engine.offload is not Offload.none:
        largest = 0 if lora_rank else max(shape.head_parameters, shape.hidden_size * shape.intermediate_size)
        host = _estimate_offloaded_bytes(config, trained, largest, width)
        optimizer = 0.0
        gradients = _estimate_gradient_sum_bytes(config, trained, width)
    if engine.offload is Offload.all:
        host += frozen * width
        weights = 0.0
    if stage == 3:
        gradients += min(trained, BUCKET_VALUES) * 4  # ranks add up their gradients in float32
    if has_whole_critic:
        weights += trained * 4 + frozen * (2 if bf16 else 4)
        gradients += trained * 4
        optimizer += trained * 8

    # For a moment, one layer has attention's copies twice more: as gradients, and in float32 before a cast.
    copy_bytes = 2 * shape.attention_bytes(compute)
    update, scored = _largest_micro_batches(config, shape, prompt_tokens)
    logit_bytes = shape.vocab_size * LOGITS_BYTES
    cast = 0 if lora_rank or (sharded and not has_whole_critic) else parameters
    process_gib = PROCESS_GIB + DEEPSPEED_GIB if sharded else PROCESS_GIB
    return MemoryEstimate(
        weights=weights,
        optimizer=optimizer,
        reference=0.0 if lora_rank else parameters * width,  # with adapters, the reference is the policy without them
        copy=parameters * compute if sampler_has_own_weights(config) else 0.0,
        gradients=gradients,
        activations=update.tokens * forecast_stored_bytes(config, shape).token,
        logits=update.predicted * logit_bytes + (0 if lora_rank else shape.head_parameters * width),
        casts=2.0 * cast if bf16 else 0.0,
        # In scoring, a layer's values are freed after the next layer.
        scoring=scored.tokens * shape.activation_bytes(precision)
        + max(scored.copies * copy_bytes, scored.predicted * logit_bytes),
        sampler=_sampler_bytes(config, shape, parameters, bf16, prompt_tokens),
        host=host,
        process=0.0 if config.resources.gpus else process_gib * GIB,
        checkpoint=STATE_BYTES * count_trained_parameters(config, shape, parameters) / engine.ranks,
        average=averaged_weights_bytes(config, shape, parameters),
        lent=uses_vllm_sleep(config) or not config.rollout.traits.reserves_memory,
        kept=kept_gradients,
        others=_count_frozen_model_params(config) * compute,
        backward=max(update.tokens * 2 * compute * shape.intermediate_size, update.copies * copy_bytes),
    )


def _count_frozen_model_params(config: TrialConfig) -> int:
    """The parameters of all `model.others`. A policy of the sweep counts as this one, unless it is known."""
    models = [ModelConfig(path) for path in config.model.other_paths.values()]
    for name in config.model.others.keys() - config.model.other_paths.keys():
        models.append((find_trained_other(config, name) or config).model)
    return sum(read_decoder_shape(model).parameters for model in models)


def _largest_micro_batches(
    config: TrialConfig, shape: DecoderShape, prompt_tokens: int
) -> tuple[MicroBatchSize, MicroBatchSize]:
    """The largest pass of an update, and the larger one of those that score a step or an evaluation."""
    rollout, evaluation = config.rollout, config.evaluation
    updates = config.trainer.updates_per_step
    if config.trainer.shuffle_responses:  # an update has some responses to nearly every prompt
        update = largest_micro_batch(
            config, shape, rollout.prompts_per_step, math.ceil(rollout.n / updates), prompt_tokens
        )
    else:
        update = largest_micro_batch(config, shape, rollout.prompts_per_step // updates, rollout.n, prompt_tokens)
    evaluated = min(evaluation.problems, evaluation.score_problems or evaluation.problems)
    step = largest_micro_batch(config, shape, rollout.prompts_per_step, rollout.n, prompt_tokens)
    as_evaluated = replace(config, rollout=replace(rollout, max_response_length=longest_response_limit(config)))
    held_out = largest_micro_batch(as_evaluated, shape, evaluated, evaluation.k, prompt_tokens)
    scored = MicroBatchSize(*map(max, astuple(step), astuple(held_out), strict=True))
    return update, scored


def _sampler_bytes(config: TrialConfig, shape: DecoderShape, parameters: int, bf16: bool, prompt_tokens: int) -> float:
    """The sampler's cache in bytes, in the type of its weights.

    The built-in sampler computes in the engine's type, and has a copy of the weights in it while it samples.
    """
    tokens = peak_tokens_in_flight(config, prompt_tokens)
    if config.rollout.backend is GeneratorBackend.native:
        width = 2 if bf16 else 4
        return tokens * shape.cache_bytes(width) + parameters * width
    return tokens * shape.cache_bytes(
        2 if bf16 and sampler_has_own_weights(config) and not config.model.lora_rank else 4
    )


def sampler_has_own_weights(config: TrialConfig) -> bool:
    """Whether the sampler has its own weights: with vLLM, and with an engine that may shard its weights."""
    return config.rollout.traits.reserves_memory or config.engine.backend is EngineBackend.deepspeed


# --- offloading -------------------------------------------------------------------------------------------------------
# What DeepSpeed allocates if it offloads the optimizer. `tests/trainer/engines/test_offloading.py` counts it.


def _estimate_offloaded_bytes(config: TrialConfig, trained: int, largest: int, weight_bytes: int) -> float:
    """The host's memory of all ranks, for `trained` parameters of `weight_bytes` each. Frozen weights are extra.

    largest: the values of the largest trained parameter.
    """
    engine = config.engine
    optimizer = 16 * trained  # in float32: weight, gradient, and two moments
    if engine.zero_stage < 3:
        # New weights pass through a copy, and each rank has a buffer for one gradient.
        transfers = weight_bytes * (trained + engine.ranks * largest)
        sums_on_host = engine.zero_stage == 2 and weight_bytes == 4
        return optimizer + transfers + (4 * trained if sums_on_host else 0)
    weights = weight_bytes * trained / engine.ranks if engine.offload is Offload.all else 0
    if weights and config.resources.gpus:  # DeepSpeed always pins these, and PyTorch rounds their size up
        weights = 2 ** math.ceil(math.log2(weights))
    return optimizer + 4 * trained + engine.ranks * weights  # ZeRO-3 sums micro-batches on the host


def _estimate_gradient_sum_bytes(config: TrialConfig, trained: int, weight_bytes: int) -> float:
    """What stays on each GPU in spite of offloading: ZeRO 1 and 2 sum micro-batches there, in float32."""
    whole = 4 * trained if config.engine.zero_stage == 1 else 0
    has_summed_shard = config.engine.zero_stage < 3 and weight_bytes == 2
    return whole + (4 * trained / config.engine.ranks if has_summed_shard else 0)
