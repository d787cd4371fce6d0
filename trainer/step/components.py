"""The task, sampler, engine and other objects that all steps of a trial share."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import torch

from minrl.config import TrialConfig
from minrl.core.rollout import Group, Rollout
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.data.check import CheckedData
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.engines import Engine
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.rewards.grading import TrainerState, grade_rollouts
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.step.effect_tracking import EffectTracker


@dataclass(frozen=True)
class TrialComponents:
    """Everything that a step needs except its number."""

    config: TrialConfig
    task: Task
    order: ProblemOrder
    sampler: RolloutSource
    engine: Engine
    ahead: dict[int, Any] = field(default_factory=dict)  # samples that `trainer.loop` has drawn ahead, by step
    dtype: torch.dtype = torch.float32  # in which the sampler and the engine compute
    frozen: FrozenModels | None = None
    state: dict[Any, Any] = field(default_factory=dict)  # of a step function
    data: CheckedData | None = None
    regrade: Callable[[list[Group]], list[Group]] | None = None  # a rehearsal chooses the verdicts of training with it
    effects: EffectTracker = field(default_factory=EffectTracker)  # of a step function
    rules: EpisodeRules | None = None

    def grade_rollouts(self, sampled: Sequence[Sequence[Rollout]], finished_steps: int) -> list[Group]:
        """Grades responses with the trial's task, reward functions and tokenizer."""
        tokenizer = self.frozen.tokenizer if self.frozen is not None and self.config.task.reward else None
        state = TrainerState(finished_steps, self.config.trainer.steps)
        return grade_rollouts(self.task, sampled, self.config.task, state, tokenizer)
