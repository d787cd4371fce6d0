"""Decides whether two rows are the same problem.

A space, a capital letter or a superscript can be the point of a question. So rows are the same problem only if the
model gets exactly the same text. A lookalike of a held-out problem is not trained on all the same, because a leak
costs more than a lost row.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, lru_cache

from minrl.trainer.data.column_detection import GSM8K_ANSWER_MARK
from minrl.trainer.data.lookalikes import normalize_question
from minrl.trainer.data.prepared import PreparedProblem, make_leak_keys
from minrl.trainer.rewards.answers.canonical import canonicalize_answer

_DIGITS = re.compile(r"\d+")


def join_messages(problem: PreparedProblem) -> str:
    """The question after all earlier messages, as one text."""
    system = [] if problem.system is None else [("system", problem.system)]
    return "".join(f"{role}\0{content}\0" for role, content in (*system, *problem.turns)) + problem.prompt


def group_duplicates(problems: Iterable[PreparedProblem]) -> list[list[PreparedProblem]]:
    """The copies of each question, in the order of the first copies."""
    groups: dict[str, list[PreparedProblem]] = {}
    for problem in problems:
        groups.setdefault(join_messages(problem), []).append(problem)
    return list(groups.values())


class QuestionIndex:
    """An index that finds which named dataset contains a problem."""

    def __init__(self, sets: Mapping[str, Sequence[PreparedProblem]]) -> None:
        self._problems = [(name, problem) for name, problems in sets.items() for problem in problems]
        self._copies = {key: name for name, problem in self._problems for key in make_leak_keys(problem)}
        self._without_system = {
            make_leak_keys(problem)[1]: name for name, problem in self._problems if problem.system is None
        }

    def find_copy(self, problem: PreparedProblem) -> str | None:
        """The name of a set that has this problem.

        A system message is no part of a problem if the question has the same answer without any.
        """
        if not self._problems:
            return None
        with_system, with_answer = make_leak_keys(problem)
        by_answer = self._copies if problem.system is None else self._without_system
        return self._copies.get(with_system, by_answer.get(with_answer))

    def find_lookalike(self, problem: PreparedProblem) -> str | None:
        """The name of a dataset that has this problem except for spacing, case or system message.

        The numbers must be the same, and so must the answer if both have one.
        """
        if not self._problems or tuple(_DIGITS.findall(problem.prompt)) not in self._numbers:  # quick, for most rows
            return None
        for name, other in reversed(self._lookalikes.get(_lookalike_key(problem), ())):
            if problem.answer and other.answer:
                if _find_final_answer(problem.answer) == _find_final_answer(other.answer):
                    return name
            elif _normalize_system(problem) == _normalize_system(other) or None in (problem.system, other.system):
                return name
        return None

    @cached_property
    def _numbers(self) -> set[tuple[str, ...]]:
        return {tuple(_DIGITS.findall(problem.prompt)) for _, problem in self._problems}

    @cached_property
    def _lookalikes(self) -> dict[object, list[tuple[str, PreparedProblem]]]:
        """The problems by their keys, unless the sets show that spelling or system message tell them apart."""
        groups: dict[object, list[tuple[str, PreparedProblem]]] = {}
        for name, problem in self._problems:
            groups.setdefault(_lookalike_key(problem), []).append((name, problem))
        return {key: group for key, group in groups.items() if _are_one_problem([problem for _, problem in group])}


def _are_one_problem(lookalikes: Sequence[PreparedProblem]) -> bool:
    if len(set(map(join_messages, lookalikes))) == 1:
        return True
    return all(row.answer for row in lookalikes) and len({_find_final_answer(row.answer) for row in lookalikes}) == 1


def _normalize_system(problem: PreparedProblem) -> str:
    return normalize_question(problem.system or "")


@lru_cache(maxsize=8192)
def _find_final_answer(answer: str) -> str:
    return canonicalize_answer(answer.rpartition(GSM8K_ANSWER_MARK)[2].strip())


def _lookalike_key(problem: PreparedProblem) -> object:
    messages = (*problem.turns, ("user", problem.prompt))
    return tuple((role, normalize_question(text), *_DIGITS.findall(text)) for role, text in messages)
