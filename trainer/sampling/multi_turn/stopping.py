"""Decides where a turn ends: at a stop token, or with the token that completes a stop string.

All backends ask this after each token. So they stop at the same place, and sample nothing that is discarded.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from minrl.core.rollout import Continuation, Problem

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

StopCheck = Callable[[Sequence[int]], bool]  # whether the last of the tokens sampled so far ends the turn
PART_OF_CHARACTER = "\ufffd"


class StopCondition:
    """The stop tokens and stop strings of a task, for one tokenizer."""

    def __init__(self, tokenizer: PreTrainedTokenizerBase, tokens: Sequence[int], strings: Sequence[str]) -> None:
        self._tokenizer = tokenizer
        self._tokens = frozenset(tokens)
        self._strings = strings
        self._can_complete: dict[int, bool] = {}
        # A token has at least one byte. One more token is needed, because decoding may drop a leading space.
        self.window = max((len(text.encode()) for text in strings), default=0) + 1

    def ends_turn(self, turn: Sequence[int]) -> bool:
        """Whether the last token ends the turn, given that no earlier one has."""
        if turn[-1] in self._tokens:
            return True
        if not self._strings or not self._can_complete_string(turn[-1]):
            return False
        text = self._decode(turn[-self.window :])
        return any(stop in text for stop in self._strings)

    def find_turn_length(self, tokens: Sequence[int]) -> int | None:
        """The number of tokens in the first turn; None if it does not end."""
        for length in range(1, len(tokens) + 1):
            if self.ends_turn(tokens[max(0, length - self.window) : length]):
                return length
        return None

    def _can_complete_string(self, token: int) -> bool:
        """Rules out most tokens without decoding their neighbours."""
        if token not in self._can_complete:
            text = " " + self._decode([token])
            self._can_complete[token] = PART_OF_CHARACTER in text or any(stop[-1] in text for stop in self._strings)
        return self._can_complete[token]

    def _decode(self, tokens: Sequence[int]) -> str:
        return str(self._tokenizer.decode(list(tokens), skip_special_tokens=False))


_cached_condition = lru_cache(maxsize=8)(StopCondition)


def make_stop_check(tokenizer: PreTrainedTokenizerBase, request: Problem) -> StopCheck | None:
    """The check for stop strings in the responses to `request`; None if it has none."""
    if not isinstance(request, Continuation) or not request.stop_strings:
        return None
    condition = _cached_condition(tokenizer, (), request.stop_strings)
    prefix = request.tokens[request.turn_start :][-condition.window :]  # a stop string may begin in it
    return lambda sampled: condition.ends_turn([*prefix, *sampled[-condition.window :]])


def cut_after_stop_string(text: str, stops: Sequence[str]) -> str:
    """Removes what the last token has after the stop string, such as the second bracket of ``)][``."""
    ends = [text.index(stop) + len(stop) for stop in stops if stop in text]
    return text[: max(ends, default=len(text))]
