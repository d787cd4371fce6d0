"""Filters problems: removes held-out questions, long ones, answers that cannot be checked, and duplicates."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from minrl.core.values import pluralize
from minrl.trainer.data.cleaning.counts import CleaningLog
from minrl.trainer.data.cleaning.duplicates import group_duplicates
from minrl.trainer.data.cleaning.reference_checker import ReferenceChecker
from minrl.trainer.data.copies import find_closest_copies
from minrl.trainer.data.prepared import PreparedProblem

# What datasets write if a row has no final answer, in lower case and without spaces or punctuation.
_PLACEHOLDERS = """proof prove proved proven qed blacksquare notfound n/a noanswer notavailable notprovided missing tbd
todo seesolution seeabove answersvary answersmayvary answerswillvary 略 证明"""
PLACEHOLDERS = frozenset(_PLACEHOLDERS.split())
_AROUND_WORDS = re.compile(r"\\(?:text|textbf|mathrm)|[\s{}$\\._#<>()\[\]-]")
_WORDS = re.compile(r"[^\W\d]{3,}(?:[ -][^\W\d]+)*\.?")
BOOLEAN_ANSWERS = ("yes", "true", "false")  # frequent words that are answers
FREQUENT_SHARE, FREQUENT_ROWS = 0.02, 5  # from which the same words in many rows may be another placeholder

_GROUPED_DIGITS = re.compile(r"[-+]?\d{1,3}(?:[.,]\d{3})+")


def clean_problems(
    problems: Iterable[PreparedProblem],
    checker: ReferenceChecker,
    cleaning_log: CleaningLog,
    is_benchmark: bool,
) -> list[PreparedProblem]:
    """The problems without repeats and without answers that cannot be checked. A benchmark keeps both."""
    if is_benchmark:
        kept = list(problems)
        record_unreadable_answers(kept, checker, cleaning_log)
    else:
        readable = drop_unreadable_answers(problems, checker, cleaning_log)
        kept = drop_ambiguous_numbers(drop_duplicates(readable, checker, cleaning_log), cleaning_log)
    cleaning_log.counts.kept = len(kept)
    return kept


def drop_heldout_overlap(
    problems: Iterable[PreparedProblem],
    heldout_sets: Mapping[str, Sequence[PreparedProblem]],
    cleaning_log: CleaningLog,
) -> Iterator[PreparedProblem]:
    """Leaves out the copies of held-out questions."""
    names, rows = list(heldout_sets), list(problems)
    copies = {copy.row: names[copy.heldout_set] for copy in find_closest_copies(rows, list(heldout_sets.values()))}
    counts = Counter(copies.values())
    cleaning_log.counts.overlap = {name: counts[name] for name in names}
    return (row for index, row in enumerate(rows) if index not in copies)


def drop_long_prompts(
    problems: Iterable[PreparedProblem],
    count_tokens: Callable[[PreparedProblem], int],
    max_tokens: int,
    cleaning_log: CleaningLog,
) -> Iterator[PreparedProblem]:
    for problem in problems:
        if count_tokens(problem) <= max_tokens:
            yield problem
        else:
            cleaning_log.counts.too_long += 1


def is_placeholder(answer: str) -> bool:
    """Whether a reference only says that the row has no final answer. No response to such a row would be correct."""
    return _AROUND_WORDS.sub("", answer).casefold() in PLACEHOLDERS


def describe_frequent_words(problems: Sequence[PreparedProblem]) -> str | None:
    """A note if many references are the same words, in a set whose answers are mostly not words."""
    words = Counter(problem.answer for problem in problems if _WORDS.fullmatch(problem.answer))
    min_rows = max(FREQUENT_ROWS, FREQUENT_SHARE * len(problems))
    frequent = [
        f"{text!r} ({rows:,} rows)"
        for text, rows in words.most_common()
        if rows >= min_rows and text.casefold() not in BOOLEAN_ANSWERS
    ]
    if not frequent or words.total() > len(problems) / 2:
        return None
    return f"many answers are {', '.join(frequent)}: remove these rows if that stands for a missing answer"


def drop_unreadable_answers(
    problems: Iterable[PreparedProblem], checker: ReferenceChecker, cleaning_log: CleaningLog
) -> list[PreparedProblem]:
    """Leaves out problems whose reference the answer checker cannot read, because no response could be graded."""
    answered = []
    for problem in problems:
        if is_placeholder(problem.answer):
            cleaning_log.record_row("no_answer", problem.id, problem.answer)
        else:
            answered.append(problem)
    kept = []
    for problem, readable in zip(answered, checker.check_readable(answered), strict=True):
        if readable is None:
            cleaning_log.record_row("untested", problem.id, problem.answer)
        if readable is False:
            cleaning_log.record_row("unparsable_gold", problem.id, problem.answer)
        else:
            kept.append(problem)
    return kept


def drop_ambiguous_numbers(problems: Sequence[PreparedProblem], cleaning_log: CleaningLog) -> list[PreparedProblem]:
    """Leaves out ambiguous references. If another one has a decimal comma (0,5), then 1.250 may be 1250 or 1.25."""
    if not cleaning_log.has_decimal_commas:
        return list(problems)
    kept = []
    for problem in problems:
        if _GROUPED_DIGITS.fullmatch(problem.answer):
            cleaning_log.record_row("unparsable_gold", problem.id, problem.answer)
        else:
            kept.append(problem)
    return kept


def record_unreadable_answers(
    problems: Sequence[PreparedProblem], checker: ReferenceChecker, cleaning_log: CleaningLog
) -> None:
    """Counts the unreadable references of a benchmark, which is kept complete nevertheless.

    Without these problems, accuracy would not be comparable with published results.
    """
    for problem, readable in zip(problems, checker.check_readable(problems), strict=True):
        if readable is False or is_placeholder(problem.answer):
            cleaning_log.record_row("doubtful", problem.id, problem.answer)
        elif readable is None:
            cleaning_log.record_row("untested", problem.id, problem.answer)


def drop_duplicates(
    problems: Iterable[PreparedProblem],
    checker: ReferenceChecker | None,
    cleaning_log: CleaningLog,
) -> list[PreparedProblem]:
    """Keeps the first copy of each question. If the copies have different answers, all are left out: one must be wrong.

    Two answers are the same if the answer checker accepts the second for the first. Without `checker`, only equal texts
    are.
    """
    groups = group_duplicates(problems)
    pairs = [(first, other) for first, *others in groups for other in others if other.answer != first.answer]
    verdicts = [False] * len(pairs) if checker is None else checker.check_same_answers(pairs)
    contradicted = {id(first) for (first, _), is_same in zip(pairs, verdicts, strict=True) if not is_same}
    kept = []
    for first, *others in groups:
        if id(first) in contradicted:
            for problem in (first, *others):
                cleaning_log.record_row("contradictory", problem.id, problem.answer)
        else:
            cleaning_log.counts.duplicates += len(others)
            kept.append(first)
    return kept


def describe_kept_duplicates(benchmark: Sequence[PreparedProblem]) -> list[str]:
    """A warning if a held-out set has a question several times."""
    repeats = [problem for _, *others in group_duplicates(benchmark) for problem in others]
    if not repeats:
        return []
    return [
        f"kept, repeated question: {pluralize(len(repeats), 'row')}, such as {repeats[0].id}. Each counts as a problem"
    ]
