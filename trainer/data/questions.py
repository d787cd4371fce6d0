"""Finds the question in a row's messages, without the template and the instructions around it. Pure."""

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import accumulate
from typing import NamedTuple

GSM8K_ANSWER_MARK = "####"  # the mark before the answer in GSM8K's solutions; no answer contains it
TEMPLATE_SHARE = 0.75  # a sentence or word that so many rows of a set have belongs to its template
TEMPLATE_SAMPLE = 2000  # rows in which the sentences are counted
MIN_EMBEDDED_TOKENS = 3  # a shorter question counts only as a sentence of its own
MAX_EXTRA_WORDS = 2  # at each end of a question of several sentences, whose story already identifies it

LATEX_SPACING = r"\\(?:(?:left|right|displaystyle|quad|qquad)(?![a-zA-Z])|[,;:! ()\[\]])"
_LATEX_SPACING = re.compile(LATEX_SPACING)
_CHAT_MARK = re.compile(r"<\|[^<>\s]{1,40}\|>|</?[a-z_]{3,20}>|</?s>|\[/?INST\]")
_MARKDOWN = re.compile(r"\*\*(?:(?<![\w)]..)|(?![\w(]))|###* ")  # but not the power in 2**3
_SENTENCE_END = re.compile(r"(?<=[.?!:;])\s+|\n\s*|(?<=\u3002)|(?<=[\d$)}])\s+(?=[A-Z][a-z])")
_CJK = "\u3040-\u9fff"  # scripts without spaces
# Words, numbers and symbols. Punctuation is left out, except in a number or a factorial.
_TOKEN = re.compile(rf"[a-z]+|\d+(?:[.,:]\d+)*!?|\\[a-z]+|[^\W\d_{_CJK}]+|[^\s.,:;?!$'\"`\u2018-\u201d\u3002]")
_LABEL = re.compile(r"\W*(?:question|problem|exercise|task|q|a|answer|solution|user|assistant)[\s#\d.]*\W*")
_INSTRUCTION = re.compile(
    r"step.by.step|\\boxed\{\}|(?:your|final) (?:answer|reasoning|work|response)|helpful assistant"
    r"|(?:following|this) (?:math )?(?:problem|question)|^(?:answer|reply|respond|think) "
)
_CONTENT = re.compile(r"[\d=+^?]")
# Where a sentence may end, even without a space or a full stop. That is not inside "3.5", or after "5!".
_BOUNDARY = re.compile(
    r'(?<=[?\n"\u201c\u201d\u3002])|(?<=\D[.:;!])|(?<=[.:;])(?!\d)|(?<![\w\\])(?=[A-Z][a-z]|[AI] [a-z]{2})'
)
# Words that only ask for an answer. They are matched with tokens, joined by spaces.
_REQUEST_BEFORE = re.compile(
    r"solve|compute|calculate|evaluate|simplify|find|determine|answer|work|out|tell|help|give|please|can|could|you|me"
    r"|what|how|much|is|s|the|a|this|following|math|question|problem|value|result|of|to|with|for|now|so|hi|hey|hello"
    r"|add|subtract|multiply|divide|[请回答问题计算]"
)
_REQUEST_AFTER = re.compile(
    r"(?:\W |(?:and|then|just|only) )*(?:please|thanks|give|put|show|explain|think|reason|let s|answer|reply|respond"
    r"|use|output|write|return|provide|step\W+by\W+step|no _ think|(?:with)?in \\boxed|\d+ (?:points|marks)(?= \)))\b"
    r"|请|\W*$"
)


class Template(NamedTuple):
    """What most rows of a set have in common."""

    sentences: set[str]
    words: set[str]


class Question(NamedTuple):
    """A row's messages. `whole` has all tokens, `core` lacks the template at both ends, and `bare` all of it."""

    text: str
    template: Template
    whole: list[str]
    core: list[str]
    bare: list[str]


def split_sentences(text: str) -> list[str]:
    """The sentences, lines and labels of a text, in lower case, without LaTeX spacing, Markdown and chat marks."""
    return [sentence.casefold() for sentence in _SENTENCE_END.split(_remove_markup(text)) if sentence]


def find_template(texts: Sequence[str]) -> Template:
    """The sentences and words that most of these texts have in common."""
    sample = [split_sentences(text) for text in set(texts[:: len(texts) // TEMPLATE_SAMPLE + 1])]
    return Template(_find_shared(sample), set(filter(_is_word, _find_shared(list(map(_tokenize, sample))))))


def parse_question(text: str, template: Template, has_answer: bool) -> Question:
    """has_answer: whether an answer will confirm a match. Only then is an instruction also known by its words."""
    sentences = split_sentences(text)
    whole = _tokenize(sentences)
    kept = [
        index
        for index, sentence in enumerate(sentences)
        if sentence not in template.sentences and not (has_answer and _is_instruction(sentence))
    ]
    if len(kept) in (0, len(sentences)):
        return Question(text, template, whole, whole, whole)
    if not any("?" in sentences[index] for index in kept):  # "How many are left?" may end every row
        kept += [index for index in range(kept[-1], len(sentences)) if "?" in sentences[index]][:1]
    core = _tokenize(sentences[kept[0] : kept[-1] + 1])
    return Question(text, template, whole, core, _tokenize([sentences[index] for index in kept]))


def contains_question(row: Question, other: Question) -> bool:
    """Whether the row has the other's core, and not as a part of a longer sentence or formula."""
    tokens, size = row.whole, len(other.core)
    starts = [start for start in range(len(tokens) - size + 1) if tokens[start : start + size] == other.core]
    if not size or not starts:
        return False
    sentence_ends = _locate_ends(split_sentences(row.text))
    boundaries = _locate_ends(part.casefold() for part in _BOUNDARY.split(_remove_markup(row.text))) | {len(tokens)}

    def can_cut(index: int) -> bool:
        if index in sentence_ends:
            return True
        return size >= MIN_EMBEDDED_TOKENS and (_is_word(tokens[index - 1]) or _is_word(tokens[index]))

    def is_whole(start: int, end: int) -> bool:
        before = tokens[max(index for index in boundaries if index <= start) : start]
        after = tokens[end : min(index for index in boundaries if index >= end)]
        is_story = any(start < index < end for index in sentence_ends)
        begins = _is_lead_in(before, row.template.words) or (is_story and _are_few_words(before))
        ends = bool(_REQUEST_AFTER.match(" ".join(after))) or (is_story and _are_few_words(after))
        return begins and ends and can_cut(start) and can_cut(end)

    return any(is_whole(start, start + size) for start in starts)


def _remove_markup(text: str) -> str:
    text = _LATEX_SPACING.sub(" ", unicodedata.normalize("NFKC", text))
    return _CHAT_MARK.sub("\n", _MARKDOWN.sub(" ", text)).strip()


def _find_shared(rows: Sequence[Sequence[str]]) -> set[str]:
    counts = Counter(part for row in rows for part in set(row))
    return {part for part, count in counts.items() if count >= max(2, TEMPLATE_SHARE * len(rows))}


def _locate_ends(parts: Iterable[str]) -> set[int]:
    """The number of tokens before and after each part of a text."""
    return set(accumulate((len(_tokenize([part])) for part in parts), initial=0))


def _is_lead_in(tokens: Sequence[str], template_words: Collection[str]) -> bool:
    """Whether the start of a sentence adds nothing to the question that follows it."""
    if _LABEL.fullmatch(" ".join(tokens)):
        return True
    return all(word in template_words or _REQUEST_BEFORE.fullmatch(word) for word in _drop_symbols(tokens))


def _are_few_words(tokens: Sequence[str]) -> bool:
    words = _drop_symbols(tokens)
    return len(words) <= MAX_EXTRA_WORDS and all(map(_is_word, words))


def _drop_symbols(tokens: Sequence[str]) -> list[str]:
    return [token for token in tokens if len(token) > 1 or token.isalnum()]


def _tokenize(sentences: Sequence[str]) -> list[str]:
    return _TOKEN.findall(" ".join(sentences))


def _is_instruction(sentence: str) -> bool:
    return bool(_LABEL.fullmatch(sentence) or (not _CONTENT.search(sentence) and _INSTRUCTION.search(sentence)))


def _is_word(token: str) -> bool:
    """Whether it is no number, symbol or variable."""
    return token.isalpha() and (len(token) > 1 or token in ("a", "i") or token >= _CJK[0])
