"""The text of a response, token by token."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

PARTIAL_CHARACTER = "\N{REPLACEMENT CHARACTER}"  # what a tokenizer returns for a part of a character


def decode_each_token(tokenizer: PreTrainedTokenizerBase, ids: Sequence[int]) -> tuple[str, ...]:
    """The text that each of `ids` adds, including special tokens. Joined, the pieces are the whole text.

    If several tokens form one character, the last one gets it, and the others are empty. Each token is decoded after
    the one before it, because some tokenizers need that to place spaces. So the cost per token does not depend on the
    length.
    """
    texts: list[str] = []
    start = end = 0  # the tokens already decoded; only the last one is decoded again
    for length in range(1, len(ids) + 1):
        before, current = (_decode(tokenizer, tuple(ids[start:stop])) for stop in (end, length))
        if current.endswith(PARTIAL_CHARACTER) and length < len(ids):
            texts.append("")
            continue
        texts.append(current[len(before) :])
        start, end = end, length
    return tuple(texts)


@lru_cache(maxsize=2**16)  # most pairs of tokens occur in each step
def _decode(tokenizer: PreTrainedTokenizerBase, ids: tuple[int, ...]) -> str:
    return str(tokenizer.decode(list(ids), skip_special_tokens=False, clean_up_tokenization_spaces=False))
