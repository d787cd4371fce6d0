"""Shows before the first update what the reward functions receive and return, and which responses count as correct."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from minrl.config import TaskConfig, TrialConfig
from minrl.core import keys
from minrl.core.errors import ConfigError, ServiceError
from minrl.core.rollout import Rollout, Verdict
from minrl.core.values import join_truncated
from minrl.trainer.custom_code.concurrent_calls import is_async
from minrl.trainer.custom_code.static_analysis import list_read_environment_variables
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.models.thinking import text_after_thinking, with_usual_tags
from minrl.trainer.rewards.correctness import (
    MAX_LISTED_VALUES,
    RewardGrade,
    explain_guessed_verdicts,
    format_values,
    list_distinct_values,
)
from minrl.trainer.rewards.reward_arguments import (
    CallingConvention,
    RewardFunction,
    RewardRow,
    build_reward_rows,
    is_multi_turn,
)
from minrl.trainer.rewards.reward_functions import (
    TrainerState,
    add_parsed_messages,
    add_sequence_texts,
    build_shared_trl_kwargs,
    call_reward_function,
    grade_with_reward_functions,
    load_reward_functions,
    task_decides_correctness,
)

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

MAX_REGRADED = 256  # responses that a function grades again, with another form of its arguments
_ADDRESS_OR_KEY = re.compile(r"(?:^|_)(?:KEY|TOKEN|SECRET|PASSWORD|URL|URI|HOST|PORT|ENDPOINT|API_BASE|HOME)$")
ARGUMENT_CHARS, RESPONSE_CHARS, REFERENCE_CHARS = 160, 60, 40


@dataclass(frozen=True)
class RewardReport:
    """The text to show once, and warnings. The text's first line depends only on the settings.

    `text_for_scores` is for methods that use no verdicts. Its examples have none if the rule for them is a guess.
    """

    text: str
    warnings: Sequence[str]
    text_for_scores: str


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
    [row] = add_parsed_messages(build_reward_rows(task, [example.problem]), [example], tokenizer)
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
    is_guess = not task_decides_correctness(config) and bool(explain_guessed_verdicts(grades, config))
    heading = f"rewards of {config.reward}: a response counts as correct if {rule}"
    table = [heading, *_describe_table(values, responses, with_verdicts=True)]
    table_for_scores = [heading, *_describe_table(values, responses, with_verdicts=not is_guess)]
    lines = []
    parts = [grade.graded.parts for grade in grades if grade.graded is not None]
    for name in dict.fromkeys(name for numbers in parts for name in numbers if name not in values):
        lines.append(f"  {name}: {format_values(list_distinct_values(numbers.get(name) for numbers in parts))}")
    lines.append(f"arguments for one response to problem {example.problem.id}:")
    has_turns = any(map(is_multi_turn, responses.rollouts))
    lines += _describe_arguments(functions, example, row, config, state, has_turns)
    probe = _InputProbe(task, responses, config, state, tokenizer)
    free_functions = [function for function in functions if not _may_call_a_service(function)]
    warnings = [line for function in free_functions for line in probe.check_form(function)]
    if config.prompt_in_solution_str and len(free_functions) == len(functions) and not task_decides_correctness(config):
        warnings += probe.check_empty_responses()
    warnings += _check_environment_variables(config)
    return RewardReport("\n".join(table + lines), warnings, "\n".join(table_for_scores + lines))


def _describe_table(
    values: Mapping[str, Sequence[float | None]], responses: GradedResponses, with_verdicts: bool
) -> Iterator[str]:
    yield f"values for {len(responses.grades):,} held-out responses before training, each with an example:"
    for name, function_values in values.items():
        yield f"  {name}"
        yield from _describe_values(function_values, responses, with_verdicts)


def _describe_values(values: Sequence[float | None], responses: GradedResponses, with_verdicts: bool) -> Iterator[str]:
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
        if with_verdicts:
            example += f": {verdict}"
        yield f"    {label:>{width}}  {len(indices):>4}x  e.g. {example}"


def _describe_arguments(
    functions: Sequence[RewardFunction],
    rollout: Rollout,
    row: RewardRow,
    config: TaskConfig,
    state: TrainerState,
    has_turns: bool,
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
    if any(_find_added_tag(function, rollout, row) for function in functions):
        yield f"response begins with the prompt's {rollout.problem.thinking_tag!r}: a parameter completion does not"
    if passed.keys() & {"completions", "prompts", "prompt"}:
        yield _describe_prompt_form(row, config.params)
    if passed.keys() & {"solution_str", "solution_strs"}:
        yield (
            "solution_str begins with the prompt, because of task.prompt_in_solution_str=true"
            if config.prompt_in_solution_str
            else "solution_str does not contain the prompt: task.prompt_in_solution_str=true adds it"
        )
    transcripts = {"solution_str", "solution_strs", *(["completions"] if isinstance(row.prompt, str) else [])}
    if has_turns and (names := sorted(passed.keys() & transcripts)):
        yield f"{names[0]} has all turns, with tool output and replies: a parameter response has only the last turn"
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


def _check_environment_variables(config: TaskConfig) -> Iterator[str]:
    """Some recipes choose their reward's variant in this way. Addresses and keys belong in the environment."""
    variables = list_read_environment_variables(TrialConfig(task=config))
    if switches := [name for name in variables if not _ADDRESS_OR_KEY.search(name)]:
        yield (
            f"the task's code reads the environment variables {join_truncated(switches, 5)}, but changing them starts "
            "no new trial. Pass values that affect rewards in task.reward_params"
        )


class _InputProbe:
    """Grades some responses again with other arguments, because many functions hide their errors."""

    def __init__(
        self,
        task: Task,
        responses: GradedResponses,
        config: TaskConfig,
        state: TrainerState,
        tokenizer: PreTrainedTokenizerBase,
    ) -> None:
        self._task, self._config, self._state, self._tokenizer = task, config, state, tokenizer
        stride = math.ceil(len(responses.rollouts) / MAX_REGRADED)
        self._rollouts = responses.rollouts[::stride]
        self._grades = responses.grades[::stride]
        rows = build_reward_rows(task, [rollout.problem for rollout in self._rollouts])
        self._rows = add_parsed_messages(rows, self._rollouts, tokenizer)

    def check_form(self, function: RewardFunction) -> Iterator[str]:
        """Warns if the function seems to expect another form of its arguments."""
        rollouts, rows = self._rollouts, self._rows
        is_constant = len({grade.values[function.name] for grade in self._grades}) == 1
        if function.reads_solution_str(rows[0]):
            if self._config.prompt_in_solution_str is None and self._raises_a_score(
                function, rollouts, add_sequence_texts(rows, rollouts, self._tokenizer)
            ):
                yield (
                    f"{function.name} gives higher scores if solution_str begins with the prompt. Set "
                    "task.prompt_in_solution_str=true if it was written for that, as in TinyZero, and otherwise false"
                )
        elif "completions" in function.keyword_parameters and is_constant:
            is_text = isinstance(rows[0].prompt, str)
            prompts = (rollout.problem.messages if is_text else rollout.problem.prompt for rollout in rollouts)
            other_rows = [replace(row, prompt=prompt) for row, prompt in zip(rows, prompts, strict=True)]
            if self._raises_a_score(function, rollouts, other_rows):
                advice = "" if is_text else ": read completion[-1]['content'] in the function"
                yield (
                    f"{function.name} gives all responses one score, but higher ones if it gets "
                    f"{'messages' if is_text else 'texts'}. Its {_describe_prompt_form(rows[0], self._config.params)}"
                    f"{advice}"
                )
        elif tag := _find_added_tag(function, rollouts[0], rows[0]):
            # Without the tag, unfinished thinking would look like an answer. That is no sign of a mistake.
            untagged = [
                replace(rollout, problem=replace(rollout.problem, thinking_tag=""))
                if text_after_thinking(with_usual_tags(rollout.problem, rollout.response)) is not None
                else rollout
                for rollout in rollouts
            ]
            if self._raises_a_score(function, untagged, rows):
                yield (
                    f"{function.name} gives higher scores without the prompt's {tag!r} at the start of response. If it "
                    "adds this tag itself, rename its parameter response to completion"
                )

    def check_empty_responses(self) -> Iterator[str]:
        """Warns if the rewards find the answer in the prompt."""
        one_per_problem = {rollout.problem.id: rollout for rollout in self._rollouts}.values()
        empty = [
            replace(rollout, response="", response_ids=(), inserted=(), episode=None) for rollout in one_per_problem
        ]
        try:
            grades = grade_with_reward_functions(self._task, empty, self._config, self._state, self._tokenizer)
        except ConfigError, ServiceError:  # the rehearsal reports rewards that fail on an empty response
            return
        correct = sum(grade.graded is not None and grade.graded.verdict is Verdict.correct for grade in grades)
        if correct:
            yield (
                f"an empty response counts as correct for {correct} of {len(empty)} problems, so the reward may read "
                "its answer in the prompt. Set task.correct_by=FILE.py:FUNCTION to a function of the response alone"
            )

    def _raises_a_score(self, function: RewardFunction, rollouts: Sequence[Rollout], rows: Sequence[RewardRow]) -> bool:
        try:
            results = call_reward_function(function, rollouts, rows, self._config, self._state)
        except ConfigError, ServiceError:  # it was not written for this form
            return False
        pairs = zip((grade.values[function.name] for grade in self._grades), results, strict=True)
        return any(new is not None and (old is None or new > old) for old, (new, _) in pairs)


def _may_call_a_service(function: RewardFunction) -> bool:
    return is_async(function.function) or bool(getattr(function.function, "threaded", False))


def _find_added_tag(function: RewardFunction, rollout: Rollout, row: RewardRow) -> str:
    """The end of the prompt that minrl puts before this function's `response`; mostly ""."""
    is_plain = function.detect_convention(row) is CallingConvention.plain
    return rollout.problem.thinking_tag if is_plain and "response" in function.keyword_parameters else ""


def _shorten(value: object, limit: int) -> str:
    """The `repr` without its middle. It keeps more of the end, where answers are."""
    text = repr(value)
    return text if len(text) <= limit else f"{text[: limit // 3]} ... {text[-2 * limit // 3 :]}"
