"""Checks whether an answer is correct.

Answers are checked in separate processes, with limits on memory and processor time. Unlike wall time, processor time
gives the same verdicts on a busy machine.
"""

from dataclasses import dataclass
from enum import StrEnum


class Expects(StrEnum):
    """What a question asks for: a bare number, as in word problems, or any mathematical expression."""

    number = "number"
    expression = "expression"


class ExtractionRule(StrEnum):
    r"""Which part of a response is its answer: the last ``\boxed{}``, or the last number in it.

    Or the text between the last ``<answer>`` and ``</answer>``, the last non-empty line, or the whole response.
    """

    last_box = "last_box"
    last_number = "last_number"
    last_tag = "last_tag"
    last_line = "last_line"
    whole = "whole"


class CheckerKind(StrEnum):
    """Which checker compares an answer with its reference: minrl's, or Math-Verify alone, as in most other tools.

    With `exact`, both must be the same text.
    """

    minrl = "minrl"
    math_verify = "math_verify"
    exact = "exact"


@dataclass(frozen=True, slots=True)
class Reference:
    """The right answer as a dataset gives it, and how far an answer may be from it.

    `tolerance` is empty, an absolute distance ("0.1", "1e-1"), or a relative one ("2%"). Without a tolerance, exact
    numbers are compared exactly; see `trainer.rewards.answers.compare`.
    """

    text: str
    expects: Expects = Expects.expression
    tolerance: str = ""
