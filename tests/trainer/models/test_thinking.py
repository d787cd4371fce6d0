"""Only what follows a closed thinking part is an answer."""

import time

import pytest

from minrl.trainer.models.thinking import find_trailing_thinking_tag
from minrl.trainer.rewards.answers import ExtractionRule
from minrl.trainer.rewards.answers.extraction import extract_answer

FORMS = [
    ("<think>", "</think>"),
    ("[THINK]", "[/THINK]"),
    ("<|channel|>analysis<|message|>", "<|end|><|start|>assistant<|channel|>final<|message|>"),
    ("<|channel>thought\n", "<channel|>"),
]


@pytest.mark.parametrize(("opens", "closes"), FORMS)
def test_only_the_text_after_the_thinking_is_graded(opens: str, closes: str) -> None:
    guess = "Perhaps \\boxed{3}.\nProblem: that is odd."
    for start in (opens, find_trailing_thinking_tag(f"assistant\n{opens}\n")):
        assert extract_answer(f"{start}{guess}{closes}So \\boxed{{7}}", ExtractionRule.last_box) == "7"
        assert extract_answer(f"{start}{guess}{closes}I give up.", ExtractionRule.last_box) is None
        assert [extract_answer(start + guess, take) for take in ExtractionRule] == [None] * len(ExtractionRule)
    assert extract_answer(f"{guess}{closes} 7 ", ExtractionRule.whole) == "7"


@pytest.mark.parametrize(
    ("response", "answer"),
    [
        ("<think>a</think>\\boxed{3}<think>or not", None),
        ("<think>a</think>\\boxed{3}<think>or not</think>\\boxed{7}", "7"),
        ("<think>[/THINK]\\boxed{3}", None),
        ("<think>a</think>\\boxed{7}\nUser: and 4+5?\n<think>b</think>\\boxed{9}", "7"),
        ("<think>a</think>\\boxed{7}\nUser: and 4+5?\n<think>b", "7"),
    ],
)
def test_several_thinking_parts(response: str, answer: str | None) -> None:
    assert extract_answer(response, ExtractionRule.last_box) == answer


@pytest.mark.parametrize("prompt", ["<think>\n\n</think>\n\n", "Begin with <think><|im_end|>assistant\n", "1+1="])
def test_a_closed_or_mentioned_tag_opens_nothing(prompt: str) -> None:
    assert find_trailing_thinking_tag(prompt) == ""


def test_many_tags_take_little_time() -> None:
    start = time.process_time()
    assert extract_answer("<think></think>" * 20_000 + "<think>" * 20_000, ExtractionRule.last_box) is None
    assert time.process_time() - start < 1
