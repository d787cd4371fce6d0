"""Estimates a trial's operations and time before anything runs.

The time assumes that trainers reach the shares of a GPU's published figures below, and that nothing is rejected.
Lengths, and the share of groups with an advantage, come from `scenarios`. Not included are custom grading, transfers
between host and GPU (offload), and links that are slower than NVLink (`transfers`). A trial logs its actual
times under timing_s/*.
benchmarks/studies/work.md compares the estimates with published runs.
"""

import math
from dataclasses import dataclass
from itertools import pairwise

from minrl.config import TrialConfig, dynamic_sampling, every_rank_samples
from minrl.config.accelerators import Accelerator
from minrl.config.choices import GeneratorBackend, Rejected
from minrl.config.evaluation import (
    count_final_responses,
    count_greedy_responses,
    list_final_response_counts,
    weight_averaging_power,
)
from minrl.config.evaluation_steps import list_early_steps
from minrl.config.required_passes import (
    count_scored_responses,
    needs_old_logprobs,
    needs_reference_model,
    reads_all_references,
    skips_zero_variance_groups,
    uses_partial_scoring,
)
from minrl.config.sampling import problems_per_sampler_call
from minrl.trainer.models.decoder_shape import DecoderShape, Precision, count_recomputed_layers
from minrl.trainer.models.prompt_sharing import count_stored_tokens
from minrl.trainer.rewards.overlap import grades_in_background
from minrl.trainer.sampling.vllm_sizes import SamplingLoad, VllmLayout, divide_vllm_memory
from minrl.trainer.trial.forecast.memory import (
    MemoryEstimate,
    computes_in_bfloat16,
    forecast_stored_bytes,
    forecast_vllm_model_bytes,
    sampler_has_own_weights,
    shares_prompts,
)
from minrl.trainer.trial.forecast.scenarios import (
    ASSUMED_PASS_RATE,
    ForecastScenario,
    MeanTokenLengths,
    assumed_token_lengths,
)

# In training and scoring, matrix products reach this share of the published speed. In addition, each value that a layer
# keeps is moved this many times through memory, which matters more for small models. Together, an H100 reaches 0.38 of
# its published speed with a model of 7 B parameters, and 0.15 with one of 0.5 B, as in published runs.
MATMUL_EFFICIENCY = 0.8
MEMORY_TRAFFIC_FACTOR = 9.7
BANDWIDTH_EFFICIENCY = 0.6  # of the published memory bandwidth, in sampling
# vLLM's time per token for scheduling, and for sampling the token of each running response. From published runs.
ROUND_SECONDS, DRAW_SECONDS = 5e-3, 1e-5
LAUNCH_SECONDS = {  # per layer and token, for any number of responses: Python calls, or a recorded CUDA graph
    GeneratorBackend.transformers: 1e-3,
    GeneratorBackend.native: 4e-4,
    GeneratorBackend.vllm: 1e-4,
}
CHECK_SECONDS = 2e-3  # for an answer, with two processes: 0.2 ms for numbers, and 4 ms for the tests' notations
# The start of a trial's process: its imports, vLLM with compiled code, and reading the model.
PROCESS_START_SECONDS, VLLM_START_SECONDS, LOADED_PARAMETERS_PER_S = 20.0, 25.0, 2e8
VLLM_COMPILE_SECONDS = 60.0


@dataclass(frozen=True, slots=True)
class StepWork:
    """The work of one step: sampled responses, trained tokens with prompts, and floating-point operations by phase.

    stored_tokens: the trained tokens as the budgets of their passes count them
    """

    responses: int
    tokens: float
    stored_tokens: float
    sample_flops: float
    score_flops: float
    update_flops: float

    @property
    def flops(self) -> float:
        return self.sample_flops + self.score_flops + self.update_flops


@dataclass(frozen=True, slots=True)
class TimeEstimate:
    """The time of one training step by phase, of one evaluation, of the final one, and of the whole trial.

    score: or the answer checks that run meanwhile, if they take longer
    saving: what training waits for checkpoints and policies, in the whole trial
    base: the final evaluation of the base model. It is not part of `trial`, because trials share it
    start: from the start of the process until its models are loaded, if vLLM has compiled this model before
    """

    sample: float
    score: float
    update: float
    evaluation: float
    final: float
    saving: float
    trial: float
    base: float
    start: float = 0.0

    @property
    def step(self) -> float:
        return self.sample + self.score + self.update


def count_planned_evaluations(config: TrialConfig) -> int:
    """How many evaluations run during training: of the base, at regular and early steps, and after the last one."""
    return 1 + math.ceil(config.trainer.steps / config.evaluation.every) + len(list_early_steps(config))


def count_eval_problems(config: TrialConfig, heldout: int | None) -> tuple[int, int]:
    """The number of problems in an evaluation during training, and in the final one.

    `heldout` is the number of the task's held-out problems, if it is known.
    """
    eval_config = config.evaluation
    available = heldout or eval_config.problems
    final = min(eval_config.final_problems or available, available) if eval_config.final_k else 0
    return min(eval_config.problems, available), final


def count_final_policies(config: TrialConfig) -> int:
    """How many policies a trial saves and evaluates at its end: the last one, and perhaps the averaged one."""
    return 1 if weight_averaging_power(config.evaluation) is None else 2


def estimate_trial_flops(
    config: TrialConfig, shape: DecoderShape, lengths: MeanTokenLengths | None = None, heldout: int | None = None
) -> tuple[float, float]:
    """The operations of all training steps of a trial, and those of all its evaluations."""
    work, eval_config = estimate_step_work(config, shape, lengths), config.evaluation
    problems, final = count_eval_problems(config, heldout)
    scored = min(problems, eval_config.score_problems or problems)
    passes_per_eval = eval_config.k * (problems + scored * _count_eval_passes(config))
    final_responses = final * count_final_responses(eval_config)
    flops_per_response = work.sample_flops / work.responses
    return config.trainer.steps * work.flops, (
        count_planned_evaluations(config) * passes_per_eval + final_responses
    ) * flops_per_response


def sampler_batch_sizes(config: TrialConfig) -> list[int]:
    """The problems in each call of the sampler in a step. Only dynamic sampling has several calls."""
    batch = config.rollout.prompts_per_step
    if config.algorithm.rejected is not Rejected.resample:
        return [batch]
    if config.rollout.resample_ahead:  # the first call falls short in half of the steps; the forecast takes those
        first = batch + dynamic_sampling.num_extra_problems(batch, ASSUMED_PASS_RATE)
        shortfall = math.ceil(math.sqrt(first * ASSUMED_PASS_RATE * (1 - ASSUMED_PASS_RATE)))
        return [first, dynamic_sampling.num_problems_to_resample(shortfall, ASSUMED_PASS_RATE)]
    rounds = range((config.algorithm.resample_rounds or 0) + 1)
    calls = [round(batch * (1 - ASSUMED_PASS_RATE) ** number) for number in rounds]
    return [problems for problems in calls if problems]


def estimate_step_work(
    config: TrialConfig,
    shape: DecoderShape,
    lengths: MeanTokenLengths | None = None,
    mixed_share: float = ASSUMED_PASS_RATE,
) -> StepWork:
    """The work of one training step, in which `mixed_share` of the groups have different rewards."""
    lengths = lengths or assumed_token_lengths(config)
    prompt = lengths.prompt
    response = lengths.response
    count = config.rollout.prompts_per_step * config.rollout.n
    predicted, context = count * response, (prompt + response) / 2
    sampled = shape.forward_flops(count * (prompt + response), predicted, context)
    tokens = count * (prompt / _count_responses_per_prompt(config, shape, lengths) + response)
    forward = shape.forward_flops(tokens, predicted, context)
    trained = mixed_share if skips_zero_variance_groups(config.algorithm) else 1.0
    # In units of forward passes: gradients of inputs, those of trained weights (few with adapters), and recomputation.
    backward = 1 + count_recomputed_layers(config.engine, shape) / shape.num_layers
    if config.model.lora_rank == 0:
        backward += 1
    batches = sum(sampler_batch_sizes(config)) / config.rollout.prompts_per_step  # more than 1 with dynamic sampling
    scored, updated = _count_scoring_passes(config, trained), trained * (1 + backward)
    stored = count_stored_tokens(tokens, count * (prompt + response), forecast_stored_bytes(config, shape).copy_weight)
    return StepWork(
        round(batches * count),
        trained * tokens,
        trained * stored,
        batches * sampled,
        scored * forward,
        updated * forward,
    )


def _count_responses_per_prompt(config: TrialConfig, shape: DecoderShape, lengths: MeanTokenLengths) -> float:
    """The responses that share one copy of their prompt in a pass."""
    if not shares_prompts(config, shape):
        return 1.0
    in_update = config.rollout.n / (config.trainer.updates_per_step if config.trainer.shuffle_responses else 1)
    first = lengths.prompt + lengths.response
    further = count_stored_tokens(lengths.response, first, forecast_stored_bytes(config, shape).copy_weight)
    return max(1.0, min(in_update, 1 + (config.engine.micro_batch_tokens - first) / further))


def _count_eval_passes(config: TrialConfig) -> int:
    """The forward passes that score a response: the reference, and the policy unless the sampler's scores are used."""
    return 1 if _reuses_sampler_logprobs(config) else 2


def _count_scoring_passes(config: TrialConfig, trained: float) -> float:
    """The forward passes before a step's updates, in units of the whole batch. Its share `trained` has a gradient."""
    rollout, algorithm = config.rollout, config.algorithm
    responses = rollout.prompts_per_step * rollout.n
    measured = count_scored_responses(rollout.score_problems, rollout.prompts_per_step, responses) / responses
    if not uses_partial_scoring(config):
        replaced = 1 - ASSUMED_PASS_RATE if algorithm.rejected is Rejected.resample else 0.0
        reads_references = reads_all_references(algorithm) or needs_reference_model(algorithm)
        unread = 0.0 if reads_references else 1 - measured  # unless a step function reads them
        return (_count_eval_passes(config) - unread) * (1 + replaced)
    for_loss = 1.0 if needs_reference_model(algorithm) else 0.0
    if needs_old_logprobs(algorithm) and not _reuses_sampler_logprobs(config):
        for_loss += 1 - 1 / config.trainer.updates_per_step
    return measured * _count_eval_passes(config) + (1 - measured) * trained * for_loss


def _reuses_sampler_logprobs(config: TrialConfig) -> bool:
    """Whether the sampler's log-probabilities equal the engine's, which then scores only a few responses."""
    is_exact = not (sampler_has_own_weights(config) or computes_in_bfloat16(config))
    return config.rollout.backend is GeneratorBackend.native and is_exact


def estimate_times(
    config: TrialConfig,
    shape: DecoderShape,
    parameters: int,
    memory: MemoryEstimate,
    device: Accelerator,
    scenario: ForecastScenario,
    heldout: int | None = None,
) -> TimeEstimate:
    """The times of a trial, without `saving`. Ranks share all work, except for sampling if only rank 0 samples.

    `heldout` is the number of the task's held-out problems, for a final evaluation on all of them.
    """
    lengths = scenario.lengths
    work, eval_config = estimate_step_work(config, shape, lengths, scenario.mixed_share), config.evaluation
    speed = achieved_flops_per_second(device, shape) * config.engine.ranks
    samplers = config.engine.ranks if every_rank_samples(config) else 1

    def time_to_sample(responses: int) -> float:
        if not responses:
            return 0.0
        per_sampler = math.ceil(responses / samplers)
        calculated = _sampling_seconds(config, shape, parameters, memory, device, per_sampler, lengths)
        return scenario.sampling_slowdown * calculated

    check_seconds = CHECK_SECONDS if grades_in_background(config) else 0.0
    problems, final_problems = count_eval_problems(config, heldout)
    scored = min(problems, eval_config.score_problems or problems) * eval_config.k * _count_eval_passes(config)
    scoring = scored * work.sample_flops / work.responses / speed
    evaluation = time_to_sample(problems * eval_config.k) + max(scoring, problems * eval_config.k * check_seconds)

    def time_to_evaluate(k: int) -> float:
        batch_size = problems_per_sampler_call(config, k)
        final_batches = [min(batch_size, final_problems - start) for start in range(0, final_problems, batch_size)]
        # A batch is checked while the next one is sampled.
        return sum(
            max(time_to_sample(count * k), previous * k * check_seconds)
            for previous, count in pairwise([0, *final_batches, 0])
        )

    per_policy = [time_to_evaluate(k) for k in list_final_response_counts(eval_config)]
    greedy = count_greedy_responses(eval_config) * time_to_evaluate(1)
    final = sum(per_policy, 0.0) + greedy
    sample = sum(time_to_sample(count * config.rollout.n) for count in sampler_batch_sizes(config))
    # With a small model, a pass takes as long as Python needs to call its layers. A backward pass takes twice as long.
    launch_seconds = (
        count_update_passes(config, work) * shape.num_layers * LAUNCH_SECONDS[GeneratorBackend.transformers]
    )
    score = max(work.score_flops / speed, launch_seconds, work.responses * check_seconds)
    update = max(work.update_flops / speed, 3 * launch_seconds)
    trial = config.trainer.steps * (sample + score + update) + count_planned_evaluations(config) * evaluation + final
    start, base = estimate_start_seconds(config, parameters), max(per_policy, default=0.0) + greedy
    return TimeEstimate(sample, score, update, evaluation, final, 0.0, start + trial, base, start)


def estimate_start_seconds(config: TrialConfig, parameters: int) -> float:
    vllm = VLLM_START_SECONDS if config.rollout.backend is GeneratorBackend.vllm else 0.0
    return PROCESS_START_SECONDS + vllm + parameters / LOADED_PARAMETERS_PER_S


def count_update_passes(config: TrialConfig, work: StepWork) -> int:
    """The micro-batches of each rank in the updates of one step."""
    tokens = work.stored_tokens / config.trainer.updates_per_step / config.engine.ranks
    return config.trainer.updates_per_step * math.ceil(tokens / config.engine.micro_batch_tokens)


def achieved_flops_per_second(device: Accelerator, shape: DecoderShape) -> float:
    """Operations per second in training and scoring."""
    moved = (
        MEMORY_TRAFFIC_FACTOR * shape.num_layers * shape.activation_bytes(Precision(2, 2)) / (2 * shape.body_parameters)
    )
    return 1 / (1 / (MATMUL_EFFICIENCY * device.tflops * 1e12) + moved / (device.bandwidth * 1e12))


def _sampling_seconds(
    config: TrialConfig,
    shape: DecoderShape,
    parameters: int,
    memory: MemoryEstimate,
    device: Accelerator,
    responses: int,
    lengths: MeanTokenLengths,
) -> float:
    """The time for sampling. The slowest part of each token counts: reading weights and cache, computing, or launching.

    The longest response ends alone, so there are at least as many rounds as it may have tokens.
    """
    has_own_weights = sampler_has_own_weights(config) or config.rollout.backend is GeneratorBackend.native
    width = 2 if computes_in_bfloat16(config) and has_own_weights else 4
    context = lengths.prompt + lengths.response / 2
    by_vllm = config.rollout.backend is GeneratorBackend.vllm

    def decode_step_seconds(running: float) -> float:
        bytes_read = parameters * width + running * context * shape.cache_bytes(width)
        seconds = max(
            bytes_read / (device.bandwidth * 1e12 * BANDWIDTH_EFFICIENCY),
            running * shape.forward_flops(1, 1, context) / achieved_flops_per_second(device, shape),
            LAUNCH_SECONDS[config.rollout.backend] * shape.num_layers,
        )
        return seconds + (ROUND_SECONDS + running * DRAW_SECONDS if by_vllm else 0.0)

    limit: float = max_concurrent_responses(config, shape, memory, lengths.prompt)
    if by_vllm:  # its cache has only the tokens that responses really get
        limit *= (lengths.prompt + config.rollout.max_response_length) / (lengths.prompt + lengths.response)
        limit = min(limit, _divide_vllm_share(config, shape, memory, lengths.prompt).max_running)
    concurrent = max(1.0, min(responses, limit))
    rounds = responses * lengths.response / concurrent
    tail_rounds = max(0.0, config.rollout.max_response_length - rounds)
    prefill = shape.forward_flops(responses * lengths.prompt, 0, lengths.prompt / 2) / achieved_flops_per_second(
        device, shape
    )
    return rounds * decode_step_seconds(concurrent) + tail_rounds * decode_step_seconds(1) + prefill


def max_concurrent_responses(
    config: TrialConfig, shape: DecoderShape, memory: MemoryEstimate, prompt: float | None = None
) -> float:
    """The number of responses of maximum length that the sampler can hold at once."""
    prompt = assumed_token_lengths(config).prompt if prompt is None else prompt
    tokens: float = config.rollout.max_tokens_in_flight
    if config.rollout.backend is GeneratorBackend.vllm:
        cache_bytes = _divide_vllm_share(config, shape, memory, prompt).cache_bytes
        tokens = cache_bytes / forecast_vllm_model_bytes(config, shape).token
    return max(0.0, tokens / (prompt + config.rollout.max_response_length))


def _divide_vllm_share(config: TrialConfig, shape: DecoderShape, memory: MemoryEstimate, prompt: float) -> VllmLayout:
    load = SamplingLoad.of_trial(config, math.ceil(prompt))
    return divide_vllm_memory(forecast_vllm_model_bytes(config, shape), load, memory.sampler)
