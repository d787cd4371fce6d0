"""Keeps a running average of the policy's weights, which varies less between seeds than the last policy.

After T steps, the weights of step t have the share (t^p - (t - 1)^p) / T^p, where p is `evaluation.average_power`. This
is the power-function average of arXiv 2312.02696. Unlike a mean over a fixed window, it needs no planned last step. So
it is also right for a trial that stops early, or that later takes more steps. Training never reads it.

On a GPU, a thread reads the weights, so call `RunningAverage.wait` before anything changes them.
"""

import logging
from collections.abc import Mapping
from typing import Any

from minrl.trainer.engines import Engine
from minrl.trainer.engines.sharded_checkpoints import AVERAGE_KEY

log = logging.getLogger(__name__)


class WeightAverage:
    """Controls the engine's average of its weights, or of its adapters. Without a `power`, there is none."""

    def __init__(self, power: float | None) -> None:
        self.power = power
        self.exists = False

    def add(self, step: int, engine: Engine) -> None:
        """Adds the policy after step 1, 2, ..."""
        if self.power is not None:
            engine.add_to_average((1 - 1 / step) ** self.power if step > 1 else 0.0)
            self.exists = True

    def state(self, engine: Engine, in_parts: bool = False) -> dict[str, Any]:
        """The entries to add to the engine's state in a checkpoint. in_parts: the ranks write the weights."""
        if not self.exists:
            return {}
        return {AVERAGE_KEY: {"power": self.power, **({} if in_parts else {"weights": engine.average()})}}

    def load_state(self, state: Mapping[str, Any], engine: Engine) -> None:
        """Resumes from a checkpoint. If its steps were not averaged with this power, the trial has no average."""
        saved = state.get(AVERAGE_KEY, {})
        if saved and saved["power"] == self.power:
            engine.set_average(saved["weights"])
            self.exists = True
        elif self.power is not None:
            log.warning(
                "the checkpoint has no average with evaluation.average_power=%g: only the last policy is evaluated",
                self.power,
            )
            self.power = None
