"""`FrozenModels` for several ranks: each scores its share, so that no GPU waits for rank 0.

A moved reference takes no more memory on the GPUs. Its float32 weights are divided among the ranks, in the host's
memory. To score, they replace those of the engine's reference for a moment.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import torch
import torch.distributed as dist
from torch import Tensor
from transformers import PreTrainedModel

from minrl.trainer.config import TrialConfig
from minrl.trainer.engines.deepspeed_shard import Shard
from minrl.trainer.engines.distributed.controller import Controller
from minrl.trainer.engines.distributed.process_group import World
from minrl.trainer.engines.forward_backward import Passes
from minrl.trainer.engines.frozen_models import FrozenModels, check_positions, load_frozen
from minrl.trainer.models.build import load_shape
from minrl.trainer.rollout import Rollout

MOVED = "reference"


class FrozenShare:
    """The part of one rank. All ranks call the same method at the same time."""

    def __init__(self, config: TrialConfig, shard: Shard, device: torch.device, world: World) -> None:
        self._config = config
        self._shard = shard
        self._device = device
        self._rank = world.rank
        self._ranks = world.ranks
        rollout = config.rollout
        self._passes = Passes(
            config.engine, rollout.max_response_length, device, world.rank, world.ranks, temperature=rollout.temperature
        )
        self._others: dict[str, PreTrainedModel] = {}
        self._base: dict[str, Tensor] = {}
        self._moved: dict[str, Tensor] = {}

    def load(self, name: str, path: Path) -> None:
        self._others[name] = load_frozen(path, self._config, self._device)

    def score(self, name: str, rollouts: Sequence[Rollout]) -> dict[int, tuple[Tensor, Tensor]]:
        if name != MOVED:
            return self._passes.score_share(self._others[name], rollouts)
        with self._with_moved_weights() as model:
            return self._passes.score_share(model, rollouts)

    @torch.no_grad()
    def move(self, mix: float) -> None:
        self._begin_at_base()
        for name, weight in self._shard.weights():  # all ranks gather all of them
            if name in self._moved:
                self._moved[name].lerp_(weight.to("cpu", torch.float32), mix)

    def weight(self, name: str) -> Tensor | None:
        return self._moved[name].clone() if name in self._moved else None

    def set_weight(self, name: str, weight: Tensor) -> None:
        self._begin_at_base()
        if name in self._moved:
            self._moved[name].copy_(weight)

    def forget(self) -> None:
        self._moved.clear()

    def names(self) -> list[str]:
        return [name for name, _, _ in self._parameters()]

    def _begin_at_base(self) -> None:
        for name, parameter, owner in self._parameters():
            if owner == self._rank and name not in self._moved:
                self._base[name] = parameter.detach().to("cpu", copy=True)
                self._moved[name] = self._base[name].to(torch.float32, copy=True)

    def _parameters(self) -> Iterator[tuple[str, Tensor, int]]:
        """The parameters of the engine's reference, each with the rank that keeps its moved weight."""
        assert self._shard.reference is not None
        for number, (name, parameter) in enumerate(self._shard.reference.named_parameters()):
            yield name, parameter, number % self._ranks

    @contextmanager
    def _with_moved_weights(self) -> Iterator[PreTrainedModel]:
        self._share_out(self._moved)
        yield self._shard.reference
        self._share_out(self._base)

    @torch.no_grad()
    def _share_out(self, weights: Mapping[str, Tensor]) -> None:
        for name, parameter, owner in self._parameters():
            if owner == self._rank:
                parameter.copy_(weights[name])
            dist.broadcast(parameter.data, owner)


class RankedFrozenModels(FrozenModels):
    """Rank 0's view. With LoRA the engine has no reference, so a moved one stays a complete model on rank 0."""

    def __init__(
        self, config: TrialConfig, base: Path, others: Mapping[str, Path], device: torch.device, controller: Controller
    ) -> None:
        self._controller = controller
        self._moves_on_ranks = config.model.lora_rank == 0
        self._on_ranks: dict[str, Path] = {}
        super().__init__(config, base, others, device)

    def _add(self, name: str, path: Path) -> None:
        self._controller.call("frozen.load", name, path)
        self._on_ranks[name] = path

    @property
    def has_reference(self) -> bool:
        return MOVED in self._on_ranks or super().has_reference

    def score(self, name: str, rollouts: Sequence[Rollout]) -> tuple[list[Tensor], list[Tensor]]:
        if name not in self._on_ranks:
            return super().score(name, rollouts)
        check_positions(name, load_shape(self._on_ranks[name]), rollouts)
        shares = self._controller.call("frozen.score", name, list(rollouts))
        by_row = {row: scores for share in shares for row, scores in share.items()}
        rows = [by_row[row] for row in range(len(rollouts))]
        return [logprobs for logprobs, _ in rows], [entropies for _, entropies in rows]

    def reset_reference(self, weights: Iterable[tuple[str, Tensor]], mix: float) -> None:
        if not self._moves_on_ranks:
            super().reset_reference(weights, mix)
            return
        self._controller.call("frozen.move", mix)
        self._on_ranks[MOVED] = self._base

    def state(self) -> dict[str, Tensor]:
        if MOVED not in self._on_ranks:
            return super().state()
        weights = {}
        for name in self._controller.served.frozen.names():
            [weights[name]] = [found for found in self._controller.call("frozen.weight", name) if found is not None]
        return weights

    def load_state(self, weights: Mapping[str, Tensor]) -> None:
        if not self._moves_on_ranks:
            super().load_state(weights)
            return
        self._controller.call("frozen.forget")
        self._on_ranks.pop(MOVED, None)
        for name, weight in weights.items():
            self._controller.call("frozen.set_weight", name, weight)
            self._on_ranks[MOVED] = self._base
