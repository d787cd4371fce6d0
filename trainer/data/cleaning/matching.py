"""Decides whether two rows are the same problem.

A space, a capital letter or a superscript can be the point of a question. So rows are the same problem only if the
model gets exactly the same text. Rows that only look alike are reported.

`task.clean_version=1` ignores spacing and case. The data and ids of stored trials depend on it, so it must not change.
A rule that keeps other rows needs a new `task.clean_version`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, lru_cache

from minrl.core.values import pluralize
from minrl.trainer.config.schema import EXACT_CLEANING, LOOSE_CLEANING
from minrl.trainer.data.lookalikes import normalize_question as normalize_question
from minrl.trainer.data.prepared import PreparedProblem, make_leak_keys
from minrl.trainer.rewards.answers.canonical import canonicalize_answer

_DIGITS = re.compile(r"\d+")
_canonicalize = lru_cache(maxsize=8192)(canonicalize_answer)


def join_messages(problem: PreparedProblem) -> str:
    """The question after all earlier messages, as one text."""
    system = [] if problem.system is None else [("system", problem.system)]
    return "".join(f"{role}\0{content}\0" for role, content in (*system, *problem.turns)) + problem.prompt


def group_duplicates(problems: Iterable[PreparedProblem], version: int) -> list[list[PreparedProblem]]:
    """The copies of each question, in the order of the first copies."""
    groups: dict[str, list[PreparedProblem]] = {}
    for problem in problems:
        text = join_messages(problem)
        groups.setdefault(normalize_question(text) if version == LOOSE_CLEANING else text, []).append(problem)
    return list(groups.values())


class QuestionIndex:
    """An index that finds which named dataset contains a problem. `version` is `task.clean_version`."""

    def __init__(self, sets: Mapping[str, Sequence[PreparedProblem]], version: int) -> None:
        self._is_loose = version == LOOSE_CLEANING
        self._problems = [(name, problem) for name, problems in sets.items() for problem in problems]
        normalize = normalize_question if self._is_loose else str
        self._copies = {key: name for name, problem in self._problems for key in make_leak_keys(problem, normalize)}
        self._without_system = {
            make_leak_keys(problem)[1]: name for name, problem in self._problems if problem.system is None
        }

    def find_copy(self, problem: PreparedProblem) -> str | None:
        """The name of a set that has this problem.

        A system message is no part of a problem if the question has the same answer without any.
        """
        if not self._problems:
            return None
        with_system, with_answer = make_leak_keys(problem, normalize_question if self._is_loose else str)
        by_answer = self._copies if self._is_loose or problem.system is None else self._without_system
        return self._copies.get(with_system, by_answer.get(with_answer))

    def find_lookalike(self, problem: PreparedProblem) -> str | None:
        """The name of a dataset that has this problem except for spacing, case or system message.

        The numbers and the answer must be the same.
        """
        if not self._problems or tuple(_DIGITS.findall(problem.prompt)) not in self._numbers:  # quick, for most rows
            return None
        answers = self._answers_by_key.get(_lookalike_key(problem), {})
        if problem.answer in answers:
            return answers[problem.answer]
        return next(
            (name for answer, name in answers.items() if _canonicalize(answer) == _canonicalize(problem.answer)), None
        )

    @cached_property
    def _numbers(self) -> set[tuple[str, ...]]:
        return {tuple(_DIGITS.findall(problem.prompt)) for _, problem in self._problems}

    @cached_property
    def _answers_by_key(self) -> dict[object, dict[str, str]]:
        answers: dict[object, dict[str, str]] = {}
        for name, problem in self._problems:
            answers.setdefault(_lookalike_key(problem), {})[problem.answer] = name
        return answers


def describe_lookalikes(
    problems: Sequence[PreparedProblem], sets: Mapping[str, Sequence[PreparedProblem]]
) -> list[str]:
    """A warning for each held-out set whose questions the training `problems` seem to have."""
    index = QuestionIndex(sets, EXACT_CLEANING)
    ids: dict[str, list[str]] = {}
    for problem in problems:
        if (name := index.find_lookalike(problem)) is not None:
            ids.setdefault(name, []).append(problem.id)
    return [
        f"kept, like a question of {name} except for spacing, case or system message: {pluralize(len(rows), 'row')}, "
        f"such as {rows[0]}. If they are the same problems, remove them to prevent a leak"
        for name, rows in ids.items()
    ]


def _lookalike_key(problem: PreparedProblem) -> object:
    messages = (*problem.turns, ("user", problem.prompt))
    return tuple((role, normalize_question(text), *_DIGITS.findall(text)) for role, text in messages)
