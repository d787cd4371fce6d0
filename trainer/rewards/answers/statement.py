r"""Finds the statement in an answer, without introductions and without conditions on its variables. Pure."""

import re

from minrl.trainer.rewards.answers.notation import normalize_latex, split_outside_brackets
from minrl.trainer.rewards.answers.unspaced_text import CLOSING_WORD, INTRODUCTION, MINUS_WORD

_INTRODUCTION = re.compile(
    r"^(?:\\approx|\\therefore|\\Rightarrow|:|=|(?:the )?(?:final )?(?:answer|solution|result)(?: is)?:? (?!set)"
    rf"|{INTRODUCTION})+\s*",
    re.I,
)
_MINUS_WORD = re.compile(rf"^(?:{MINUS_WORD}) ?(?=\d)")
_CLOSING_WORD = re.compile(rf"(?<=[\dA-Za-z)}}]) ?(?:{CLOSING_WORD})$")
_COLON = re.compile(":")
_APPROX = re.compile(r"\\approx(?![a-z])")
_LABEL = re.compile(r"^(?:\\text\{\s*)?(?:[A-Za-z]{3,} ){0,3}[A-Za-z]{3,}\s*:\s*\}?\s*(?=[\d\\(\[$+-])")
_FOR = r"(?:\\text\{\s*,?\s*(?:for|where|with)\b[^{}]*\}|(?:for (?:all|any|every)|where)\b|\\forall(?![a-z]))"
_CONDITION = re.compile(  # a range of k, or words; another number would be a second answer
    rf"(?<=.),?\s*(?:{_FOR}(?:[^\d=]*|[^=]*(?:<|>|\\[lg]e|\\ne|\\in)(?![a-z])[^=]*)"
    r"|,\s*[a-zA-Z](?:, ?[a-zA-Z])*\s*\\in\s*\\mathbb\{?\s*[ZNRQ]\s*\}?(?:\^[+*])?)$",
    re.DOTALL,
)


def split_alternative_forms(text: str) -> list[str]:
    r"""The two forms in a reference like ``x<2:(-\infty,2)`` or ``12\pi \approx 37.7``; empty if it has one form."""
    text = strip_intro_and_condition(text)
    halves = split_outside_brackets(text, _COLON)
    if len(halves) == 2 and halves[0] and halves[1][:1] in "([" and halves[1][-1:] in ")]":
        return halves
    halves = split_outside_brackets(text, _APPROX)
    return halves if len(halves) == 2 and all(halves) else []


def strip_intro_and_condition(text: str) -> str:
    r"""`text` without words that introduce the answer, and without a condition that only says for which k it holds."""
    text = _INTRODUCTION.sub("", normalize_latex(text))
    text = _MINUS_WORD.sub("-", _CLOSING_WORD.sub("", text))
    text = _LABEL.sub("", text) if len(_LABEL.findall(text)) == 1 else text
    return _CONDITION.sub("", text).strip(" ,;")
