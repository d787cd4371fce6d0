"""Keeps a running average of the policy's weights, which varies less between seeds than the last policy.

After T steps, the weights of step t have the share (t^p - (t - 1)^p) / T^p, where p is `evaluation.average_power`. This
is the power-function average of arXiv 2312.02696. Unlike a mean over a fixed window, it needs no planned last step. So
it is also right for a trial that stops early, or that later takes more steps. Training never reads it.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from torch import Tensor

from minrl.trainer.engines import Engine
from minrl.trainer.record.parts import AVERAGE

log = logging.getLogger(__name__)


class WeightAverage:
    """The average of the trained parameters (with LoRA, the adapters), in float32 in the host's memory.

    Without a `power`, it stays empty.
    """

    def __init__(self, power: float | None) -> None:
        self.power = power
        self.weights: dict[str, Tensor] = {}

    def add(self, step: int, engine: Engine) -> None:
        """Adds the policy after step 1, 2, ... Tensors are replaced, not changed: a checkpoint may still need them."""
        if self.power is None:
            return
        kept = (1 - 1 / step) ** self.power
        for name, weight in engine.trained_weights():
            self.weights[name] = weight.lerp_(self.weights[name], kept) if step > 1 else weight

    def state(self) -> dict[str, Any]:
        """The entries to add to the engine's state in a checkpoint."""
        return {AVERAGE: {"power": self.power, "weights": dict(self.weights)}} if self.weights else {}

    def load_state(self, state: Mapping[str, Any]) -> None:
        """Resumes from a checkpoint. If its steps were not averaged with this power, the trial has no average."""
        saved = state.get(AVERAGE, {})
        if saved.get("power") == self.power:
            self.weights = dict(saved.get("weights", {}))
        elif self.power is not None:
            log.warning(
                "the checkpoint has no average with evaluation.average_power=%g: only the last policy is evaluated",
                self.power,
            )
            self.power = None
