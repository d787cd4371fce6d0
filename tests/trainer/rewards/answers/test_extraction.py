import time

import pytest

from minrl.trainer.rewards.answers import ExtractionRule
from minrl.trainer.rewards.answers.extraction import extract_answer, format_as_response


@pytest.mark.parametrize(
    ("take", "response", "answer"),
    [
        ("last_tag", "<answer>4</answer> no, <answer>\n 5\n6 </answer>.", "5\n6"),
        ("last_tag", "<answer>4</answer> no, <answer>5", None),
        ("last_tag", "4</answer>", None),
        ("last_tag", "<answer> </answer>", None),
        ("last_box", r"\boxed{4} or \boxed{5}", "5"),
        ("last_number", "4 or -5 apples", "-5"),
        ("last_number", "so x = \u2212 3", "-3"),
        ("last_number", "so the change is -$3", "-3"),
        ("last_number", "It is negative 3.", "-3"),
        ("last_number", "so 10 - 7 = 3.", "3"),
        ("last_number", "range 5-7", "7"),
        ("last_number", "eaten:\n- 3 apples", "3"),
        ("last_number", "1,250.50 dollars", "1,250.50"),
        ("last_number", "1 250 in all", "1 250"),
        ("last_number", "1{,}250 in all", "1{,}250"),
        ("last_number", "100, 250", "250"),
        ("last_number", r"so -\frac{3}{4}.", r"-\frac{3}{4}"),
        ("last_number", "1 1/2 cups", "1 1/2"),
        ("last_number", r"so 2\sqrt{3}", r"2\sqrt{3}"),
        ("last_number", r"so 3\pi", r"3\pi"),
        ("last_number", r"so \frac{\pi}{4}", r"\frac{\pi}{4}"),
        ("last_number", r"3 \times 10^{8} m/s^2", r"3 \times 10^{8}"),
        ("last_number", "at 2:30", "2:30"),
        ("last_number", "864 cm^2 with x_1", "864"),
        ("last_number", "He has 5.\n\nQuestion: Tom has 3 apples and 4 pears?", "5"),
        ("last_number", "Question: Tom has 3?\n\nHe has 5.", "5"),
        ("last_box", "It is \\boxed{5}.\n\nProblem: What is 2+2? \\boxed{4}", "5"),
        ("last_box", "Problem: What is 2+3?\nIt is \\boxed{5}.", "5"),
        ("last_box", "Let me see.\nQuestion: 2+3? It is \\boxed{5}.", "5"),
        ("last_box", "It is \\boxed{5}, in the form \\boxed{}.", "5"),
        ("last_tag", "<answer>5</answer>\n<|im_start|>user\nand? <answer>4</answer>", "5"),
        ("last_line", "4 or 5\n\nit is 5 \n\n", "it is 5"),
        ("last_line", " \n", None),
        ("whole", " 4\n5 ", "4\n5"),
        ("whole", "\n", None),
    ],
)
def test_each_rule_extracts_its_answer(take: str, response: str, answer: str | None) -> None:
    assert extract_answer(response, ExtractionRule(take)) == answer


@pytest.mark.parametrize("take", list(ExtractionRule))
def test_formatting_and_extraction_round_trip(take: ExtractionRule) -> None:
    assert extract_answer("4\n" * (take is not ExtractionRule.whole) + format_as_response("-5", take), take) == "-5"


@pytest.mark.parametrize(
    "text", ["\n" * 100_000, "1 " * 100_000, "1,000" * 50_000, "\\frac{1" * 50_000, "1:1" * 50_000]
)
def test_a_long_response_is_read_in_linear_time(text: str) -> None:
    start = time.process_time()
    extract_answer(text, ExtractionRule.last_number)
    assert time.process_time() - start < 2
