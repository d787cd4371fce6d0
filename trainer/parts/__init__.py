"""Builds task, sampler and engine from a configuration."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import torch

from minrl.trainer.config import TrialConfig
from minrl.trainer.engines import Engine
from minrl.trainer.generators import Generator
from minrl.trainer.tasks import Task
from minrl.trainer.tasks.order import ProblemOrder


@dataclass(frozen=True)
class Parts:
    """Everything that a step needs except its number."""

    config: TrialConfig
    task: Task
    order: ProblemOrder
    generator: Generator
    engine: Engine
    ahead: dict[int, Any] = field(default_factory=dict)  # samples that `trainer.step.collect` has drawn ahead, by step
    dtype: torch.dtype = torch.float32  # in which the generator and the engine compute
