"""Finds settings that make a trial fit into its memory."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from minrl.config import ConfigError, TrialConfig
from minrl.config.choices import EngineBackend, Offload
from minrl.config.schema import FITTED_KEYS
from minrl.config.validate import validate_config
from minrl.core.values import format_scalar

Settings = Mapping[str, Any]
MemoryOption = Sequence[Settings]  # settings of one kind; each saves more memory than the one before
AUTOMATIC_SHARE: Settings = {"rollout.gpu_memory_utilization": None}  # vLLM then takes only what is left
MIN_SIZES = {"engine.micro_batch_tokens": 2048, "engine.logit_chunk_tokens": 512, "rollout.max_tokens_in_flight": 4096}


class Remedy(NamedTuple):
    """Settings for the user to add."""

    settings: Settings

    @property
    def overrides(self) -> str:
        return " ".join(f"{key}={format_scalar(value)}" for key, value in self.settings.items())


def find_settings_that_fit(
    config: TrialConfig,
    fits: Callable[[TrialConfig], bool],
    peak: Callable[[TrialConfig], float],
    gpus: int | None,
    is_usable: Callable[[TrialConfig], bool] = lambda config: True,
    required: Settings | None = None,
) -> list[Remedy]:
    """Overrides that make the trial fit: for full training, and for LoRA if that is not in use. Empty if nothing helps.

    If the number of `gpus` in the machine is known, a trial may use several of them. Settings that cost little time are
    tried first, and settings that are not needed are dropped.
    is_usable: rules out settings that save memory at another cost. required: the settings to start from.
    """
    starts: list[Settings] = [required or {}]
    if not config.model.lora_rank:
        starts.append({"model.lora_rank": 32, **starts[0]})
    remedies = []
    for start in starts:
        start_config = with_settings(config, start)
        settings = _search_settings(start_config, _list_memory_options(start_config, gpus), fits, peak, is_usable)
        if settings is not None:
            changed = {key: value for key, value in {**start, **settings}.items() if get_setting(config, key) != value}
            remedies.append(Remedy(changed))
    return remedies


def with_settings(config: TrialConfig, settings: Settings) -> TrialConfig:
    """`config` with these values for its dotted keys. As an override does, each of `FITTED_KEYS` ends the fitting."""
    if any(key in FITTED_KEYS for key in settings):
        settings = {"engine.fit_to_gpu": False, **settings}
    for key, value in settings.items():
        section, name = key.split(".")
        config = replace(config, **{section: replace(getattr(config, section), **{name: value})})
    return config


def get_setting(config: TrialConfig, key: str) -> Any:
    section, name = key.split(".")
    return getattr(getattr(config, section), name)


def _search_settings(
    config: TrialConfig,
    options: Sequence[MemoryOption],
    fits: Callable[[TrialConfig], bool],
    peak: Callable[[TrialConfig], float],
    is_usable: Callable[[TrialConfig], bool],
) -> Settings | None:
    """The settings with which the trial fits, or None.

    Applies one option after another until the trial fits. Then relaxes each as far as possible, the most costly first.
    An option may leave the peak as it is, because another phase of the step may need as much.
    """
    chosen: list[Settings] = [{} for _ in options]

    def merge_with(index: int, settings: Settings) -> Settings:
        return {
            key: value for choice in (*chosen[:index], settings, *chosen[index + 1 :]) for key, value in choice.items()
        }

    for index, option in enumerate(options):
        for settings in option:
            current, candidate = (
                with_settings(config, merge_with(index, choice)) for choice in (chosen[index], settings)
            )
            if fits(current):
                break
            if _is_valid(candidate) and is_usable(candidate) and peak(candidate) <= peak(current):
                chosen[index] = settings
    if not fits(with_settings(config, merge_with(0, chosen[0]))):
        return None
    for index, option in reversed(list(enumerate(options))):
        for settings in ({}, *option):
            relaxed = with_settings(config, merge_with(index, settings))
            if settings == chosen[index] or (_is_valid(relaxed) and is_usable(relaxed) and fits(relaxed)):
                chosen[index] = settings
                break
    return merge_with(0, chosen[0])


def _list_memory_options(config: TrialConfig, gpus: int | None) -> list[MemoryOption]:
    """The options that save memory, ordered by the time that they cost."""
    engine, rollout = config.engine, config.rollout
    options: list[MemoryOption] = [
        _halving_steps(config, "engine.micro_batch_tokens"),
        _halving_steps(config, "engine.logit_chunk_tokens"),
    ]
    if rollout.traits.reserves_memory:
        options = [[AUTOMATIC_SHARE], [{"rollout.sleep": True}], *options]
    else:
        options.append(_halving_steps(config, "rollout.max_tokens_in_flight"))
    options.append([{"engine.gradient_checkpointing": True, "engine.stored_layers": 0}])
    if config.resources.gpus >= 1:
        has_spare_gpus = gpus is not None and gpus > engine.ranks and config.resources.gpus == 1
        options.append(
            list(_deepspeed_settings(gpus if has_spare_gpus and gpus else engine.ranks, max(1, engine.zero_stage)))
        )
    return options


def _deepspeed_settings(ranks: int, stage: int) -> Iterator[Settings]:
    """DeepSpeed's settings that split a trial over GPUs, and then those that also use the host's memory."""
    common = {"engine.backend": EngineBackend.deepspeed, "engine.ranks": ranks}
    if ranks > 1:
        yield from ({**common, "engine.zero_stage": zero_stage} for zero_stage in range(max(2, stage), 4))
    yield {**common, "engine.zero_stage": 3, "engine.offload": Offload.optimizer}  # only ZeRO-3 offloads gradients
    yield {**common, "engine.zero_stage": 3, "engine.offload": Offload.all}


def _halving_steps(config: TrialConfig, key: str) -> MemoryOption:
    size, sizes = get_setting(config, key), []
    while size > MIN_SIZES[key]:
        size = max(MIN_SIZES[key], size // 2)
        sizes.append({key: size})
    return sizes


def _is_valid(config: TrialConfig) -> bool:
    try:
        validate_config(config)
    except ConfigError:
        return False
    return True
