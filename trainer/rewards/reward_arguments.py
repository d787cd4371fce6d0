"""Finds out from its parameters how a reward function is called, and builds its arguments.

| Form | Recognised by | Called |
|---|---|---|
| TRL's | `completions`, `completion_ids` or `prompts` | once, with a list in each argument |
| verl's | `solution_str` | for each response |
| verl's batch | `solution_strs` | once, with a list in each argument |
| plain | `response` or `completion` | for each response |

A function gets the arguments that it names. With ``**kwargs``, it also gets all others that its trainer would pass.
Of a multi-turn episode, `response` has the last turn. The arguments of TRL and verl have all turns and tool results.
"""

import inspect
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property, partial
from typing import Any, Protocol, runtime_checkable

from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.notes import print_note_once
from minrl.core.rollout import Episode, PlayedTurn, Problem, Rollout
from minrl.trainer.custom_code.signatures import read_signature
from minrl.trainer.custom_code.task_protocols import EPISODE_PARAMETER

RESPONSE_ARGS = ("response", "completion", "model_output", "predict_str")  # the last two are from verl's own functions
TRL_ARGS = ("prompts", "completions", "completion_ids")
VERL_ARGS = ("data_source", "solution_str", "ground_truth", "extra_info")
VERL_BATCH_ARGS = tuple(f"{name}s" for name in VERL_ARGS)
MESSAGES_PER_TURN = 2  # verl's `num_turns` counts the model's messages and those before them
EPISODES = "episodes"
ENVIRONMENTS = "environments"
UNSUPPORTED_ARGS = ("reward_router_address", "reward_model_tokenizer")  # verl may pass these
SLIME_ADVICE = (
    "slime's form, which minrl does not call: replace `args` and `sample` by the parameters `response` and "
    "`ground_truth`, for `sample.response` and `sample.label` (docs/reference/rewards.md)"
)
OPENRLHF_ADVICE = (
    "OpenRLHF's form, whose `queries` begin with the prompt. minrl passes responses alone: rename `queries` to "
    "`solution_strs` and `labels` to `ground_truths`, and return a list of numbers (docs/reference/rewards.md)"
)


@dataclass(frozen=True, slots=True)
class RewardRow:
    """A problem as reward functions get it.

    - `columns`: the cells as the file has them
    - `prompt`: a text, or a list of messages. TRL's `completions` have the same form.
    - `answers`: the columns that may have the reference answer; if there is one, `ground_truth` is its cell
    - `source`: the name of the dataset
    - `extra_info`: verl's column of this name, also if a CSV file has it as text
    - `sequence_text`: the prompt with one response. If it is set, it is `solution_str`.
    - `message`: one response outside an episode, as the tokenizer's response template has parsed it
    """

    columns: Mapping[str, Any]
    prompt: str | list[dict[str, Any]]
    answers: Sequence[str]
    ground_truth: Any
    source: str
    extra_info: Any = None
    sequence_text: str | None = None
    message: Mapping[str, Any] | None = None


@runtime_checkable
class TaskWithRows(Protocol):
    """A task whose problems have more columns than a `Problem` holds."""

    def reward_row(self, problem: Problem) -> RewardRow: ...


def build_reward_rows(task: object, problems: Sequence[Problem]) -> list[RewardRow]:
    if isinstance(task, TaskWithRows):
        return [task.reward_row(problem) for problem in problems]
    return [
        RewardRow(
            {name: getattr(problem, name) for name in ("id", "answer", "difficulty")},
            prompt_text_or_messages(problem),
            ["answer"],
            problem.answer,
            problem.split_set,
        )
        for problem in problems
    ]


def prompt_text_or_messages(problem: Problem) -> str | list[dict[str, Any]]:
    """The messages of a problem that needs a chat, and else its text."""
    return problem.messages if problem.chat or len(problem.messages) > 1 else problem.prompt


class CallingConvention(Enum):
    trl = auto()
    verl = auto()
    verl_batch = auto()
    plain = auto()


@dataclass(frozen=True)
class RewardFunction:
    """A reward function. `given` is the setting, for messages, and `name` labels its part of the score."""

    given: str
    name: str
    function: Callable[..., Any]

    @cached_property
    def _parameters(self) -> Sequence[inspect.Parameter]:
        try:
            return list(read_signature(self.function).parameters.values())
        except ValueError:  # some built-in functions have no signature
            return []

    @cached_property
    def _partial_kwargs(self) -> Mapping[str, Any]:
        return self.function.keywords if isinstance(self.function, partial) else {}

    @cached_property
    def keyword_parameters(self) -> dict[str, inspect.Parameter]:
        """The parameters, without those that a `partial` has set."""
        kinds = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
        return {
            parameter.name: parameter
            for parameter in self._parameters
            if parameter.kind in kinds and parameter.name not in self._partial_kwargs
        }

    @cached_property
    def takes_var_kwargs(self) -> bool:
        return any(parameter.kind is parameter.VAR_KEYWORD for parameter in self._parameters)

    def detect_convention(self, row: RewardRow) -> CallingConvention:
        """Detects how the function is called. Raises `ConfigError` if it takes no response."""
        marker_args = {
            CallingConvention.trl: TRL_ARGS,
            CallingConvention.verl: ["solution_str"],
            CallingConvention.verl_batch: ["solution_strs"],
            CallingConvention.plain: RESPONSE_ARGS,
        }
        for convention, names in marker_args.items():
            if self.keyword_parameters.keys() & names:
                return convention
        if ENVIRONMENTS in self.keyword_parameters:
            return CallingConvention.trl
        if list(self.keyword_parameters)[:2] in (["args", "sample"], ["args", "samples"]):
            raise ConfigError(f"{self.given} has {SLIME_ADVICE}")
        if self.takes_var_kwargs:  # it reads the response from there, as for the trainer that the data was made for
            return CallingConvention.verl if "reward_model" in row.columns else CallingConvention.trl
        raise ConfigError(
            f"{self.given} takes no response: name a parameter response, completions (TRL) or solution_str (verl). "
            "If it creates the reward function, call it in your file and name the result"
        )

    def is_batched(self, row: RewardRow) -> bool:
        return self.detect_convention(row) in (CallingConvention.trl, CallingConvention.verl_batch)

    def reads_solution_str(self, row: RewardRow) -> bool:
        is_named = bool(self.keyword_parameters.keys() & {"solution_str", "solution_strs"})
        return is_named or self.detect_convention(row) is CallingConvention.verl

    def build_call_kwargs(
        self,
        rollouts: Sequence[Rollout],
        rows: Sequence[RewardRow],
        shared: Mapping[str, Any],
        params: Mapping[str, Any],
    ) -> list[dict[str, Any]]:
        """The arguments of each call: one for all responses, or one for each.

        `shared` are the arguments that TRL passes once. Raises `ConfigError` for a parameter without a value.
        """
        convention = self.detect_convention(rows[0])
        columns = list(dict.fromkeys(name for row in rows for name in row.columns))
        default_names = {
            CallingConvention.trl: [
                *(column for column in columns if column not in ("prompt", "completion")),
                *TRL_ARGS,
                *shared,
            ],
            CallingConvention.verl: list(VERL_ARGS),
            CallingConvention.verl_batch: list(VERL_BATCH_ARGS),
            CallingConvention.plain: [*columns, "prompt"],
        }[convention]
        available = [*columns, "prompt", *RESPONSE_ARGS, *TRL_ARGS, *VERL_ARGS, *VERL_BATCH_ARGS, *shared]
        for name in (EPISODE_PARAMETER, EPISODES) if self.is_batched(rows[0]) else (EPISODE_PARAMETER,):
            # With a default such as 0, the name means something else.
            if name in self.keyword_parameters and not isinstance(
                self.keyword_parameters[name].default, int | float | str
            ):
                available.append(name)
        if convention is CallingConvention.trl and rollouts[0].as_episode().environment is not None:
            available.append(ENVIRONMENTS)
            default_names.append(ENVIRONMENTS)
        for name, parameter in self.keyword_parameters.items():
            if name == ENVIRONMENTS and parameter.default is parameter.empty and name not in (*available, *params):
                raise ConfigError(f"{self.given} needs {name!r}: name their class with task.environment=FILE.py:CLASS")
            if name == "queries" and parameter.default is parameter.empty and name not in (*columns, *params):
                raise ConfigError(f"{self.given} has {OPENRLHF_ADVICE}")
            is_column = name in columns and name not in (*params, *VERL_ARGS, "prompt")
            if is_column and name == "answer" and len(rows[0].answers) == 1:
                _note_other_reference(self.given, rows[0])
            if is_column and parameter.default is not parameter.empty:
                print_note_once(
                    f"the column {name} of the data replaces the default {name}={parameter.default!r} of {self.given}: "
                    f"task.reward_params.{name}=VALUE sets one value instead"
                )
            if parameter.default is parameter.empty and name not in available and name not in params:
                setting = "task.params.answer=COLUMN" if name == "answer" else f"task.reward_params.{name}=VALUE"
                raise ConfigError(
                    f"{self.given} needs {name!r}{did_you_mean(name, columns)}: add this column to those of the data "
                    f"({', '.join(columns)}), or set {setting}"
                )
            if name in (EPISODE_PARAMETER, EPISODES, ENVIRONMENTS, *UNSUPPORTED_ARGS) and name not in (
                *available,
                *params,
            ):
                print_note_once(
                    f"{self.given} keeps its default {name}={parameter.default!r}, because minrl does not pass this "
                    "argument (docs/reference/rewards.md)"
                )
        names = [name for name in self.keyword_parameters if name in available]
        if self.takes_var_kwargs:
            names = [*default_names, *names]
        names = [name for name in dict.fromkeys(names) if name not in params and name not in self._partial_kwargs]
        common_kwargs = {name: shared[name] for name in names if name in shared}
        common_kwargs |= {
            name: value for name, value in params.items() if self.takes_var_kwargs or name in self.keyword_parameters
        }
        per_response_names = [name for name in names if name not in common_kwargs]
        response_kwargs = [
            {name: _build_argument(name, convention, *pair) for name in per_response_names}
            for pair in zip(rollouts, rows, strict=True)
        ]
        if self.is_batched(rows[0]):
            return [{name: [values[name] for values in response_kwargs] for name in per_response_names} | common_kwargs]
        return [values | common_kwargs for values in response_kwargs]


def _note_other_reference(given: str, row: RewardRow) -> None:
    if row.answers[0] != "answer" and str(row.columns.get("answer")) != str(row.ground_truth):
        print_note_once(
            f"the parameter answer of {given} gets the column answer. For {row.answers[0]}, name it ground_truth"
        )


def is_multi_turn(rollout: Rollout) -> bool:
    return rollout.episode is not None and len(rollout.episode.turns) > 1


def _build_argument(name: str, convention: CallingConvention, rollout: Rollout, row: RewardRow) -> Any:
    """One response's value of an argument. Cells and messages are copies, because a function may change them."""
    if name in VERL_BATCH_ARGS and (convention is CallingConvention.verl_batch or name not in row.columns):
        name = name.removesuffix("s")
    if name == "response" and convention is CallingConvention.plain:
        return rollout.problem.thinking_tag + rollout.response
    if name in RESPONSE_ARGS and (convention is CallingConvention.plain or name not in row.columns):
        return rollout.response
    if name == "solution_str" and row.sequence_text is not None:
        return row.sequence_text
    if name == "solution_str" or (name == "completions" and isinstance(row.prompt, str)):
        return rollout.transcript if is_multi_turn(rollout) else rollout.response
    if name == "completions":
        return _episode_to_messages(rollout.as_episode()) if row.message is None else [deepcopy(dict(row.message))]
    if name in (EPISODE_PARAMETER, EPISODES) and name not in row.columns:
        return rollout.as_episode()
    if name == "completion_ids":
        return list(rollout.completion_ids if is_multi_turn(rollout) else rollout.response_ids)
    if name == ENVIRONMENTS and name not in row.columns:
        return rollout.as_episode().environment
    if name in ("prompt", "prompts"):
        return _copy_prompt(row, rollout.observation)
    if name == "extra_info" and convention in (CallingConvention.verl, CallingConvention.verl_batch):
        return deepcopy(_complete_extra_info(row.extra_info or {}, convention, rollout))
    if name == "ground_truth" and (convention is not CallingConvention.trl or name not in row.columns):
        return deepcopy(_get_ground_truth(row))
    return deepcopy(row.columns.get(name, row.source if name == "data_source" else None))


def _copy_prompt(row: RewardRow, observation: str) -> str | list[dict[str, Any]]:
    """The row's prompt, followed by the episode's first observation."""
    if isinstance(row.prompt, str):
        return row.prompt + observation
    messages = deepcopy(row.prompt)
    if observation:
        is_text = isinstance(messages[-1]["content"], str)
        messages[-1]["content"] += observation if is_text else [{"type": "text", "text": observation}]
    return messages


def _complete_extra_info(info: Any, convention: CallingConvention, rollout: Rollout) -> Any:
    """Adds the keys that verl's reward managers and its tool loop add."""
    if not isinstance(info, dict):
        return info
    info = {"rollout_reward_scores": {}} | info
    if convention is CallingConvention.verl_batch:
        return info
    if rollout.episode is None:
        return {"num_turns": MESSAGES_PER_TURN} | info
    return {"tool_rewards": [], "turn_scores": [], **info, "num_turns": MESSAGES_PER_TURN * len(rollout.episode.turns)}


def _build_message(turn: PlayedTurn) -> dict[str, Any]:
    """As in TRL, a response template moves the thinking and the calls out of `content`, unless they cannot be read."""
    message = {"role": "assistant", "content": turn.text} if turn.message is None else deepcopy(dict(turn.message))
    if not turn.calls:
        return message
    functions = [{"name": call.name, "arguments": deepcopy(call.arguments)} for call in turn.calls if call.name]
    if not functions:
        return {"role": "assistant", "content": turn.text}
    return message | {"tool_calls": [{"type": "function", "function": function} for function in functions]}


def _episode_to_messages(episode: Episode) -> list[dict[str, Any]]:
    """The model's messages with the results and replies between them, as TRL's functions get them."""
    messages: list[dict[str, Any]] = []
    for turn in episode.turns:
        messages.append(_build_message(turn))
        if turn.calls:
            messages += [
                {"role": "tool", "name": call.name, "content": call.result if call.items is None else list(call.items)}
                for call in turn.calls
            ]
        elif turn.reply is not None:
            messages.append({"role": "user", "content": turn.reply})
    while messages[-1]["role"] != "assistant":  # TRL also leaves out results that the model has not read
        messages.pop()
    return messages


def _get_ground_truth(row: RewardRow) -> Any:
    if len(row.answers) > 1:
        raise ConfigError(
            f"both {' and '.join(row.answers[:2])} may hold the ground_truth: add task.params.answer=COLUMN"
        )
    if not row.answers:
        print_note_once(
            f"{row.source} has no column of answers, so ground_truth is None: task.params.answer=COLUMN names one"
        )
    return row.ground_truth
