"""Finds settings that make a trial fit its GPU."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from minrl.core.values import written
from minrl.trainer.config import ConfigError, TrialConfig
from minrl.trainer.config.choices import EngineBackend, GeneratorBackend, Offload
from minrl.trainer.config.validate import validate

Settings = Mapping[str, Any]
Lever = Sequence[Settings]  # settings of one kind; each saves more memory than the one before
SMALLEST = {"engine.micro_batch_tokens": 2048, "engine.logit_chunk_tokens": 512, "rollout.max_tokens_in_flight": 4096}


def fitting_settings(
    config: TrialConfig, fits: Callable[[TrialConfig], bool], peak: Callable[[TrialConfig], float], gpus: int | None
) -> list[tuple[str, float]]:
    """Overrides that make the trial fit, with its peak memory: for full training, and for LoRA if that is not in use.

    If the number of `gpus` in the machine is known, a trial may use several of them. Settings that cost little time are
    tried first, and settings that are not needed are dropped. Empty if nothing helps.
    """
    starts: list[dict[str, int]] = [{}]
    if not config.model.lora_rank:
        starts.append({"model.lora_rank": 32})
    remedies = []
    for start in starts:
        begun = with_settings(config, start)
        settings = _search(begun, _levers(begun, gpus), fits, peak)
        if settings is not None:
            changed = {key: value for key, value in settings.items() if _value(config, key) != value}
            text = " ".join(f"{key}={written(value)}" for key, value in {**start, **changed}.items())
            remedies.append((text, peak(with_settings(begun, settings))))
    return remedies


def with_settings(config: TrialConfig, settings: Settings) -> TrialConfig:
    """`config` with these values for its dotted keys."""
    for key, value in settings.items():
        section, name = key.split(".")
        config = replace(config, **{section: replace(getattr(config, section), **{name: value})})
    return config


def _value(config: TrialConfig, key: str) -> Any:
    section, name = key.split(".")
    return getattr(getattr(config, section), name)


def _search(
    config: TrialConfig,
    levers: Sequence[Lever],
    fits: Callable[[TrialConfig], bool],
    peak: Callable[[TrialConfig], float],
) -> Settings | None:
    """The settings with which the trial fits, or None.

    Pulls one lever after another until the trial fits. Then releases each as far as possible, the most costly first.
    """
    pulled: list[Settings] = [{} for _ in levers]

    def merged(place: int, settings: Settings) -> Settings:
        return {key: value for each in (*pulled[:place], settings, *pulled[place + 1 :]) for key, value in each.items()}

    for place, lever in enumerate(levers):
        for settings in lever:
            now, then = (with_settings(config, merged(place, each)) for each in (pulled[place], settings))
            if fits(now):
                break
            if _is_valid(then) and peak(then) < peak(now):
                pulled[place] = settings
    if not fits(with_settings(config, merged(0, pulled[0]))):
        return None
    for place, lever in reversed(list(enumerate(levers))):
        for settings in ({}, *lever):
            released = with_settings(config, merged(place, settings))
            if settings == pulled[place] or (_is_valid(released) and fits(released)):
                pulled[place] = settings
                break
    return merged(0, pulled[0])


def _levers(config: TrialConfig, gpus: int | None) -> list[Lever]:
    """The levers, ordered by the time that they cost."""
    engine, rollout = config.engine, config.rollout
    levers: list[Lever] = [_halved(config, "engine.micro_batch_tokens"), _halved(config, "engine.logit_chunk_tokens")]
    if rollout.backend is GeneratorBackend.vllm:
        share = int(rollout.gpu_memory_utilization * 20)
        levers.insert(0, [{"rollout.sleep": True}])
        levers.append([{"rollout.gpu_memory_utilization": step / 20} for step in range(share, 0, -1)])
    else:
        levers.append(_halved(config, "rollout.max_tokens_in_flight"))
    levers.append([{"engine.gradient_checkpointing": True, "engine.stored_layers": 0}])
    if config.resources.gpus >= 1:
        more = gpus is not None and gpus > engine.ranks and config.resources.gpus == 1
        levers.append(list(_spread(gpus if more and gpus else engine.ranks, max(1, engine.zero_stage))))
    return levers


def _spread(ranks: int, stage: int) -> Iterator[Settings]:
    """DeepSpeed's settings that split a trial over GPUs, and then those that also use the host's memory."""
    common = {"engine.backend": EngineBackend.deepspeed, "engine.ranks": ranks}
    if ranks > 1:
        yield from ({**common, "engine.zero_stage": each} for each in range(max(2, stage), 4))
    stage = 3 if ranks > 1 else stage
    yield {**common, "engine.zero_stage": stage, "engine.offload": Offload.optimizer}
    yield {**common, "engine.zero_stage": 3, "engine.offload": Offload.all}


def _halved(config: TrialConfig, key: str) -> Lever:
    size, sizes = _value(config, key), []
    while size > SMALLEST[key]:
        size = max(SMALLEST[key], size // 2)
        sizes.append({key: size})
    return sizes


def _is_valid(config: TrialConfig) -> bool:
    try:
        validate(config)
    except ConfigError:
        return False
    return True
