"""Turns sampled responses into the tensors of one pass: padded, packed, or as a prefix tree."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.core.rollout import Rollout
from minrl.trainer.models.attention import uses_packed_sequences, uses_prefix_tree
from minrl.trainer.models.prefix_tree import IntArray, build_prefix_tree
from minrl.trainer.models.tree_attention import TreeRowLayout, build_row_layout


@dataclass(frozen=True, slots=True)
class PackedLayout:
    """Where concatenated sequences begin and end, for attention that keeps them apart.

    - position_ids: [1, N], starting from 0 in each sequence
    - boundaries: int32 [B + 1], 0 and the end of each sequence
    - longest: tokens of the longest sequence

    Sequences of 2 and 3 tokens have position_ids [[0, 1, 0, 1, 2]] and boundaries [0, 2, 5].
    """

    position_ids: Tensor
    boundaries: Tensor
    longest: int


@dataclass(frozen=True, slots=True)
class PrefixTreeLayout:
    """The nodes of a prefix tree, in one row (`trainer.models.prefix_tree`).

    - position_ids: [1, N], the position of each node in its sequences
    - rows: which nodes attention copies to which row
    - picks: for the response tokens of all responses in order, which of the batch's `targets` each one is
    """

    position_ids: Tensor
    rows: TreeRowLayout
    picks: Tensor


@dataclass(frozen=True, slots=True)
class ResponseGrid:
    """Where the tokens of B responses are in the padded rows that a loss gets. Elsewhere their values are flat.

    - mask: bool [B, T], true on response tokens, where T is the longest response
    - places: for each flat value, its index in the flattened mask. Indexing by the mask would make the host wait.
    """

    lengths: tuple[int, ...]
    mask: Tensor
    places: Tensor

    @classmethod
    def of(cls, rollouts: Sequence[Rollout], device: torch.device) -> ResponseGrid:
        lengths = tuple(len(rollout.response_ids) for rollout in rollouts)
        mask = np.arange(max(lengths)) < np.array(lengths)[:, None]
        return cls(lengths, torch.from_numpy(mask).to(device), torch.from_numpy(np.flatnonzero(mask)).to(device))

    def pad(self, flat: Tensor) -> Tensor:
        """[B, T], zero outside the mask. A gradient there does not reach `flat`, even if it is NaN."""
        return flat.new_zeros(self.mask.numel()).index_copy_(0, self.places, flat).view(self.mask.shape)

    def flatten(self, padded: Tensor) -> Tensor:
        return padded.flatten().index_select(0, self.places)


@dataclass(frozen=True, slots=True)
class TokenBatch:
    """B responses with their prompts, in one of three layouts.

    Padded: on the right, so that causal attention alone hides the padding. Packed: concatenated, each with its own
    prompt. Shared: concatenated, with common prefixes only once.

    - input_ids: [B, L] prompt, response, padding; [1, N] if packed or shared
    - targets: [R], the response tokens of all responses in order; if shared, once for equal tokens after equal text
    - positions: [R], for each of them the index of the state that predicts it, in the flattened hidden states
    """

    input_ids: Tensor
    responses: ResponseGrid
    targets: Tensor
    positions: Tensor
    packing: PackedLayout | None = None
    sharing: PrefixTreeLayout | None = None

    def spread(self, values: Tensor) -> Tensor:
        """From one value for each of the `targets` to one for each response token."""
        if self.sharing is None:
            return values
        # An embedding, because the gradients of an index are summed in a random order of threads.
        return torch.nn.functional.embedding(self.sharing.picks, values[:, None])[:, 0]


def collate_for_model(model: PreTrainedModel, rollouts: Sequence[Rollout], device: torch.device) -> TokenBatch:
    """The batch in the layout that the model's attention takes."""
    return (
        collate_prefix_tree(rollouts, device)
        if uses_prefix_tree(model)
        else collate_rollouts(rollouts, device, uses_packed_sequences(model))
    )


def collate_prefix_tree(rollouts: Sequence[Rollout], device: torch.device) -> TokenBatch:
    """The batch of responses as a prefix tree. A response's last token predicts nothing, so it is no input."""
    tree = build_prefix_tree([rollout.sequence[:-1] for rollout in rollouts])
    parent_nodes = np.concatenate(
        [path[find_logit_positions(rollout)] for rollout, path in zip(rollouts, tree.paths, strict=True)]
    )
    tokens = np.concatenate([rollout.response_ids for rollout in rollouts])
    pair_ids = parent_nodes * (tokens.max() + 1) + tokens  # equal for the same token after the same node
    _, first, picks = np.unique(pair_ids, return_index=True, return_inverse=True)

    def to_device(numbers: IntArray) -> Tensor:
        return torch.from_numpy(numbers).to(device)

    sharing = PrefixTreeLayout(to_device(tree.depths[None]), build_row_layout(tree, device), to_device(picks))
    grid = ResponseGrid.of(rollouts, device)
    return TokenBatch(
        to_device(tree.tokens[None]), grid, to_device(tokens[first]), to_device(parent_nodes[first]), sharing=sharing
    )


def collate_rollouts(rollouts: Sequence[Rollout], device: torch.device, packed: bool = False) -> TokenBatch:
    """The batch of responses, padded or `packed`. Padding is token 0, but its states are never read."""
    sequences = [torch.tensor(rollout.sequence) for rollout in rollouts]
    lengths = [len(sequence) for sequence in sequences]
    ends = torch.tensor([0, *lengths]).cumsum(0)
    starts = ends[:-1] if packed else torch.arange(len(rollouts)) * max(lengths)
    indices = [find_logit_positions(rollout) + start for rollout, start in zip(rollouts, starts.tolist(), strict=True)]
    positions = torch.from_numpy(np.concatenate(indices))
    targets = torch.tensor([token for rollout in rollouts for token in rollout.response_ids])
    packing = None
    if packed:
        input_ids = torch.cat(sequences)[None]
        position_ids = torch.cat([torch.arange(length) for length in lengths])[None]
        packing = PackedLayout(position_ids.to(device), ends.to(device, torch.int32), max(lengths))
    else:
        input_ids = torch.nn.utils.rnn.pad_sequence(sequences, batch_first=True)
    grid = ResponseGrid.of(rollouts, device)
    return TokenBatch(input_ids.to(device), grid, targets.to(device), positions.to(device), packing)


def find_logit_positions(rollout: Rollout) -> IntArray:
    """For each sampled token, the index in `rollout.sequence` whose hidden state predicts it: int64 [T].

    Inserted tokens have no entry. So no loss, average or metric needs a mask for them.
    """
    last_prompt_index = len(rollout.prompt_ids) - 1
    indices = np.arange(last_prompt_index, last_prompt_index + len(rollout.response_ids))
    for insertion in rollout.inserted:
        indices[insertion.at :] += len(insertion.tokens)
    return indices
