r"""Recognises answers in words and letters of multiple-choice questions, and not products of variables. Pure."""

import re

from minrl.trainer.rewards.answers.notation import unwrap_text_commands
from minrl.trainer.rewards.answers.parsed_answers import ChoiceAnswer, IntervalAnswer, TextAnswer

_CHOICE = re.compile(
    r"\\(?:text|mathrm)\{\s*\(?\s*([A-J])\s*[).:]?\s*\}(.*)|\\text\{\s*\(([A-J])\)(.*)\}"
    r"|\(\s*([A-J])\s*\)(.*)|([A-J])(?:\s*[).:]\s*(.*))?",
    re.DOTALL,
)
_CHOICE_WITH_TEXT = re.compile(r"\\text\{\s*\(?([A-J])\s*[).:]\s*([^{}]+)\}")
_NAMED_CHOICE = re.compile(r"(?:option|choice|answer)\s*\(?\s*([A-J])\s*\)?(?:\s*[).:]\s*(.*))?", re.DOTALL)
# Another choice's letter, or a denial; but not an article or a name in the text of a choice.
_OTHER_CHOICE = re.compile(
    r"(?<![A-Za-z\\])[A-J](?=\s*(?:[).:,;}]|\\?$))|^[\s}]*(?:or|and|nor)(?![A-Za-z])|\\ne(?![a-z])"
    r"|^\W*(?:(?:is|was)\s+)?(?:wrong|incorrect|false|not(?: (?:right|correct|true))?)\W*$"
)
_ALL_REALS = {r"\mathbb{R}", r"(-\infty,\infty)", "allrealnumbers", "allreals", "realnumbers", "allrealnumber"}
_SYNONYMS = {
    **dict.fromkeys(("no real solution", "no solutions", "none", "empty set", "inconsistent"), "no solution"),
    "convergent": "converges",
    "divergent": "diverges",
    **dict.fromkeys(("dne", "undefined"), "does not exist"),
    "true": "yes",
    "false": "no",
}
_NEGATIONS = {"not", "never", "neither", "nor", "or", "no", "isnt", "arent", "doesnt", "but", "except", "than"}
_LEAD_INS = {
    "is",
    "are",
    "has",
    "have",
    "series",
    "sequence",
    "function",
    "system",
    "equation",
    "it",
    "was",
    "integral",
}
_TWO_LETTER_WORDS = {"no", "up", "on", "in", "at", "he", "it"}
_VOWELS = re.compile(r"[aeiouy]")


def parse_choice(text: str) -> ChoiceAnswer | None:
    plain = unwrap_text_commands(text).strip()
    if named_choice := _NAMED_CHOICE.fullmatch(plain[:1].lower() + plain[1:]):
        text = f"({named_choice[1]}) {named_choice[2] or ''}".strip()
    elif with_text := _CHOICE_WITH_TEXT.fullmatch(text):
        text = f"({with_text[1]}) {with_text[2]}"
    match = _CHOICE.fullmatch(text)
    if match is None:
        return None
    letter, rest = next((match[group], match[group + 1] or "") for group in (1, 3, 5, 7) if match[group])
    if rest.strip() and (
        re.match(r"\s*(?:[\^_+\-*/=(\[{,;]|\\(?:cdot|times|div|pm)\b)", rest) or _OTHER_CHOICE.search(rest)
    ):
        return None
    return ChoiceAnswer(letter, match[7] is None, rest)


def parse_all_reals(text: str) -> IntervalAnswer | None:
    plain = re.sub(r"\\text|[{}\s]", "", text).lower()
    compact = text.replace(" ", "") if "\\" in text else plain
    return IntervalAnswer(None, None, (False, False)) if compact in _ALL_REALS or plain in _ALL_REALS else None


def parse_text_answer(text: str) -> TextAnswer | None:
    r"""The words of a text: the content of ``\text{}``, or anything that cannot be a product of letters."""
    if text.lower() in _SYNONYMS:
        return TextAnswer(_SYNONYMS[text.lower()])
    if text == r"\emptyset" or text == r"\{\}" or re.fullmatch(r"\\\{\s*\\\}", text):
        return TextAnswer("no solution")
    plain = unwrap_text_commands(text)
    if (
        re.search(r"[\\=<>^_|+*/]|\d\s*[-]", plain)
        or not re.search(r"[A-Za-z]", plain)
        or re.match(r"\s*[+-]?\s*[\d.(\[]", plain)
    ):
        return None
    words = re.findall(r"[A-Za-z][A-Za-z'.]*", plain)
    if not (r"\text" in text and len("".join(words)) > 1) and not any(is_word(word.strip(".'")) for word in words):
        return None
    normalized = normalize_words(plain)
    return TextAnswer(_SYNONYMS.get(normalized, normalized)) if normalized else None


def is_same_text_answer(reference: str, answer: str) -> bool:
    """Whether two texts mean the same. The answer may be a short sentence: the series converges, yes he does."""
    if reference == answer:
        return True
    answer_words = answer.split()
    if not answer_words or _NEGATIONS & set(answer_words) - set(reference.split()):
        return False
    if reference in ("yes", "no"):
        return answer_words[0] == reference
    before = set(answer.removesuffix(f" {reference}").split())
    if not answer.endswith(f" {reference}") or len(answer_words) > 8 or before & set(reference.split()):
        return False
    return bool(_LEAD_INS & before)


def normalize_words(text: str) -> str:
    """The text as it is compared: lower-case, without articles, punctuation and double spaces."""
    plain = unwrap_text_commands(text)
    return " ".join(re.sub(r"\b(?:the|a|an)\b|[^\w\s%$]", " ", plain.replace("'", "").casefold()).split())


def is_word(word: str) -> bool:
    if len(word) < 3:
        return word.lower() in _TWO_LETTER_WORDS or (len(word) == 2 and word[0].isupper() and word[1] in "aeiouy")
    if word.isupper():  # names of quantities, like MR and SRAC
        return False
    has_vowel = _VOWELS.search(word.lower()) is not None
    return (
        has_vowel
        and (len(word) > 3 or word in ("odd", "yes", "red", "one", "two", "six", "ten", "all", "day", "cat", "dog"))
    ) or (has_vowel and word[0].isupper() and word[1:].islower())
