"""Shows before the first update what the reward functions receive and return, and which responses count as correct."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.errors import ConfigError, ServiceError
from minrl.trainer.config import TaskConfig
from minrl.trainer.custom_code.concurrent_calls import is_async
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.rewards.correctness import MAX_LISTED_VALUES, RewardGrade, list_distinct_values
from minrl.trainer.rewards.reward_arguments import RewardFunction, RewardRow, build_reward_rows
from minrl.trainer.rewards.reward_functions import (
    TrainerState,
    add_sequence_texts,
    build_shared_trl_kwargs,
    call_reward_function,
    load_reward_functions,
    task_decides_correctness,
)
from minrl.trainer.rollout import Rollout, Verdict

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

MAX_REGRADED = 256  # responses that a function grades again, with another form of its arguments
ARGUMENT_CHARS, RESPONSE_CHARS, REFERENCE_CHARS = 160, 60, 40


@dataclass(frozen=True)
class RewardReport:
    """The text to show once, and warnings. The text's first line depends only on the settings."""

    text: str
    warnings: Sequence[str]


@dataclass(frozen=True)
class GradedResponses:
    """Responses with their grades and final verdicts. Their episodes must still be open."""

    rollouts: Sequence[Rollout]
    grades: Sequence[RewardGrade]
    verdicts: Sequence[Verdict]


def build_reward_report(
    task: Task, responses: GradedResponses, config: TaskConfig, state: TrainerState, tokenizer: PreTrainedTokenizerBase
) -> RewardReport:
    functions = load_reward_functions(config)
    example = responses.rollouts[0]
    [row] = build_reward_rows(task, [example.problem])
    if config.prompt_in_solution_str:
        [row] = add_sequence_texts([row], [example], tokenizer)
    grades = responses.grades
    values = {function.name: [grade.values[function.name] for grade in grades] for function in functions}
    if task_decides_correctness(config):
        rule = "the task's answer checker accepts it"
    else:
        name = grades[0].deciding_name
        deciding = [grade.deciding_value for grade in grades]
        if name == keys.SCORE:
            name = functions[0].name if list(values.values()) == [deciding] else "the weighted sum"
        values[name] = deciding
        rule = f"{name} is at least {config.correct_from:g}"
    lines = [f"rewards of {config.reward}: a response counts as correct if {rule}"]
    lines.append(f"values for {len(grades):,} held-out responses before training, each with an example:")
    for name, function_values in values.items():
        lines += [f"  {name}", *_describe_values(function_values, responses)]
    lines.append(f"arguments for one response to problem {example.problem.id}:")
    lines += _describe_arguments(functions, example, row, config, state)
    warnings = [_check_other_form(function, task, responses, config, state, tokenizer) for function in functions]
    return RewardReport("\n".join(lines), list(filter(None, warnings)))


def _describe_values(values: Sequence[float | None], responses: GradedResponses) -> Iterator[str]:
    """A line for each value, from the highest. Many values are grouped into ranges."""
    distinct = list_distinct_values(values)[::-1]
    size = max(1, math.ceil(len(distinct) / MAX_LISTED_VALUES))
    indices_by_label = {}
    for start in range(0, len(distinct), size):
        high, low = distinct[start], distinct[start : start + size][-1]
        indices_by_label[f"{low:g}" if low == high else f"{low:g} to {high:g}"] = [
            index for index, value in enumerate(values) if value is not None and low <= round(value, 6) <= high
        ]
    if None in values:
        indices_by_label["None"] = [index for index, value in enumerate(values) if value is None]
    width = max(map(len, indices_by_label))
    for label, indices in indices_by_label.items():
        rollout, verdict = responses.rollouts[indices[0]], responses.verdicts[indices[0]]
        example = _shorten(rollout.response, RESPONSE_CHARS)
        if rollout.problem.answer:
            example += f", reference {_shorten(rollout.problem.answer, REFERENCE_CHARS)}"
        yield f"    {label:>{width}}  {len(indices):>4}x  e.g. {example}: {verdict}"


def _describe_arguments(
    functions: Sequence[RewardFunction], rollout: Rollout, row: RewardRow, config: TaskConfig, state: TrainerState
) -> Iterator[str]:
    """The arguments, once for all functions that get the same ones. Then the settings that change their form."""
    shared = build_shared_trl_kwargs(state, [], {})
    names_by_lines: dict[tuple[str, ...], list[str]] = {}
    passed: dict[str, Any] = {}
    for function in functions:
        [arguments] = function.build_call_kwargs([rollout], [row], shared, config.reward_params)
        passed |= arguments
        lines = tuple(
            f"    {name} = task.reward_params.{name}"  # its value may be a secret
            if name in config.reward_params
            else f"    {name} = {_shorten(value, ARGUMENT_CHARS)}"
            for name, value in arguments.items()
            if name not in shared
        )
        names_by_lines.setdefault(lines, []).append(function.name)
    for lines, names in names_by_lines.items():
        yield f"  {', '.join(names)}"
        yield from lines
    if passed.keys() & {"completions", "prompts", "prompt"}:
        yield _describe_prompt_form(row, config.params)
    if passed.keys() & {"solution_str", "solution_strs"}:
        yield (
            "solution_str begins with the prompt, because of task.prompt_in_solution_str=true"
            if config.prompt_in_solution_str
            else "solution_str does not contain the prompt: task.prompt_in_solution_str=true adds it"
        )
    if row.answers and passed.keys() & {"ground_truth", "ground_truths"} and config.name == "data":
        yield f"the reference comes from {row.answers[0]}: task.params.answer names another column"


def _describe_prompt_form(row: RewardRow, params: Mapping[str, Any]) -> str:
    if isinstance(row.prompt, str):
        return (
            "prompts and completions are texts: task.params.chat=true or a system message makes them lists of messages"
        )
    causes = [f"task.params.{name}" for name in ("system", "chat") if params.get(name) not in (None, False)]
    cause = f"of {' and '.join(causes)}" if causes else "the problems have messages"
    return f"prompts and completions are lists of messages, because {cause}"


def _check_other_form(
    function: RewardFunction,
    task: Task,
    responses: GradedResponses,
    config: TaskConfig,
    state: TrainerState,
    tokenizer: PreTrainedTokenizerBase,
) -> str | None:
    """A warning if the function seems to expect another form of its arguments. Many functions hide their errors."""
    if is_async(function.function) or getattr(function.function, "threaded", False):  # a service may charge for calls
        return None
    stride = math.ceil(len(responses.rollouts) / MAX_REGRADED)
    rollouts = responses.rollouts[::stride]
    all_values = [grade.values[function.name] for grade in responses.grades]
    rows = build_reward_rows(task, [rollout.problem for rollout in rollouts])

    def raises_a_score(other_rows: Sequence[RewardRow]) -> bool:
        try:
            results = call_reward_function(function, rollouts, other_rows, config, state)
        except (ConfigError, ServiceError):  # it was not written for this form
            return False
        pairs = zip(all_values[::stride], results, strict=True)
        return any(new is not None and (old is None or new > old) for old, (new, _) in pairs)

    if function.reads_solution_str(rows[0]):
        if config.prompt_in_solution_str is None and raises_a_score(add_sequence_texts(rows, rollouts, tokenizer)):
            return (
                f"{function.name} gives higher scores if solution_str begins with the prompt. Set "
                "task.prompt_in_solution_str=true if it was written for that, as in TinyZero, and otherwise false"
            )
    elif "completions" in function.keyword_parameters and len(set(all_values)) == 1:
        is_text = isinstance(rows[0].prompt, str)
        prompts = (rollout.problem.messages if is_text else rollout.problem.prompt for rollout in rollouts)
        if raises_a_score([replace(row, prompt=prompt) for row, prompt in zip(rows, prompts, strict=True)]):
            advice = "" if is_text else ": read completion[-1]['content'] in the function"
            return (
                f"{function.name} gives all responses one score, but higher ones if it gets "
                f"{'messages' if is_text else 'texts'}. Its {_describe_prompt_form(rows[0], config.params)}{advice}"
            )
    return None


def _shorten(value: object, limit: int) -> str:
    """The `repr` without its middle. It keeps more of the end, where answers are."""
    text = repr(value)
    return text if len(text) <= limit else f"{text[: limit // 3]} ... {text[-2 * limit // 3 :]}"
