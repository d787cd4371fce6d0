"""The default engine: plain PyTorch in one process. On a CPU it uses float32, on a GPU bfloat16 autocast.

The weights are always float32.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from torch.distributed.checkpoint.staging import DefaultStager, StagingOptions
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, EngineConfig, OptimConfig
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.critic import CriticTrainer
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.optimizers import CombinedOptimizer
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.engines.update import WholeWeights, apply_update
from minrl.trainer.engines.update_metrics import compute_actor_metrics
from minrl.trainer.engines.weight_average import RunningAverage
from minrl.trainer.models.lora import (
    checkpoint_state_dict,
    has_adapters,
    iter_policy_weights,
    load_checkpoint_state_dict,
    trainable_parameters,
)
from minrl.trainer.models.lora_files import save_lora_policy
from minrl.trainer.models.saving import save_model
from minrl.trainer.models.value_model import Critic

SYNCHRONOUS_STAGING = StagingOptions(
    use_pinned_memory=False, use_shared_memory=False, use_async_staging=False, use_non_blocking_copy=False
)


class TorchEngine:
    """Holds `policy` (trained in place), `reference` (frozen) and, for PPO, `critic`, all on `device`.

    A policy with adapters needs no `reference`.
    """

    def __init__(
        self,
        policy: PreTrainedModel,
        reference: PreTrainedModel | None,
        config: EngineConfig,
        optim: OptimConfig,
        max_response_length: int,
        device: torch.device,
        critic: Critic | None = None,
        temperature: float = 1.0,
    ) -> None:
        # In evaluation mode: dropout would use a random state that no seed and no checkpoint holds, and the ratio of
        # the first update would not be 1.
        self.policy = policy.to(device).eval()
        self.reference = None if reference is None else reference.to(device).eval().requires_grad_(False)
        self._passes = MicroBatchRunner(config, max_response_length, device, temperature=temperature)
        self.version = 0
        self._grad_clip = optim.grad_clip
        self._trainable = list(trainable_parameters(policy).values())
        self._optimizers = CombinedOptimizer(list(trainable_parameters(policy).items()), optim)
        self.warnings = self._optimizers.warnings
        self._average = RunningAverage(device)
        self._critic = None if critic is None else CriticTrainer(critic, config, optim, device)

    def score(self, rollouts: Sequence[Rollout], models: Scoring = Scoring.both) -> Scores:
        _, scores = self._passes.score(self.policy, self.reference, rollouts, models)  # one rank: all rows
        return scores if self._critic is None else replace(scores, values=self._critic.score(rollouts))

    def update(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float) -> Mapping[str, float]:
        critic_metrics: Mapping[str, float] = {}
        if self._critic is not None:  # first: if the critic diverges, the policy stays as it is
            assert scores.values is not None
            critic_metrics = self._critic.update(mini, scores.values, algorithm, lr)
        totals = self._passes.forward_backward(self.policy, mini, scores, algorithm, Tensor.backward)
        weights = WholeWeights(self._trainable, self._grad_clip, self._take_step)
        return {**compute_actor_metrics(totals, apply_update(weights, totals, lr), lr, algorithm), **critic_metrics}

    def _take_step(self, lr: float) -> None:
        self._begin_change()
        self._optimizers.step(lr)

    def _begin_change(self) -> None:
        """Call it before the trained weights change."""
        self._average.wait()
        self.version += 1

    def token_weights(self) -> Mapping[int, TokenWeights]:
        return self._passes.token_weights.read()

    def gradient(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig) -> dict[str, Tensor]:
        try:
            if mini.samples:
                self._passes.forward_backward(self.policy, mini, scores, algorithm, Tensor.backward)
            parameters = trainable_parameters(self.policy).items()
            return {
                name: torch.zeros_like(parameter) if parameter.grad is None else parameter.grad
                for name, parameter in parameters
            }
        finally:
            self.policy.zero_grad(set_to_none=True)

    def weights(self) -> Iterator[tuple[str, Tensor]]:
        return iter_policy_weights(self.policy)

    def add_to_average(self, kept: float) -> None:
        self._average.add(trainable_parameters(self.policy).items(), kept)

    def average(self) -> dict[str, Tensor]:
        return self._average.share()

    def set_average(self, weights: Mapping[str, Tensor]) -> None:
        self._average.set(weights.items())

    @torch.no_grad()
    def set_trained_weights(self, weights: Mapping[str, Tensor]) -> None:
        self._begin_change()
        for name, parameter in trainable_parameters(self.policy).items():
            parameter.copy_(weights[name])

    def state(self) -> dict[str, Any]:
        return copy_state_to_host(self._collect_model_states() | self._optimizers.state())

    def snapshot(self, trial: Path, is_last: bool = False) -> tuple[dict[str, Any], None]:
        # The state of a custom optimizer may share memory with the weights.
        if is_last and self._trainable[0].is_cpu and self._optimizers.is_built_in:
            return copy_state_to_host(self._collect_model_states()) | self._optimizers.state(), None
        return self.state(), None

    def _collect_model_states(self) -> dict[str, Any]:
        critic = {} if self._critic is None else self._critic.state()
        return {"policy": checkpoint_state_dict(self.policy), **critic}

    def load_state(self, state: dict[str, Any]) -> None:
        self._begin_change()
        load_checkpoint_state_dict(self.policy, state["policy"])
        self._optimizers.load_state(state)
        self.policy.zero_grad(set_to_none=True)  # of an update that has diverged
        if self._critic is not None:
            self._critic.load_state(state)

    def save_policy(self, path: Path, merged: bool = True) -> None:
        if not has_adapters(self.policy):
            save_model(self.policy, path)
            return
        save_lora_policy(self.policy, path, checkpoint_state_dict(self.policy), self.weights() if merged else None)

    def close(self) -> None:
        self._average.wait()


def copy_state_to_host(state: dict[str, Any]) -> dict[str, Any]:
    """A copy in the host's memory, which later updates do not change. Tied weights stay tied."""
    with closing(DefaultStager(SYNCHRONOUS_STAGING)) as stager:  # else it holds the copy until a garbage collection
        copied = stager.stage(state)
    assert isinstance(copied, dict)  # and no future, as it is not asynchronous
    return copied
