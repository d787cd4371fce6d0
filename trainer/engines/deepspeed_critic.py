"""PPO with DeepSpeed: the ranks train the policy, and rank 0 alone trains the complete critic.

The critic is the same as in the torch engine, and so is its part of a checkpoint. It is not sharded, so it must fit on
rank 0's GPU. The other ranks wait during its passes.
"""

from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines import ShardWriter
from minrl.trainer.engines.critic import CriticTrainer
from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.torch_engine import copy_state_to_host


class DeepSpeedEngineWithCritic(DeepSpeedEngine):
    """Adds the critic's values, updates and state to those of the policy."""

    def __init__(self, config: TrialConfig, controller: RankController, critic: CriticTrainer) -> None:
        super().__init__(config, controller)
        self._critic = critic

    def score(self, rollouts: Sequence[Rollout], models: Scoring = Scoring.both) -> Scores:
        return replace(super().score(rollouts, models), values=self._critic.score(rollouts))

    def update(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float) -> Mapping[str, float]:
        """The critic comes first: if it diverges, the policy stays as it is."""
        assert scores.values is not None
        critic_metrics = self._critic.update(mini, scores.values, algorithm, lr)
        return {**super().update(mini, replace(scores, values=None), algorithm, lr), **critic_metrics}

    def state(self) -> dict[str, Any]:
        return super().state() | copy_state_to_host(self._critic.state())

    def snapshot(self, trial: Path, is_last: bool = False) -> tuple[dict[str, Any], ShardWriter | None]:
        state, write_shards = super().snapshot(trial, is_last)
        if write_shards is not None:  # otherwise it is the complete `state`
            state |= copy_state_to_host(self._critic.state())
        return state, write_shards

    def load_state(self, state: dict[str, Any]) -> None:
        super().load_state(state)
        # An optimizer keeps the tensors that it loads, and these are mapped from the checkpoint's file.
        self._critic.load_state(state | {"critic_optimizer": deepcopy(state["critic_optimizer"])})
