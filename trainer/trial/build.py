"""Builds the components of a trial from its configuration: engine, sampler, task, and the order of problems."""

import logging
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import torch

from minrl.config import TrialConfig, every_rank_samples, is_pretrained
from minrl.config.choices import Baseline, EngineBackend
from minrl.config.device import configure_determinism, pick_device
from minrl.config.machine import require_vllm_and_compilers, resolve_frozen_model_path
from minrl.core.errors import ConfigError
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.task_loading import close_task, load_task
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.data.check import check_data
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.engines.critic import CriticTrainer
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.distributed.launch import RankConfig, RankLauncher
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import load_policy_for_training
from minrl.trainer.models.lora import add_lora_adapters, load_training_models
from minrl.trainer.models.lora_files import read_saved_adapter_rank
from minrl.trainer.models.model_check import check_pretrained_model
from minrl.trainer.models.saving import resolve_model_folder
from minrl.trainer.models.value_model import Critic
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.build import build_sampler
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.gpu_fit import choose_micro_batches, choose_vllm_memory
from minrl.trainer.trial.unread_settings import describe_unread_settings

log = logging.getLogger(__name__)


def build_components(
    config: TrialConfig,
    base: Path,
    launcher: RankLauncher,
    policies: Mapping[str, Path] | None = None,
    later_limit: int = 0,
) -> TrialComponents:
    """The components of a trial that starts from the model in the folder `base`. `launcher` starts the other ranks.

    policies: the folders of those of `model.others` that are policies of other variants.
    later_limit: as in `TrialSetup`.
    """
    others = {
        name: (policies or {}).get(name) or resolve_frozen_model_path(name, path)
        for name, path in config.model.others.items()
    }
    if read_saved_adapter_rank(base, get_compute_dtype(config.engine, pick_device(config))):
        raise ConfigError(
            "model.path is a policy with a merged LoRA adapter, and bfloat16 would lose its small updates: "
            "continue its own trial, or set engine.dtype=float32"
        )
    components = _build_policy_components(choose_micro_batches(config), base, launcher, later_limit)
    try:
        for line in describe_unread_settings(config):
            components.effects.warn(line)
        if isinstance(components.engine, TorchEngine):
            for line in components.engine.warnings:
                components.effects.warn(line)
        frozen = _build_frozen_models(components, base, others)
        assert components.data is not None
        assert components.data.prompts is not None
        rules = EpisodeRules(config, components.task, base, components.data.prompts.longest, components.effects.warn)
        if rules.has_turns:
            frozen.tokenizer = rules.tokenizer  # so that its prompts describe the tools, too
        return replace(components, sampler=EpisodeSampler(components.sampler, rules), frozen=frozen, rules=rules)
    except BaseException:
        close_components(components)
        raise


def _build_frozen_models(components: TrialComponents, base: Path, others: Mapping[str, Path]) -> FrozenModels:
    device = pick_device(components.config)
    if components.config.engine.backend is not EngineBackend.deepspeed:
        return FrozenModels(components.config, base, others, device)
    from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine  # only here, because it takes seconds

    assert isinstance(components.engine, DeepSpeedEngine)
    return components.engine.build_frozen_models(base, others, device)


def close_components(components: TrialComponents) -> None:
    """Closes all components, including processes of the answer checker, so that this process can run another trial."""
    with ExitStack() as stack:  # closes each of them, even if another fails
        stack.callback(close_task, components.task)
        stack.callback(components.sampler.close)
        stack.callback(components.engine.close)


def _build_policy_components(
    config: TrialConfig, base: Path, launcher: RankLauncher, later_limit: int
) -> TrialComponents:
    torch.set_num_threads(config.engine.threads)
    configure_determinism(config)
    device = pick_device(config)
    task = load_task(config.task)
    data = check_data(config, task, base)  # before anything large is loaded
    for note in data.notes:
        log.info("%s", note)
    if is_pretrained(config.model):
        for note in check_pretrained_model(resolve_model_folder(base), config, is_download=not base.is_dir()):
            log.info("%s", note)
    order = ProblemOrder(data.training, config.rollout.prompts_per_step, config.seed)
    assert data.prompts is not None  # the base model has a tokenizer
    require_vllm_and_compilers(config)
    config = choose_vllm_memory(config, data.prompts.longest, later_limit)
    components = _build_engine_and_sampler(
        config, base, launcher, task, order, device, data.prompts.longest, later_limit
    )
    return replace(components, data=data)


def _build_engine_and_sampler(
    config: TrialConfig,
    base: Path,
    launcher: RankLauncher,
    task: Task,
    order: ProblemOrder,
    device: torch.device,
    max_prompt_tokens: int,
    later_limit: int,
) -> TrialComponents:
    """Loads the models, and returns the trial's components with their engine and sampler."""
    dtype = get_compute_dtype(config.engine, device)
    if config.engine.backend is EngineBackend.deepspeed:
        return _build_deepspeed_components(config, base, launcher, task, order, device, max_prompt_tokens, later_limit)
    if config.rollout.traits.reserves_memory:  # first, because its whole share must be free at its start
        sampler = build_sampler(config, base, None, device, max_prompt_tokens, later_limit)
        try:
            engine = _build_torch_engine(config, base, device)
        except BaseException:
            sampler.close()
            raise
    else:
        engine = _build_torch_engine(config, base, device)
        sampler = build_sampler(config, base, engine.policy, device, max_prompt_tokens)
    sampler.follow(engine)
    return TrialComponents(config, task, order, sampler, engine, dtype=dtype)


def _build_torch_engine(config: TrialConfig, base: Path, device: torch.device) -> TorchEngine:
    policy, reference = load_training_models(base, _choose_weight_dtype(config, device), config, device)
    critic = _load_critic(config, base, device)
    limit = config.rollout.max_response_length
    temperature = config.rollout.temperature
    return TorchEngine(policy, reference, config.engine, config.optim, limit, device, critic, temperature)


def _choose_weight_dtype(config: TrialConfig, device: torch.device) -> torch.dtype:
    """For a model without DeepSpeed. Frozen weights need no higher precision than the computation."""
    return get_compute_dtype(config.engine, device) if config.model.lora_rank else torch.float32


def _load_critic(config: TrialConfig, base: Path, device: torch.device) -> Critic | None:
    """PPO's critic, or None if the algorithm has none."""
    if config.algorithm.baseline is not Baseline.critic:
        return None
    value_model = load_policy_for_training(base, _choose_weight_dtype(config, device), config.engine, device)
    if config.model.lora_rank:
        add_lora_adapters(value_model, config.model, derive_seed(config.seed, "lora of the critic"))
    return Critic(value_model)


def _build_deepspeed_components(
    config: TrialConfig,
    base: Path,
    launcher: RankLauncher,
    task: Task,
    order: ProblemOrder,
    device: torch.device,
    prompt_tokens: int,
    later_limit: int,
) -> TrialComponents:
    # Imported here because most runs do not need it and it takes seconds.
    from minrl.trainer.engines.deepspeed_critic import DeepSpeedEngineWithCritic
    from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine
    from minrl.trainer.sampling.distributed import DistributedSampler
    from minrl.trainer.trial.rank_worker import build_rank_worker

    rank_config = RankConfig(config, base, 0, config.engine.ranks, prompt_tokens, later_limit=later_limit)
    controller = RankController(rank_config, launcher, lambda world: build_rank_worker(rank_config, world))
    engine = DeepSpeedEngine(config, controller)
    try:  # after the ranks have connected, so that no model loads in vain
        if (critic := _load_critic(config, base, device)) is not None:
            trainer = CriticTrainer(critic, config.engine, config.optim, device)
            engine = DeepSpeedEngineWithCritic(config, controller, trainer)
        sampler: RolloutSource
        if every_rank_samples(config):
            sampler = DistributedSampler(controller)
        else:
            sampler = local = build_sampler(config, base, None, device, prompt_tokens)
            local.follow(engine)
    except BaseException:
        engine.close()
        raise
    dtype = get_compute_dtype(config.engine, device)
    return TrialComponents(config, task, order, sampler, engine, dtype=dtype)
