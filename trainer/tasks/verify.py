"""Checks sampled responses, and groups them with their verdicts."""

from __future__ import annotations

import inspect
import math
import traceback
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.trainer.config import TaskConfig
from minrl.trainer.rollout import Graded, Group, Problem, Rollout, Verdict
from minrl.trainer.tasks import BatchVerifier, GradingTask, Task
from minrl.trainer.tasks.waiting import FailedCallError, answers, finish, in_thread, status_of


def verify(task: Task, sampled: Sequence[Sequence[Rollout]], config: TaskConfig | None = None) -> list[Group]:
    """Checks all responses. Returns one `Group` per problem.

    `verify_all` gets all responses in one call. `verify` gets one response per call. If it waits for a service, many
    calls run at the same time, with the limits in `config`.

    An error in the task ends the trial, because an error is not a wrong answer. Raises `ConfigError` if the task
    raises, or returns anything but a `Verdict` (if it grades: a `Graded` that matches its threshold). Raises
    `ServiceError` if a service does not answer.
    """
    pairs = [(rollout.problem, rollout.response) for rollouts in sampled for rollout in rollouts]
    if isinstance(task, BatchVerifier):
        found = _verify_all(task, pairs)
        if len(found) != len(pairs):
            raise ConfigError(f"{_name(task)}.verify_all returned {len(found)} verdicts for {len(pairs)} responses")
    elif _waits(task):
        found = _verify_waiting(task, pairs, config or TaskConfig())
    else:
        found = [_verify_one(task, problem, response) for problem, response in pairs]
    grades = isinstance(task, GradingTask)
    graded = iter(_checked(task, problem, answer, grades) for (problem, _), answer in zip(pairs, found, strict=True))
    return [_group(rollouts, [next(graded) for _ in rollouts], grades) for rollouts in sampled]


def _group(rollouts: Sequence[Rollout], graded: Sequence[Graded], with_scores: bool) -> Group:
    scores = tuple(each.score for each in graded) if with_scores else None
    parts = tuple(each.parts for each in graded) if any(each.parts for each in graded) else ()
    return Group(rollouts[0].problem, tuple(rollouts), tuple(each.verdict for each in graded), scores, parts=parts)


def close(task: Task) -> None:
    """Ends processes of the task's answer checker."""
    if isinstance(task, BatchVerifier):
        task.close()
    elif _waits(task) and callable(end := getattr(task, "close", None)):
        finish(end)


def _waits(task: Task) -> bool:
    return inspect.iscoroutinefunction(task.verify) or bool(getattr(task, "threaded", False))


def _verify_waiting(task: Task, pairs: Sequence[tuple[Problem, str]], config: TaskConfig) -> Sequence[Verdict | Graded]:
    call = task.verify if inspect.iscoroutinefunction(task.verify) else partial(in_thread, task.verify)
    try:
        return answers([partial(call, *pair) for pair in pairs], config)
    except FailedCallError as failed:
        raise _raised(task, *pairs[failed.place], failed.error) from failed.error


def _verify_all(task: BatchVerifier, pairs: Sequence[tuple[Problem, str]]) -> Sequence[Verdict | Graded]:
    if inspect.iscoroutinefunction(task.verify_all):
        raise ConfigError(
            f"{_name(task)}.verify_all must not be async: write `async def verify` instead, which minrl calls for many "
            "responses at the same time"
        )
    try:
        return task.verify_all(pairs)
    except TypeError as error:  # some tools allow reward functions to return None
        if "NoneType" not in str(error) or error.__traceback__ is None:
            raise
        at = traceback.extract_tb(error.__traceback__)[-1]
        raise ConfigError(
            f"{_name(task)}.verify_all met a reward of None ({Path(at.filename).name} line {at.lineno}: {error}): "
            "return a number for every response, e.g. 0.0"
        ) from error


def _verify_one(task: Task, problem: Problem, response: str) -> Verdict | Graded:
    try:
        return task.verify(problem, response)
    except Exception as error:
        raise _raised(task, problem, response, error) from error


def _raised(task: Task, problem: Problem, response: str, error: Exception) -> ConfigError:
    at = traceback.extract_tb(error.__traceback__)[-1]
    said = " ".join(str(error).split())
    hint = f"return a Verdict whatever the response is; it was {_shortened(response)!r}"
    if status_of(error) is not None:
        hint = "check the service's address, its key and what the task sends"
    return ConfigError(
        f"{_name(task)}.verify raised {type(error).__name__}{f' ({said})' if said else ''} "
        f"at problem {problem.id!r}, {Path(at.filename).name} line {at.lineno}: {hint}"
    )


def _checked(task: Task, problem: Problem, answer: object, grades: bool) -> Graded:
    """Checks the type of a result.

    A plain True would differ from every verdict and count as wrong, and so might a NaN score.
    """
    if not grades:
        if isinstance(answer, Verdict):
            return Graded(answer, 0.0)
        hint = "give the task a threshold" if isinstance(answer, Graded) else "e.g. Verdict.correct or Verdict.wrong"
        raise ConfigError(f"{_judged(task, problem, answer)}: return a minrl.Verdict, {hint}")
    if isinstance(answer, Graded) and not _finite(answer.score):
        raise ConfigError(
            f"{_name(task)} gave problem {problem.id!r} the score {answer.score}: return a finite number for every "
            "response, e.g. 0.0"
        )
    if not isinstance(answer, Graded) or not isinstance(answer.verdict, Verdict):
        raise ConfigError(
            f"{_judged(task, problem, answer)}: a task with a threshold must return a minrl.Graded, "
            "e.g. Graded(Verdict.wrong, 0.5)"
        )
    for name, value in answer.parts.items():
        if not isinstance(name, str) or not _finite(value):
            raise ConfigError(f"{_judged(task, problem, answer)}: part {name!r} of the score must be a finite number")
    threshold = getattr(task, "threshold", None)
    if threshold is None:  # `verify` decides
        return answer
    if (answer.verdict is Verdict.correct) != (answer.score >= threshold):
        raise ConfigError(
            f"{_judged(task, problem, answer)}, but its threshold is {threshold:g}: return Verdict.correct for scores "
            "from there on, and only for these"
        )
    return answer


def _finite(score: object) -> bool:
    return isinstance(score, int | float) and math.isfinite(score)


def _judged(task: Task, problem: Problem, answer: object) -> str:
    return f"{_name(task)} graded problem {problem.id!r} as {answer!r}"


def _name(task: Task) -> str:
    return f"task {type(task).__qualname__}"


def _shortened(response: str) -> str:
    return response if len(response) <= 60 else f"{response[:60]}..."
