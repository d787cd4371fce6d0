"""The text of a response, token by token, with tokenizers that write characters, bytes, and blanks of their own."""

import pytest
from tokenizers import Tokenizer, decoders, models, pre_tokenizers
from transformers import PreTrainedTokenizerFast

from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.models.token_texts import decode_each_token

BYTES = sorted(pre_tokenizers.ByteLevel.alphabet())


@pytest.fixture(scope="module")
def of_bytes() -> PreTrainedTokenizerFast:
    """One token a byte, as byte-level BPE has without merges, and an end."""
    model = models.BPE(vocab={letter: place for place, letter in enumerate(BYTES)}, merges=[])
    tokenizer = Tokenizer(model)
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    tokenizer.decoder = decoders.ByteLevel()
    return PreTrainedTokenizerFast(tokenizer_object=tokenizer, eos_token="<end>")


@pytest.fixture(scope="module")
def of_words() -> PreTrainedTokenizerFast:
    """Words that carry their blank, as SentencePiece has them: the first of a text loses it."""
    words = ["▁a", "▁sum", "s", "?"]
    tokenizer = Tokenizer(models.WordLevel(vocab={word: place for place, word in enumerate(words)}, unk_token="?"))
    tokenizer.decoder = decoders.Metaspace()
    return PreTrainedTokenizerFast(tokenizer_object=tokenizer)


def test_each_character_token_decodes_to_its_character() -> None:
    tokenizer = build_character_tokenizer()
    ids = [*tokenizer.encode("12+7", add_special_tokens=False), tokenizer.eos_token_id]
    assert decode_each_token(tokenizer, ids) == ("1", "2", "+", "7", tokenizer.eos_token)


def test_a_character_of_several_tokens_is_the_last_ones(of_bytes: PreTrainedTokenizerFast) -> None:
    ids = of_bytes.encode("a √2 é", add_special_tokens=False)
    assert decode_each_token(of_bytes, [*ids, of_bytes.eos_token_id]) == (
        "a",
        " ",
        "",
        "",
        "√",
        "2",
        " ",
        "",
        "é",
        "<end>",
    )


def test_a_response_that_ends_within_a_character_shows_it(of_bytes: PreTrainedTokenizerFast) -> None:
    ids = of_bytes.encode("a√", add_special_tokens=False)
    assert decode_each_token(of_bytes, ids[:2]) == ("a", "\N{REPLACEMENT CHARACTER}")


def test_spaces_match_the_fully_decoded_text(of_words: PreTrainedTokenizerFast) -> None:
    assert decode_each_token(of_words, [0, 1, 2, 0]) == ("a", " sum", "s", " a")
    assert "".join(decode_each_token(of_words, [0, 1, 2, 0])) == of_words.decode([0, 1, 2, 0])


def test_no_tokens_give_no_texts() -> None:
    assert decode_each_token(build_character_tokenizer(), []) == ()
