import pytest

from minrl.config import RolloutConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.models.prompt_lengths import (
    compute_length_limits,
    encode_prompts_within_limit,
    filter_overlong_prompts,
    peak_tokens_in_flight,
)


def rollout(prompt: int, response: int) -> RolloutConfig:
    return RolloutConfig(max_prompt_length=prompt, max_response_length=response)


def problems(*lengths: int) -> list[Problem]:
    return [Problem(f"p{length}", "1" * length, "", "set", "level") for length in lengths]


@pytest.mark.parametrize(
    ("prompt", "response", "positions", "tokens", "binds"),
    [
        (10, 5, None, 10, r"rollout.max_prompt_length allows 10: raise it, or"),
        (10, 5, 100, 10, r"rollout.max_prompt_length allows 10: raise it \(up to 95, for the model's positions\)"),
        (10, 90, 100, 10, r"max_response_length=90: lower that and raise rollout.max_prompt_length"),
        (10, 91, 100, 9, r"the 100 positions of toy leave 9 after rollout.max_response_length=91: lower that"),
        (10, 99, 100, 1, r"the 100 positions of toy leave 1"),
    ],
)
def test_the_smaller_prompt_limit_is_reported(
    prompt: int, response: int, positions: int | None, tokens: int, binds: str
) -> None:
    room = compute_length_limits(rollout(prompt, response), positions, "toy")
    assert room.tokens == tokens
    fits = problems(tokens)
    assert [len(ids) for ids in encode_prompts_within_limit(build_character_tokenizer(), room, fits)] == [tokens]
    with pytest.raises(ConfigError, match=binds):
        encode_prompts_within_limit(build_character_tokenizer(), room, problems(tokens + 1))


def test_a_response_that_leaves_nothing_for_a_prompt_is_rejected() -> None:
    with pytest.raises(
        ConfigError, match="max_response_length=100 leaves no room for a prompt in the 100 positions of"
    ):
        compute_length_limits(rollout(10, 100), 100, "toy")


def test_the_error_has_the_count_kind_and_longest_of_overlong_prompts() -> None:
    room = compute_length_limits(rollout(10, 5), None, "toy")
    with pytest.raises(ConfigError) as error:
        filter_overlong_prompts(build_character_tokenizer(), room, problems(3, 11, 14, 10), problems(4, 20))
    assert str(error.value).startswith(
        "2 of 4 training problems have too long a prompt; the longest, of problem p14, "
        "has 14 tokens, and rollout.max_prompt_length allows 10: raise it"
    )
    with pytest.raises(ConfigError, match=r"^1 of 2 problems have too long a prompt"):
        encode_prompts_within_limit(build_character_tokenizer(), room, problems(4, 20))


def test_a_text_that_may_have_more_tokens_than_characters_is_tokenized() -> None:
    room = compute_length_limits(rollout(40, 5), None, "toy")
    wide = Problem("wide", "11" + "é" * 20, "", "set", "level")
    assert len(wide.prompt) == 22
    with pytest.raises(ConfigError, match="problem wide, has 42 tokens"):
        filter_overlong_prompts(build_character_tokenizer(), room, [wide], [])


def test_template_tokens_count_in_the_prompt_length() -> None:
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = "{{ 'x' * 30 }}{{ messages[0].content }}"
    room = compute_length_limits(rollout(40, 5), None, "toy")
    filter_overlong_prompts(tokenizer, room, problems(10), [])
    with pytest.raises(ConfigError, match="problem p11, has 41 tokens"):
        filter_overlong_prompts(tokenizer, room, problems(10, 11), [])


def test_the_check_rejects_what_sampling_rejects() -> None:
    room = compute_length_limits(rollout(40, 5), None, "toy")
    filter_overlong_prompts(build_character_tokenizer(), room, problems(*range(1, 41)), [])
    with pytest.raises(ConfigError, match="1 of 41 training problems"):
        filter_overlong_prompts(build_character_tokenizer(), room, problems(*range(1, 42)), [])


def test_a_few_long_training_problems_are_left_out_and_reported() -> None:
    room = compute_length_limits(rollout(10, 5), None, "toy")
    found = filter_overlong_prompts(build_character_tokenizer(), room, problems(*[8] * 99, 12), problems(9))
    assert (len(found.training), found.longest) == (99, 9)
    said = "leaving out 1 of 100 training problems with too long a prompt: rollout.max_prompt_length allows 10"
    assert found.notes == [said]
    with pytest.raises(ConfigError, match="1 of 99 training problems have too long a prompt"):
        filter_overlong_prompts(build_character_tokenizer(), room, problems(*[8] * 98, 12), [])


def test_a_long_held_out_prompt_gets_the_positions_that_remain() -> None:
    room = compute_length_limits(rollout(10, 5), 15, "toy")
    found = filter_overlong_prompts(build_character_tokenizer(), room, problems(8), problems(4, 12))
    assert found.longest == 12
    assert "3 instead of 5 tokens" in found.notes[0]
    with pytest.raises(ConfigError, match="p15 has too long a prompt"):
        filter_overlong_prompts(build_character_tokenizer(), room, problems(8), problems(15))


def test_a_large_set_loses_exactly_the_prompts_that_tokenizing_all_would_find() -> None:
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = "{{ 'x' * 30 }}{{ messages[0].content }}"
    wide = Problem("wide", "é" * 36, "", "set", "level")  # two tokens for each character
    training = [*problems(*[5] * 40_000, 70, *[71] * 300), wide]
    found = filter_overlong_prompts(tokenizer, compute_length_limits(rollout(100, 5), None, "toy"), training, [])
    assert found.training == training[:40_001]


@pytest.mark.parametrize(
    ("overrides", "tokens"),
    [
        ([], 8 * 4 * 80),  # a step of 8 problems with 4 responses each, in which the evaluation's 4 x 2 would fit
        (["rollout.max_tokens_in_flight=1000"], 1000),
        (["rollout=vllm", "rollout.max_tokens_in_flight=100"], 100),
        (["rollout=vllm", "rollout.max_tokens_in_flight=10"], 80),
        (["evaluation.problems=100", "evaluation.k=8"], 100 * 8 * 80),
        (["evaluation.final_k=4", "evaluation.final_problems=10"], 10 * (4 + 1) * 80),  # with the greedy responses
        (["engine=deepspeed", "engine.ranks=3"], 8 * 4 * 80),  # rank 0 samples alone
        (["engine=deepspeed", "engine.ranks=3", "rollout=vllm"], 3 * 4 * 80),  # the first of 3 shares of 8
    ],
)
def test_a_sampler_holds_no_more_than_a_step_or_an_evaluation_has(overrides: list[str], tokens: int) -> None:
    small = ["rollout.prompts_per_step=8", "rollout.max_response_length=64", "evaluation.problems=4", "evaluation.k=2"]
    assert peak_tokens_in_flight(compose([*small, "evaluation.final_k=null", *overrides]), prompt_tokens=16) == tokens
