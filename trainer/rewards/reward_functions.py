"""Grades responses with the functions that `task.reward` names. `trainer.rewards.signatures` builds their arguments.

A response's score is the weighted sum of the functions' results. A function abstains by returning None. A result can
be a dictionary with the key ``score``, as in verl; its other numbers are logged.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from statistics import fmean
from typing import Any, Self

from minrl.core.errors import ConfigError, nearest
from minrl.core.former import hint
from minrl.core.keys import BY_TASK
from minrl.trainer.config import TaskConfig, TrialConfig
from minrl.trainer.custom_code.concurrent_calls import SERVICE_HINT, FailedCallError, results, status_of
from minrl.trainer.custom_code.loading import failure, load_custom, names_in
from minrl.trainer.custom_code.return_values import as_number, is_finite, shortened
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.rewards.signatures import NO_REWARD, RewardFunction, Row, TaskWithRows, rows_of
from minrl.trainer.rollout import Graded, Problem, Rollout, Verdict

SCORE, ACCURACY = "score", "acc"  # keys of a result in verl
ABSTAINED = (
    "{} has abstained for some responses. They count as unparsable, not as correct, and are not trained on unless "
    "the algorithm needs only their scores"
)
Result = tuple[float | None, dict[str, float]]  # a function's score of one response, and other numbers to log


@dataclass(frozen=True)
class TrainerState:
    """What TRL's functions get as `trainer_state`. `global_step` is the number of finished steps."""

    global_step: int = 0
    max_steps: int = 1
    is_world_process_zero: bool = True
    is_local_process_zero: bool = True

    @classmethod
    def at_end(cls, config: TrialConfig) -> Self:
        return cls(config.trainer.steps, config.trainer.steps)


def check_reward(task: Task, config: TaskConfig) -> None:
    """Raises `ConfigError` if the functions do not fit the settings or the columns. Calls none of them."""
    if config.reward is None:
        if isinstance(task, TaskWithRows):
            raise ConfigError(NO_REWARD)
        return
    functions = load_functions(config)
    if is_decided_by_task(config) and isinstance(task, TaskWithRows):
        raise ConfigError("task.correct_by=task needs an answer checker, and task data has none: use task=math")
    problems = list({each.split_set: each for each in task.heldout()}.values())
    for problem in problems:
        for function in functions:
            rollout = Rollout(problem, 0, (), (), "", "stop")
            function.arguments(
                [rollout], rows_of(task, [problem]), _shared(TrainerState(), [], {}), config.reward_params
            )
    if len(functions) > 1 and config.correct_by is None:
        hint(
            f"a response counts as correct if its `acc`, or else the sum of its rewards, is at least "
            f"{config.correct_from:g}: task.correct_by=NAME lets one function decide"
        )


def is_decided_by_task(config: TaskConfig) -> bool:
    return config.correct_by == BY_TASK and all(each.name != BY_TASK for each in load_functions(config))


def load_functions(config: TaskConfig) -> list[RewardFunction]:
    """The reward functions in order, and last the one that only decides what is correct, if there is one.

    A name may stand for a list of functions. Raises `ConfigError` for wrong settings.
    """
    found: list[RewardFunction] = []
    for name in names_in(config.reward or ""):
        loaded = load_custom("task.reward", name, "function: write file.py:function, e.g. rewards.py:accuracy")
        is_list = isinstance(loaded, list | tuple)
        for function in loaded if is_list and loaded else [loaded]:
            label = _label(function) if is_list else name.partition(":")[2]
            given = f"task.reward={name}{f' ({label})' if is_list else ''}"
            if inspect.isclass(function) or not callable(function):
                raise ConfigError(f"{given} must be a function or a list of them, not {shortened(repr(function))}")
            taken = {SCORE, *(each.name for each in found)}
            number = len(found) + 1
            found.append(RewardFunction(given, f"{label}_{number}" if label in taken else label, function))
    weights = config.reward_weights
    names = ", ".join(each.name for each in found)
    if weights is not None and (len(weights) != len(found) or not all(map(is_finite, weights))):
        raise ConfigError(f"task.reward_weights={weights} must have one finite number for each of {names}")
    if ":" in (name := config.correct_by or ""):
        function = load_custom("task.correct_by", name, "function: write file.py:function")
        if inspect.isclass(function) or not callable(function):
            raise ConfigError(f"task.correct_by={name} must be a function, not {shortened(repr(function))}")
        found.append(RewardFunction(f"task.correct_by={name}", name, function))
    for key in config.reward_params:
        if not any(each.takes_any or key in each.named for each in found):
            known = [name for each in found for name in each.named]
            raise ConfigError(f"unknown key 'task.reward_params.{key}' for {config.reward}{nearest(key, known)}")
    return found


def grade(task: Task, rollouts: Sequence[Rollout], config: TaskConfig, state: TrainerState) -> list[Graded | None]:
    """The grade of each response; None if all functions abstain. It is unparsable if the deciding one does.

    Raises `ConfigError` if a function raises, exits, or returns anything but finite numbers and None. Raises
    `ServiceError` if a service does not answer.
    """
    if not rollouts:
        return []
    functions = load_functions(config)
    rows = rows_of(task, [rollout.problem for rollout in rollouts])
    found = [_call(function, rollouts, rows, config, state) for function in functions]
    deciding = found.pop() if ":" in (config.correct_by or "") else None
    names = [function.name for function in functions[: len(found)]]
    weights = config.reward_weights or [1.0] * len(found)
    with_acc = [name for name, own in zip(names, found, strict=True) if any(ACCURACY in it for _, it in own)]
    graded: list[Graded | None] = []
    for place, each in enumerate(zip(*found, strict=True)):
        scores = {name: score for name, (score, _) in zip(names, each, strict=True) if score is not None}
        total = sum(weight * score for weight, (score, _) in zip(weights, each, strict=True) if score is not None)
        logged: dict[str, float] = {}
        for name, (_, numbers) in zip(names, each, strict=True):
            logged |= {f"{name}_{key}" if key in logged or key in scores else key: it for key, it in numbers.items()}
        has_abstained = len(scores) < len(names)
        by = config.correct_by or (ACCURACY if ACCURACY in logged or set(with_acc) - scores.keys() else SCORE)
        value = {**logged, **scores, SCORE: total}.get(by)
        if deciding is not None:
            value = deciding[place][1].get(ACCURACY, deciding[place][0])
        elif value is None and not has_abstained and by != BY_TASK:
            raise ConfigError(
                f"task.correct_by={by} is unknown for problem {rollouts[place].problem.id!r}: write one of "
                f"{', '.join([SCORE, *scores, *logged])}"
            )
        if value is None and scores and by != BY_TASK:
            hint(ABSTAINED.format(f"{by}, which decides what is correct,"))
        parts = logged | (scores if len(names) > 1 else {})
        graded.append(Graded(_verdict(value, config.correct_from), total, parts) if scores else None)
    return graded


def _verdict(value: float | None, least: float) -> Verdict:
    if value is None:
        return Verdict.unparsable
    # 0.7 + 0.2 + 0.1 is below 1, and float32 rounds 0.9 down.
    return Verdict.correct if value >= least - 1e-7 * abs(least) else Verdict.wrong


def _call(
    function: RewardFunction, rollouts: Sequence[Rollout], rows: Sequence[Row], config: TaskConfig, state: TrainerState
) -> list[Result]:
    """One function's result for each response."""
    batched = function.is_batched(rows[0])
    extras: list[dict[str, Any]] = [{} for _ in rollouts]
    metrics: dict[str, list[float]] = {}
    arguments = function.arguments(rollouts, rows, _shared(state, extras, metrics), config.reward_params)
    threaded = bool(getattr(function.function, "threaded", False))
    batch_size = len(rollouts) if batched else None
    try:
        returned = results(function.function, [((), each) for each in arguments], config, threaded, batch_size)
    except FailedCallError as failed:
        rollout = None if batched or failed.place is None else rollouts[failed.place]
        at = "" if rollout is None else f"problem {rollout.problem.id!r}"
        raise failure(function.given, failed.error, _advice(failed.error, rollout, rows[0]), at) from failed.error
    values = _as_list(function, returned[0], len(rollouts)) if batched else returned
    # A metric of the call goes to one scored response. On all of them, it would look like a part that never varies.
    first = next((place for place, value in enumerate(values) if value is not None), 0)
    extras[first] |= {name: fmean(each) for name, each in metrics.items()}
    return [
        _result(function, value, rollout.problem, extra)
        for value, rollout, extra in zip(values, rollouts, extras, strict=True)
    ]


def _shared(state: TrainerState, extras: Sequence[dict[str, Any]], metrics: dict[str, list[float]]) -> dict[str, Any]:
    """The arguments that TRL passes once. Its functions for logging fill `extras`, one per response, and `metrics`."""

    def log_extra(column: str, values: Iterable[Any]) -> None:
        for extra, value in zip(extras, values, strict=True):
            extra[column] = value

    def log_metric(name: str, value: float) -> None:
        metrics.setdefault(name, []).append(float(value))

    return {"trainer_state": state, "log_extra": log_extra, "log_metric": log_metric}


def _as_list(function: RewardFunction, returned: Any, count: int) -> list[Any]:
    is_list = (isinstance(returned, Sequence) and not isinstance(returned, str)) or getattr(returned, "ndim", 0) > 0
    if not is_list:
        raise ConfigError(
            f"{function.given} returned {shortened(repr(returned))}: return a list with a number per response"
        )
    if len(returned) != count:
        raise ConfigError(
            f"{function.given} returned {len(returned)} rewards for {count} responses: return one for each"
        )
    return list(returned)


def _result(function: RewardFunction, returned: Any, problem: Problem, logged: Mapping[str, Any]) -> Result:
    logged = {f"logged_{key}" if key in (SCORE, ACCURACY) else key: x for key, x in logged.items()}  # decides nothing
    has_score = isinstance(returned, Mapping) and SCORE in returned
    others = {**logged, **returned} if has_score else {**logged, SCORE: returned}
    score = others.pop(SCORE)
    if score is not None and not is_finite(score):
        raise ConfigError(
            f"{function.given} returned {shortened(repr(returned))} for problem {problem.id!r}: return a "
            "finite number, a dict with one under 'score', or None to abstain"
        )
    numbers = {str(key): number for key, value in others.items() if is_finite(number := as_number(value))}
    if texts := [str(key) for key, value in others.items() if str(key) not in numbers and value is not None]:
        hint(f"only finite numbers are recorded, so not {', '.join(texts)} of {function.given}")
    return None if score is None else as_number(score), numbers


def _advice(error: BaseException, rollout: Rollout | None, row: Row) -> str:
    if status_of(error) is not None:
        return SERVICE_HINT
    if isinstance(row.prompt, str) and "string indices" in str(error):
        return "completions are texts, as the prompts are; for lists of messages, set task.params.chat=true"
    return "return a number whatever the response is" + (f"; it was {shortened(rollout.response)!r}" if rollout else "")


def _label(function: Any) -> str:
    while isinstance(function, partial):
        function = function.func
    return str(getattr(function, "__name__", type(function).__name__)).strip("<>_")
