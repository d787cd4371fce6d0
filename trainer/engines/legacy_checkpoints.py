"""Upgrades checkpoints of release 0.5 and earlier, whose optimizers also held a model's parts for images and audio."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from torch import Tensor, nn

from minrl.trainer.engines.optimizers import MORE_OPTIMIZERS
from minrl.trainer.models.lora import has_adapters, trainable_parameters


def drop_frozen_parameters(state: Mapping[str, Any], model: nn.Module, is_critic: bool = False) -> dict[str, Any]:
    """An engine's `state`, with only the parameters that `model` trains in its optimizers and adapters."""
    weights_key, optimizer_key = ("critic", "critic_optimizer") if is_critic else ("policy", "optimizer")
    weights: Mapping[str, Tensor] = state[weights_key]
    optimizers = [state[optimizer_key], *(() if is_critic else state.get(MORE_OPTIMIZERS, ()))]
    groups = [group["params"] for optimizer in optimizers for group in optimizer.get("param_groups", ())]
    names = trainable_parameters(model).keys()
    earlier_names = list(weights if has_adapters(model) else dict(model.named_parameters()))
    if not len(names) < len(earlier_names) == sum(map(len, groups)):
        return dict(state)
    if len(groups) == 1:
        kept = [{index for index, name in enumerate(earlier_names) if name in names}]
    else:  # their order is unknown, but a parameter without a gradient has no state
        kept = [set(optimizer["state"]) for optimizer in optimizers]
    first, *more = map(_keep_parameters, optimizers, kept)
    if has_adapters(model):
        weights = {name: weight for name, weight in weights.items() if name in names}
    return {**state, weights_key: weights, optimizer_key: first, **({MORE_OPTIMIZERS: more} if more else {})}


def _keep_parameters(optimizer: Mapping[str, Any], kept: Collection[int]) -> dict[str, Any]:
    """An optimizer's state dict with only these parameters, numbered from zero."""
    new_index = {old: new for new, old in enumerate(sorted(kept))}
    groups = []
    for group in optimizer["param_groups"]:
        options = {key: value for key, value in group.items() if key != "param_names"}
        groups.append(options | {"params": [new_index[old] for old in group["params"] if old in kept]})
    moments = {new_index[old]: values for old, values in optimizer["state"].items() if old in kept}
    return {**optimizer, "state": moments, "param_groups": groups}
