"""Checks sampled responses, and groups them with their verdicts."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError
from minrl.core.nonfatal import warn_on_error
from minrl.core.rollout import Graded, Group, Problem, Rollout, Verdict
from minrl.trainer.custom_code.concurrent_calls import (
    SERVICE_HINT,
    FailedCallError,
    call_for_each,
    find_http_status,
    is_async,
)
from minrl.trainer.custom_code.loading import format_error_location, make_custom_code_error
from minrl.trainer.custom_code.open_episodes import closing_episodes
from minrl.trainer.custom_code.return_values import is_finite_number, to_float_or_nan, truncate_for_message
from minrl.trainer.custom_code.stop_signals import has_custom_grading, raise_after_stop_signal, track_custom_results
from minrl.trainer.custom_code.task_loading import is_verify_concurrent
from minrl.trainer.custom_code.task_protocols import EPISODE_PARAMETER, BatchVerifier, GradingTask, Task, has_parameter
from minrl.trainer.custom_code.thread_checks import report_alarms_in_threads
from minrl.trainer.rewards.correctness import explain_guessed_verdicts
from minrl.trainer.rewards.report import GradedResponses, RewardReport, build_reward_report
from minrl.trainer.rewards.reward_functions import TrainerState, grade_with_reward_functions, task_decides_correctness

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

__all__ = ["TrainerState", "grade_rollouts"]

UNSCORED = Graded(Verdict.unparsable, 0.0)


def grade_rollouts(
    task: Task,
    sampled: Sequence[Sequence[Rollout]],
    config: TaskConfig | None = None,
    state: TrainerState | None = None,
    tokenizer: PreTrainedTokenizerBase | None = None,
    on_report: Callable[[RewardReport], None] | None = None,
) -> list[Group]:
    """Checks all responses, with the reward function in `config` or else by the task. Returns one `Group` per problem.

    `verify_all` gets all responses in one call. `grade_rollouts` gets one response per call. If it waits for a service,
    many calls run at the same time, with the limits in `config`. Afterwards, their episodes are closed.
    `task.prompt_in_solution_str` needs the `tokenizer`. So does `on_report`, which gets a report on reward functions.

    An error in the task ends the trial, because an error is not a wrong answer. Raises `ConfigError` if the task
    raises, exits, or returns anything but a `Verdict` (if it grades: a `Graded` that matches its threshold). Raises
    `ServiceError` if a service does not answer. Call `confirm_custom_results` before you use the grades.
    """
    config = config or TaskConfig()
    state = state or TrainerState()
    all_rollouts = [rollout for rollouts in sampled for rollout in rollouts]
    is_custom = has_custom_grading(task, config)
    with (
        track_custom_results(is_custom),
        closing_episodes([rollout.episode for rollout in all_rollouts]),
        report_alarms_in_threads(),
    ):
        if is_custom:
            raise_after_stop_signal()  # a call might wait for a dead pool or server
        if config.reward is None:
            return _build_groups(sampled, _grade_with_task(task, all_rollouts, config), isinstance(task, GradingTask))
        grades = grade_with_reward_functions(task, all_rollouts, config, state, tokenizer)
        groups = _build_groups(sampled, [grade.graded for grade in grades], with_scores=True)
        if task_decides_correctness(config):
            verdicts = (task_grade.verdict for task_grade in _grade_with_task(task, all_rollouts, config))
            groups = [replace(group, verdicts=tuple(next(verdicts) for _ in group.verdicts)) for group in groups]
        else:
            reason = explain_guessed_verdicts(grades, config)
            groups = [replace(_mark_abstentions(group), guess_reason=reason) for group in groups]
        if on_report is not None and tokenizer is not None:
            responses = GradedResponses(
                all_rollouts, grades, [verdict for group in groups for verdict in group.verdicts]
            )
            with warn_on_error("the report on the rewards"):
                on_report(build_reward_report(task, responses, config, state, tokenizer))
        return groups


def _build_groups(
    sampled: Sequence[Sequence[Rollout]], grades: Sequence[Graded | None], with_scores: bool
) -> list[Group]:
    remaining = iter(grades)
    return [_build_group(rollouts, [next(remaining) for _ in rollouts], with_scores) for rollouts in sampled]


def _mark_abstentions(group: Group) -> Group:
    """Marks unparsable responses as undecided. With reward functions, they come only from abstentions."""
    return replace(
        group, undecided=frozenset(i for i, verdict in enumerate(group.verdicts) if verdict is Verdict.unparsable)
    )


def _grade_with_task(task: Task, rollouts: Sequence[Rollout], config: TaskConfig) -> Sequence[Graded]:
    if isinstance(task, BatchVerifier):
        returned = _call_verify_all(task, rollouts, config)
    else:
        returned = _call_verify(task, rollouts, config)
    has_scores = isinstance(task, GradingTask)
    return [
        _validate_grade(task, rollout.problem, result, has_scores)
        for rollout, result in zip(rollouts, returned, strict=True)
    ]


def _build_group(rollouts: Sequence[Rollout], optional_grades: Sequence[Graded | None], with_scores: bool) -> Group:
    graded = [result or UNSCORED for result in optional_grades]
    scores = tuple(result.score for result in graded) if with_scores else None
    parts = tuple(result.parts for result in graded) if any(result.parts for result in graded) else ()
    verdicts = tuple(result.verdict for result in graded)
    unscored = frozenset(i for i, result in enumerate(optional_grades) if result is None)
    return Group(rollouts[0].problem, tuple(rollouts), verdicts, scores, parts=parts, unscored=unscored)


def _call_verify(task: Task, rollouts: Sequence[Rollout], config: TaskConfig) -> Sequence[object]:
    pairs = [(rollout.problem, rollout.response) for rollout in rollouts]
    takes_episode = has_parameter(task.verify, EPISODE_PARAMETER)
    kwargs = [{EPISODE_PARAMETER: rollout.as_episode()} if takes_episode else {} for rollout in rollouts]
    try:
        return call_for_each(task.verify, list(zip(pairs, kwargs, strict=True)), config, is_verify_concurrent(task))
    except FailedCallError as failed:
        context, hint = "", "return a Verdict whatever the response is"
        if failed.place is not None:
            problem, response = pairs[failed.place]
            context = f"problem {problem.id!r}"
            hint = f"{hint}; it was {truncate_for_message(response)!r}"
        hint = hint if find_http_status(failed.error) is None else SERVICE_HINT
        raise make_custom_code_error(f"{_format_task_name(task)}.verify", failed.error, hint, context) from failed.error


def _call_verify_all(task: BatchVerifier, rollouts: Sequence[Rollout], config: TaskConfig) -> Sequence[object]:
    pairs = [(rollout.problem, rollout.response) for rollout in rollouts]
    kwargs = (
        {"episodes": [rollout.as_episode() for rollout in rollouts]}
        if has_parameter(task.verify_all, "episodes")
        else {}
    )
    method_name = f"{_format_task_name(task)}.verify_all"
    if is_async(task.verify_all):
        raise ConfigError(
            f"{method_name} must not be async: write `async def verify` instead, which minrl calls for many responses "
            "at the same time"
        )
    try:
        [returned] = call_for_each(task.verify_all, [([pairs], kwargs)], config, batch_size=len(pairs))
    except FailedCallError as failed:
        error = failed.error
        if isinstance(error, TypeError) and "NoneType" in str(error):  # TRL's functions may return None
            raise ConfigError(
                f"{method_name} met a reward of None ({format_error_location(error)}: {error}): return a number for "
                "every response, e.g. 0.0"
            ) from error
        raise make_custom_code_error(method_name, error, "return a result for every response") from error
    if not hasattr(returned, "__len__"):
        raise ConfigError(
            f"{method_name} returned {truncate_for_message(repr(returned))}: return a list with one result for each "
            "response"
        )
    if len(returned) != len(pairs):
        raise ConfigError(f"{method_name} returned {len(returned)} verdicts for {len(pairs)} responses")
    return list(returned)


def _validate_grade(task: Task, problem: Problem, result: object, has_scores: bool) -> Graded:
    """Checks the type of a result.

    A plain True would differ from every verdict and count as wrong, and so might a NaN score.
    """
    if not has_scores:
        if isinstance(result, Verdict):
            return Graded(result, 0.0)
        hint = "give the task a threshold" if isinstance(result, Graded) else "e.g. Verdict.correct or Verdict.wrong"
        raise ConfigError(f"{_describe_grade(task, problem, result)}: return a minrl.Verdict, {hint}")
    if isinstance(result, Graded) and not is_finite_number(result.score):
        raise ConfigError(
            f"{_format_task_name(task)} gave problem {problem.id!r} the score {result.score}: return a finite number "
            "for every response, e.g. 0.0"
        )
    if not isinstance(result, Graded) or not isinstance(result.verdict, Verdict):
        raise ConfigError(
            f"{_describe_grade(task, problem, result)}: a task with a threshold must return a minrl.Graded, "
            "e.g. Graded(Verdict.wrong, 0.5)"
        )
    for name, value in result.parts.items():
        if not isinstance(name, str) or not is_finite_number(value):
            raise ConfigError(
                f"{_describe_grade(task, problem, result)}: part {name!r} of the score must be a finite number"
            )
    threshold = getattr(task, "threshold", None)  # with None, `grade_rollouts` decides
    if threshold is not None and (result.verdict is Verdict.correct) != bool(result.score >= threshold):
        raise ConfigError(
            f"{_describe_grade(task, problem, result)}, but its threshold is {threshold:g}: return Verdict.correct "
            "for scores from there on, and only for these"
        )
    return Graded(
        result.verdict,
        to_float_or_nan(result.score),
        {name: to_float_or_nan(value) for name, value in result.parts.items()},
    )


def _describe_grade(task: Task, problem: Problem, result: object) -> str:
    return f"{_format_task_name(task)} graded problem {problem.id!r} as {result!r}"


def _format_task_name(task: Task) -> str:
    return f"task {type(task).__qualname__}"
