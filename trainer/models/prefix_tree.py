"""Finds the tokens that sequences have in common from their start, so that the network computes them only once.

The state of a token depends only on the tokens before it. Responses to one problem share their prompt, prompts share a
system text, and short responses often begin alike or are equal.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

IntArray = NDArray[np.int64]


@dataclass(frozen=True, slots=True)
class PrefixTree:
    """A prefix tree with N nodes.

    - tokens: [N], the token of each node
    - depths: [N], its position in its sequences
    - paths: the nodes of each sequence
    - leaves: the paths that are not the beginning of another one, each once. Together they contain all nodes.

    The sequences (7, 8, 9), (7, 8) and (7, 5) have tokens [7, 5, 8, 9], and paths [0, 2, 3], [0, 2] and [0, 1].
    """

    tokens: IntArray
    depths: IntArray
    paths: list[IntArray]
    leaves: list[IntArray]


def build_prefix_tree(sequences: Sequence[tuple[int, ...]]) -> PrefixTree:
    """The tree of non-empty sequences. Its nodes do not depend on their order."""
    tokens = list[IntArray]()
    depths = list[IntArray]()
    leaves = list[IntArray]()
    paths: dict[tuple[int, ...], IntArray] = {}
    previous = path = np.empty(0, np.int64)
    num_nodes = 0
    for sequence in sorted(set(sequences)):  # no earlier sequence has more in common with it than the previous one
        current = np.array(sequence, np.int64)
        common = _common_prefix_length(previous, current)
        num_new = len(current) - common
        if leaves and common == len(previous):
            leaves.pop()
        path = paths[sequence] = np.concatenate((path[:common], np.arange(num_nodes, num_nodes + num_new)))
        leaves.append(path)
        tokens.append(current[common:])
        depths.append(np.arange(common, len(current)))
        previous, num_nodes = current, num_nodes + num_new
    return PrefixTree(
        np.concatenate(tokens), np.concatenate(depths), [paths[sequence] for sequence in sequences], leaves
    )


def _common_prefix_length(first: IntArray, second: IntArray) -> int:
    """The length of the common beginning."""
    shorter = min(len(first), len(second))
    [different] = (first[:shorter] != second[:shorter]).nonzero()
    return int(different[0]) if len(different) else shorter
