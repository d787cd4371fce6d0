"""Finds the question in a row's messages, without the template and the instructions around it. Pure."""

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Sequence
from itertools import accumulate
from typing import NamedTuple

TEMPLATE_SHARE = 0.75  # a sentence that so many rows of a set have belongs to its template
TEMPLATE_SAMPLE = 2000  # rows in which the sentences are counted
MIN_EMBEDDED_TOKENS = 3  # a shorter question counts only as a sentence of its own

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


class Question(NamedTuple):
    """A row's messages. `whole` has all tokens, `core` lacks the template at both ends, and `bare` all of it."""

    sentences: list[str]
    whole: list[str]
    core: list[str]
    bare: list[str]


def split_sentences(text: str) -> list[str]:
    """The sentences, lines and labels of a text, in lower case, without LaTeX spacing, Markdown and chat marks."""
    text = _LATEX_SPACING.sub(" ", unicodedata.normalize("NFKC", text))
    text = _CHAT_MARK.sub("\n", _MARKDOWN.sub(" ", text))
    return [sentence.casefold() for sentence in _SENTENCE_END.split(text.strip()) if sentence]


def find_template(texts: Sequence[str]) -> set[str]:
    """The sentences that most of these texts have in common."""
    sample = set(texts[:: len(texts) // TEMPLATE_SAMPLE + 1])
    counts = Counter(sentence for text in sample for sentence in set(split_sentences(text)))
    return {sentence for sentence, count in counts.items() if count >= max(2, TEMPLATE_SHARE * len(sample))}


def parse_question(text: str, template: Collection[str], has_answer: bool) -> Question:
    """has_answer: whether an answer will confirm a match. Only then is an instruction also known by its words."""
    sentences = split_sentences(text)
    whole = _tokenize(sentences)
    kept = [
        index
        for index, sentence in enumerate(sentences)
        if sentence not in template and not (has_answer and _is_instruction(sentence))
    ]
    if len(kept) in (0, len(sentences)):
        return Question(sentences, whole, whole, whole)
    if not any("?" in sentences[index] for index in kept):  # "How many are left?" may end every row
        kept += [index for index in range(kept[-1], len(sentences)) if "?" in sentences[index]][:1]
    core = _tokenize(sentences[kept[0] : kept[-1] + 1])
    return Question(sentences, whole, core, _tokenize([sentences[index] for index in kept]))


def contains_question(row: Question, other: Question) -> bool:
    """Whether the row has the other's core, and not as a part of a longer formula or list of numbers."""
    tokens, question = row.whole, other.core
    if not question:
        return False
    ends = set(accumulate((len(_tokenize([sentence])) for sentence in row.sentences), initial=0))

    def can_cut(index: int) -> bool:
        if index in ends:
            return True
        return len(question) >= MIN_EMBEDDED_TOKENS and (_is_word(tokens[index - 1]) or _is_word(tokens[index]))

    size = len(question)
    starts = (start for start in range(len(tokens) - size + 1) if tokens[start : start + size] == question)
    return any(can_cut(start) and can_cut(start + size) for start in starts)


def _tokenize(sentences: Sequence[str]) -> list[str]:
    return _TOKEN.findall(" ".join(sentences))


def _is_instruction(sentence: str) -> bool:
    return bool(_LABEL.fullmatch(sentence) or (not _CONTENT.search(sentence) and _INSTRUCTION.search(sentence)))


def _is_word(token: str) -> bool:
    """Whether it is no number, symbol or variable."""
    return token.isalpha() and (len(token) > 1 or token in ("a", "i") or token >= _CJK[0])
