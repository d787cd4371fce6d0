"""Reads the defaults of the parameters that settings give to functions and tasks."""

import ast
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from minrl.config import TrialConfig
from minrl.config.schema import custom_function_names
from minrl.core.errors import ConfigError
from minrl.core.package import own_module
from minrl.trainer.custom_code.loading import list_reward_and_tool_names, resolve_module_and_file
from minrl.trainer.custom_code.signatures import read_signature
from minrl.trainer.custom_code.source_hashes import parse_python_file
from minrl.trainer.custom_code.task_loading import import_task_class

_PARAMETERS_BY_SETTING = {"task.tools": "task.tool_params", "task.correct_by": "task.reward_params"}


def read_parameter_defaults(config: TrialConfig) -> dict[str, Any]:
    """By setting, such as ``algorithm.step_params.alpha``. Imports only the task.

    A default counts if it is a literal, and if all functions that take the parameter have the same.
    """
    found: dict[str, list[Any]] = {}
    for setting, name in (*custom_function_names(config).items(), *list_reward_and_tool_names(config.task)):
        section = _PARAMETERS_BY_SETTING.get(setting, f"{setting}_params")
        for parameter, default in _iter_literal_defaults(name):
            found.setdefault(f"{section}.{parameter}", []).append(default)
    with suppress(TypeError, ValueError):  # it has no signature, and the check of the task reports why
        for parameter, declared in read_signature(import_task_class(config.task.name)).parameters.items():
            found[f"task.params.{parameter}"] = [declared.default]
    return {
        key: first
        for key, (first, *others) in found.items()
        if isinstance(first, str | int | float | list | None) and all(other == first for other in others)
    }


def may_take_parameter(config: TrialConfig, key: str) -> bool:
    """False if the setting is a parameter, such as ``algorithm.step_params.alpha``, that none of the trial's code has.

    Imports only the task.
    """
    section, _, name = key.partition("params")
    parameter = name.removeprefix(".").partition(".")[0]
    try:
        if section == "task.":
            declared = read_signature(import_task_class(config.task.name)).parameters
            takes_any = any(each.kind is each.VAR_KEYWORD for each in declared.values())
            return not parameter or parameter in declared or takes_any
        if section not in ("algorithm.step_", "algorithm.advantage_", "algorithm.loss_"):
            return True
        function = custom_function_names(config).get(section.removesuffix("_"))
        if function is None or not parameter:
            return function is not None
        definition = _find_definition(function)
    except ConfigError, TypeError, ValueError:  # the checks of the trial report what is wrong with its code
        return True
    if definition is None or definition.decorator_list or definition.args.kwarg:
        return True
    return parameter in {argument.arg for argument in (*definition.args.args, *definition.args.kwonlyargs)}


def _find_definition(name: str) -> ast.FunctionDef | ast.AsyncFunctionDef | None:
    """The function ``module:name``, if that module defines it itself."""
    module, _, function = name.partition(":")
    _, file = resolve_module_and_file(f"{own_module(module) or module}:{function}")
    definitions = [
        node
        for node in parse_python_file(file).body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name == function
    ]
    return definitions[-1] if definitions else None


def _iter_literal_defaults(name: str) -> Iterator[tuple[str, Any]]:
    """The parameters of the function ``module:name``. One without a literal default has `...`."""
    if (definition := _find_definition(name)) is None:
        return
    arguments = definition.args
    positional = [None] * (len(arguments.args) - len(arguments.defaults)) + arguments.defaults
    pairs = [
        *zip(arguments.args, positional, strict=False),
        *zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True),
    ]
    for argument, default in pairs:
        try:
            yield argument.arg, ... if default is None else ast.literal_eval(default)
        except ValueError:
            yield argument.arg, ...
