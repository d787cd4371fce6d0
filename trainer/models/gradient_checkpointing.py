"""Gradient checkpointing: a layer keeps only its input, and is computed again in the backward pass.

Hugging Face's layers support this, but only in training mode. A policy stays in evaluation mode, because dropout would
use a random state that no seed and no checkpoint holds. So only the layers' own training flag is set, during the
forward pass of a training step. Their submodules, such as attention with its dropout, stay in evaluation mode.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import torch
from transformers import PreTrainedModel
from transformers.modeling_layers import GradientCheckpointingLayer

from minrl.core.errors import ConfigError
from minrl.trainer.models.loading import get_language_model


def enable_gradient_checkpointing(model: PreTrainedModel, stored_layers: int = 0) -> None:
    """Prepares the model for `checkpoint_activations`. Raises `ConfigError` if its layers do not support it.

    The last `stored_layers` are not recomputed. The backward pass frees their activations before it recomputes others.
    """
    dropouts = {
        name: value
        for name, value in model.config.get_text_config(decoder=True).to_dict().items()
        if ("dropout" in name or "pdrop" in name) and isinstance(value, int | float) and value > 0
    }
    problem = None
    if dropouts:
        problem = "needs a model without dropout, and this one has " + ", ".join(
            f"{k}={v}" for k, v in dropouts.items()
        )
    elif not any(isinstance(module, GradientCheckpointingLayer) for module in model.modules()):
        problem = f"is not supported by {type(model).__name__}"
    if problem:
        raise ConfigError(f"engine.gradient_checkpointing {problem}: set engine.gradient_checkpointing=false")
    # The first releases of transformers 5 have only the older name, and newer ones warn about it.
    enable = getattr(model, "activation_checkpointing_enable", None) or model.gradient_checkpointing_enable
    enable({"use_reentrant": False, "preserve_rng_state": False})  # nothing is random, so there is no state to preserve
    for layer in _list_checkpointable_layers(model)[::-1][:stored_layers]:
        layer.gradient_checkpointing = False


@contextmanager
def checkpoint_activations(model: PreTrainedModel) -> Iterator[None]:
    """Within the block, forward passes with gradients keep only the input of each checkpointed layer."""
    layers = (
        [layer for layer in _list_checkpointable_layers(model) if layer.gradient_checkpointing]
        if torch.is_grad_enabled()
        else []
    )
    was_training = [layer.training for layer in layers]
    for layer in layers:
        layer.training = True  # of the layer alone; train() would change its submodules too
    try:
        yield
    finally:
        for layer, training in zip(layers, was_training, strict=True):
            layer.training = training


def _list_checkpointable_layers(model: PreTrainedModel) -> list[GradientCheckpointingLayer]:
    return [module for module in get_language_model(model).modules() if isinstance(module, GradientCheckpointingLayer)]
