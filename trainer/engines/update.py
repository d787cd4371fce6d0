"""The one update: clip the gradient, check it, take the optimizer's step, and check the weights."""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

import torch
from torch import Tensor

from minrl.core.errors import DivergedError
from minrl.trainer.algorithm.custom_loss import COUNT_PREFIX, TOTAL_PREFIX


class TrainedWeights(Protocol):
    """The parts of an update that depend on where the weights are. All ranks get the same answers."""

    def clip_gradient(self) -> float:
        """Returns the norm from before; 0 if only `step` can find it."""

    def step(self, lr: float) -> float | None:
        """If it clips, it returns the gradient's norm, and changes nothing unless that is finite."""

    def are_finite(self) -> bool: ...


def apply_update(weights: TrainedWeights, totals: Mapping[str, float], lr: float, of: str = "") -> float:
    """Takes a step along the accumulated gradient, and returns its norm before clipping. totals: those of the loss.

    Raises `DivergedError` if anything is not finite. If it is the loss or the gradient, the weights are not changed.
    The metrics of a custom loss do not count, so they cannot end a trial. of: names another model than the policy.
    """
    checked = [value for name, value in totals.items() if not name.startswith((TOTAL_PREFIX, COUNT_PREFIX))]
    norm = weights.clip_gradient()
    is_finite = math.isfinite(norm) and all(map(math.isfinite, checked))
    if is_finite and (late_norm := weights.step(lr)) is not None:
        norm, is_finite = late_norm, math.isfinite(late_norm)
    if not is_finite:
        raise DivergedError(f"the loss{of} or its gradient is not finite")
    if not weights.are_finite():
        raise DivergedError(f"a weight{of} is not finite")
    return norm


@dataclass(frozen=True, slots=True)
class WholeWeights:
    """`TrainedWeights` that are all in this process. take_step: that of their optimizer, at a learning rate."""

    parameters: Sequence[Tensor]
    grad_clip: float
    take_step: Callable[[float], None]

    def clip_gradient(self) -> float:
        return torch.nn.utils.clip_grad_norm_(self.parameters, self.grad_clip).item()

    def step(self, lr: float) -> None:
        self.take_step(lr)
        for parameter in self.parameters:  # now, because sampling can use the memory
            parameter.grad = None

    def are_finite(self) -> bool:
        return are_tensors_finite(self.parameters)


def are_tensors_finite(tensors: Sequence[Tensor]) -> bool:
    """Mostly in one pass. The norm may also overflow for finite values, so then each tensor is checked."""
    return bool(torch.nn.utils.get_total_norm(tensors).isfinite()) or all(bool(t.isfinite().all()) for t in tensors)
