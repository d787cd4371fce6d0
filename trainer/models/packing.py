"""Chooses which sequences go through the network together, within a budget of tokens."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

PassCheck = Callable[[Sequence[int]], bool]  # whether the sequences at these positions fit into one pass


def pack_by_token_budget(
    lengths: Sequence[int], token_budget: int, padded: bool = True, fits: PassCheck = lambda positions: True
) -> list[list[int]]:
    """Groups sequences so that the tokens of each group stay within the budget. Returns their positions, longest first.

    Padded sequences count as rows * longest row, and sorting by length keeps padding small. Unpadded ones count as
    their own length, and go into the first group where they fit. A sequence that exceeds the budget gets its own group.

    fits: a further check of unpadded groups, for what the sum of their lengths does not show.
    """
    longest_first = sorted(range(len(lengths)), key=lambda i: (-lengths[i], i))
    if not padded:
        return _pack_first_fit(longest_first, lengths, token_budget, fits)
    batches: list[list[int]] = []
    for position in longest_first:
        if batches and (len(batches[-1]) + 1) * lengths[batches[-1][0]] <= token_budget:
            batches[-1].append(position)
        else:
            batches.append([position])
    return batches


def _pack_first_fit(
    order: Sequence[int], lengths: Sequence[int], token_budget: int, fits: PassCheck
) -> list[list[int]]:
    batches: list[list[int]] = []
    free_tokens: list[int] = []
    for position in order:
        with_room = (index for index, free in enumerate(free_tokens) if lengths[position] <= free)
        batch_index = next((index for index in with_room if fits([*batches[index], position])), None)
        if batch_index is None:
            batches.append([position])
            free_tokens.append(token_budget - lengths[position])
        else:
            batches[batch_index].append(position)
            free_tokens[batch_index] -= lengths[position]
    return batches


@dataclass(frozen=True, slots=True)
class MicroBatch:
    """Positions of the sequences of one pass.

    If `counts` is false, a rank repeats a row only so that all ranks take equally many passes.
    """

    rows: tuple[int, ...]
    counts: bool = True


def distribute_micro_batches(
    lengths: Sequence[int], token_budget: int, ranks: int, padded: bool = True, fits: PassCheck = lambda positions: True
) -> list[list[MicroBatch]]:
    """The micro-batches of each rank.

    Every sequence counts on exactly one rank, and all ranks take equally many passes. Ranks that shard a model's
    weights gather them layer by layer, all in the same pass, so a rank with fewer passes would leave the others
    waiting. Sequences are dealt from longest to shortest, forwards and backwards in turn, which gives the ranks similar
    numbers of tokens. With one rank this is `pack_by_token_budget`. Example: lengths (3, 2, 1) on two ranks, all within
    the budget, give rows (0,) and (1, 2).
    """
    rows_by_rank: list[list[int]] = [[] for _ in range(ranks)]
    for turn, row in enumerate(sorted(range(len(lengths)), key=lambda i: (-lengths[i], i))):
        lap, offset = divmod(turn, ranks)
        rows_by_rank[offset if lap % 2 == 0 else ranks - 1 - offset].append(row)

    def pack(rank_rows: Sequence[int]) -> list[MicroBatch]:
        sizes = [lengths[row] for row in rank_rows]
        groups = pack_by_token_budget(sizes, token_budget, padded, lambda rows: fits([rank_rows[i] for i in rows]))
        return [MicroBatch(tuple(rank_rows[i] for i in rows)) for rows in groups]

    packed = [pack(rank_rows) for rank_rows in rows_by_rank]
    shortest = min(range(len(lengths)), key=lengths.__getitem__, default=None)
    if shortest is not None:
        num_passes = max(map(len, packed))
        for batches in packed:
            batches += [MicroBatch((shortest,), counts=False)] * (num_passes - len(batches))
    return packed


def distribute_preference_pairs(
    lengths: Sequence[int], token_budget: int, ranks: int, padded: bool = True
) -> list[list[MicroBatch]]:
    """`distribute_micro_batches` for DPO: positions 2i and 2i + 1 stay together, in this order."""
    pairs = zip(lengths[::2], lengths[1::2], strict=True)
    sizes = [2 * max(pair) if padded else sum(pair) for pair in pairs]
    return [
        [
            MicroBatch(tuple(row for pair in batch.rows for row in (2 * pair, 2 * pair + 1)), batch.counts)
            for batch in batches
        ]
        for batches in distribute_micro_batches(sizes, token_budget, ranks, padded)
    ]
