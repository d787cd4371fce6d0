"""The default engine: plain PyTorch in one process. On a CPU it uses float32, on a GPU bfloat16 autocast.

The weights are always float32.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from torch.distributed.checkpoint.staging import DefaultStager, StagingOptions
from torch.nn.utils.rnn import pad_sequence
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, EngineConfig, OptimConfig
from minrl.config.device import deterministic_backward
from minrl.core import keys
from minrl.core.errors import DivergedError
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm.gae import compute_value_loss
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.forward_backward import MicroBatchRunner, make_autocast, num_tokens
from minrl.trainer.engines.optimizers import CombinedOptimizer
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.engines.update_metrics import compute_actor_metrics, is_update_finite
from minrl.trainer.engines.weight_average import RunningAverage
from minrl.trainer.models.collate import collate_rollouts
from minrl.trainer.models.lora import (
    checkpoint_state_dict,
    has_adapters,
    iter_policy_weights,
    load_checkpoint_state_dict,
    trainable_parameters,
)
from minrl.trainer.models.lora_files import save_lora_policy
from minrl.trainer.models.packing import pack_by_token_budget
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
        totals = self._passes.forward_backward(self.policy, mini, scores, algorithm, Tensor.backward)
        norm = torch.nn.utils.clip_grad_norm_(self._trainable, self._grad_clip).item()
        if not is_update_finite(norm, totals):
            raise DivergedError("the loss or its gradient is not finite")
        critic_metrics: Mapping[str, float] = {}
        if self._critic is not None:  # before the policy's step: if the critic diverges, the policy stays as it is
            assert scores.values is not None
            critic_metrics = self._critic.update(mini, scores.values, algorithm, lr)
        self._average.wait()
        self._optimizers.step(lr)
        self.policy.zero_grad(set_to_none=True)  # now, because sampling can use the memory
        if not _are_weights_finite(self._trainable):
            raise DivergedError("a weight is not finite")
        return {**compute_actor_metrics(totals, norm, lr, algorithm), **critic_metrics}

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
        self._average.wait()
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
        self._average.wait()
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


def _are_weights_finite(weights: Sequence[Tensor]) -> bool:
    """Whether all weights are finite, mostly in one pass.

    The norm may also overflow for finite weights, so then each is checked.
    """
    return bool(torch.nn.utils.get_total_norm(weights).isfinite()) or all(bool(w.isfinite().all()) for w in weights)


# --- critic updates ---------------------------------------------------------------------------------------------------
# Trains the critic in micro-batches, as `TorchEngine` trains the policy.


class CriticTrainer:
    """Holds `critic`, which is trained in place on `device`, and its AdamW optimizer."""

    def __init__(self, critic: Critic, config: EngineConfig, optim: OptimConfig, device: torch.device) -> None:
        self.critic = critic.to(device).eval()
        self._config = config
        self._device = device
        self._grad_clip = optim.grad_clip
        self._autocast = make_autocast(config, device)
        self._trainable = list(trainable_parameters(critic).values())
        self._optimizer = torch.optim.AdamW(
            self._trainable, betas=(optim.beta1, optim.beta2), weight_decay=optim.weight_decay, fused=True
        )

    @torch.no_grad()
    def score(self, rollouts: Sequence[Rollout]) -> list[Tensor]:
        """The values of each response's tokens, [T] each, on the CPU, in the order of `rollouts`."""
        values: dict[int, Tensor] = {}
        for rows in pack_by_token_budget(
            [num_tokens(rollout) for rollout in rollouts], self._config.micro_batch_tokens
        ):
            batch = collate_rollouts([rollouts[row] for row in rows], self._device)
            with self._autocast:
                padded_rows = self.critic(batch).cpu()
            values |= {
                row: padded_row[mask] for row, padded_row, mask in zip(rows, padded_rows, batch.mask.cpu(), strict=True)
            }
        return [values[row] for row in range(len(rollouts))]

    def update(
        self, mini: MiniBatch, old_values: Sequence[Tensor], algorithm: AlgorithmConfig, lr: float
    ) -> Mapping[str, float]:
        """Takes one step on the mean loss over the mini-batch's tokens. Returns the critic/* metrics.

        `lr` is the policy's learning rate. Raises `DivergedError` if anything is not finite. If it is the loss or its
        gradient, the critic is not changed.
        """
        assert algorithm.critic_lr_scale is not None  # checked by `validate`
        self._optimizer.zero_grad(set_to_none=True)  # of an update that has diverged
        loss = clipped = 0.0
        for rows in pack_by_token_budget(
            [sample.num_tokens for sample in mini.samples], self._config.micro_batch_tokens
        ):
            losses, is_clipped = self._compute_value_losses(mini, rows, old_values, algorithm)
            micro_loss = losses.sum() / sum(mini.kept_lengths)
            with deterministic_backward():
                micro_loss.backward()
            loss += micro_loss.item()
            clipped += is_clipped.sum().item() / sum(mini.kept_lengths)
        norm = torch.nn.utils.clip_grad_norm_(self._trainable, self._grad_clip).item()
        if not (math.isfinite(norm) and math.isfinite(loss)):
            raise DivergedError("the critic's loss or its gradient is not finite")
        for group in self._optimizer.param_groups:
            group["lr"] = lr * algorithm.critic_lr_scale
        self._optimizer.step()
        self._optimizer.zero_grad(set_to_none=True)  # now, because the policy's passes can use the memory
        if not all(torch.isfinite(parameter).all() for parameter in self._trainable):
            raise DivergedError("a weight of the critic is not finite")
        metrics = {
            keys.CRITIC_VALUE_LOSS: loss,
            keys.CRITIC_GRAD_NORM: norm,
            keys.CRITIC_LR: lr * algorithm.critic_lr_scale,
        }
        return metrics if algorithm.value_clip is None else {**metrics, keys.CRITIC_CLIPFRAC: clipped}

    def _compute_value_losses(
        self, mini: MiniBatch, rows: Sequence[int], old_values: Sequence[Tensor], algorithm: AlgorithmConfig
    ) -> tuple[Tensor, Tensor]:
        """The losses of one micro-batch's tokens, and 1.0 where they are clipped. Both are zero on padding."""
        samples = [mini.samples[row] for row in rows]
        batch = collate_rollouts([sample.rollout for sample in samples], self._device)
        with self._autocast:
            values = self.critic(batch)
        old = pad_sequence([old_values[sample.index] for sample in samples], batch_first=True)
        return_rows = [
            sample.tokens.returns
            for sample in samples
            if sample.tokens is not None and sample.tokens.returns is not None
        ]
        returns = pad_sequence(return_rows, batch_first=True)
        # Values, old values and returns are zero on padding, and so is their error.
        return compute_value_loss(values, old.to(self._device), returns.to(self._device), algorithm.value_clip)

    def state(self) -> dict[str, Any]:
        return {"critic": checkpoint_state_dict(self.critic), "critic_optimizer": self._optimizer.state_dict()}

    def load_state(self, state: dict[str, Any]) -> None:
        load_checkpoint_state_dict(self.critic, state["critic"])
        param_groups = self._optimizer.state_dict()["param_groups"]  # a trunk may have other settings
        self._optimizer.load_state_dict({**state["critic_optimizer"], "param_groups": param_groups})
