"""`FrozenModels` for several ranks: each scores its share, so that no GPU waits for rank 0.

A moved reference takes no more memory on the GPUs. Its float32 weights are divided among the ranks, in the host's
memory. To score, they replace those of the engine's reference for a moment.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import torch
import torch.distributed as dist
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import TrialConfig
from minrl.core.rollout import Rollout
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.distributed.messages import OnlyOnRank0
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.frozen_models import (
    FrozenModels,
    check_context_length,
    list_scores_in_order,
    load_frozen_model,
)
from minrl.trainer.models.build import load_hf_config

MOVED_REFERENCE = "reference"


class FrozenModelsShard:
    """One rank's part of the frozen models. All ranks call the same method at the same time."""

    def __init__(
        self, config: TrialConfig, shard: DeepSpeedShard, device: torch.device, world: TrialProcessGroup
    ) -> None:
        self._config = config
        self._shard = shard
        self._device = device
        self._world = world
        self._rank = world.rank
        self._ranks = world.ranks
        rollout = config.rollout
        self._passes = MicroBatchRunner(
            config.engine, rollout.max_response_length, device, world.rank, world.ranks, temperature=rollout.temperature
        )
        self._others: dict[str, PreTrainedModel] = {}
        self._base: dict[str, Tensor] = {}
        self._moved_weights: dict[str, Tensor] = {}

    def load(self, name: str, path: Path) -> None:
        self._others[name] = load_frozen_model(path, self._config, self._device)

    def score(self, name: str, rollouts: Sequence[Rollout]) -> dict[int, tuple[Tensor, ...]]:
        if name != MOVED_REFERENCE:
            return self._passes.score_local_rows(self._others[name], rollouts)
        with self._with_moved_weights() as model:
            return self._passes.score_local_rows(model, rollouts)

    @torch.no_grad()
    def move(self, mix: float) -> None:
        """Moves the reference towards the policy; all the way with a `mix` of 1."""
        self._init_moved_weights()
        for name, weight in self._shard.weights():  # all ranks gather all of them
            if name in self._moved_weights:
                self._moved_weights[name].lerp_(weight.to("cpu", torch.float32), mix)

    def weight(self, name: str) -> Tensor | None:
        return self._moved_weights[name].clone() if name in self._moved_weights else None

    def set_weights(self, weights: OnlyOnRank0[Mapping[str, Tensor]]) -> None:
        """Sends each of rank 0's moved weights to the rank that keeps it."""
        self._init_moved_weights()
        for name, parameter, owner in self._parameters_with_owners():
            full = None if weights.value is None else weights.value[name]
            part = self._world.scatter(full, parameter.shape, 0, parameter.numel() if owner == self._rank else 0)
            if owner == self._rank:
                self._moved_weights[name].copy_(part.view(parameter.shape))

    def forget(self) -> None:
        """Discards the moved weights, so that the reference is the base model again."""
        self._moved_weights.clear()

    def names(self) -> list[str]:
        return [name for name, _, _ in self._parameters_with_owners()]

    def _init_moved_weights(self) -> None:
        for name, parameter, owner in self._parameters_with_owners():
            if owner == self._rank and name not in self._moved_weights:
                self._base[name] = parameter.detach().to("cpu", copy=True)
                self._moved_weights[name] = self._base[name].to(torch.float32, copy=True)

    def _parameters_with_owners(self) -> Iterator[tuple[str, Tensor, int]]:
        """The parameters of the engine's reference, each with the rank that keeps its moved weight."""
        assert self._shard.reference is not None
        for index, (name, parameter) in enumerate(self._shard.reference.named_parameters()):
            yield name, parameter, index % self._ranks

    @contextmanager
    def _with_moved_weights(self) -> Iterator[PreTrainedModel]:
        self._broadcast_into_reference(self._moved_weights)
        yield self._shard.reference
        self._broadcast_into_reference(self._base)

    @torch.no_grad()
    def _broadcast_into_reference(self, weights: Mapping[str, Tensor]) -> None:
        for name, parameter, owner in self._parameters_with_owners():
            if owner == self._rank:
                parameter.copy_(weights[name])
            dist.broadcast(parameter.data, owner)


class DistributedFrozenModels(FrozenModels):
    """The frozen models as rank 0 uses them: each call runs on all ranks.

    With LoRA the engine has no reference, so a moved one stays a complete model on rank 0.
    """

    def __init__(
        self,
        config: TrialConfig,
        base: Path,
        others: Mapping[str, Path],
        device: torch.device,
        controller: RankController,
    ) -> None:
        self._controller = controller
        self._moves_on_ranks = config.model.lora_rank == 0
        self._distributed_paths: dict[str, Path] = {}
        super().__init__(config, base, others, device)

    def _add(self, name: str, path: Path) -> None:
        self._controller.call("frozen.load", name, path)
        self._distributed_paths[name] = path

    @property
    def has_reference(self) -> bool:
        return MOVED_REFERENCE in self._distributed_paths or super().has_reference

    def score(self, name: str, rollouts: Sequence[Rollout]) -> tuple[list[Tensor], list[Tensor]]:
        if name not in self._distributed_paths:
            return super().score(name, rollouts)
        check_context_length(name, load_hf_config(self._distributed_paths[name]), rollouts)
        shares = self._controller.call("frozen.score", name, list(rollouts))
        by_row = {row: scores for share in shares for row, scores in share.items()}
        return list_scores_in_order(by_row)

    def reset_reference(self, weights: Iterable[tuple[str, Tensor]], mix: float) -> None:
        if not self._moves_on_ranks:
            super().reset_reference(weights, mix)
            return
        self._controller.call("frozen.move", mix)
        self._distributed_paths[MOVED_REFERENCE] = self._base

    def state(self) -> dict[str, Tensor]:
        if MOVED_REFERENCE not in self._distributed_paths:
            return super().state()
        weights = {}
        for name in self._controller.served.frozen.names():
            [weights[name]] = [weight for weight in self._controller.call("frozen.weight", name) if weight is not None]
        return weights

    def load_state(self, weights: Mapping[str, Tensor]) -> None:
        if not self._moves_on_ranks:
            super().load_state(weights)
            return
        self._controller.call("frozen.forget")
        self._distributed_paths.pop(MOVED_REFERENCE, None)
        if weights:
            self._controller.call("frozen.set_weights", OnlyOnRank0(weights))
            self._distributed_paths[MOVED_REFERENCE] = self._base
