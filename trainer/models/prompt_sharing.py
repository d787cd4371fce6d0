"""Chooses which responses share one copy of their prompt in a pass."""

from collections.abc import Sequence

from minrl.trainer.models.packing import MicroBatch, distribute_micro_batches
from minrl.trainer.rollout import Rollout


def distribute_prompt_groups(rollouts: Sequence[Rollout], token_budget: int, ranks: int) -> list[list[MicroBatch]]:
    """The micro-batches of each rank, for responses that share prompts. A shared prompt's tokens count once.

    Whatever else the responses have in common makes a pass smaller than its budget.

    No group has more than one rank's share of all tokens, so that no rank idles while another has too much.
    """
    total_tokens = sum(count_group_tokens(rollouts, [index]) for index in range(len(rollouts)))
    tokens_per_rank = -(-total_tokens // ranks)  # rounded up
    groups = group_by_shared_prompt(rollouts, min(token_budget, tokens_per_rank))
    by_rank = distribute_micro_batches(
        [count_group_tokens(rollouts, group) for group in groups], token_budget, ranks, padded=False
    )
    return [
        [
            MicroBatch(tuple(row for index in micro.rows for row in groups[index]), micro.counts)
            for micro in micro_batches
        ]
        for micro_batches in by_rank
    ]


def group_by_shared_prompt(rollouts: Sequence[Rollout], token_budget: int) -> list[tuple[int, ...]]:
    """Groups positions in `rollouts`. Each group has one prompt, and with it at most `token_budget` tokens.

    The groups are as few and as even as possible, longest responses first. A response that exceeds the budget gets its
    own group.
    """
    by_prompt: dict[tuple[int, ...], list[int]] = {}
    for position, rollout in enumerate(rollouts):
        by_prompt.setdefault(rollout.prompt_ids, []).append(position)
    groups: list[tuple[int, ...]] = []
    for positions in by_prompt.values():
        positions.sort(key=lambda i: (-rollouts[i].num_tokens, i))
        for count in range(1, len(positions) + 1):
            split = [tuple(positions[first::count]) for first in range(count)]
            if all(count_group_tokens(rollouts, group) <= token_budget for group in split):
                break
        groups += split
    return groups


def count_group_tokens(rollouts: Sequence[Rollout], rows: Sequence[int]) -> int:
    """The number of tokens of responses to one prompt, with the prompt counted once."""
    prompt = len(rollouts[rows[0]].prompt_ids)
    return prompt + sum(rollouts[position].num_tokens - prompt for position in rows)
