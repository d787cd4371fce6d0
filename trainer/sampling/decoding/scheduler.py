"""Schedules responses: they start when there is room, share a row while they are equal, and leave when they end."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import torch
from torch import Tensor

from minrl.config.sampling import SamplingOptions
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.sampling.backend import SampledTokens, TokenRequest
from minrl.trainer.sampling.decoding.draw import MAX_LOGITS, draw_seeded_uniforms, draw_with_each_sampling
from minrl.trainer.sampling.decoding.kv_cache import KVCache
from minrl.trainer.sampling.decoding.network import NativeDecoder

MAX_PREFILL_TOKENS = 16_384  # prompt tokens in one pass, including padding


@dataclass(slots=True)
class DecodingResponse:
    """One response that is being sampled. `slot` holds its random numbers."""

    request: TokenRequest
    tokens: list[int] = field(default_factory=list)
    logprobs: list[float] = field(default_factory=list)
    entropies: list[float] = field(default_factory=list)
    slot: int = 0
    is_stopped: bool = False

    def append(self, token: int, logprob: float) -> bool:
        """Returns whether this is its last token."""
        self.tokens.append(token)
        self.logprobs.append(logprob)
        self.is_stopped = self.request.is_stopped_by(self.tokens)
        return self.is_stopped or len(self.tokens) == self.request.limit

    def to_answer(self) -> SampledTokens:
        return SampledTokens(tuple(self.tokens), tuple(self.logprobs), self.is_stopped, tuple(self.entropies) or None)


CacheRow = Sequence[DecodingResponse]  # responses with the same prompt and the same tokens so far


class DecodeScheduler:
    """Samples at most `at_once` responses of `positions` tokens at once. Active rows are the first ones, without gaps.

    Entropies are calculated only on request, because with a large vocabulary they need two more passes over the logits.
    All responses must then have the same `sampling`.
    """

    def __init__(
        self,
        network: NativeDecoder,
        at_once: int,
        positions: int,
        length: int,
        device: torch.device,
        entropies: bool,
    ) -> None:
        self._network = network
        self._max_responses = at_once
        self._length = length
        self._device = device
        self._entropies = entropies
        self._cache = KVCache(
            layers=len(network.layers),
            rows=at_once,
            kv_heads=network.kv_heads,
            positions=positions,
            head_dim=network.head_dim,
            dtype=network.dtype,
            device=device,
        )
        self._rows: list[CacheRow] = []
        self._uniforms = torch.zeros(at_once, length, dtype=torch.float64, device=device)
        self._free_slots = list(range(at_once))  # slots of `_uniforms`
        self._samplings: list[SamplingOptions] = []  # the different ones of all responses
        self._sampling_indices = torch.zeros(at_once, dtype=torch.int64, device=device)  # in that list, for each slot

    def run(self, groups: Sequence[CacheRow]) -> None:
        """Samples the tokens of all responses. Those of a group share a prompt, and start together if possible."""
        size = self._max_responses
        self._samplings = list(dict.fromkeys(response.request.sampling for group in groups for response in group))
        waiting = [group[i : i + size] for group in groups for i in range(0, len(group), size)][::-1]
        while waiting or self._rows:
            if waiting and self._should_admit(waiting):
                self._admit_waiting(waiting)
            else:
                last_tokens = self._to_tensor([row[0].tokens[-1] for row in self._rows])
                lengths = [_row_length(row) for row in self._rows]
                states = self._network.step(last_tokens, self._to_tensor(lengths) - 1, self._cache, max(lengths))
                self._take(states, 0)

    def _should_admit(self, waiting: Sequence[CacheRow]) -> bool:
        """Whether to start more responses: a quarter of the slots are free, or all that wait fit.

        One prompt per pass is slow.
        """
        return len(self._free_slots) >= min(sum(map(len, waiting)), max(len(waiting[-1]), self._max_responses // 4))

    def _admit_waiting(self, waiting: list[CacheRow]) -> None:
        """Runs prompts through the network, and samples the first token of each of their responses."""
        first_new_row = len(self._rows)
        while waiting and len(waiting[-1]) <= len(self._free_slots):
            self._rows.append(waiting.pop())
            for response in self._rows[-1]:
                response.slot = self._free_slots.pop()
        admitted = [response for row in self._rows[first_new_row:] for response in row]
        numbers = draw_seeded_uniforms([response.request.seed for response in admitted], self._length)
        slots = self._to_tensor([response.slot for response in admitted])
        self._uniforms[slots] = numbers.to(self._device)
        self._sampling_indices[slots] = self._to_tensor(
            [self._samplings.index(each.request.sampling) for each in admitted]
        )
        self._take(self._prefill(first_new_row), first_new_row)

    def _prefill(self, first: int) -> Tensor:
        """[P, H]: the last state of the prompt of each row from `first` on, in passes that fit in memory."""
        prompts = [row[0].request.prompt for row in self._rows[first:]]
        passes = pack_by_token_budget([len(prompt) for prompt in prompts], MAX_PREFILL_TOKENS)
        states = [
            self._network.prefill([prompts[i] for i in indices], self._cache, first + self._to_tensor(indices))
            for indices in passes
        ]
        return torch.cat(states)[self._to_tensor([index for indices in passes for index in indices]).argsort()]

    def _take(self, states: Tensor, first: int) -> None:
        """Samples a token for each response in the rows from `first` on. Rows split where their tokens differ."""
        rows = self._rows[first:]
        next_rows = list(enumerate(self._rows[:first]))
        drawn = zip(rows, *self._sample_from_states(states, rows), strict=True)
        for row_index, (row, tokens, logprobs, *entropies) in enumerate(drawn, first):
            by_token: dict[int, list[DecodingResponse]] = {}
            for response, token, logprob in zip(row, tokens, logprobs, strict=False):  # shorter rows are padded
                if entropies:
                    response.entropies.append(entropies[0][0])
                if response.append(token, logprob):
                    self._free_slots.append(response.slot)
                else:
                    by_token.setdefault(token, []).append(response)
            next_rows += [(row_index, branch) for branch in by_token.values()]
        self._compact_rows(next_rows)

    def _sample_from_states(self, states: Tensor, rows: Sequence[CacheRow]) -> list[list[list[Any]]]:
        """The results of `sample_next_tokens` as lists. Each line is as long as the largest row."""
        widest = max(map(len, rows))
        slots = self._to_tensor([[each.slot for each in row] + [row[0].slot] * (widest - len(row)) for row in rows])
        uniform = self._uniforms[slots, self._to_tensor([len(row[0].tokens) for row in rows])[:, None]]
        rows_per_chunk = max(1, MAX_LOGITS // self._network.vocabulary_size)
        chunks = zip(
            *(tensor.split(rows_per_chunk) for tensor in (states, uniform, self._sampling_indices[slots])), strict=True
        )
        parts = [
            draw_with_each_sampling(self._network.logits(chunk), numbers, indices, self._samplings, self._entropies)
            for chunk, numbers, indices in chunks
        ]
        return [torch.cat(tensors).tolist() for tensors in zip(*parts, strict=True)]

    def _compact_rows(self, next_rows: Sequence[tuple[int, CacheRow]]) -> None:
        """Makes `next_rows` the active rows. Each comes with the row that has its keys and values.

        A row stays where it is if it can. The others are copied to the gaps.
        """
        placed: dict[int, CacheRow] = {}
        moving = []
        for source, row in next_rows:
            if source < len(next_rows) and source not in placed:
                placed[source] = row
            else:
                moving.append((source, row))
        if moving:
            gaps = [row_index for row_index in range(len(next_rows)) if row_index not in placed]
            sources, rows = zip(*moving, strict=True)
            self._cache.move(self._to_tensor(sources), self._to_tensor(gaps), max(map(_row_length, rows)))
            placed.update(zip(gaps, rows, strict=True))
        self._rows = [placed[row_index] for row_index in range(len(next_rows))]

    def _to_tensor(self, numbers: Sequence[int] | Sequence[Sequence[int]]) -> Tensor:
        return torch.from_numpy(np.array(numbers, np.int64)).to(self._device)  # several times faster than torch.tensor


def _row_length(row: CacheRow) -> int:
    """The number of positions that a row uses, after its last token has been processed."""
    return len(row[0].request.prompt) + len(row[0].tokens)
