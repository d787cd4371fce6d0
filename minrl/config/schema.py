"""All settings of a trial. docs/reference/settings.md is generated from the text below each field.

A configuration is composed once (`config.compose`), turned into the dataclasses below, validated
(`config.validate`), and never changed afterwards.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, fields, is_dataclass
from enum import StrEnum
from functools import cache
from typing import Any

from minrl.config.choices import (
    OPERATIONAL,
    OPTIMIZERS,
    Attention,
    Baseline,
    Denominator,
    Dtype,
    EngineBackend,
    GeneratorBackend,
    KlLossType,
    LossAggMode,
    Normalize,
    Objective,
    Offload,
    Ratio,
    Rejected,
    Reward,
    Schedule,
    Sign,
    ToolErrors,
)
from minrl.config.evaluation import EvaluationConfig
from minrl.config.model import BaseRecipe, ModelConfig, SftRecipe, parse_variant_at_step
from minrl.config.sampler_traits import SAMPLER_TRAITS, SamplerTraits


@dataclass
class ProgramConfig:
    """Your trainer instead of minrl's. Only a sweep file with the key `command` sets these."""

    command: str | None = None
    """The command that trains, with its settings in braces."""
    resume: str | None = field(default=None, metadata=OPERATIONAL)
    """The command that continues an interrupted trial."""
    metrics: str | None = field(default=None, metadata=OPERATIONAL)
    """Kind of the logs that it writes, and where."""
    folder: str = field(default=".", metadata=OPERATIONAL)
    """Where it runs: the folder of the sweep file."""
    values: dict[str, str] = field(default_factory=dict)
    """The settings that the command names."""
    evaluate: str | None = field(default=None, metadata=OPERATIONAL)
    """The command that evaluates the trained model."""
    grace: float | None = field(default=None, metadata=OPERATIONAL)
    """Seconds between SIGTERM and SIGKILL."""
    time_limit: float | None = field(default=None, metadata=OPERATIONAL)
    """Seconds after which an attempt fails."""
    silence: float | None = field(default=None, metadata=OPERATIONAL)
    """Seconds without output or metrics after which an attempt counts as hung."""
    hides_gpus: bool = field(default=False, metadata=OPERATIONAL)
    """Whether the sweep file asks for no GPU, so that the command sees none."""


@dataclass
class TrackingConfig:
    """Copies of the metrics besides MLflow's."""

    wandb: bool = field(default=False, metadata=OPERATIONAL)
    """Log to W&B, too (extra `wandb`). `WANDB_MODE=offline` writes files for `wandb sync` to the trial's folder."""
    tensorboard: bool = field(default=False, metadata=OPERATIONAL)
    """Log to TensorBoard, too: `tensorboard --logdir runs/SWEEP`."""


@dataclass
class ResourcesConfig:
    """What each rank of a trial reserves."""

    cpus: float = field(default=1.0, metadata=OPERATIONAL)
    """CPU cores."""
    gpus: float = 0.0
    """GPUs. With 0, the trial runs on the CPU even if there is a GPU."""
    accelerator: str | None = field(default=None, metadata=OPERATIONAL)
    """Type of GPU for `--dry-run`, and for the check of `submit --slurm`: `l4-24gb`, `a10g-24gb`, `rtx4090-24gb`,
    `l40s-48gb`, `a100-40gb`, `a100-80gb`, `h100-80gb`, `h200-141gb` or `b200-180gb`."""


__all__ = [
    "AlgorithmConfig",
    "BaseRecipe",
    "EngineConfig",
    "EvaluationConfig",
    "ModelConfig",
    "OptimConfig",
    "ProgramConfig",
    "ResourcesConfig",
    "RolloutConfig",
    "SftRecipe",
    "TaskConfig",
    "TrainerConfig",
    "TrialConfig",
    "default_settings",
    "every_rank_samples",
    "is_pretrained",
    "needs_base_training",
    "operational_settings",
    "shares_gpu",
    "uses_vllm_sleep",
]


@dataclass
class AlgorithmConfig:
    """The training method. The defaults are Reinforce as in A Minimalist Approach to LLM Reasoning."""

    objective: Objective = Objective.surrogate
    """The loss to minimise."""
    reward: Reward = Reward.pm1
    """Reward of a correct response / of any other. With `task.reward`, a method that has a baseline and needs no
    verdicts uses `score` by default."""
    positive_weight: float | None = None
    """Reward of a correct response with `reward=weighted`."""
    keep_all_correct: bool = True
    """Train on groups whose responses are all correct."""
    keep_all_wrong: bool = True
    """Train on groups without a correct response."""
    random_removal: bool = False
    """Control: remove as many groups as have zero variance, chosen at random."""
    rejected: Rejected = Rejected.drop
    """What to do with samples that `keep_all_correct`, `keep_all_wrong` or `sign` reject."""
    baseline: Baseline = Baseline.none
    """What to subtract from each reward."""
    normalize: Normalize = Normalize.none
    """What to divide advantages by."""
    std_epsilon: float = 1e-6
    """What is added to that divisor, except for `whiten`. TRL adds 1e-4."""
    sign: Sign = Sign.both
    """Which samples to train on."""
    ratio: Ratio = Ratio.token
    """The importance ratio between the current policy and the one that sampled."""
    clip_ratio_low: float | None = 0.2
    """The ratio is clipped to at least 1 minus this. For no clip, set both bounds to null."""
    clip_ratio_high: float | None = 0.2
    """The ratio is clipped to at most 1 plus this. Only a custom loss can have one bound without the other."""
    clip_ratio_c: float | None = None
    """Dual clip: limits the loss at negative advantages to this multiple of the advantage; null for off."""
    loss_agg_mode: LossAggMode = LossAggMode.seq_mean_token_mean
    """Loss aggregation: how the losses of tokens become one number."""
    denominator: Denominator = Denominator.kept
    """Which samples the loss aggregation counts."""
    kl_loss_type: KlLossType = KlLossType.k3
    """Estimator of the KL divergence to the base model in the loss."""
    kl_loss_coef: float = 0.001
    """Weight of the KL loss; 0 for off."""
    kl_reward_coef: float = 0.0
    """KL in the reward: weight of the KL divergence to the base model that a response's reward loses; 0 for off."""
    entropy_coeff: float = 0.0
    """Weight of the entropy bonus; 0 for off."""
    gamma: float | None = None
    """Discount for `baseline=critic`."""
    gae_lambda: float | None = None
    """Lambda of generalised advantage estimation for `baseline=critic`."""
    critic_lr_scale: float | None = None
    """The critic's learning rate as a multiple of the policy's."""
    value_clip: float | None = None
    """How far an update may move the critic's values from those at the start of the step; null for no limit."""
    dpo_beta: float | None = None
    """Weight of the log-ratio to the base model for `objective=dpo`."""
    tis_clip: float | None = None
    """Truncated importance sampling: largest weight (trainer / sampler), to correct for the sampler's rounding."""
    zero_variance_weight: float | None = None
    """Weight of zero-variance groups, which a group baseline otherwise ignores (alpha of RL-ZVP); null for none."""
    resample_rounds: int | None = None
    """How often a step may sample replacements with `rejected=resample`."""
    advantage: str | None = None
    """Custom advantage function as `module:function`, in place of `baseline` and `normalize`."""
    advantage_params: dict[str, Any] = field(default_factory=dict)
    """Its parameters: `algorithm.advantage_params.NAME=VALUE`."""
    loss: str | None = None
    """Custom loss function as `module:function`, in place of the clipped ratio."""
    loss_params: dict[str, Any] = field(default_factory=dict)
    """Its parameters: `algorithm.loss_params.NAME=VALUE`."""
    random_reward: float | None = None
    """Control: reward each response as correct with this probability, whatever it says; null for true rewards."""
    step: str | None = None
    """Custom step function as `module:function`, which samples, sets advantages and updates."""
    step_params: dict[str, Any] = field(default_factory=dict)
    """Its parameters: `algorithm.step_params.NAME=VALUE`."""


@dataclass
class TaskConfig:
    """Where problems come from."""

    name: str = "arithmetic"
    """An installed task, or a class as `module:Class`."""
    params: dict[str, Any] = field(default_factory=dict)
    """Arguments of the task, as `task.params.<argument>`."""
    concurrency: int = field(default=128, metadata=OPERATIONAL)
    """Most calls at the same time: of tools and `reply`, and of a reward function or `verify` that is `async` or
    `threaded`."""
    timeout_s: float = field(default=60.0, metadata=OPERATIONAL)
    """Time limit of one such call, in seconds."""
    retries: int = field(default=8, metadata=OPERATIONAL)
    """How often such a call is repeated after a network error. 8 take about a minute."""
    hang_timeout_s: float = field(default=600.0, metadata=OPERATIONAL)
    """Any other call of a reward function or `verify` ends the trial after so many seconds. A call for more than 64
    responses gets this time for every 64."""
    reward: str | None = None
    """Reward function as `file.py:function` or `module:function`, or several with commas. It replaces `verify`."""
    reward_weights: list[float] | None = None
    """The weight of each reward function, in order; null for 1 each."""
    reward_params: dict[str, Any] = field(default_factory=dict)
    """More arguments of the reward functions: `task.reward_params.NAME=VALUE`."""
    prompt_in_solution_str: bool | None = None
    """With true, a reward's `solution_str` has the prompt and all special tokens, as in TinyZero and Search-R1. null is
    like false, but warns if the prompt would raise the first scores."""
    correct_by: str | None = None
    """What decides which responses are correct: a reward function's name, a key of its result, another function as
    `file.py:function`, or `task` for the task's answer checker; null for `acc` if returned, else `score`."""
    correct_from: float = 1.0
    """A response is correct if that value is at least this. Set it, even to 1, if the reward gives partial credit."""
    threshold_confirmed: bool = field(default=False, metadata=OPERATIONAL)
    """Whether the threshold of 1 is your choice, and not only the default. `task.correct_from=1` sets it."""
    tools: str | None = None
    """Functions that the model can call, as `file.py:function`, or several with commas. They add to the task's own."""
    environment: str | None = None
    """A class with one instance for each episode, as `file.py:Class`. Its `reset` gets the row's columns and returns
    the first observation. Its `reply` answers turns, and its other public methods are tools."""
    tool_params: dict[str, Any] = field(default_factory=dict)
    """Arguments of the tools that the model does not see: `task.tool_params.NAME=VALUE`. Files and folders that they
    name are inputs of the trial."""
    stops: list[str] | None = None
    """Stop strings, which end a turn with or without tools. They add to the task's own `stops`."""
    max_turns: int = 10
    """Most messages of the model in an episode, for tasks with tools or a `reply`."""
    tool_errors: ToolErrors = ToolErrors.stop
    """What happens if a tool raises anything but `minrl.ToolError`."""
    tool_timeout_s: float | None = None
    """After so many seconds, the model reads that its call took too long. With null, a call that exceeds
    `task.timeout_s` ends the trial."""
    clean: bool = False
    """With `task=math`, which sets it: clean data files as `minrl data prepare` does. False keeps the rows whose
    answers only a reward function can read."""
    data: dict[str, Any] = field(default_factory=dict, metadata=OPERATIONAL)
    """Where each prepared set comes from, by the name of its folder: `task.data.NAME.source`, `.split`, `.exclude`,
    `.set` and `.allow_loss`."""


# Fields of `TaskConfig`.
REWARD_SETTINGS = ("reward", "reward_weights", "reward_params", "prompt_in_solution_str", "correct_by", "correct_from")
EPISODE_LIMITS = ("max_turns", "tool_errors", "tool_timeout_s")


@dataclass
class RolloutConfig:
    """Sampling responses. Training samples with top-p 1, because a smaller one would bias the importance ratio."""

    backend: GeneratorBackend = GeneratorBackend.native
    """The sampler; `rollout=vllm` sets it together with its other settings."""
    n: int = 4
    """Responses for each problem: the size of a group."""
    temperature: float = 1.0
    """Sampling temperature. The trained policy, its entropy and its KL divergence have the same temperature."""
    prompts_per_step: int = 64
    """Problems in each step (the batch size); must be a multiple of `trainer.updates_per_step`."""
    refresh_every: int | None = 1
    """Sample for this many steps at once. 1 is on-policy; null samples from the base model only (offline)."""
    max_response_length: int = 64
    """Most tokens of a response, with all its turns and the replies between them. Longer ones are cut off."""
    expected_response_length: int | None = field(default=None, metadata=OPERATIONAL, kw_only=True)
    """The mean tokens of a response, for the forecast of time and disk space. With null, the dry run takes them from a
    finished trial or a rehearsal, or else from public runs of models that do not think."""
    max_tokens_in_flight: int = field(default=65536, metadata=OPERATIONAL)
    """Most tokens that are sampled at once, with padding. Lower it to save memory."""
    max_prompt_length: int = 1024
    """Most tokens of a prompt. With `max_response_length`, it must fit the model's positions."""
    gpu_memory_utilization: float | None = field(default=None, metadata=OPERATIONAL)
    """vLLM: share of the GPU's memory that it takes. With null, it takes what the trial's steps and evaluations need,
    as far as the trainer leaves room."""
    sleep: bool | None = field(default=None, metadata=OPERATIONAL)
    """vLLM: free that memory during updates, which costs time. With null, it does so only if the trainer would not fit
    otherwise. It has no effect on a GPU that several trials share."""
    score_problems: int | float | None = 0.125
    """KL is measured on as many responses as this many problems have: a number, a share below 1, or null for all. They
    are at least 16, and come from as many problems as possible. The others get only the passes that the loss needs."""
    resample_ahead: bool = False
    """Dynamic sampling asks for enough extra problems at once, by the share of groups that pass the filter.
    Otherwise each round asks for only as many as are missing."""

    @property
    def traits(self) -> SamplerTraits:
        return SAMPLER_TRAITS[self.backend]


@dataclass
class EngineConfig:
    """How the policy is trained on this machine. These settings change speed and memory.

    `engine.dtype` can also change accuracy: fine-tune and train in the same precision.
    """

    backend: EngineBackend = EngineBackend.torch
    """The training engine; `engine=deepspeed` sets it together with its other settings."""
    ranks: int = field(default=1, metadata=OPERATIONAL)
    """DeepSpeed: processes that share each mini-batch. Each gets the `resources` of one."""
    zero_stage: int = field(default=0, metadata=OPERATIONAL)
    """DeepSpeed: what ranks split: 0 nothing, 1 optimizer state, 2 also gradients, 3 also weights."""
    offload: Offload = field(default=Offload.none, metadata=OPERATIONAL)
    """DeepSpeed: what is kept in the host's memory."""
    dtype: Dtype = Dtype.auto
    """Precision of the policy."""
    threads: int = field(default=1, metadata=OPERATIONAL)
    """CPU threads of each rank."""
    fit_to_gpu: bool = field(default=False, metadata=OPERATIONAL)
    """Choose `micro_batch_tokens`, `logit_chunk_tokens`, `gradient_checkpointing` and `stored_layers` by the model and
    the GPU's memory. The scales for pretrained models on GPUs set it. Setting one of the four turns it off."""
    micro_batch_tokens: int = field(default=4096, metadata=OPERATIONAL)
    """Most tokens in one forward and backward pass. Attention's copies of a shared prompt count as parts of tokens.
    Lower it to save memory."""
    logit_chunk_tokens: int = field(default=4096, metadata=OPERATIONAL)
    """Most tokens whose logits are in memory at once. Lower it to save memory; several chunks are recomputed."""
    attention: Attention = Attention.auto
    """The attention kernel."""
    gradient_checkpointing: bool = field(default=False, metadata=OPERATIONAL)
    """Recompute activations in the backward pass: far less memory, a third more computation."""
    stored_layers: int = field(default=0, metadata=OPERATIONAL)
    """With `gradient_checkpointing`: how many layers store their activations, and are not recomputed."""
    fused: bool = False
    """Compile the head, and the norms and activations of layers like Llama's, into single kernels with
    `torch.compile`. It changes only the rounding."""


FITTED_KEYS = (
    "engine.micro_batch_tokens",
    "engine.logit_chunk_tokens",
    "engine.gradient_checkpointing",
    "engine.stored_layers",
)


@dataclass
class OptimConfig:
    """The optimizer and its learning rate."""

    lr: float = 1e-4
    """Learning rate, before `lr_scale`. A pretrained model gets 1e-6 at a scale for toy models."""
    lr_scale: float = 1.0
    """Multiplies `lr`. In a sweep, vary this instead of `lr`: the same values fit every scale."""
    weight_decay: float = 0.01
    """Weight decay."""
    beta1: float = 0.9
    """Decay of the first moment."""
    beta2: float = 0.999
    """Decay of the second moment."""
    warmup_updates: int = 0
    """Optimizer updates over which the learning rate rises from 0. Empty updates count, so variants stay aligned."""
    schedule: Schedule = Schedule.constant
    """The learning rate after the warm-up. A decay ends with `trainer.steps`, so more steps make a new trial."""
    min_lr_ratio: float = 0.0
    """Learning rate at the end of a decay, as a share of `lr`."""
    grad_clip: float = 1.0
    """Largest norm of the gradient; larger ones are scaled down."""
    optimizer: str = "adamw"
    """`adamw`, `sgd`, `muon`, or a custom function as `module:function`."""
    optimizer_params: dict[str, Any] = field(default_factory=dict)
    """Its parameters, such as `optim.optimizer_params.momentum=0.9` for `sgd` or `muon`."""


@dataclass
class TrainerConfig:
    """The training loop."""

    steps: int = field(default=100, metadata=OPERATIONAL)
    """Training steps. Raise it to continue a finished trial."""
    updates_per_step: int = 4
    """Optimizer updates in each step: its problems are split into as many mini-batches."""
    checkpoint_every: int = field(default=10, metadata=OPERATIONAL)
    """Steps between checkpoints."""
    keep_policy_every: int = field(default=0, metadata=OPERATIONAL)
    """Steps between policies to keep in `policies/`, in Hugging Face format; 0 keeps only the last one."""
    keep_state: bool = field(default=True, metadata=OPERATIONAL)
    """Keep the optimizer state of a finished trial, so that it can continue."""
    stop_at: dict[str, float] = field(default_factory=dict)
    """Finish when a metric reaches a value: `trainer.stop_at.reward/accuracy=0.95`."""
    stop_below: dict[str, float] = field(default_factory=dict)
    """Stop when a metric falls below a value: `trainer.stop_below.rollout/entropy=0.01`."""
    deterministic: bool = False
    """GPU: use deterministic kernels, and check that the first step repeats exactly."""
    shuffle_responses: bool = False
    """Shuffle a step's responses between its updates, as TRL does. Otherwise, each group stays in one update."""
    start_from: str | None = None
    """Continue another variant of the same seed from one of its steps, with its optimizer state: `VARIANT@STEP`."""
    trunks: str | None = None
    """Written by minrl: the settings of the variants that `start_from` and `model.others` name."""
    keep_earlier_models: bool = field(default=True, metadata=OPERATIONAL)
    """When a finished trial continues, keep its models in `ends/step_<k>/`. Its evaluations always stay there."""
    record_groups: int = field(default=4, metadata=OPERATIONAL)
    """Problems of each step whose training responses are saved in `groups/`; 0 saves none."""

    @property
    def start_step(self) -> int:
        """The step after which the trial's own training begins."""
        reference = parse_variant_at_step(self.start_from)
        return 0 if reference is None else reference[1]


@dataclass
class TrialConfig:
    """All settings of a trial."""

    scale: str = "tiny"
    """Preset of model, task and machine."""
    seed: int = 0
    """Fixes the order of problems and all random numbers. Sweep files set `seeds` instead."""
    algorithm: AlgorithmConfig = field(default_factory=AlgorithmConfig)
    task: TaskConfig = field(default_factory=TaskConfig)
    model: ModelConfig = field(default_factory=ModelConfig)
    rollout: RolloutConfig = field(default_factory=RolloutConfig)
    engine: EngineConfig = field(default_factory=EngineConfig)
    optim: OptimConfig = field(default_factory=OptimConfig)
    trainer: TrainerConfig = field(default_factory=TrainerConfig)
    evaluation: EvaluationConfig = field(default_factory=EvaluationConfig)
    resources: ResourcesConfig = field(default_factory=ResourcesConfig)
    program: ProgramConfig = field(default_factory=ProgramConfig)
    tracking: TrackingConfig = field(default_factory=TrackingConfig)


CHOICE_SECTIONS = ("scale", "program")  # they record how the other settings and the trainer were chosen
START_FROM_KEY, TRUNKS_KEY = "trainer.start_from", "trainer.trunks"


def find_trunk_references(config: TrialConfig) -> dict[str, tuple[str, int]]:
    """The variant and step of each setting that names another trial (`config.trunks`)."""
    values = {f"model.others.{name}": value for name, value in config.model.others.items()}
    values[START_FROM_KEY] = config.trainer.start_from
    return {
        setting: reference
        for setting, value in values.items()
        if (reference := parse_variant_at_step(value)) is not None
    }


def custom_function_names(config: TrialConfig) -> dict[str, str]:
    """The ``module:function`` of each setting that replaces a part of the algorithm."""
    names = {f"algorithm.{name}": getattr(config.algorithm, name) for name in ("step", "advantage", "loss")}
    names["optim.optimizer"] = None if config.optim.optimizer in OPTIMIZERS else config.optim.optimizer
    return {setting: name for setting, name in names.items() if name is not None}


def shares_gpu(config: TrialConfig) -> bool:
    """Whether the trial reserves only a part of a GPU."""
    return 0 < config.resources.gpus < 1


def uses_vllm_sleep(config: TrialConfig) -> bool:
    """Whether vLLM frees its memory between samplings. A trial replaces `rollout.sleep=null` when it knows its GPU.

    It does not on a shared GPU: there vLLM fails if another trial takes memory while it falls asleep.
    """
    return bool(config.rollout.sleep) and not shares_gpu(config)


def every_rank_samples(config: TrialConfig) -> bool:
    return config.rollout.traits.samples_on_all_ranks


def is_pretrained(model: ModelConfig) -> bool:
    """Whether the model exists before the trial; otherwise it is a toy model that minrl trains."""
    return model.path is not None


def needs_base_training(model: ModelConfig) -> bool:
    """Whether minrl first trains the base model: a toy model, or a pretrained model with SFT."""
    return not is_pretrained(model) or model.sft.steps > 0


def default_settings() -> dict[str, Any]:
    """The schema's default for each dotted key. Trials from before a key existed have this value."""
    return dict(_cached_defaults())


@cache
def _cached_defaults() -> dict[str, Any]:
    return _flatten_dataclass(TrialConfig(), "")


@cache
def operational_settings() -> frozenset[str]:
    """The dotted keys that can change when a trial resumes (`OPERATIONAL`)."""
    return frozenset(_iter_operational_keys(TrialConfig(), ""))


def _iter_operational_keys(section: Any, prefix: str) -> Iterator[str]:
    for item in fields(section):
        value = getattr(section, item.name)
        if is_dataclass(value):
            yield from _iter_operational_keys(value, f"{prefix}{item.name}.")
        elif item.metadata == OPERATIONAL:
            yield prefix + item.name


def _flatten_dataclass(section: Any, prefix: str) -> dict[str, Any]:
    flat: dict[str, Any] = {}
    for key, value in vars(section).items():
        if is_dataclass(value):
            flat |= _flatten_dataclass(value, f"{prefix}{key}.")
        elif not isinstance(value, dict):  # users choose the keys of a free-form dictionary
            flat[prefix + key] = str(value) if isinstance(value, StrEnum) else value
    return flat
