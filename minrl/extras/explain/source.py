"""Finds the sweep's variants and the checkpoint at which they are compared, and loads it without changing a trial."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from importlib.util import find_spec as find_module
from pathlib import Path

import psutil
import torch

from minrl.config import ModelConfig, TrialConfig
from minrl.config.choices import EngineBackend
from minrl.config.device import pick_device
from minrl.config.machine import ADAPTER_DIR, can_use_vllm, check_adapter_merged
from minrl.config.sampling import with_cpu_sampler
from minrl.config.schema import AlgorithmConfig, needs_base_training
from minrl.core.errors import ConfigError, did_you_mean
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.plan import read_plan
from minrl.sweeps.file.spec import SweepSpec, find_sweep_file, list_built_in_sweeps, load_spec
from minrl.sweeps.grid.sweep_grid import Axes
from minrl.sweeps.planning.ledger import read_ledger, reject_archive
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.evaluation.evaluated_model import resolve_evaluated_model
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.lora import (
    checkpoint_state_dict,
    has_adapters,
    load_checkpoint_state_dict,
    trainable_parameters,
)
from minrl.trainer.models.lora_files import load_adapted_model
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.checkpoint import read_checkpoint
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.shapes import list_unknown_sizes, read_decoder_shape


@dataclass(frozen=True)
class SourceCheckpoint:
    """A checkpoint with the settings of its model, task and sampling, and the variants to compare there.

    trial: None for another model, which is then its own reference. step: None if it is not known.
    """

    name: str
    config: TrialConfig
    variants: Mapping[str, TrialConfig]
    place: Path
    trial: TrialRecord | None = None
    step: int | None = None

    @property
    def is_own_reference(self) -> bool:
        is_merged = bool(self.config.model.lora_rank) and (self.place / "config.json").is_file()
        return self.trial is None or is_merged


def load_spec_to_explain(sweep: str, runs_dir: Path, allow_code: Sequence[str]) -> SweepSpec:
    """Loads a sweep file, a built-in sweep, or a sweep of the runs folder whose file is in the current folder."""
    reject_archive(sweep)
    if not Path(sweep).is_file() and (plan := read_plan(runs_dir / sweep)) is not None:
        file = str(plan.get("file", sweep))
        if not Path(file).is_file() and file not in list_built_in_sweeps():
            raise ConfigError(f"the variants of {sweep} are in its sweep file: give the path of {file}")
        sweep = file
    spec = replace(load_spec(find_sweep_file(sweep)), allowed_code=tuple(allow_code))
    advice = "write its variants with these in another sweep file, and give one of its checkpoints with --model"
    spec.trainer.require_settings(spec.source, "`minrl explain`", advice)
    return spec


def choose_baseline_variant(spec: SweepSpec, against: str | None) -> str:
    if against is not None and against not in spec.variants:
        raise ConfigError(
            f"--against: {spec.source} has no variant {against!r}{did_you_mean(against, list(spec.variants))}"
        )
    return against or ("grpo" if "grpo" in spec.variants else next(iter(spec.variants)))


def find_source_checkpoint(
    spec: SweepSpec, baseline: str, model: str | None, seed: int | None, runs_dir: Path
) -> SourceCheckpoint:
    """Finds the checkpoint at which the variants are compared. Raises `ConfigError` if there is none.

    `model` is a trial's folder, or any model. The default is the baseline's trial with the most steps.
    """
    trial = (
        _find_furthest_trial(spec, baseline, seed, runs_dir) if model is None else TrialRecord(Path(model).expanduser())
    )
    if model is not None and (not trial.exists or get_trial_trainer(trial.config()) != spec.trainer):
        path = resolve_evaluated_model(model, runs_dir).place
        check_adapter_merged(Path(path))
        variants = _build_variant_configs(spec, spec.seeds[0] if seed is None else seed, {}, runs_dir)
        return SourceCheckpoint(model, variants[baseline], variants, Path(path))
    identity, config = trial.identity(), trial.config()
    check_task_code_allowed(config.task, spec.allowed_code, spec.folder)
    variants = _build_variant_configs(spec, identity.seed, identity.axes, runs_dir)
    name = f"{identity.point} seed {identity.seed}"
    if (step := trial.checkpoint_step()) is not None:
        return SourceCheckpoint(name, config, variants, trial.path / "checkpoints" / f"step_{step}", trial, step)
    status = trial.status()
    return SourceCheckpoint(
        name,
        config,
        variants,
        Path(resolve_evaluated_model(str(trial.path), runs_dir).place),
        trial,
        status.step if status else None,
    )


def _find_furthest_trial(spec: SweepSpec, baseline: str, seed: int | None, runs_dir: Path) -> TrialRecord:
    rows = [row for row in read_ledger(runs_dir / spec.name) if row.variant == baseline and seed in (None, row.seed)]
    for row in sorted(rows, key=lambda row: -row.step):
        trial = TrialRecord(row.path)
        is_usable = row.step and (status := trial.status()) is not None and status.state is not LifecycleState.diverged
        if is_usable and (trial.checkpoint_step() is not None or (row.path / "policy").is_dir()):
            return trial
    label = baseline if seed is None else f"{baseline} with seed {seed}"
    raise ConfigError(
        f"no trial of {label} in {runs_dir / spec.name} has a checkpoint: start the sweep, choose another variant with "
        "--against, or give any trial or model with --model"
    )


def _build_variant_configs(
    spec: SweepSpec, seed: int, axes: Mapping[str, object], runs_dir: Path
) -> dict[str, TrialConfig]:
    """Builds each variant's configuration at these values of the axes, or else at their first values."""

    def fix_values(grid: Axes) -> Axes:
        return {
            key: tuple(value for value in values if value == axes.get(key)) or values[:1]
            for key, values in grid.items()
        }

    own_axes = {variant: fix_values(grid) for variant, grid in spec.own_axes.items()}
    fixed = replace(spec, axes=fix_values(spec.axes), own_axes=own_axes, tuned=None)
    trials = expand_to_trials(fixed, [seed], runs_dir=runs_dir)
    return {trial.identity.variant: _with_all_scores(trial.config) for trial in trials}


def _with_all_scores(config: TrialConfig) -> TrialConfig:
    """Makes the trial score all problems, because the variants share their scores."""
    return replace(config, rollout=replace(config.rollout, score_problems=None))


def load_source_policy(source: SourceCheckpoint, runs_dir: Path) -> tuple[TrialComponents, Path]:
    """The checkpoint's policy in this process, with its reference, and the reference's folder."""
    config = _make_single_process_config(source.config)
    bases = runs_dir / ".bases"
    if source.is_own_reference:
        base = source.place
    else:
        assert source.trial is not None
        if (base_id := find_recorded_base_id(source.trial, bases)) is None and needs_base_training(config.model):
            raise ConfigError(f"the base model of {source.name} is not in {bases}: give its --runs-dir, or its policy/")
        base = ensure_base_model(config, bases, base=base_id)
    _check_memory(config, base)
    components = build_components(config, base, LocalLauncher())
    assert isinstance(components.engine, TorchEngine)
    if not source.is_own_reference:
        policy = components.engine.policy  # the sampler asks for its weights at its first call
        load_checkpoint_state_dict(policy, _load_policy_weights(source.place, base, policy))
    return components, base


def _load_policy_weights(path: Path, base: Path, policy: torch.nn.Module) -> Mapping[str, torch.Tensor]:
    if (path / ADAPTER_DIR).is_dir():
        return checkpoint_state_dict(load_adapted_model(path, base, torch.float32))
    if path.name == "policy":
        return dict(load_policy(path, torch.float32).state_dict())
    if isinstance(checkpoint := read_checkpoint(path, mmap=True), str):
        raise ConfigError(f"{checkpoint}. If the trial is running, try again; otherwise run `minrl doctor`")
    weights = checkpoint[1]["policy"]
    if has_adapters(policy):  # a checkpoint may also have untrained adapters of the parts that read images
        trained = trainable_parameters(policy)
        return {name: weights[name] for name in weights if name in trained}
    return dict(weights)


def _make_single_process_config(config: TrialConfig) -> TrialConfig:
    """Removes what only training needs. The type of reward stays, because it decides the kinds of response."""
    rollout = _with_all_scores(config).rollout
    if not (can_use_vllm(config) and find_module("vllm")):
        rollout = with_cpu_sampler(rollout)
    return replace(
        config,
        algorithm=AlgorithmConfig(reward=config.algorithm.reward, positive_weight=config.algorithm.positive_weight),
        model=replace(config.model, others={}),
        optim=replace(config.optim, optimizer="adamw", optimizer_params={}),
        engine=replace(config.engine, backend=EngineBackend.torch, ranks=1),
        rollout=rollout,
    )


def _check_memory(config: TrialConfig, base: Path) -> None:
    """Raises `ConfigError` if the models do not fit on one device.

    Policy, reference and gradient each take 4 bytes per weight. With LoRA there is one model, with 2 or more.
    """
    device = pick_device(config)
    parameters = read_decoder_shape(ModelConfig(path=str(base))).parameters
    needed = parameters * (2 if config.model.lora_rank else 12)
    total = psutil.virtual_memory().total
    if device.type == "cuda":
        total = torch.cuda.get_device_properties(device).total_memory
        if config.rollout.traits.reserves_memory:
            share = config.rollout.gpu_memory_utilization  # without one, it needs at least its copy of the weights
            needed += int(total * share) if share else 2 * parameters
    if needed > total:
        raise ConfigError(
            f"the policy and its reference need {needed / 1e9:.0f} GB on one device, which has {total / 1e9:.0f} GB: "
            "use a larger GPU, or a sweep with model.lora_rank and give the policy with --model"
        )


def estimate_sampling_seconds(source: SourceCheckpoint, batches: int) -> float | None:
    """The forecast for sampling so many batches on one GPU; None on a CPU, or for an unknown GPU or model size."""
    config = _make_single_process_config(source.config)
    if not config.resources.gpus or list_unknown_sizes([config.model]):
        return None
    seconds = estimate_trial_resources(config).seconds
    return None if seconds is None else batches * seconds.sample
