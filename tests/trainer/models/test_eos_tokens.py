from collections.abc import Sequence

import pytest
from transformers import GenerationConfig, LlamaConfig, PreTrainedTokenizerBase

from minrl.core.errors import ConfigError
from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.models.eos_tokens import decode_response, get_eos_token_ids

EOS = 1  # of the character tokenizer


@pytest.fixture
def endless() -> PreTrainedTokenizerBase:
    tokenizer = build_character_tokenizer()
    tokenizer.eos_token = None
    return tokenizer


@pytest.mark.parametrize(
    ("generation", "config", "ends"),
    [
        (None, None, (EOS,)),
        (EOS, EOS, (EOS,)),
        ([7, EOS], EOS, (EOS, 7)),
        ([7, 8], [8, 9], (EOS, 7, 8, 9)),
        (-1, 0, (EOS, 0)),
        ([7, 98], None, (EOS, 7)),  # of 98 tokens the last is 97
    ],
)
def test_eos_tokens_come_from_the_tokenizer_and_both_configs(
    generation: int | Sequence[int] | None, config: int | Sequence[int] | None, ends: tuple[int, ...]
) -> None:
    shape = LlamaConfig(eos_token_id=config, vocab_size=98)
    assert get_eos_token_ids(GenerationConfig(eos_token_id=generation), shape, build_character_tokenizer()) == ends


def test_a_tokenizer_without_an_eos_token_leaves_those_of_the_model(endless: PreTrainedTokenizerBase) -> None:
    assert get_eos_token_ids(GenerationConfig(eos_token_id=[4, 5]), LlamaConfig(eos_token_id=None), endless) == (4, 5)
    assert get_eos_token_ids(None, LlamaConfig(eos_token_id=6), endless) == (6,)


def test_a_model_without_an_eos_token_is_rejected(endless: PreTrainedTokenizerBase) -> None:
    with pytest.raises(ConfigError, match="names no EOS token"):
        get_eos_token_ids(GenerationConfig(), LlamaConfig(eos_token_id=None), endless)


def test_the_graded_text_excludes_the_eos_token_even_if_it_is_not_special() -> None:
    tokenizer = build_character_tokenizer()
    (hash_sign,) = tokenizer("#")["input_ids"]
    said = tokenizer("1#2")["input_ids"]
    assert decode_response(tokenizer, [*said, EOS], (EOS, hash_sign)) == "1#2"
    assert decode_response(tokenizer, [*said, hash_sign], (EOS, hash_sign)) == "1#2"
    assert decode_response(tokenizer, said, (EOS,)) == "1#2"
    assert decode_response(tokenizer, [EOS], (EOS,)) == decode_response(tokenizer, [], (EOS,)) == ""
