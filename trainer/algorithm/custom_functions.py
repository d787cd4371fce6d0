"""Loads the functions that settings such as `algorithm.loss` name, with their parameters."""

import copy
import dis
import inspect
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from minrl.config import AlgorithmConfig
from minrl.config.preset_files import list_presets
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.rollout import Group
from minrl.trainer.algorithm import COMPARES_RESPONSES_ATTR, NEEDS_GREEDY_ATTR, AdvantageInputs
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.custom_code.signatures import read_signature

log = logging.getLogger(__name__)

# A loss with a parameter of one of these names gets the setting's value, so that variants share it.
CLIP_SETTINGS = ("clip_ratio_low", "clip_ratio_high", "clip_ratio_c")
_INPUT_DESCRIPTIONS = {
    "algorithm.step": "the step",
    "algorithm.advantage": "a group",
    "algorithm.loss": "a batch of responses",
    "optim.optimizer": "the named parameters",
}


@dataclass(frozen=True)
class CustomFunction:
    """A custom function, and the arguments that it gets after its inputs. `given` is the setting, for messages."""

    given: str
    function: Callable[..., Any]
    arguments: Mapping[str, Any]

    def __call__(self, inputs: Any) -> Any:
        return self.function(inputs, **copy.deepcopy(self.arguments))  # a changed list must not reach the next call

    @property
    def location(self) -> str:
        """The setting with the line of the function's definition, if it has one."""
        code = getattr(inspect.unwrap(self.function), "__code__", None)
        return (
            self.given if code is None else f"{self.given} ({Path(code.co_filename).name} line {code.co_firstlineno})"
        )

    def ignores_argument(self, name: str) -> bool:
        """Whether the function does not get this argument, or certainly never reads it."""
        if name not in self.arguments:
            return True
        code = getattr(self.function, "__code__", None)
        if code is None or {"locals", "vars", "eval"} & set(code.co_names):
            return False
        signature = inspect.getargs(code)
        variable = name if name in signature.args else signature.varkw
        for instruction in dis.get_instructions(code):
            operands = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
            if "LOAD_FAST" in instruction.opname and variable in operands:
                return False
        return variable not in code.co_cellvars

    @property
    def compares_responses(self) -> bool:
        return bool(getattr(self.function, COMPARES_RESPONSES_ATTR, False))

    @property
    def needs_greedy(self) -> bool:
        return bool(getattr(self.function, NEEDS_GREEDY_ATTR, False))


def load_step_function(algorithm: AlgorithmConfig) -> CustomFunction:
    """The custom step function. Raises `ConfigError` like `load_advantage_function`."""
    assert algorithm.step is not None
    return load_custom_function("algorithm.step", algorithm.step, algorithm.step_params, {})


def load_advantage_function(algorithm: AlgorithmConfig) -> CustomFunction:
    """The custom advantage function. Raises `ConfigError` if it does not exist, or if its parameters do not fit."""
    assert algorithm.advantage is not None
    return load_custom_function("algorithm.advantage", algorithm.advantage, algorithm.advantage_params, {})


def load_loss_function(algorithm: AlgorithmConfig) -> CustomFunction:
    """The custom loss function.

    Raises `ConfigError` like `load_advantage_function`, and for clip settings without effect.
    """
    assert algorithm.loss is not None
    clips = {name: getattr(algorithm, name) for name in CLIP_SETTINGS}
    function = load_custom_function("algorithm.loss", algorithm.loss, algorithm.loss_params, clips)
    for name, value in clips.items():
        default = getattr(AlgorithmConfig, name)
        if name not in function.arguments and value not in (None, default):
            raise ConfigError(
                f"algorithm.{name}={value} has no effect, because {function.given} has no parameter {name}: "
                f"add it to the function, or set algorithm.{name}={'null' if default is None else default}"
            )
    return function


def compute_custom_advantages(
    groups: Sequence[Group],
    rewards: Sequence[Sequence[float]],
    greedy: Sequence[float | None],
    algorithm: AlgorithmConfig,
) -> tuple[list[list[float]], list[Mapping[str, float]]]:
    """The advantages of each group's responses, and what the function logs for each group.

    `greedy` is the reward of each group's greedy response, or None. Raises `ConfigError` if the function returns
    anything but one finite number per response.
    """
    function = load_advantage_function(algorithm)
    advantages: list[list[float]] = []
    metrics: list[Mapping[str, float]] = []
    for group, group_rewards, greedy_reward in zip(groups, rewards, greedy, strict=True):
        returned = function(AdvantageInputs(tuple(group_rewards), group, greedy_reward))
        values, logged = returned if _has_metrics(returned) else (returned, {})
        advantages.append(_validate_advantages(values, len(group_rewards), function.given))
        metrics.append({name: float(value) for name, value in logged.items()})
    return advantages, metrics


def _has_metrics(returned: Any) -> bool:
    return isinstance(returned, tuple) and len(returned) == 2 and isinstance(returned[1], Mapping)


def _validate_advantages(values: Any, n: int, label: str) -> list[float]:
    try:
        numbers = [float(value) for value in values]
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{label} must return a list of numbers, one for each response, not {values!r}") from error
    if len(numbers) != n:
        raise ConfigError(f"{label} returned {len(numbers)} advantages for a group of {n} responses")
    if not all(map(math.isfinite, numbers)):
        raise ConfigError(f"{label} returned {next(x for x in numbers if not math.isfinite(x))} as an advantage")
    return numbers


def load_custom_function(
    setting: str, name: str, params: Mapping[str, Any], settings: Mapping[str, Any]
) -> CustomFunction:
    """Loads a function. Parameters with a name in `settings` get that value, unless `params` has one for them."""
    preset = f" (algorithm={name} is a preset)" if ":" not in name and name in list_presets("algorithm") else ""
    expected = f"function: write module:function, e.g. my_idea:{setting.rpartition('.')[2]}{preset}"
    return bind_function_params(setting, name, import_custom_object(setting, name, expected), params, settings)


def bind_function_params(
    setting: str, name: str, function: Any, params: Mapping[str, Any], settings: Mapping[str, Any]
) -> CustomFunction:
    """Checks a loaded function's signature, and binds `params` and the matching `settings` to it."""
    label = f"{setting}={name}"
    if not callable(function) or inspect.isclass(function):
        raise ConfigError(f"{label} is not a function")
    parameters = list(read_signature(function).parameters.values())
    if not parameters or parameters[0].kind not in (parameters[0].POSITIONAL_ONLY, parameters[0].POSITIONAL_OR_KEYWORD):
        raise ConfigError(f"{label} takes no inputs: its first parameter must be {_INPUT_DESCRIPTIONS[setting]}")
    by_name = {
        parameter.name: parameter
        for parameter in parameters[1:]
        if parameter.kind not in (parameter.VAR_KEYWORD, parameter.VAR_POSITIONAL)
    }
    takes_kwargs = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters)
    for key in params:
        if key not in by_name and not takes_kwargs:
            raise ConfigError(f"unknown key '{setting}_params.{key}' for {name}{did_you_mean(key, list(by_name))}")
    arguments = {key: value for key, value in settings.items() if key in by_name} | dict(params)
    for key, parameter in by_name.items():
        if parameter.default is parameter.empty and key not in arguments:
            raise ConfigError(f"{label} needs {setting}_params.{key}: add {setting}_params.{key}=<value>")
    return CustomFunction(label, function, arguments)


@cache  # a sweep checks each of its trials
def warn_once(line: str) -> None:
    log.warning("warning: %s", line)
