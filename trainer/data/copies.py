"""The one rule for which rows are copies of held-out questions.

A space, a capital letter or an instruction can be the point of a question. So a row that is not exactly a held-out
problem must also have its answer. In doubt it is a copy, because a leak costs more than a lost row.
"""

import re
import unicodedata
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from enum import Enum
from functools import lru_cache
from itertools import chain, product
from typing import TYPE_CHECKING, NamedTuple

from minrl.core.rollout import Problem
from minrl.trainer.data.questions import (
    GSM8K_ANSWER_MARK,
    LATEX_SPACING,
    MIN_EMBEDDED_TOKENS,
    Question,
    Template,
    contains_question,
    find_template,
    parse_question,
)
from minrl.trainer.rewards.answers import ExtractionRule
from minrl.trainer.rewards.answers.canonical import canonicalize_answer
from minrl.trainer.rewards.answers.extraction import extract_answer

if TYPE_CHECKING:  # it imports Arrow
    from minrl.trainer.data.prepared import PreparedProblem

COPY_RULE = 2  # prepared sets record it. Raise it if the rule finds more copies

type Row = Problem | PreparedProblem

_MARKUP = re.compile(rf"{LATEX_SPACING}|[\s$]")
_DIGITS = re.compile(r"\d+")


class CopyKind(Enum):
    """How a copy differs from the held-out problem. The values continue "question of math500"."""

    exact = ""
    respelled = " with other spacing, case or system message"
    wrapped = " with other text around it"


class Copy(NamedTuple):
    """The row at the index `row` is a copy of the problem at the index `original` of the held-out set `heldout_set`."""

    row: int
    heldout_set: int
    original: int
    kind: CopyKind


def normalize_question(text: str) -> str:
    """The text in lower case, without spaces, dollar signs, and commands for spacing and size."""
    return _MARKUP.sub("", unicodedata.normalize("NFKC", text)).casefold()


def find_copies(rows: Sequence[Row], heldout_sets: Sequence[Sequence[Row]]) -> Iterator[Copy]:
    """All pairs of a row and a held-out problem that it copies, by row, and each row's closest copies first."""
    places = [(number, index) for number, problems in enumerate(heldout_sets) for index in range(len(problems))]
    if not places:
        return
    by_spelling = _SpellingIndex([problem for problems in heldout_sets for problem in problems])
    by_question = _QuestionIndex(heldout_sets, by_spelling.ambiguous)
    template = find_template(list(map(_join_texts, rows)))
    for number, row in enumerate(rows):
        kinds = dict.fromkeys(by_spelling.find_exact(row), CopyKind.exact)
        for original in by_spelling.find_respelled(row):
            kinds.setdefault(original, CopyKind.respelled)
        for original in by_question.find_wrapped(row, template):
            kinds.setdefault(original, CopyKind.wrapped)
        for original, kind in kinds.items():
            yield Copy(number, *places[original], kind)


def find_closest_copies(rows: Sequence[Row], heldout_sets: Sequence[Sequence[Row]]) -> list[Copy]:
    """One entry for each row that is a copy."""
    closest: dict[int, Copy] = {}
    for copy in find_copies(rows, heldout_sets):
        closest.setdefault(copy.row, copy)
    return list(closest.values())


def find_split_copies(train: Sequence[Row], held_back: Sequence[Row]) -> list[str]:
    """The ids of the rows that still copy a question which was held back from their own set.

    `trainer.data.lookalikes` has decided about other spellings, because only the whole set shows whether they matter.
    """
    return [train[copy.row].id for copy in find_closest_copies(train, [held_back]) if copy.kind is CopyKind.wrapped]


def select_trained_problems(train: Sequence[Problem], heldout: Sequence[Problem]) -> list[Problem]:
    """The held-out problems that have a copy among the training problems."""
    originals = {copy.original for copy in find_copies(train, [heldout])}
    return [heldout[index] for index in sorted(originals)]


class _SpellingIndex:
    """Finds the held-out problems that have a row's whole conversation. Its methods return their indices."""

    def __init__(self, problems: Sequence[Row]) -> None:
        self._problems = problems
        self._numbers = {tuple(_DIGITS.findall(problem.prompt)) for problem in problems}
        self._by_system, self._by_answer, by_spelling = (defaultdict[object, list[int]](list) for _ in range(3))
        for index, problem in enumerate(problems):
            self._by_system[_get_conversation(problem), problem.system].append(index)
            self._by_answer[_get_conversation(problem), problem.answer].append(index)
            by_spelling[_make_spelling_key(problem)].append(index)
        self._by_spelling = {
            key: group for key, group in by_spelling.items() if _are_one_problem([problems[index] for index in group])
        }
        # For these problems, the held-out sets show that spelling or system message tell questions apart.
        self.ambiguous = set(range(len(problems))).difference(*self._by_spelling.values())

    def find_exact(self, row: Row) -> list[int]:
        """A system message is no part of a problem if the question has the same answer without any."""
        found = self._by_system.get((_get_conversation(row), row.system), [])
        with_answer = self._by_answer.get((_get_conversation(row), row.answer), ())
        return found + [index for index in with_answer if None in (row.system, self._problems[index].system)]

    def find_respelled(self, row: Row) -> Iterator[int]:
        """Spacing, case and system message may differ. The numbers must not, nor the answers if both have one."""
        if tuple(_DIGITS.findall(row.prompt)) not in self._numbers:  # quick, for most rows
            return
        for index in self._by_spelling.get(_make_spelling_key(row), ()):
            other = self._problems[index]
            if row.answer and other.answer:
                if _have_same_answer(row, other):
                    yield index
            elif None in (row.system, other.system) or _normalize_system(row) == _normalize_system(other):
                yield index


class _QuestionIndex:
    """Finds the held-out problems that ask a row's question. Runs of tokens select the few that are compared."""

    def __init__(self, sets: Sequence[Sequence[Row]], ignored: Collection[int]) -> None:
        self._problems = [problem for problems in sets for problem in problems]
        self._questions: list[Question] = []
        for problems in sets:
            template = find_template(list(map(_join_texts, problems)))
            self._questions += [parse_question(_join_texts(row), template, bool(row.answer)) for row in problems]
        self._wholes = [" ".join(question.whole) for question in self._questions]
        self._cores = [" ".join(question.core) for question in self._questions]
        self._by_letters, self._by_run, self._by_rarest_run = (defaultdict[object, list[int]](list) for _ in range(3))
        indices = [index for index in range(len(self._problems)) if index not in ignored]
        for index in indices:
            for letters in _list_letters(self._questions[index]):
                self._by_letters[letters].append(index)
            for run in set(_iter_runs(self._questions[index].whole)):
                self._by_run[run].append(index)
        for index in indices:
            core = self._questions[index].core
            if core:  # a question that is shorter than a run is found by its first token
                self._by_rarest_run[self._find_rarest_run(core) or core[0]].append(index)

    def find_wrapped(self, row: Row, template: Template) -> list[int]:
        """template: that of the row's set. Without an answer, the questions must be equal apart from the templates."""
        question = parse_question(_join_texts(row), template, bool(row.answer))
        equal = {index for letters in _list_letters(question) for index in self._by_letters.get(letters, ())}
        candidates = equal | self._find_overlapping(question) if row.answer else equal
        found = []
        for index in sorted(candidates):
            other, theirs = self._problems[index], self._questions[index]
            is_same = index in equal and _have_same_numbers(question, theirs)
            if row.answer and other.answer:
                is_same = is_same or contains_question(question, theirs) or contains_question(theirs, question)
                is_same = is_same and _have_same_answer(row, other)
            if is_same and _get_hidden(row) == _get_hidden(other):
                found.append(index)
        return found

    def _find_overlapping(self, question: Question) -> set[int]:
        """The problems whose core is a part of this row's text, or whose text has its core."""
        whole, core = " ".join(question.whole), " ".join(question.core)
        runs = self._by_rarest_run.keys() & chain(_iter_runs(question.whole), question.whole)
        inside = {index for run in runs for index in self._by_rarest_run[run] if self._cores[index] in whole}
        around = self._by_run.get(self._find_rarest_run(question.core), ())
        return inside | {index for index in around if core in self._wholes[index]}

    def _find_rarest_run(self, tokens: Sequence[str]) -> tuple[str, ...]:
        """The run that the fewest held-out problems have. It is empty if there is one that none has."""
        if not all(map(self._by_run.__contains__, _iter_runs(tokens))):
            return ()
        return min(_iter_runs(tokens), key=lambda run: len(self._by_run[run]), default=())


def _iter_runs(tokens: Sequence[str]) -> Iterator[tuple[str, ...]]:
    return zip(*(tokens[start:] for start in range(MIN_EMBEDDED_TOKENS)), strict=False)


def _list_letters(question: Question) -> set[str]:
    """The text with and without its template, and without spaces."""
    return {"".join(question.whole), "".join(question.bare)} - {""}


def _have_same_numbers(one: Question, other: Question) -> bool:
    """Without spaces, "1 21" would be "12 1"."""
    pairs = product((one.whole, one.bare), (other.whole, other.bare))
    return any(_DIGITS.findall(" ".join(mine)) == _DIGITS.findall(" ".join(theirs)) for mine, theirs in pairs)


def _are_one_problem(lookalikes: Sequence[Row]) -> bool:
    if len({(row.system, _get_conversation(row)) for row in lookalikes}) == 1:
        return True
    return all(row.answer and _have_same_answer(row, lookalikes[0]) for row in lookalikes)


def _have_same_answer(one: Row, other: Row) -> bool:
    return one.answer == other.answer or _find_final_answer(one.answer) == _find_final_answer(other.answer)


@lru_cache(maxsize=8192)
def _find_final_answer(answer: str) -> str:
    """The canonical form of an answer, or of the one at the end of a solution."""
    answer = answer.rpartition(GSM8K_ANSWER_MARK)[2].strip()
    return canonicalize_answer(extract_answer(answer, ExtractionRule.last_box) or answer)


def _normalize_system(row: Row) -> str:
    return normalize_question(row.system or "")


def _get_hidden(row: Row) -> str:
    return row.hidden if isinstance(row, Problem) else ""


def _get_conversation(row: Row) -> tuple[object, ...]:
    return *row.turns, row.prompt, _get_hidden(row)


def _join_texts(row: Row) -> str:
    return "\n".join([row.system or "", *(text for _, text in row.turns), row.prompt, _get_hidden(row)])


def _make_spelling_key(row: Row) -> object:
    messages = (*row.turns, ("user", row.prompt))
    return _get_hidden(row), *((role, normalize_question(text), *_DIGITS.findall(text)) for role, text in messages)
