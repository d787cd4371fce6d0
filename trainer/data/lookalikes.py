"""Keeps questions that look alike on one side of a split, so that no form of a held-out question is trained on."""

import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Sequence

from minrl.core.rollout import Problem
from minrl.core.seeds import derive_seed
from minrl.trainer.data.copies import normalize_question
from minrl.trainer.rewards.answers.canonical import canonicalize_answer

MAX_FINAL_ANSWER_CHARS = 20  # longer references may be solutions, which differ even for one problem
_DIGITS = re.compile(r"\d+")


def hold_out_lookalikes(problems: Sequence[Problem], sample: Sequence[Problem]) -> list[Problem]:
    """The `sample` of `problems` if it makes no leak. Otherwise about as many problems, each with its lookalikes."""
    sampled = {problem.asked for problem in sample}
    digits = set(map(_join_digits, sample))
    candidates = [problem for problem in problems if _join_digits(problem) in digits]  # quicker than normalizing all
    groups, has_leak = [], False
    for group in _group_lookalikes(candidates, max_size=len(problems) // 2):
        if answers := {_find_final_answer(problem) for problem in group if problem.asked in sampled}:
            groups.append(group)
            has_leak |= any(
                problem.asked not in sampled and _find_final_answer(problem) in answers for problem in group
            )
    if not has_leak:
        return list(sample)
    held_out: set[object] = set()
    for group in sorted(groups, key=lambda members: derive_seed(0, "problem", members[0].id)):
        if len(held_out) < len(sampled):
            held_out.update(problem.asked for problem in group)
    return [problem for problem in problems if problem.asked in held_out]


def _group_lookalikes(problems: Sequence[Problem], max_size: int) -> Iterator[list[Problem]]:
    """Groups questions that differ in spacing or case, or in a system message that does not change the answer.

    In a group above `max_size`, these differences are the point of the task, so it is divided.
    """
    for group in _group_by(problems, _normalize_messages):
        if len(group) <= max_size and len(set(map(_find_final_answer, group))) == 1:
            yield group
            continue
        for part in _group_by(group, lambda problem: normalize_question(problem.system or "")):
            yield from [part] if len(part) <= max_size else _group_by(part, lambda problem: problem.asked)


def _group_by(problems: Iterable[Problem], make_key: Callable[[Problem], object]) -> list[list[Problem]]:
    groups: dict[object, list[Problem]] = {}
    for problem in problems:
        groups.setdefault(make_key(problem), []).append(problem)
    return list(groups.values())


def _normalize_messages(problem: Problem) -> object:
    return problem.hidden, *(normalize_question(text) for _, text in problem.turns), normalize_question(problem.prompt)


def _join_digits(problem: Problem) -> str:
    return "".join(_DIGITS.findall(unicodedata.normalize("NFKC", problem.prompt)))


def _find_final_answer(problem: Problem) -> str | None:
    answer = problem.answer
    return canonicalize_answer(answer) if 0 < len(answer) <= MAX_FINAL_ANSWER_CHARS else None
