"""Checks what a custom loss returns: one loss per token, and metrics to log."""

import math
from collections.abc import Mapping
from dataclasses import dataclass

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.core.errors import ConfigError
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom_functions import CustomFunction, load_loss_function

# Prefixes in an update's totals: the sum of a custom metric, and the number of tokens or responses in it.
TOTAL_PREFIX = "custom_total/"
COUNT_PREFIX = "custom_count/"


@dataclass(frozen=True, slots=True)
class CustomLossTerms:
    """The `loss` [B, T], and `totals` with the sum and count of each metric, named by `TOTAL_PREFIX` and
    `COUNT_PREFIX`.
    """

    loss: Tensor
    totals: Mapping[str, Tensor]


def compute_custom_loss(inputs: LossInputs, algorithm: AlgorithmConfig) -> CustomLossTerms:
    """Computes `algorithm.loss` for B responses. Raises `ConfigError` unless it is [B, T] or [B]."""
    return call_loss_function(load_loss_function(algorithm), inputs)


def call_loss_function(function: CustomFunction, inputs: LossInputs) -> CustomLossTerms:
    """Calls a custom loss function, and checks what it returns.

    A loss of shape [B] has one value per response, which each of its tokens gets. Values on padding become 0, even if
    they are not finite. Their gradient may be NaN, but does not reach the model
    (`trainer.models.collate.ResponseGrid.pad`).
    """
    returned = function(inputs)
    loss, metrics = returned if isinstance(returned, tuple) and len(returned) == 2 else (returned, {})
    shape = inputs.mask.shape
    if not isinstance(loss, Tensor):
        raise ConfigError(f"{function.given} must return a tensor, or a tensor and a dictionary of metrics")
    if loss.shape not in (shape, shape[:1]):
        raise ConfigError(
            f"{function.given} returned {_describe_shape(loss)}, but must return the loss of each token, here "
            f"{list(shape)}: minrl averages it as algorithm.loss_agg_mode sets"
        )
    totals: dict[str, Tensor] = {}
    for name, value in metrics.items():
        if not isinstance(value, Tensor) or value.shape not in (shape, shape[:1]):
            raise ConfigError(
                f"{function.given}: metric {name!r} is {_describe_shape(value)}, but must have a value for each token, "
                f"here {list(shape)}, or for each response, here {list(shape[:1])}"
            )
        is_per_token = value.shape == shape
        metric_mask = inputs.mask if is_per_token else torch.ones_like(inputs.mask[:, 0])
        totals[TOTAL_PREFIX + name] = (value.detach() * metric_mask).where(metric_mask > 0, 0.0).sum()
        totals[COUNT_PREFIX + name] = metric_mask.sum()
    by_token = loss if loss.shape == shape else loss[:, None].expand(shape)
    return CustomLossTerms(by_token.where(inputs.mask > 0, 0.0), totals)


def average_custom_metrics(totals: Mapping[str, float]) -> dict[str, float]:
    """The mean of each custom metric over an update, by name, without those that are not finite."""
    names = [name.removeprefix(TOTAL_PREFIX) for name in totals if name.startswith(TOTAL_PREFIX)]
    means = {
        name: totals[TOTAL_PREFIX + name] / totals[COUNT_PREFIX + name] for name in names if totals[COUNT_PREFIX + name]
    }
    return {name: mean for name, mean in means.items() if math.isfinite(mean)}


def _describe_shape(value: object) -> str:
    if not isinstance(value, Tensor):
        return "no tensor"
    return "a single number" if value.dim() == 0 else f"a tensor of shape {list(value.shape)}"
