"""Grades responses with the functions that `task.reward` names. `trainer.rewards.reward_arguments` builds their
arguments.

A response's score is the weighted sum of the functions' results. A function abstains by returning None. A result can
be a dictionary with the key ``score``, as in verl; its other numbers are logged.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from statistics import fmean
from typing import TYPE_CHECKING, Any, Self

from minrl.config import TaskConfig, TrialConfig
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.keys import BY_TASK
from minrl.core.notes import print_note_once
from minrl.core.rollout import Graded, Problem, Rollout
from minrl.trainer.custom_code.concurrent_calls import SERVICE_HINT, FailedCallError, call_for_each, find_http_status
from minrl.trainer.custom_code.environment_class import get_environment_rewards
from minrl.trainer.custom_code.loading import import_custom_object, make_custom_code_error, split_function_names
from minrl.trainer.custom_code.return_values import is_finite_number, to_float_or_nan, truncate_for_message
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.models.response_templates import parse_message
from minrl.trainer.rewards.correctness import RewardGrade, decide_verdict
from minrl.trainer.rewards.reward_arguments import (
    CallingConvention,
    RewardFunction,
    RewardRow,
    build_reward_rows,
)

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

SCORE_KEY, ACCURACY_KEY = "score", "acc"  # keys of a result in verl
ABSTENTION_NOTE = (
    "{} has abstained for some responses. They count as unparsable, not as correct, and are not trained on unless "
    "the algorithm needs only their scores"
)
RewardResult = tuple[float | None, dict[str, float]]  # a function's score of one response, and other numbers to log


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


def check_reward_functions(task: Task, config: TaskConfig) -> None:
    """Raises `ConfigError` if the functions do not fit the settings or the columns. Calls none of them."""
    if config.reward is None:
        return
    functions = load_reward_functions(config)
    problems = list({problem.split_set: problem for problem in task.heldout()}.values())
    for problem in problems:
        for function in functions:
            rollout = Rollout(problem, 0, (), (), "", "stop")
            if config.environment:
                rollout = replace(rollout, episode=replace(rollout.as_episode(), environment=object()))
            function.build_call_kwargs(
                [rollout],
                build_reward_rows(task, [problem]),
                build_shared_trl_kwargs(TrainerState(), [], {}),
                config.reward_params,
            )
    rows = build_reward_rows(task, problems) if config.prompt_in_solution_str else []
    if rows and not any(function.reads_solution_str(row) for function in functions for row in rows):
        raise ConfigError(
            f"task.prompt_in_solution_str=true has no effect, because {config.reward} has no parameter solution_str. "
            "Leave the setting out"
        )


def task_decides_correctness(config: TaskConfig) -> bool:
    return config.correct_by == BY_TASK and all(function.name != BY_TASK for function in load_reward_functions(config))


def load_reward_functions(config: TaskConfig) -> list[RewardFunction]:
    """The reward functions in order, and last the one that only decides what is correct, if there is one.

    A name may stand for a list of functions. Raises `ConfigError` for wrong settings.
    """
    functions: list[RewardFunction] = []
    for name in split_function_names(config.reward or ""):
        loaded = import_custom_object("task.reward", name, "function: write file.py:function, e.g. rewards.py:accuracy")
        if name == config.environment and hasattr(loaded, "get_reward"):
            loaded = get_environment_rewards
        is_list = isinstance(loaded, list | tuple)
        for function in loaded if is_list and loaded else [loaded]:
            label = _get_function_name(function) if is_list else name.partition(":")[2]
            setting = f"task.reward={name}{f' ({label})' if is_list else ''}"
            if inspect.isclass(function) or not callable(function):
                raise ConfigError(
                    f"{setting} must be a function or a list of them, not {truncate_for_message(repr(function))}"
                )
            used_names = {SCORE_KEY, *(reward.name for reward in functions)}
            number = len(functions) + 1
            functions.append(RewardFunction(setting, f"{label}_{number}" if label in used_names else label, function))
    weights = config.reward_weights
    names = ", ".join(reward.name for reward in functions)
    if weights is not None and (len(weights) != len(functions) or not all(map(is_finite_number, weights))):
        raise ConfigError(f"task.reward_weights={weights} must have one finite number for each of {names}")
    if ":" in (name := config.correct_by or ""):
        function = import_custom_object("task.correct_by", name, "function: write file.py:function")
        if inspect.isclass(function) or not callable(function):
            raise ConfigError(f"task.correct_by={name} must be a function, not {truncate_for_message(repr(function))}")
        functions.append(RewardFunction(f"task.correct_by={name}", name, function))
    for key in config.reward_params:
        if not any(reward.takes_var_kwargs or key in reward.keyword_parameters for reward in functions):
            known = [name for reward in functions for name in reward.keyword_parameters]
            raise ConfigError(f"unknown key 'task.reward_params.{key}' for {config.reward}{did_you_mean(key, known)}")
    return functions


def grade_with_reward_functions(
    task: Task,
    rollouts: Sequence[Rollout],
    config: TaskConfig,
    state: TrainerState,
    tokenizer: PreTrainedTokenizerBase | None = None,
) -> list[RewardGrade]:
    """The grade of each response. It is unparsable if the deciding function abstains.

    Raises `ConfigError` if a function raises, exits, or returns anything but finite numbers and None. Raises
    `ServiceError` if a service does not answer.
    """
    if not rollouts:
        return []
    functions = load_reward_functions(config)
    rows = build_reward_rows(task, [rollout.problem for rollout in rollouts])
    if config.prompt_in_solution_str:
        assert tokenizer is not None, "task.prompt_in_solution_str needs the tokenizer"
        rows = add_sequence_texts(rows, rollouts, tokenizer)
    if tokenizer is not None and any(each.detect_convention(rows[0]) is CallingConvention.trl for each in functions):
        rows = add_parsed_messages(rows, rollouts, tokenizer)
    all_results = [call_reward_function(function, rollouts, rows, config, state) for function in functions]
    results_by_name = {function.name: results for function, results in zip(functions, all_results, strict=True)}
    deciding_results = all_results.pop() if ":" in (config.correct_by or "") else None
    names = [function.name for function in functions[: len(all_results)]]
    weights = config.reward_weights or [1.0] * len(all_results)
    with_acc = [
        name
        for name, function_results in zip(names, all_results, strict=True)
        if any(ACCURACY_KEY in numbers for _, numbers in function_results)
    ]
    grades = []
    for index, response_results in enumerate(zip(*all_results, strict=True)):
        scores = {name: score for name, (score, _) in zip(names, response_results, strict=True) if score is not None}
        total = sum(
            weight * score for weight, (score, _) in zip(weights, response_results, strict=True) if score is not None
        )
        logged: dict[str, float] = {}
        for name, (_, numbers) in zip(names, response_results, strict=True):
            logged |= {
                f"{name}_{key}" if key in logged or key in scores else key: number for key, number in numbers.items()
            }
        has_abstained = len(scores) < len(names)
        abstained_with_acc = set(with_acc) - scores.keys()
        correct_by = config.correct_by or (ACCURACY_KEY if ACCURACY_KEY in logged or abstained_with_acc else SCORE_KEY)
        value = {**logged, **scores, SCORE_KEY: total}.get(correct_by)
        if deciding_results is not None:
            deciding_score, deciding_numbers = deciding_results[index]
            value = deciding_numbers.get(ACCURACY_KEY, deciding_score)
        elif value is None and not has_abstained and correct_by != BY_TASK:
            raise ConfigError(
                f"task.correct_by={correct_by} is unknown for problem {rollouts[index].problem.id!r}: write one of "
                f"{', '.join([SCORE_KEY, *scores, *logged])}"
            )
        if value is None and scores and correct_by != BY_TASK:
            print_note_once(ABSTENTION_NOTE.format(f"{correct_by}, which decides what is correct,"))
        parts = logged | (scores if len(names) > 1 else {})
        graded = Graded(decide_verdict(value, config.correct_from), total, parts) if scores else None
        values = {name: results[index][0] for name, results in results_by_name.items()}
        grades.append(RewardGrade(graded, values, correct_by, value if scores else None))
    return grades


def add_parsed_messages(
    rows: Sequence[RewardRow], rollouts: Sequence[Rollout], tokenizer: PreTrainedTokenizerBase
) -> list[RewardRow]:
    """The turns of an episode have their messages already, and prompts that are texts get none."""
    return [
        row
        if rollout.episode is not None or isinstance(row.prompt, str)
        else replace(row, message=parse_message(tokenizer, rollout.response_ids, rollout.prompt_ids))
        for row, rollout in zip(rows, rollouts, strict=True)
    ]


def add_sequence_texts(
    rows: Sequence[RewardRow], rollouts: Sequence[Rollout], tokenizer: PreTrainedTokenizerBase
) -> list[RewardRow]:
    """Decodes each prompt together with its response, and keeps special tokens, as TinyZero does."""
    return [
        replace(row, sequence_text=str(tokenizer.decode(list(rollout.sequence))))
        for row, rollout in zip(rows, rollouts, strict=True)
    ]


def call_reward_function(
    function: RewardFunction,
    rollouts: Sequence[Rollout],
    rows: Sequence[RewardRow],
    config: TaskConfig,
    state: TrainerState,
) -> list[RewardResult]:
    """One function's result for each response."""
    batched = function.is_batched(rows[0])
    extras: list[dict[str, Any]] = [{} for _ in rollouts]
    metrics: dict[str, list[float]] = {}
    arguments = function.build_call_kwargs(
        rollouts, rows, build_shared_trl_kwargs(state, extras, metrics), config.reward_params
    )
    threaded = bool(getattr(function.function, "threaded", False))
    batch_size = len(rollouts) if batched else None
    try:
        returned = call_for_each(
            function.function, [((), kwargs) for kwargs in arguments], config, threaded, batch_size
        )
    except FailedCallError as failed:
        rollout = None if batched or failed.place is None else rollouts[failed.place]
        context = "" if rollout is None else f"problem {rollout.problem.id!r}"
        raise make_custom_code_error(
            function.given, failed.error, _suggest_fix(function, failed.error, rollout, rows[0]), context
        ) from failed.error
    values = _require_reward_list(function, returned[0], len(rollouts)) if batched else returned
    # A metric of the call goes to one scored response. On all of them, it would look like a part that never varies.
    first_scored = next((index for index, value in enumerate(values) if value is not None), 0)
    extras[first_scored] |= {name: fmean(logged) for name, logged in metrics.items()}
    return [
        _parse_reward_result(function, value, rollout.problem, extra)
        for value, rollout, extra in zip(values, rollouts, extras, strict=True)
    ]


def build_shared_trl_kwargs(
    state: TrainerState, extras: Sequence[dict[str, Any]], metrics: dict[str, list[float]]
) -> dict[str, Any]:
    """The arguments that TRL passes once. Its functions for logging fill `extras`, one per response, and `metrics`."""

    def log_extra(column: str, values: Iterable[Any]) -> None:
        for extra, value in zip(extras, values, strict=True):
            extra[column] = value

    def log_metric(name: str, value: float) -> None:
        metrics.setdefault(name, []).append(float(value))

    return {"trainer_state": state, "log_extra": log_extra, "log_metric": log_metric}


def _require_reward_list(function: RewardFunction, returned: Any, count: int) -> list[Any]:
    is_list = (isinstance(returned, Sequence) and not isinstance(returned, str)) or getattr(returned, "ndim", 0) > 0
    if not is_list:
        raise ConfigError(
            f"{function.given} returned {truncate_for_message(repr(returned))}: return a list with a number per "
            "response"
        )
    if len(returned) != count:
        raise ConfigError(
            f"{function.given} returned {len(returned)} rewards for {count} responses: return one for each"
        )
    return list(returned)


def _parse_reward_result(
    function: RewardFunction, returned: Any, problem: Problem, logged: Mapping[str, Any]
) -> RewardResult:
    # A logged value decides no verdict.
    logged = {f"logged_{key}" if key in (SCORE_KEY, ACCURACY_KEY) else key: value for key, value in logged.items()}
    has_score = isinstance(returned, Mapping) and SCORE_KEY in returned
    others = {**logged, **returned} if has_score else {**logged, SCORE_KEY: returned}
    score = others.pop(SCORE_KEY)
    if score is not None and not is_finite_number(score):
        raise ConfigError(
            f"{function.given} returned {truncate_for_message(repr(returned))} for problem {problem.id!r}: return a "
            "finite number, a dict with one under 'score', or None to abstain"
        )
    numbers = {str(key): number for key, value in others.items() if is_finite_number(number := to_float_or_nan(value))}
    if texts := [str(key) for key, value in others.items() if str(key) not in numbers and value is not None]:
        print_note_once(f"only finite numbers are recorded, so not {', '.join(texts)} of {function.given}")
    return None if score is None else to_float_or_nan(score), numbers


def _suggest_fix(function: RewardFunction, error: BaseException, rollout: Rollout | None, row: RewardRow) -> str:
    if find_http_status(error) is not None:
        return SERVICE_HINT
    if rollout is not None and isinstance(row.ground_truth, str) and "string indices" in str(error):
        return (
            "the response and the reference are texts here. For a file's own columns, use task=data, with "
            "task.environment for replies"
        )
    if isinstance(row.prompt, str) and "string indices" in str(error):
        return "completions are texts, as the prompts are; for lists of messages, set task.params.chat=true"
    if not isinstance(row.prompt, str) and "completions" in function.keyword_parameters and "'list'" in str(error):
        return (
            "with messages in the data, task.params.system or task.params.chat=true, each completion is a list of "
            "messages: read completion[-1]['content']"
        )
    hint = "return a number whatever the response is"
    if rollout:
        hint += f"; it was {truncate_for_message(rollout.response)!r}"
    if isinstance(error, IndexError) and function.reads_solution_str(row) and row.sequence_text is None:
        hint += ". If the function cuts off the prompt, set task.prompt_in_solution_str=true"
    return hint


def _get_function_name(function: Any) -> str:
    while isinstance(function, partial):
        function = function.func
    return str(getattr(function, "__name__", type(function).__name__)).strip("<>_")
