"""Checks sampled responses, and groups them with their verdicts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from minrl.core.errors import ConfigError
from minrl.trainer.config import TaskConfig
from minrl.trainer.custom_code.concurrent_calls import SERVICE_HINT, FailedCallError, is_async, results, status_of
from minrl.trainer.custom_code.loading import failure, place_of
from minrl.trainer.custom_code.open_episodes import closing_episodes
from minrl.trainer.custom_code.return_values import as_number, is_finite, shortened
from minrl.trainer.custom_code.task_loading import is_verify_concurrent
from minrl.trainer.custom_code.task_protocols import EPISODE, BatchVerifier, GradingTask, Task, takes
from minrl.trainer.custom_code.thread_checks import watch_alarms
from minrl.trainer.rewards.reward_functions import TrainerState, grade, is_decided_by_task
from minrl.trainer.rollout import Graded, Group, Problem, Rollout, Verdict

__all__ = ["TrainerState", "verify"]

UNSCORED = Graded(Verdict.unparsable, 0.0)


def verify(
    task: Task,
    sampled: Sequence[Sequence[Rollout]],
    config: TaskConfig | None = None,
    state: TrainerState | None = None,
) -> list[Group]:
    """Checks all responses, with the reward function in `config` or else by the task. Returns one `Group` per problem.

    `verify_all` gets all responses in one call. `verify` gets one response per call. If it waits for a service, many
    calls run at the same time, with the limits in `config`. Afterwards, their episodes are closed.

    An error in the task ends the trial, because an error is not a wrong answer. Raises `ConfigError` if the task
    raises, exits, or returns anything but a `Verdict` (if it grades: a `Graded` that matches its threshold). Raises
    `ServiceError` if a service does not answer.
    """
    config = config or TaskConfig()
    flat = [rollout for rollouts in sampled for rollout in rollouts]
    with closing_episodes([rollout.episode for rollout in flat]), watch_alarms():
        found = (
            _by_task(task, flat, config)
            if config.reward is None
            else grade(task, flat, config, state or TrainerState())
        )
        checked = _by_task(task, flat, config) if config.reward is not None and is_decided_by_task(config) else None
    graded = iter(found)
    grades = config.reward is not None or isinstance(task, GradingTask)
    groups = [_group(rollouts, [next(graded) for _ in rollouts], grades) for rollouts in sampled]
    if checked is not None:
        verdicts = (each.verdict for each in checked)
        return [replace(group, verdicts=tuple(next(verdicts) for _ in group.verdicts)) for group in groups]
    return groups if config.reward is None else list(map(_with_undecided, groups))


def _with_undecided(group: Group) -> Group:
    """With reward functions, only an abstention makes a response unparsable."""
    return replace(group, undecided=frozenset(i for i, it in enumerate(group.verdicts) if it is Verdict.unparsable))


def _by_task(task: Task, rollouts: Sequence[Rollout], config: TaskConfig) -> Sequence[Graded]:
    if isinstance(task, BatchVerifier):
        found = _verify_all(task, rollouts, config)
    else:
        found = _verify_each(task, rollouts, config)
    grades = isinstance(task, GradingTask)
    return [_checked(task, rollout.problem, answer, grades) for rollout, answer in zip(rollouts, found, strict=True)]


def _group(rollouts: Sequence[Rollout], found: Sequence[Graded | None], with_scores: bool) -> Group:
    graded = [each or UNSCORED for each in found]
    scores = tuple(each.score for each in graded) if with_scores else None
    parts = tuple(each.parts for each in graded) if any(each.parts for each in graded) else ()
    verdicts = tuple(each.verdict for each in graded)
    unscored = frozenset(i for i, each in enumerate(found) if each is None)
    return Group(rollouts[0].problem, tuple(rollouts), verdicts, scores, parts=parts, unscored=unscored)


def _verify_each(task: Task, rollouts: Sequence[Rollout], config: TaskConfig) -> Sequence[object]:
    pairs = [(rollout.problem, rollout.response) for rollout in rollouts]
    takes_episode = takes(task.verify, EPISODE)
    named = [{EPISODE: rollout.as_episode()} if takes_episode else {} for rollout in rollouts]
    try:
        return results(task.verify, list(zip(pairs, named, strict=True)), config, is_verify_concurrent(task))
    except FailedCallError as failed:
        at, hint = "", "return a Verdict whatever the response is"
        if failed.place is not None:
            problem, response = pairs[failed.place]
            at = f"problem {problem.id!r}"
            hint = f"{hint}; it was {shortened(response)!r}"
        hint = hint if status_of(failed.error) is None else SERVICE_HINT
        raise failure(f"{_name(task)}.verify", failed.error, hint, at) from failed.error


def _verify_all(task: BatchVerifier, rollouts: Sequence[Rollout], config: TaskConfig) -> Sequence[object]:
    pairs = [(rollout.problem, rollout.response) for rollout in rollouts]
    named = {"episodes": [each.as_episode() for each in rollouts]} if takes(task.verify_all, "episodes") else {}
    who = f"{_name(task)}.verify_all"
    if is_async(task.verify_all):
        raise ConfigError(
            f"{who} must not be async: write `async def verify` instead, which minrl calls for many responses at the "
            "same time"
        )
    try:
        [found] = results(task.verify_all, [([pairs], named)], config, batch_size=len(pairs))
    except FailedCallError as failed:
        error = failed.error
        if isinstance(error, TypeError) and "NoneType" in str(error):  # TRL's functions may return None
            raise ConfigError(
                f"{who} met a reward of None ({place_of(error)}: {error}): return a number for every response, e.g. 0.0"
            ) from error
        raise failure(who, error, "return a result for every response") from error
    if not hasattr(found, "__len__"):
        raise ConfigError(f"{who} returned {shortened(repr(found))}: return a list with one result for each response")
    if len(found) != len(pairs):
        raise ConfigError(f"{who} returned {len(found)} verdicts for {len(pairs)} responses")
    return list(found)


def _checked(task: Task, problem: Problem, answer: object, grades: bool) -> Graded:
    """Checks the type of a result.

    A plain True would differ from every verdict and count as wrong, and so might a NaN score.
    """
    if not grades:
        if isinstance(answer, Verdict):
            return Graded(answer, 0.0)
        hint = "give the task a threshold" if isinstance(answer, Graded) else "e.g. Verdict.correct or Verdict.wrong"
        raise ConfigError(f"{_judged(task, problem, answer)}: return a minrl.Verdict, {hint}")
    if isinstance(answer, Graded) and not is_finite(answer.score):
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
        if not isinstance(name, str) or not is_finite(value):
            raise ConfigError(f"{_judged(task, problem, answer)}: part {name!r} of the score must be a finite number")
    threshold = getattr(task, "threshold", None)  # with None, `verify` decides
    if threshold is not None and (answer.verdict is Verdict.correct) != bool(answer.score >= threshold):
        raise ConfigError(
            f"{_judged(task, problem, answer)}, but its threshold is {threshold:g}: return Verdict.correct for scores "
            "from there on, and only for these"
        )
    return Graded(answer.verdict, as_number(answer.score), {name: as_number(x) for name, x in answer.parts.items()})


def _judged(task: Task, problem: Problem, answer: object) -> str:
    return f"{_name(task)} graded problem {problem.id!r} as {answer!r}"


def _name(task: Task) -> str:
    return f"task {type(task).__qualname__}"
