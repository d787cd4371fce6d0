"""Estimates what one trial needs, and warns about what does not fit."""

import math
from dataclasses import dataclass, replace

from minrl.config import TrialConfig
from minrl.config.accelerators import ACCELERATORS, Accelerator
from minrl.config.choices import EngineBackend, Offload
from minrl.core.values import format_scalar
from minrl.trainer.evaluation.size import saves_last_checkpoint
from minrl.trainer.models.decoder_shape import DecoderShape
from minrl.trainer.trial.forecast.compute_time import (
    StepWork,
    TimeEstimate,
    count_final_policies,
    count_planned_evaluations,
    estimate_step_work,
    estimate_times,
    estimate_trial_flops,
)
from minrl.trainer.trial.forecast.memory import (
    GIB,
    STATE_BYTES,
    MemoryEstimate,
    averaged_weights_bytes,
    computes_in_bfloat16,
    count_trained_parameters,
    estimate_host_bytes,
)
from minrl.trainer.trial.forecast.memory_fit import (
    AvailableGpus,
    Misfit,
    ModelSizes,
    compute_gpu_share,
    describe_reduced_sharing,
    find_gpu_misfit,
)
from minrl.trainer.trial.forecast.recomputation import fit_to_gpu, fit_to_planned_gpu, format_fitted_settings
from minrl.trainer.trial.forecast.scenarios import ForecastScenario, MeanTokenLengths, build_forecast_scenarios
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from minrl.trainer.trial.forecast.transfers import (
    count_transferred_bytes,
    describe_disk_speed_needs,
    describe_link_needs,
)

# --- disk -------------------------------------------------------------------------------------------------------------
# Estimates what a trial writes to the disk, and how long training waits for it.
#
# Not included are base models, which all trials of a seed share, and MLflow's copies of policies.


METRICS_BYTES = 25e3  # of a step: its line, and MLflow's rows with their index
SAMPLES_BYTES = 15e3  # of an evaluation's files, with MLflow's copies
BYTES_PER_SAVED_TOKEN = 12  # of a saved response, per token
GROUPS_BYTES, BYTES_PER_GROUP_TOKEN = 4608, 6.0  # of a step's training responses: the file; its text and weights
# Bytes per second: from the GPU to the host, and to a local disk or a fast shared one.
COPY_BYTES_PER_S, WRITE_BYTES_PER_S = (5e9, 1e9)


@dataclass(frozen=True, slots=True)
class DiskEstimate:
    """Bytes on the disk.

    - checkpoints: during training, when a new one is written next to the last
    - state: what stays of them afterwards
    """

    checkpoints: float
    state: float
    policies: float
    samples: float
    metrics: float

    @property
    def peak(self) -> float:
        return self.after - self.state + self.checkpoints

    @property
    def after(self) -> float:
        """The bytes of the finished trial."""
        return self.state + self.policies + self.samples + self.metrics


def estimate_disk_usage(
    config: TrialConfig, shape: DecoderShape, parameters: int, lengths: MeanTokenLengths
) -> DiskEstimate:
    """What a trial with so many parameters writes."""
    trainer = config.trainer
    evaluation = config.evaluation
    state = checkpoint_bytes(config, shape, parameters)
    saved_tokens = min(evaluation.record_problems, evaluation.problems) * evaluation.k * lengths.response
    evaluation_bytes = count_planned_evaluations(config) * (SAMPLES_BYTES + BYTES_PER_SAVED_TOKEN * saved_tokens)
    group_tokens = min(trainer.record_groups, config.rollout.prompts_per_step) * config.rollout.n * lengths.response
    group_bytes = trainer.steps * (GROUPS_BYTES + BYTES_PER_GROUP_TOKEN * group_tokens) if group_tokens else 0.0
    return DiskEstimate(
        checkpoints=max_checkpoints_on_disk(config) * state,
        state=state if trainer.keep_state else 0.0,
        policies=(count_final_policies(config) + count_intermediate_policies(config))
        * policy_bytes(config, shape, parameters),
        samples=2 * (evaluation_bytes + group_bytes),
        metrics=(trainer.steps + 1) * METRICS_BYTES,
    )


def checkpoint_bytes(config: TrialConfig, shape: DecoderShape, parameters: int) -> float:
    trained = count_trained_parameters(config, shape, parameters)
    return STATE_BYTES * trained + averaged_weights_bytes(config, shape, parameters)


def max_checkpoints_on_disk(config: TrialConfig) -> int:
    """A checkpoint is deleted only when the next one is complete."""
    trainer = config.trainer
    written = (trainer.steps - 1) // trainer.checkpoint_every + saves_last_checkpoint(config)
    return min(2, written)


def count_intermediate_policies(config: TrialConfig) -> int:
    """The number of policies that a trial keeps of earlier steps."""
    every = config.trainer.keep_policy_every
    return (config.trainer.steps - 1) // every if every else 0


def policy_bytes(config: TrialConfig, shape: DecoderShape, parameters: int) -> float:
    """The size of one saved policy. Only DeepSpeed's full training saves bfloat16 weights."""
    bf16, lora = computes_in_bfloat16(config), config.model.lora_rank
    width = 2 if bf16 and not lora and config.engine.backend is EngineBackend.deepspeed else 4
    adapter = 4 * shape.adapter_parameters(lora)
    return adapter + (parameters * width if config.model.lora_merge or not lora else 0)


def estimate_saving_seconds(config: TrialConfig, shape: DecoderShape, parameters: int, times: TimeEstimate) -> float:
    """How long training waits for checkpoints, policies and the average of the weights.

    Training waits for the copy of a checkpoint, and for its file only if the next one is due earlier. It waits for
    the average only if that takes longer than the next step's sampling and scoring.
    """
    trainer = config.trainer
    state = STATE_BYTES * count_trained_parameters(config, shape, parameters)
    copy_s = state / config.engine.ranks / COPY_BYTES_PER_S  # each rank copies its part
    average = averaged_weights_bytes(config, shape, parameters)
    state += average
    stall_s = max(0.0, state / WRITE_BYTES_PER_S - trainer.checkpoint_every * times.step)
    checkpoints = (trainer.steps - 1) // trainer.checkpoint_every
    last_checkpoint_s = copy_s + state / WRITE_BYTES_PER_S if saves_last_checkpoint(config) else 0.0
    policies = (
        (count_final_policies(config) + count_intermediate_policies(config))
        * policy_bytes(config, shape, parameters)
        / WRITE_BYTES_PER_S
    )
    # In each step, each rank copies its part of the weights, and adding them takes as long.
    average_s = 2 * average / config.engine.ranks / COPY_BYTES_PER_S
    is_offloaded = config.engine.zero_stage == 3 and config.engine.offload is not Offload.none
    hidden_s = 0.0 if is_offloaded else min(average_s, times.sample + times.score)
    averaging = (
        trainer.steps * average_s - (trainer.steps - 1 - checkpoints) * hidden_s
    )  # a checkpoint needs it at once
    return math.fsum((checkpoints * (copy_s + stall_s), last_checkpoint_s, policies, averaging))


# --- estimate ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class TrialEstimate:
    """The needs of one trial.

    - prompt_tokens: length of the longest prompt: of the task's problems if `prompt_known`, else the longest allowed
    - gpu_share: the share of a GPU's memory that each rank needs; None without an accelerator, like `seconds`
    - flops: operations of the whole trial, with its evaluations
    - response_range, seconds_range: the mean response length and the times in the fast and the slow scenario
    - warnings: what does not fit. `misfit` is the one of them that says that the GPU is too small
    - requirements: what `seconds` needs of the disk, and of the links between GPUs
    - fitted_settings: what a trial chooses for the accelerator, as overrides
    """

    parameters: int
    prompt_tokens: int
    prompt_known: bool
    lengths: MeanTokenLengths
    ranks: int
    accelerator: str | None
    gpu_share: float | None
    memory: MemoryEstimate
    work: StepWork
    flops: float
    disk: DiskEstimate
    seconds: TimeEstimate | None
    warnings: tuple[str, ...]
    response_range: tuple[float, float]
    seconds_range: tuple[TimeEstimate, TimeEstimate] | None
    requirements: tuple[str, ...] = ()
    fitted_settings: str = ""
    misfit: Misfit | None = None

    @property
    def host_bytes(self) -> float:
        return estimate_host_bytes(self.memory, self.parameters, self.ranks)

    @property
    def needed_bytes(self) -> float:
        """The size of the trial: on each of its GPUs, or else of all its processes."""
        return self.host_bytes if self.memory.process else self.memory.needed


def estimate_trial_resources(
    config: TrialConfig,
    longest_prompt: int | None = None,
    lengths: MeanTokenLengths | None = None,
    heldout: int | None = None,
    gpus: int | None = None,
    mean_prompt: float = 0.0,
    later_limit: int = 0,
) -> TrialEstimate:
    """Estimates a trial's needs.

    - longest_prompt: in tokens. Without it, prompts are assumed to be as long as the configuration allows.
    - lengths: mean lengths, if they are known
    - heldout: number of the task's held-out problems
    - gpus: number of GPUs in the machine, if it is known
    - mean_prompt: as in `build_forecast_scenarios`
    - later_limit: as in `ModelSizes`

    Raises `ConfigError` like `read_decoder_shape`.
    """
    unfitted, config = config, fit_to_planned_gpu(config)
    shape = read_decoder_shape(config.model)
    sizes = ModelSizes(shape, longest_prompt, later_limit)
    fast, expected, slow = build_forecast_scenarios(config, lengths, mean_prompt)
    lengths = expected.lengths
    name = config.resources.accelerator
    device = ACCELERATORS[name] if name is not None else None
    memory = sizes.estimate_memory(config, device)
    work = estimate_step_work(config, shape, lengths)
    seconds = seconds_range = misfit = None
    warnings = _list_length_warnings(config, shape)
    if device is not None:
        available = AvailableGpus(f"one {name}", device.memory_gib, gpus)
        misfit = find_gpu_misfit(unfitted, available, longest_prompt)
        if problem := misfit or describe_reduced_sharing(config, sizes, available):
            warnings.append(str(problem))
        low, seconds, high = (
            _estimate_times_with_saving(config, sizes, memory, device, scenario, heldout)
            for scenario in (fast, expected, slow)
        )
        seconds_range = (low, high)
    return TrialEstimate(
        parameters=sizes.shape.parameters,
        prompt_tokens=sizes.max_prompt_tokens(config),
        prompt_known=longest_prompt is not None,
        lengths=lengths,
        ranks=config.engine.ranks,
        accelerator=name,
        gpu_share=compute_gpu_share(memory, device.memory_gib) if device else None,
        memory=memory,
        work=work,
        flops=sum(estimate_trial_flops(config, shape, lengths, heldout)),
        disk=estimate_disk_usage(config, shape, sizes.shape.parameters, lengths),
        seconds=seconds,
        seconds_range=seconds_range,
        response_range=(fast.lengths.response, slow.lengths.response),
        warnings=tuple(warnings),
        misfit=misfit,
        requirements=_list_requirements(config, sizes, work, seconds.step) if seconds else (),
        fitted_settings=_format_chosen_settings(unfitted, config, memory, device) if device else "",
    )


def _format_chosen_settings(
    given: TrialConfig, fitted: TrialConfig, memory: MemoryEstimate, device: Accelerator
) -> str:
    chosen = [format_fitted_settings(fitted)] if given.engine.fit_to_gpu else []
    if given.rollout.traits.reserves_memory and given.rollout.gpu_memory_utilization is None:
        chosen.append(f"rollout.gpu_memory_utilization={memory.sampler / GIB / device.memory_gib:.2g}")
    if given.rollout.traits.reserves_memory and given.rollout.sleep is None:
        chosen.append(f"rollout.sleep={format_scalar(memory.lent)}")
    return " ".join(chosen)


def _list_requirements(config: TrialConfig, sizes: ModelSizes, work: StepWork, step_seconds: float) -> tuple[str, ...]:
    trained = count_trained_parameters(config, sizes.shape, sizes.shape.parameters)
    return (
        *describe_link_needs(count_transferred_bytes(config, sizes.shape.parameters, trained, work), step_seconds),
        *describe_disk_speed_needs(config, checkpoint_bytes(config, sizes.shape, sizes.shape.parameters), step_seconds),
    )


def _estimate_times_with_saving(
    config: TrialConfig,
    sizes: ModelSizes,
    memory: MemoryEstimate,
    device: Accelerator,
    scenario: ForecastScenario,
    heldout: int | None,
) -> TimeEstimate:
    times = estimate_times(config, sizes.shape, sizes.shape.parameters, memory, device, scenario, heldout)
    saving = estimate_saving_seconds(config, sizes.shape, sizes.shape.parameters, times)
    return replace(times, saving=saving, trial=times.trial + saving)


def estimate_gpu_memory_share(config: TrialConfig, memory_gib: float, longest_prompt: int | None = None) -> float:
    """The share of a GPU with `memory_gib` that each rank needs."""
    config, sizes = fit_to_gpu(config, memory_gib), ModelSizes(read_decoder_shape(config.model), longest_prompt)
    return compute_gpu_share(sizes.estimate_memory(config, AvailableGpus("", memory_gib).device), memory_gib)


def _list_length_warnings(config: TrialConfig, shape: DecoderShape) -> list[str]:
    longest = config.rollout.max_response_length
    if longest < shape.max_positions:
        return []
    return [
        f"rollout.max_response_length={longest} leaves no room for a prompt in the model's "
        f"{shape.max_positions} positions: set it lower"
    ]
