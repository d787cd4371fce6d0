"""Filters problems: removes held-out questions, long ones, answers that cannot be checked, and duplicates."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from minrl.trainer.tasks.cleaning.counts import Ledger
from minrl.trainer.tasks.cleaning.judge import Judge
from minrl.trainer.tasks.prepared import PreparedProblem, leak_keys

# What data sets write if a row has no final answer, in lower case and without spaces or punctuation.
_PLACEHOLDERS = """proof prove proved proven qed blacksquare notfound n/a noanswer notavailable notprovided missing tbd
todo seesolution seeabove answersvary answersmayvary answerswillvary 略 证明"""
PLACEHOLDERS = frozenset(_PLACEHOLDERS.split())
_AROUND_WORDS = re.compile(r"\\(?:text|textbf|mathrm)|[\s{}$\\._#<>()\[\]-]")
_WORDS = re.compile(r"[^\W\d]{3,}(?:[ -][^\W\d]+)*\.?")
DECISIONS = ("yes", "true", "false")  # frequent words that are answers
FREQUENT_SHARE, FREQUENT_ROWS = 0.02, 5  # from which the same words in many rows may be another placeholder

_MARKUP = re.compile(r"\\(?:(?:left|right|displaystyle|quad|qquad)(?![a-zA-Z])|[,;:! ()\[\]])|[\s$]")

_GROUPED = re.compile(r"[-+]?\d{1,3}(?:[.,]\d{3})+")


def cleaned(
    problems: Iterable[PreparedProblem], judge: Judge, ledger: Ledger, is_benchmark: bool
) -> list[PreparedProblem]:
    """The problems without repeats and without answers that cannot be checked. A benchmark keeps such answers."""
    if not is_benchmark:
        problems = with_readable_answer(problems, judge, ledger)
    kept = without_unclear_separators(without_repeats(problems, judge, ledger), ledger)
    if is_benchmark:
        name_doubtful(kept, judge, ledger)
    ledger.counts.kept = len(kept)
    return kept


def normalized(text: str) -> str:
    """The text for comparing questions: lower case, without spaces, dollar signs, and commands for spacing and size."""
    return _MARKUP.sub("", unicodedata.normalize("NFKC", text)).casefold()


def without_overlap(
    problems: Iterable[PreparedProblem], evaluation: Mapping[str, Sequence[PreparedProblem]], ledger: Ledger
) -> Iterator[PreparedProblem]:
    """Leaves out questions of the held-out sets (name -> their problems), by `leak_keys`.

    Questions are the same if their `normalized` texts are; a reworded question is not found.
    """
    overlap = ledger.counts.overlap = dict.fromkeys(evaluation, 0)
    asked = {key: name for name, held in evaluation.items() for each in held for key in leak_keys(each, normalized)}
    for problem in problems:
        name = next((asked[key] for key in leak_keys(problem, normalized) if key in asked), None)
        if name is None:
            yield problem
        else:
            overlap[name] += 1


def not_too_long(
    problems: Iterable[PreparedProblem], tokens: Callable[[PreparedProblem], int], most: int, ledger: Ledger
) -> Iterator[PreparedProblem]:
    for problem in problems:
        if tokens(problem) <= most:
            yield problem
        else:
            ledger.counts.too_long += 1


def is_placeholder(answer: str) -> bool:
    """Whether a reference only says that the row has no final answer. No response to such a row would be correct."""
    return _AROUND_WORDS.sub("", answer).casefold() in PLACEHOLDERS


def frequent_words(problems: Sequence[PreparedProblem]) -> str | None:
    """A note if many references are the same words, in a set whose answers are mostly not words."""
    words = Counter(problem.answer for problem in problems if _WORDS.fullmatch(problem.answer))
    least = max(FREQUENT_ROWS, FREQUENT_SHARE * len(problems))
    frequent = [
        f"{text!r} ({rows:,} rows)"
        for text, rows in words.most_common()
        if rows >= least and text.casefold() not in DECISIONS
    ]
    if not frequent or words.total() > len(problems) / 2:
        return None
    return f"many answers are {', '.join(frequent)}: remove these rows if that stands for a missing answer"


def with_readable_answer(problems: Iterable[PreparedProblem], judge: Judge, ledger: Ledger) -> list[PreparedProblem]:
    """Leaves out problems whose reference the answer checker cannot read, because no response could be graded."""
    answered = []
    for problem in problems:
        if is_placeholder(problem.answer):
            ledger.name("no_answer", problem.id, problem.answer)
        else:
            answered.append(problem)
    kept = []
    for problem, readable in zip(answered, judge.readable(answered), strict=True):
        if readable is None:
            ledger.name("untested", problem.id, problem.answer)
        if readable is False:
            ledger.name("unparsable_gold", problem.id, problem.answer)
        else:
            kept.append(problem)
    return kept


def without_unclear_separators(problems: Sequence[PreparedProblem], ledger: Ledger) -> list[PreparedProblem]:
    """Leaves out ambiguous references. If another one has a decimal comma (0,5), then 1.250 may be 1250 or 1.25."""
    if not ledger.has_decimal_commas:
        return list(problems)
    kept = []
    for problem in problems:
        if _GROUPED.fullmatch(problem.answer):
            ledger.name("unparsable_gold", problem.id, problem.answer)
        else:
            kept.append(problem)
    return kept


def name_doubtful(problems: Sequence[PreparedProblem], judge: Judge, ledger: Ledger) -> None:
    """Counts the unreadable references of a benchmark, which is kept complete nevertheless.

    Without these problems, accuracy would not be comparable with published results.
    """
    for problem, readable in zip(problems, judge.readable(problems), strict=True):
        if readable is False or is_placeholder(problem.answer):
            ledger.name("doubtful", problem.id, problem.answer)
        elif readable is None:
            ledger.name("untested", problem.id, problem.answer)


def without_repeats(problems: Iterable[PreparedProblem], judge: Judge, ledger: Ledger) -> list[PreparedProblem]:
    """Keeps the first copy of each question. If the copies have different answers, all are left out: one must be wrong.

    Two answers are the same if the answer checker accepts the second for the first.
    """
    prints: dict[str, list[PreparedProblem]] = {}
    for problem in problems:
        prints.setdefault(normalized(whole_text(problem)), []).append(problem)
    pairs = [(first, other) for first, *others in prints.values() for other in others if other.answer != first.answer]
    doubted = {id(first) for (first, _), same in zip(pairs, judge.same(pairs), strict=True) if not same}
    kept = []
    for first, *others in prints.values():
        if id(first) in doubted:
            for problem in (first, *others):
                ledger.name("contradictory", problem.id, problem.answer)
        else:
            ledger.counts.duplicates += len(others)
            kept.append(first)
    return kept


def whole_text(problem: PreparedProblem) -> str:
    """The question after all earlier messages, as one text."""
    system = [] if problem.system is None else [("system", problem.system)]
    return "".join(f"{role}\0{content}\0" for role, content in (*system, *problem.turns)) + problem.prompt
