r"""Finds the last number in a response, with its sign, thousands and fraction. Pure.

A number that is part of a larger expression is not taken alone: from ``2\sqrt{3}`` this takes everything, and from ``5
cm^2`` the 5.
"""

import re

from minrl.trainer.rewards.answers.unspaced_text import MINUS_WORD, NUMBER_IN_MYRIADS, separate_numbers

_SEPARATOR = r"(?:,|\{,\}|,\\!|\\[,; ]|[ \u00a0\u2009\u202f])"  # what separates thousands
_NUMBER = rf"(?:\d{{1,3}}(?:{_SEPARATOR}\d{{3}})+(?![\d,]*\d)(?:\.\d+)?|\d+(?:\.\d+)?|\.\d+)"
_ARGUMENT = r"\{(?:[^{}]|\{[^{}]*\}){0,200}\}"
_COMMAND = rf"\\(?:[dtc]?frac\s*{_ARGUMENT}\s*{_ARGUMENT}|sqrt\s*(?:\[\d\])?\s*{_ARGUMENT})"
_POWER = r"\s?\^\s?(?:\{[^{}]{1,20}\}|-?\d+)"
_SUFFIX = rf"(?:\s?(?:{_COMMAND}|\\pi(?![a-z])|π)|{_POWER}|\s?(?:\\times|\\cdot|×|\*)\s?10{_POWER})"
_NUMERIC_EXPRESSION = re.compile(
    rf"(?<![\w.])\d+ \d+\s?/\s?\d+(?![\d/])"  # 1 1/2
    rf"|(?<![\w.])\d+(?::\d\d?)+(?!\d)"  # a time or a ratio
    rf"|(?<![\w.]){NUMBER_IN_MYRIADS}"
    rf"|(?<![\w.])(?:{_NUMBER}|(?={_COMMAND}))(?:[eE][+-]?\d+|\s?/\s?\d+(?!\d|/|\.\d)|{_SUFFIX}*)"
)
_SUB_OR_SUPERSCRIPT = re.compile(r"(?<=[a-zA-Z}])\s?[\^_]\s?(?:\{[^{}]{0,20}\}|-?\w)")  # the 2 of cm^2, the 1 of x_1
_SIGN = re.compile(rf"(.?)([ \t]*)([-−–]|\b[Nn]egative|\b[Mm]inus|{MINUS_WORD})([ \t]*)(?:\\?[$€£][ \t]*)?$", re.DOTALL)


def extract_last_number(text: str) -> str | None:
    """The last number as it is written, e.g. ``1,251`` or ``-3/4``; None for a text without a number."""
    text = _SUB_OR_SUPERSCRIPT.sub("", separate_numbers(text))
    match = None
    for match in _NUMERIC_EXPRESSION.finditer(text):  # noqa: B007  the last one is wanted
        pass
    if match is None:
        return None
    before = text[max(0, match.start() - 20) : match.start()]
    return f"{'-' if _ends_with_minus_sign(before) else ''}{match[0].strip()}"


def _ends_with_minus_sign(before: str) -> bool:
    """Whether the text before a number ends in its sign, and not in a difference, a hyphen or a list marker."""
    match = _SIGN.search(before)
    if match is None:
        return False
    left, gap, sign, space = match.groups()
    if sign not in "-−–":  # a word
        return not re.search(r"[\d)}]\s*$", left)
    if not left.strip():  # at the start of a line
        return not space
    if re.match(r"[\w)}%]", left):
        return bool(gap) and not space and not re.match(r"[\d)}%]", left)  # "is -3", and not "10 -3" or "a-3"
    return True
