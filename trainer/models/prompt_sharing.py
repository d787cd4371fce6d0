"""Chooses which responses share one copy of their prompt in a pass, and counts what such a pass stores.

Tree attention computes a shared prompt once, but copies it to the row of each response, and pads these rows. A copy
stores less than a token. So it counts as a part of one, `copy_weight` (`trainer.models.decoder_shape.StoredBytes`).
"""

import math
from collections.abc import Callable, Iterable, Sequence

from minrl.core.rollout import Rollout
from minrl.trainer.models.packing import MicroBatch, distribute_micro_batches

MIN_LENGTH_RATIO = 0.75  # shortest row of a block, relative to its longest


def count_stored_tokens(tokens: float, row_tokens: float, copy_weight: float) -> float:
    """What a pass takes of its budget, if it computes `tokens` and attention's rows have `row_tokens`."""
    return tokens + copy_weight * (row_tokens - tokens)


def distribute_prompt_groups(
    rollouts: Sequence[Rollout], token_budget: int, ranks: int, copy_weight: float = 1.0
) -> list[list[MicroBatch]]:
    """The micro-batches of each rank, for responses that share prompts. By default, a copy counts as a whole token.

    Whatever else the responses have in common makes a pass smaller than its budget.

    No group has more than one rank's share of all tokens, so that no rank idles while another has too much.
    """
    tokens_per_rank = -(-sum(rollout.num_tokens for rollout in rollouts) // ranks)  # rounded up
    groups = group_by_shared_prompt(rollouts, token_budget, copy_weight, max_computed=tokens_per_rank)

    def fits(indices: Sequence[int]) -> bool:
        return count_pass_tokens(rollouts, [groups[index] for index in indices], copy_weight) <= token_budget

    sizes = [int(count_pass_tokens(rollouts, [group], copy_weight)) for group in groups]
    return [
        [
            MicroBatch(tuple(row for index in micro.rows for row in groups[index]), micro.counts)
            for micro in micro_batches
        ]
        for micro_batches in distribute_micro_batches(sizes, token_budget, ranks, padded=False, fits=fits)
    ]


def group_by_shared_prompt(
    rollouts: Sequence[Rollout], token_budget: int, copy_weight: float, max_computed: float = math.inf
) -> list[tuple[int, ...]]:
    """Groups positions in `rollouts`. A group has one prompt, fits a pass, and has at most `max_computed` tokens.

    The groups are as few and as even as possible, longest responses first. A response that exceeds the budget gets its
    own group.
    """
    by_prompt: dict[tuple[int, ...], list[int]] = {}
    for position, rollout in enumerate(rollouts):
        by_prompt.setdefault(rollout.prompt_ids, []).append(position)

    def fits(group: Sequence[int]) -> bool:
        return (
            count_group_tokens(rollouts, group) <= max_computed
            and count_pass_tokens(rollouts, [group], copy_weight) <= token_budget
        )

    groups: list[tuple[int, ...]] = []
    for positions in by_prompt.values():
        positions.sort(key=lambda i: (-rollouts[i].num_tokens, i))
        for count in range(1, len(positions) + 1):
            split = [tuple(positions[first::count]) for first in range(count)]
            if all(map(fits, split)):
                break
        groups += split
    return groups


def count_pass_tokens(rollouts: Sequence[Rollout], groups: Sequence[Sequence[int]], copy_weight: float) -> float:
    """`count_stored_tokens` of a pass with these groups of responses to one prompt."""
    blocks = group_rows_into_blocks((rollouts[row].num_tokens for group in groups for row in group), int)
    tokens = sum(count_group_tokens(rollouts, group) for group in groups)
    return count_stored_tokens(tokens, sum(len(block) * block[0] for block in blocks), copy_weight)


def count_group_tokens(rollouts: Sequence[Rollout], rows: Sequence[int]) -> int:
    """The number of tokens of responses to one prompt, with the prompt counted once."""
    prompt = len(rollouts[rows[0]].prompt_ids)
    return prompt + sum(rollouts[position].num_tokens - prompt for position in rows)


def group_rows_into_blocks[Row](rows: Iterable[Row], length: Callable[[Row], int]) -> list[list[Row]]:
    """Blocks of rows of similar length. Attention pads each row to the first one of its block, which is the longest."""
    blocks: list[list[Row]] = []
    for row in sorted(rows, key=length, reverse=True):
        if blocks and length(row) >= MIN_LENGTH_RATIO * length(blocks[-1][0]):
            blocks[-1].append(row)
        else:
            blocks.append([row])
    return blocks
