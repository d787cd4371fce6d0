"""Scores and trains PPO's critic, with the same passes and the same update as the policy."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig, EngineConfig, OptimConfig
from minrl.core import keys
from minrl.core.rollout import Rollout
from minrl.trainer.algorithm.gae import compute_value_loss
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.optimizers import step_at_rate
from minrl.trainer.engines.passes import BatchPacker, LossAndSums, Pass
from minrl.trainer.engines.update import WholeWeights, apply_update
from minrl.trainer.models.lora import checkpoint_state_dict, load_checkpoint_state_dict, trainable_parameters
from minrl.trainer.models.value_model import Critic


class CriticTrainer:
    """Holds `critic`, which is trained in place on `device`, and its AdamW optimizer."""

    def __init__(self, critic: Critic, config: EngineConfig, optim: OptimConfig, device: torch.device) -> None:
        self.critic = critic.to(device).eval()
        self._packer = BatchPacker(config, device)
        parameters = list(trainable_parameters(critic).values())
        self._optimizer = torch.optim.AdamW(
            parameters, betas=(optim.beta1, optim.beta2), weight_decay=optim.weight_decay, fused=True
        )
        self._weights = WholeWeights(parameters, optim.grad_clip, partial(step_at_rate, self._optimizer))

    def score(self, rollouts: Sequence[Rollout]) -> list[Tensor]:
        """The values of each response's tokens, [T] each, on the CPU, in the order of `rollouts`."""
        by_row = self._packer.pack(self.critic.backbone, rollouts).score(self.critic)
        return [by_row[row][0] for row in range(len(rollouts))]

    def update(
        self, mini: MiniBatch, old_values: Sequence[Tensor], algorithm: AlgorithmConfig, lr: float
    ) -> Mapping[str, float]:
        """Takes one step on the mean loss over the mini-batch's tokens. Returns the critic/* metrics.

        `lr` is the policy's learning rate. Raises `DivergedError` like `apply_update`.
        """
        assert algorithm.critic_lr_scale is not None  # checked by `validate`
        num_tokens, lr = sum(mini.kept_lengths), lr * algorithm.critic_lr_scale

        def compute_loss(each: Pass, values: Tensor) -> LossAndSums:
            losses, clipped = compute_value_loss(
                values, each.values["old"], each.values["returns"], algorithm.value_clip
            )
            loss = losses.sum() / num_tokens
            return loss, {"loss": loss, "clipped": clipped.sum()}

        advantages = [sample.tokens for sample in mini.samples if sample.tokens is not None]
        values = {
            "old": [old_values[sample.index] for sample in mini.samples],
            "returns": [each.returns for each in advantages if each.returns is not None],
        }
        self._optimizer.zero_grad(set_to_none=True)  # of an update that has diverged
        totals = self._packer.pack(self.critic.backbone, mini.rollouts, values).backpropagate(self.critic, compute_loss)
        norm = apply_update(self._weights, totals, lr, of=" of the critic")
        metrics = {keys.CRITIC_VALUE_LOSS: totals["loss"], keys.CRITIC_GRAD_NORM: norm, keys.CRITIC_LR: lr}
        return (
            metrics
            if algorithm.value_clip is None
            else {**metrics, keys.CRITIC_CLIPFRAC: totals["clipped"] / num_tokens}
        )

    def state(self) -> dict[str, Any]:
        return {"critic": checkpoint_state_dict(self.critic), "critic_optimizer": self._optimizer.state_dict()}

    def load_state(self, state: dict[str, Any]) -> None:
        load_checkpoint_state_dict(self.critic, state["critic"])
        param_groups = self._optimizer.state_dict()["param_groups"]  # a trunk may have other settings
        self._optimizer.load_state_dict({**state["critic_optimizer"], "param_groups": param_groups})
