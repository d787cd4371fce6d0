"""The one loop over micro-batches, for scoring, updates, the critic and fine-tuning.

All inputs go to the device before the first pass, and all results come back after the last one. In between, the host
does not wait for the device, so it prepares a pass while the previous one runs.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import EngineConfig
from minrl.config.device import deterministic_backward
from minrl.core.rollout import Rollout
from minrl.trainer.engines.update_metrics import merge_loss_totals
from minrl.trainer.models.attention import get_compute_dtype, uses_packed_sequences, uses_prefix_tree
from minrl.trainer.models.collate import TokenBatch, collate_for_model
from minrl.trainer.models.decoder_shape import Precision, estimate_stored_bytes, parse_decoder_shape
from minrl.trainer.models.lora import get_lora_rank
from minrl.trainer.models.packing import MicroBatch, distribute_micro_batches
from minrl.trainer.models.prompt_sharing import distribute_prompt_groups

type ResponseValues = Mapping[str, Sequence[float] | Sequence[Tensor]]  # for each response, a number or a tensor [T]
type Forward = Callable[[TokenBatch], tuple[Tensor, ...]]  # returns flat tensors, with a value for each response token
type LossAndSums = tuple[Tensor, Mapping[str, Tensor]]


class Pass(NamedTuple):
    """A `MicroBatch` on the device. values: its part of those that were packed, flat like the outputs of the model."""

    rows: tuple[int, ...]
    counts: bool
    tokens: TokenBatch
    values: Mapping[str, Tensor]

    def pad_values(self) -> dict[str, Tensor]:
        """The `values` as [B, T], zero after the end of a response."""
        return {name: self.tokens.responses.pad(flat) for name, flat in self.values.items()}


@dataclass(frozen=True, slots=True)
class PackedBatch:
    """Responses on the device, in the passes of one rank, with the values that a loss needs of their tokens."""

    passes: Sequence[Pass]
    autocast: torch.autocast

    def iter_passes(self, forward: Forward) -> Iterator[tuple[Pass, tuple[Tensor, ...]]]:
        """Each pass with the outputs of its forward half."""
        for each in self.passes:
            with self.autocast:
                outputs = forward(each.tokens)
            yield each, outputs

    @torch.no_grad()
    def score(self, forward: Forward) -> dict[int, tuple[Tensor, ...]]:
        """The outputs of each response, [T] each, on the CPU, by its row."""
        return read_by_row([(each, outputs) for each, outputs in self.iter_passes(forward) if each.counts])

    def backpropagate(
        self,
        forward: Forward,
        compute_loss: Callable[..., LossAndSums],
        backward: Callable[[Tensor], None] = Tensor.backward,
    ) -> dict[str, float]:
        """Calls `backward` on ``compute_loss(pass, *outputs)`` of each pass. Returns the totals of its sums."""
        sums = []
        for each, outputs in self.iter_passes(forward):
            loss, pass_sums = compute_loss(each, *outputs)
            with deterministic_backward():
                backward(loss if each.counts else 0 * loss)
            if each.counts:
                sums.append({name: value.detach() for name, value in pass_sums.items()})
        return read_totals(sums)


def pack_batch(
    model: PreTrainedModel,
    rollouts: Sequence[Rollout],
    micro_batches: Sequence[MicroBatch],
    autocast: torch.autocast,
    device: torch.device,
    values: ResponseValues | None = None,
) -> PackedBatch:
    """Uploads the rows of `rollouts` that `micro_batches` name, in the layout of the model's attention."""
    batches = [collate_for_model(model, [rollouts[row] for row in micro.rows], device) for micro in micro_batches]
    rows = [row for micro in micro_batches for row in micro.rows]
    flat = flatten_values(values or {}, rollouts, rows, device) if rows else {}
    parts = {name: each.split([len(batch.responses.places) for batch in batches]) for name, each in flat.items()}
    passes = [
        Pass(micro.rows, micro.counts, batches[index], {name: each[index] for name, each in parts.items()})
        for index, micro in enumerate(micro_batches)
    ]
    return PackedBatch(passes, autocast)


def flatten_values(
    values: ResponseValues, rollouts: Sequence[Rollout], rows: Sequence[int], device: torch.device
) -> dict[str, Tensor]:
    """For each name, a float32 tensor with a value for each response token of these rows."""
    lengths = torch.tensor([len(rollouts[row].response_ids) for row in rows])
    flat = {}
    for name, by_row in values.items():
        chosen = [by_row[row] for row in rows]
        tensors = [value for value in chosen if isinstance(value, Tensor)]
        joined = torch.cat(tensors) if tensors else torch.tensor(chosen).repeat_interleave(lengths)
        flat[name] = joined.to(device, torch.float32)
    return flat


def read_by_row(results: Sequence[tuple[Pass, Sequence[Tensor]]]) -> dict[int, tuple[Tensor, ...]]:
    """Flat tensors of passes as rows on the CPU. Each row has its own memory, because it may be kept or pickled."""
    if not results:
        return {}
    joined = torch.cat([torch.stack(list(tensors)) for _, tensors in results], dim=1).cpu()
    lengths = [length for each, _ in results for length in each.tokens.responses.lengths]
    columns = zip(*([part.clone() for part in flat.split(lengths)] for flat in joined), strict=True)
    return dict(zip((row for each, _ in results for row in each.rows), columns, strict=True))


def read_totals(sums: Sequence[Mapping[str, Tensor]]) -> dict[str, float]:
    """The totals of several passes' sums."""
    scalars = [value for each in sums for value in each.values()]
    numbers = iter(torch.stack(scalars).tolist() if scalars else ())
    return merge_loss_totals([{name: next(numbers) for name in each} for each in sums])


def make_autocast(config: EngineConfig, device: torch.device) -> torch.autocast:
    """Uses bfloat16 if the configuration asks for it, or sets no type and the device is a GPU."""
    return torch.autocast(device.type, torch.bfloat16, enabled=get_compute_dtype(config, device) is torch.bfloat16)


@dataclass(frozen=True, slots=True)
class BatchPacker:
    """Packs the share of rank number `rank` into micro-batches of at most `config.micro_batch_tokens`."""

    config: EngineConfig
    device: torch.device
    rank: int = 0
    ranks: int = 1

    def split(self, model: PreTrainedModel, rollouts: Sequence[Rollout], rows: Sequence[int]) -> list[MicroBatch]:
        """This rank's micro-batches of these rows of `rollouts`."""
        budget, chosen = self.config.micro_batch_tokens, [rollouts[row] for row in rows]
        if uses_prefix_tree(model):
            shares = distribute_prompt_groups(chosen, budget, self.ranks, self._compute_copy_weight(model))
        else:
            lengths = [rollout.num_tokens for rollout in chosen]
            shares = distribute_micro_batches(lengths, budget, self.ranks, padded=not uses_packed_sequences(model))
        return [MicroBatch(tuple(rows[index] for index in micro.rows), micro.counts) for micro in shares[self.rank]]

    def pack(
        self,
        model: PreTrainedModel,
        rollouts: Sequence[Rollout],
        values: ResponseValues | None = None,
        micro_batches: Sequence[MicroBatch] | None = None,
    ) -> PackedBatch:
        """Uploads the `micro_batches`; by default, this rank's share of all `rollouts`."""
        if micro_batches is None:
            micro_batches = self.split(model, rollouts, range(len(rollouts)))
        return pack_batch(model, rollouts, micro_batches, make_autocast(self.config, self.device), self.device, values)

    def _compute_copy_weight(self, model: PreTrainedModel) -> float:
        compute = get_compute_dtype(self.config, self.device).itemsize
        precision = Precision(compute, model.dtype.itemsize, get_lora_rank(model))
        shape = parse_decoder_shape(model.config.to_dict())
        return estimate_stored_bytes(shape, self.config, precision, is_tree=True).copy_weight
