r"""Recognises answers in words and letters of multiple-choice questions, and not products of variables. Pure."""

from __future__ import annotations

import re

from minrl.trainer.rewards.answers.notation import without_text
from minrl.trainer.rewards.answers.readings import Choice, Interval, Words

_CHOICE = re.compile(
    r"\\(?:text|mathrm)\{\s*\(?\s*([A-J])\s*[).:]?\s*\}(.*)|\\text\{\s*\(([A-J])\)(.*)\}"
    r"|\(\s*([A-J])\s*\)(.*)|([A-J])(?:\s*[).:]\s*(.*))?",
    re.DOTALL,
)
_WITH_TEXT = re.compile(r"\\text\{\s*\(?([A-J])\s*[).:]\s*([^{}]+)\}")
_CALLED = re.compile(r"(?:option|choice|answer)\s*\(?\s*([A-J])\s*\)?(?:\s*[).:]\s*(.*))?", re.DOTALL)
# Another choice's letter, or a denial; but not an article or a name in the text of a choice.
_OTHER_CHOICE = re.compile(
    r"(?<![A-Za-z\\])[A-J](?=\s*(?:[).:,;}]|\\?$))|^[\s}]*(?:or|and|nor)(?![A-Za-z])|\\ne(?![a-z])"
    r"|^\W*(?:(?:is|was)\s+)?(?:wrong|incorrect|false|not(?: (?:right|correct|true))?)\W*$"
)
_EVERYTHING = {r"\mathbb{R}", r"(-\infty,\infty)", "allrealnumbers", "allreals", "realnumbers", "allrealnumber"}
_SAID = {
    **dict.fromkeys(("no real solution", "no solutions", "none", "empty set", "inconsistent"), "no solution"),
    "convergent": "converges",
    "divergent": "diverges",
    **dict.fromkeys(("dne", "undefined"), "does not exist"),
    "true": "yes",
    "false": "no",
}
_DENIED = {"not", "never", "neither", "nor", "or", "no", "isnt", "arent", "doesnt", "but", "except", "than"}
_SAYING = {"is", "are", "has", "have", "series", "sequence", "function", "system", "equation", "it", "was", "integral"}
_WORDS_OF_TWO = {"no", "up", "on", "in", "at", "he", "it"}
_VOWELS = re.compile(r"[aeiouy]")


def choice(text: str) -> Choice | None:
    plain = without_text(text).strip()
    if named_choice := _CALLED.fullmatch(plain[:1].lower() + plain[1:]):
        text = f"({named_choice[1]}) {named_choice[2] or ''}".strip()
    elif with_text := _WITH_TEXT.fullmatch(text):
        text = f"({with_text[1]}) {with_text[2]}"
    match = _CHOICE.fullmatch(text)
    if match is None:
        return None
    letter, rest = next((match[group], match[group + 1] or "") for group in (1, 3, 5, 7) if match[group])
    if rest.strip() and (re.match(r"\s*[\^_+\-*/=(\[{,;]", rest) or _OTHER_CHOICE.search(rest)):
        return None
    return Choice(letter, match[7] is None, rest)


def everything(text: str) -> Interval | None:
    plain = re.sub(r"\\text|[{}\s]", "", text).lower()
    compact = text.replace(" ", "") if "\\" in text else plain
    return Interval(None, None, (False, False)) if compact in _EVERYTHING or plain in _EVERYTHING else None


def words(text: str) -> Words | None:
    r"""The words of a text: the content of ``\text{}``, or anything that cannot be a product of letters."""
    if text.lower() in _SAID:
        return Words(_SAID[text.lower()])
    if text == r"\emptyset" or text == r"\{\}" or re.fullmatch(r"\\\{\s*\\\}", text):
        return Words("no solution")
    plain = without_text(text)
    if (
        re.search(r"[\\=<>^_|+*/]|\d\s*[-]", plain)
        or not re.search(r"[A-Za-z]", plain)
        or re.match(r"\s*[+-]?\s*[\d.(\[]", plain)
    ):
        return None
    words = re.findall(r"[A-Za-z][A-Za-z'.]*", plain)
    if not (r"\text" in text and len("".join(words)) > 1) and not any(is_word(word.strip(".'")) for word in words):
        return None
    normalized = spoken(plain)
    return Words(_SAID.get(normalized, normalized)) if normalized else None


def same_words(reference: str, answer: str) -> bool:
    """Whether two texts mean the same. The answer may be a short sentence: the series converges, yes he does."""
    if reference == answer:
        return True
    answer_words = answer.split()
    if not answer_words or _DENIED & set(answer_words) - set(reference.split()):
        return False
    if reference in ("yes", "no"):
        return answer_words[0] == reference
    before = set(answer.removesuffix(f" {reference}").split())
    if not answer.endswith(f" {reference}") or len(answer_words) > 8 or before & set(reference.split()):
        return False
    return bool(_SAYING & before)


def spoken(text: str) -> str:
    """The text as it is compared: lower-case, without articles, punctuation and double spaces."""
    plain = without_text(text)
    return " ".join(re.sub(r"\b(?:the|a|an)\b|[^\w\s%$]", " ", plain.replace("'", "").casefold()).split())


def is_word(word: str) -> bool:
    if len(word) < 3:
        return word.lower() in _WORDS_OF_TWO or (len(word) == 2 and word[0].isupper() and word[1] in "aeiouy")
    if word.isupper():  # names of quantities, like MR and SRAC
        return False
    has_vowel = _VOWELS.search(word.lower()) is not None
    return (
        has_vowel
        and (len(word) > 3 or word in ("odd", "yes", "red", "one", "two", "six", "ten", "all", "day", "cat", "dog"))
    ) or (has_vowel and word[0].isupper() and word[1:].islower())
