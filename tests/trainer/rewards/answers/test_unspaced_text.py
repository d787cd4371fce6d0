"""The answer checker in Chinese, Japanese, Korean and Thai. The verdicts are model-labelled."""

import pytest

from minrl.core.rollout import Verdict
from minrl.trainer.rewards.answers import Expects, ExtractionRule, Reference
from minrl.trainer.rewards.answers.checker import grade_answer
from minrl.trainer.rewards.answers.extraction import extract_answer
from minrl.trainer.rewards.answers.unspaced_text import separate_numbers


@pytest.mark.parametrize(
    ("response", "number"),
    [
        ("先算 2 次，还剩40个。", "40"),
        ("答えは40です。", "40"),
        ("사과는40개입니다.", "40"),
        ("คำตอบคือ40บาท", "40"),
        ("ຄຳຕອບ40", "40"),
        ("答案是3.5元", "3.5"),
        ("答案是３．５", "3.5"),
        ("合計は１，２５０円", "1,250"),
        ("一共1,250元", "1,250"),
        ("先有100，250是答案", "250"),
        ("先有3。5是答案", "5"),
        ("先有3个.5是答案", "5"),
        ("答案是-5", "-5"),
        ("答案是－５", "-5"),
        ("答案是负5", "-5"),
        ("答えはマイナス5です", "-5"),
        ("战绩是3胜2负1", "1"),
        ("计算（10）－3", "3"),
        ("大约5-7天", "7"),
        ("概率是3/4。", "3/4"),
        ("概率是３／４", "3/4"),
        (r"概率是\frac{3}{4}。", r"\frac{3}{4}"),
        ("比是3：4", "3:4"),
        ("面积是12cm^2。", "12"),
        ("有5张A4纸", "5"),
        ("合計は1万2000円です", "1万 2000"),
        ("没有数字。", None),
    ],
)
def test_the_last_number_needs_no_space(response: str, number: str | None) -> None:
    assert extract_answer(response, ExtractionRule.last_number) == number


@pytest.mark.parametrize(
    ("reference", "right", "wrong"),
    [
        ("40", "答案是40。", "答案是41。"),
        ("40", "答えは40です。", "答えは40ではない"),
        ("40", "정답은 40입니다", "정답은 40 이상"),
        ("40", "คำตอบคือ40", "ไม่ใช่40"),
        ("40", "40 ชิ้น", "40 หรือ 41 ชิ้น"),
        ("40", "小明还剩40个苹果。", "小明还剩40个或41个。"),
        ("40", "40个", "40的一半"),
        ("-40", "温度是零下40度", "温度是40度"),
        ("-40", "负40", "40"),
        ("70000", "7万", "7亿"),
        ("7", "7万元", "7万2000元"),
        ("12000", "1만 2000원", "1만 200원"),
        ("135000000", "1亿3500万", "1.35万"),
        ("B", "答案是Ｂ", "答案是B或C"),
        ("B", "정답은 B입니다", "故选C"),
        ("1, 2", "1、2", "1、3"),
    ],
)
def test_answers_are_graded(reference: str, right: str, wrong: str) -> None:
    expected = Reference(reference, Expects.number if reference.lstrip("-").isdigit() else Expects.expression)
    assert grade_answer(expected, right) is Verdict.correct
    assert grade_answer(expected, wrong) is not Verdict.correct


@pytest.mark.parametrize("text", ["x1 and H2O, v1.5", "Größe2 é5", "α1 = 3", "ответ5", "ב-5"])
def test_other_scripts_are_unchanged(text: str) -> None:
    assert separate_numbers(text) == text
