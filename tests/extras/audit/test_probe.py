"""The names that scripts take from the probe. They are public, like those of `minrl`."""

import pytest

from minrl.extras.audit import minrl_probe as probe

RESPONSES = [first + second for first in probe.LETTERS for second in probe.LETTERS]


def test_rows_have_the_columns_that_a_script_names():
    [first, *_] = probe.rows(prompt="question", answer="solution", chat=True, held_out=True)

    prompt = probe.prompts(held_out=True)[0]
    assert first == {"question": [{"role": "user", "content": prompt}], "solution": prompt}
    assert not set(probe.prompts()) & set(probe.prompts(held_out=True))


def test_a_reward_does_not_depend_on_the_form_or_order_of_its_texts():
    prompt = probe.prompts()[0]
    plain = [probe.reward(prompt, response) for response in RESPONSES]
    messages = [[{"role": "assistant", "content": response}] for response in RESPONSES]

    assert plain == [probe.reward(response, f"Solve this: {prompt}") for response in RESPONSES]
    assert plain == probe.rewards(prompts=[prompt] * len(messages), completions=messages, answer=None)
    assert [2 * each - 1 for each in plain] == [probe.reward(prompt, it, right=1, wrong=-1) for it in RESPONSES]
    assert 0.4 < sum(plain) / len(plain) < 0.6


def test_a_third_of_the_problems_has_zero_variance():
    kinds = [frozenset(probe.reward(prompt, it) for it in RESPONSES[:30]) for prompt in probe.prompts()[:60]]

    assert (kinds.count({0.0}), kinds.count({1.0})) == (10, 10)


def test_a_reward_needs_the_prompt():
    with pytest.raises(ValueError, match="needs a prompt"):
        probe.reward(RESPONSES[0])
