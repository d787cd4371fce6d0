"""Attention over the nodes of a prefix tree (`trainer.models.prefix_tree`), which has common tokens only once.

Most of a layer's work treats each token separately, so here it is done once per node and never for padding. Only
attention needs a token together with those before it. It copies queries, keys and values to rows, one per leaf of the
tree, and copies the results back. Rows of similar length form a block, so blocks contain little padding. torch's fused
kernels process a block directly, with causal attention and no mask.

Rows repeat the work for common tokens. So on a CPU, a small tree with much in common is attended to directly, with a
mask of each node's ancestors.

`set_attn_implementation(TREE_ATTENTION)` makes a model use this. Called without `rows=...`, it is plain sdpa.
"""

from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.autograd.function import once_differentiable
from torch.nn.functional import embedding_bag, scaled_dot_product_attention
from transformers import AttentionInterface, AttentionMaskInterface
from transformers.integrations.sdpa_attention import sdpa_attention_forward
from transformers.masking_utils import sdpa_mask

from minrl.trainer.models.prefix_tree import IntArray, PrefixTree
from minrl.trainer.models.prompt_sharing import group_rows_into_blocks

TREE_ATTENTION = "minrl_rows"  # its name in transformers
MAX_MASKED_NODES = 1024  # nodes; each layer keeps a copy of the mask for the backward pass


@dataclass(frozen=True, slots=True)
class TreeRowLayout:
    """Which of N nodes are in which row. All blocks together have S places, one block after the other.

    - shapes: number of rows and width of each block
    - tokens: [S], the node at each place. After the end of a row its last node is repeated, and its results are not
      used.
    - places: all other places, sorted by their node
    - starts: [N], where the places of each node begin in `places`
    - home: [N], the first place of each node, where its own state is computed
    - ancestors: bool [N, N], the nodes that each node attends to; None if rows are faster
    """

    shapes: tuple[tuple[int, int], ...]
    tokens: Tensor
    places: Tensor
    starts: Tensor
    home: Tensor
    ancestors: Tensor | None


def build_row_layout(tree: PrefixTree, device: torch.device) -> TreeRowLayout:
    blocks = group_rows_into_blocks(tree.leaves, len)
    nodes: list[IntArray] = []
    is_token = []
    for block in blocks:
        columns = np.arange(len(block[0]))
        nodes += [path.take(columns, mode="clip") for path in block]
        is_token += [columns < len(path) for path in block]
    tokens = np.concatenate(nodes)
    places = np.flatnonzero(np.concatenate(is_token))
    places = places[tokens[places].argsort(kind="stable")]
    starts = tokens[places].searchsorted(np.arange(len(tree.tokens)))
    shapes = tuple((len(block), len(block[0])) for block in blocks)
    ancestors = _build_ancestor_mask(tree) if device.type == "cpu" and _is_mask_faster(tree) else None

    def to_device(numbers: IntArray) -> Tensor:
        return torch.from_numpy(numbers).to(device)

    return TreeRowLayout(
        shapes, to_device(tokens), to_device(places), to_device(starts), to_device(places[starts]), ancestors
    )


def _is_mask_faster(tree: PrefixTree) -> bool:
    """A mask compares all pairs of nodes. Rows compare fewer pairs, but each takes about twice as long."""
    nodes = len(tree.tokens)
    lengths = np.array([len(path) for path in tree.leaves])
    return bool(nodes <= min(MAX_MASKED_NODES, lengths.sum() / 2) and nodes**2 <= 2 * (lengths**2).sum())


def _build_ancestor_mask(tree: PrefixTree) -> Tensor:
    on_same_path = np.zeros((len(tree.tokens),) * 2, bool)
    for path in tree.leaves:
        on_same_path[np.ix_(path, path)] = True
    return torch.from_numpy(on_same_path).tril()  # ancestors have lower numbers


class _NodesToRows(torch.autograd.Function):
    """Copies [N, ...] to [S, ...]. It has its own backward pass, because an index sums gradients in a random order."""

    @staticmethod
    def forward(ctx: Any, values: Tensor, rows: TreeRowLayout) -> Tensor:
        ctx.rows = rows
        return values.index_select(0, rows.tokens)

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor, None]:
        return embedding_bag(ctx.rows.places, gradient.contiguous(), ctx.rows.starts, mode="sum"), None


class _RowsToNodes(torch.autograd.Function):
    """Copies [S, ...] to [N, ...]: each token's own state."""

    @staticmethod
    def forward(ctx: Any, values: Tensor, rows: TreeRowLayout) -> Tensor:
        ctx.rows = rows
        return values.index_select(0, rows.home)

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor, None]:
        row_gradient = gradient.new_zeros(len(ctx.rows.tokens), gradient.shape[1])
        return row_gradient.index_copy_(0, ctx.rows.home, gradient), None


def tree_attention_forward(
    module: torch.nn.Module,
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attention_mask: Tensor | None,
    *,
    rows: TreeRowLayout | None = None,
    scaling: float | None = None,
    dropout: float = 0.0,
    **kwargs: Any,
) -> tuple[Tensor, None]:
    """The attention function as transformers calls it.

    query: [1, Hq, N, d], key and value: [1, Hkv, N, d]. Returns [1, N, Hq, d].
    """
    if rows is None:
        padded: tuple[Tensor, None] = sdpa_attention_forward(
            module, query, key, value, attention_mask, scaling=scaling, dropout=dropout, **kwargs
        )
        return padded
    query, key, value = (tensor[0].transpose(0, 1) for tensor in (query, key, value))
    return attend_to_ancestors(query, key, value, rows, scaling, dropout)[None], None


def attend_to_ancestors(
    query: Tensor, key: Tensor, value: Tensor, rows: TreeRowLayout, scale: float | None, dropout: float = 0.0
) -> Tensor:
    """[N, Hq, d]: each node attends to itself and its ancestors. query: [N, Hq, d], key and value: [N, Hkv, d]."""
    attend = partial(scaled_dot_product_attention, dropout_p=dropout, scale=scale, enable_gqa=query.shape != key.shape)
    if rows.ancestors is not None:
        query, key, value = (tensor.transpose(0, 1)[None] for tensor in (query, key, value))
        return attend(query, key, value, rows.ancestors)[0].transpose(0, 1)
    head_dim = query.shape[-1]
    in_rows = [
        _NodesToRows.apply(tensor.flatten(1), rows).unflatten(1, (-1, head_dim)) for tensor in (query, key, value)
    ]
    sizes = [count * length for count, length in rows.shapes]
    outputs = []
    for shape, *block in zip(rows.shapes, *(tensor.split(sizes) for tensor in in_rows), strict=True):
        states = attend(*(tensor.unflatten(0, shape).transpose(1, 2) for tensor in block), is_causal=True)
        outputs.append(states.transpose(1, 2).flatten(2).flatten(0, 1))
    by_node: Tensor = _RowsToNodes.apply(outputs[0] if len(outputs) == 1 else torch.cat(outputs), rows)
    return by_node.view(query.shape)


AttentionInterface.register(TREE_ATTENTION, tree_attention_forward)
AttentionMaskInterface.register(TREE_ATTENTION, sdpa_mask)
