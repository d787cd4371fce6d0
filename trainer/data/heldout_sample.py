"""Selects held-out problems if not all are used."""

from __future__ import annotations

from collections.abc import Sequence

from minrl.core.seeds import derive
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.rollout import Problem


def fixed_sample(problems: Sequence[Problem], size: int | None) -> list[Problem]:
    """`size` of the problems, in their order; all if `size` is None or there are no more.

    The selection depends only on the ids: each id has a random rank, and the lowest ranks are taken. So every model and
    every seed gets the same problems, whatever their order. The sample of 50 is part of the sample of 100, and a
    problem that is added to the data set replaces at most one other.
    """
    if size is None or size >= len(problems):
        return list(problems)
    ranks = [(derive(0, "problem", problem.id), number) for number, problem in enumerate(problems)]
    return [problems[number] for number in sorted(number for _, number in sorted(ranks)[:size])]


def held_back(problems: Sequence[Problem]) -> list[Problem]:
    """A tenth of the problems, at most 500, for evaluation if a data set has no held-out part."""
    return fixed_sample(problems, max(1, min(500, len(problems) // 10)))


def split(task: Task, tuning: bool = False) -> tuple[Sequence[Problem], Sequence[Problem]]:
    """The problems to train on, and those to evaluate on.

    With `tuning`, the latter are a fixed sample of the training problems, and not trained on. So settings are chosen
    without the held-out problems. They are as many as are held out, but at most a quarter of the training problems.
    """
    train, heldout = task.train(), task.heldout()
    if not tuning:
        return train, heldout
    kept_back = fixed_sample(train, max(1, min(len(heldout), len(train) // 4)))
    asked = {problem.asked for problem in kept_back}
    return [problem for problem in train if problem.asked not in asked], kept_back


def evaluated(task: Task, tuning: bool = False) -> Sequence[Problem]:
    """The second part of `split`. Reads the training problems only with `tuning`."""
    return split(task, tuning)[1] if tuning else task.heldout()


def evaluated_in_training(task: Task, size: int, tuning: bool = False) -> list[Problem]:
    """The held-out problems that a trial uses: the first `size` if the task has mixed them, else a fixed sample.

    The first problems of an unmixed set may be special: if it is sorted by difficulty, they are the easiest. With
    `tuning`, they are a sample of those that `split` keeps back.
    """
    heldout = evaluated(task, tuning)
    if not tuning and getattr(task, "heldout_is_mixed", False):
        return list(heldout[:size])
    return fixed_sample(heldout, size)
