"""Checks a sweep file's keys for custom trainers: `command` and those that need it."""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.config.external_trainer import (
    BUILT_IN_PLACEHOLDERS,
    RESULTS,
    ProgramConfig,
    check_placeholder_names,
    encode_argument_list,
    list_placeholder_names,
)
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import UnquotedScalar, format_scalar, is_lossless_to_format, parse_scalar
from minrl.sweeps.grid.values import parse_duration

LOG_FORMATS = ("trl", "verl", "mlflow", "tensorboard", "wandb", "jsonl", "table")
CUSTOM_TRAINER_KEYS = ("resume", "evaluate", "metrics", "time_limit", "silence")
BUILT_IN_TRAINER_KEYS = ("scale",)  # keys that only apply to minrl's trainer
EXAMPLE = "e.g. variants: {grpo: {loss_type: grpo}}"


def parse_program_config(content: Mapping[str, Any], folder: Path) -> ProgramConfig | None:
    """Parses the custom trainer's keys of a sweep file in `folder`. Returns None if minrl's trainer runs."""
    if "command" not in content:
        for key in CUSTOM_TRAINER_KEYS:
            if key in content:
                raise ConfigError(f"{key} needs the key command, which names your trainer")
        return None
    for key in BUILT_IN_TRAINER_KEYS:
        if key in content:
            raise ConfigError(f"{key} is for minrl's trainer: leave it out, as command names another")
    for key in ("command", "resume", "evaluate"):
        if re.search(r"\$\{(?!\{)", content.get(key, "")):
            raise ConfigError(f"{key}: write $NAME or ${{{{NAME}}}} instead of ${{NAME}}, as braces hold settings")
        list_placeholder_names(content.get(key, ""))
    if "seed" not in list_placeholder_names(content["command"]):
        raise ConfigError("command must use {seed}, e.g. --seed {seed}: otherwise all trials of a variant are the same")
    if "evaluate" in content and RESULTS not in list_placeholder_names(content["evaluate"]):
        raise ConfigError("evaluate must use {results}, the folder for its results, e.g. --output_path {results}")
    return ProgramConfig(
        command=content["command"].strip(),
        resume=content.get("resume"),
        metrics=_parse_log_source(content.get("metrics")),
        folder=str(folder.resolve()),
        evaluate=content.get("evaluate"),
        grace=parse_duration(content.get("grace"), "grace"),
        time_limit=parse_duration(content.get("time_limit"), "time_limit"),
        silence=parse_duration(content.get("silence"), "silence"),
        hides_gpus=isinstance(content.get("resources"), dict) and content["resources"].get("gpus") == 0,
    )


def parse_command_settings(content: Mapping[str, Any]) -> dict[str, Any]:
    """Parses `variants`, `overrides`, `axes` and `search` of a sweep file that was read as text (`read_yaml`).

    The variants' settings become overrides: ``[loss_type=grpo]``. All values keep their spelling.
    """
    variants = content["variants"]
    if isinstance(variants, dict):
        variants = {label: _parse_settings(settings, f"variants.{label}") for label, settings in variants.items()}
    axes = {key: _encode_axes(_null_to_none(content.get(key)), key) for key in ("axes", "search")}
    return {"variants": variants, "overrides": _parse_settings(content.get("overrides"), "overrides"), **axes}


def _encode_axes(content: Any, key_path: str) -> Any:
    """Encodes the values of all axes, also of a variant's own. The schema checks the rest."""
    if isinstance(content, dict):
        return {key: _encode_axes(entry, f"{key_path}.{key}") for key, entry in content.items()}
    return [_encode_argument(value, key_path) for value in content] if isinstance(content, list) else content


class NumberSetting(str):
    """A setting such as ``lr=1e-6`` whose value is a number, a boolean or null. Its spelling makes no other trial."""


def format_command_setting(name: str, value: object) -> str:
    """Returns ``name=value``, and keeps the value's spelling."""
    is_number = not isinstance(value, str) or (isinstance(value, UnquotedScalar) and is_lossless_to_format(value))
    setting = f"{name}={value if isinstance(value, str) else format_scalar(value)}"
    return NumberSetting(setting) if is_number else setting


def bind_command_values(program: ProgramConfig, settings: Mapping[str, str]) -> ProgramConfig:
    """The command of one variant. Raises `ConfigError` for settings that it does not use, or that have no value."""
    used_fields = {
        name
        for command in (program.command, program.resume, program.evaluate)
        if command
        for name in list_placeholder_names(command)
    }
    for name in settings:
        if name in BUILT_IN_PLACEHOLDERS or (name == RESULTS and program.evaluate):
            raise ConfigError(f"{name} is set by minrl: choose another name")
        if name not in used_fields:
            raise ConfigError(
                f"the command does not use {name}{did_you_mean(name, sorted(used_fields))}: add {{{name}}} to it"
            )
    for command in (program.command, program.resume):
        check_placeholder_names(command or "", settings)
    check_placeholder_names(program.evaluate or "", [*settings, RESULTS])
    return replace(program, values=dict(settings))


def _null_to_none(value: Any) -> Any:
    return None if isinstance(value, UnquotedScalar) and parse_scalar(value) is None else value


def _parse_settings(settings: Any, key_path: str) -> list[Any]:
    if _null_to_none(settings) is None:
        return []
    if isinstance(settings, list):  # a number in it is no setting
        return [parse_scalar(entry) if isinstance(entry, UnquotedScalar) else entry for entry in settings]
    if not isinstance(settings, dict):
        raise ConfigError(f"{key_path} must map the command's settings to values, {EXAMPLE}, not {settings!r}")
    return [
        format_command_setting(name, _encode_argument(value, f"{key_path}.{name}")) for name, value in settings.items()
    ]


def _encode_argument(value: Any, key_path: str) -> Any:
    """Encodes a value for the command: a list as several arguments, and a mapping as one JSON argument."""
    if isinstance(value, dict):
        return json.dumps(_parse_nested_scalars(value), ensure_ascii=False, default=str)
    if not isinstance(value, list):
        return value
    if any(isinstance(element, list) for element in value):
        raise ConfigError(f"{key_path} has a list inside a list: write the inner one in quotes")
    return encode_argument_list(str(_encode_argument(element, key_path)) for element in value)


def _parse_nested_scalars(node: Any) -> Any:
    if isinstance(node, dict):
        return {str(key): _parse_nested_scalars(value) for key, value in node.items()}
    if isinstance(node, list):
        return list(map(_parse_nested_scalars, node))
    return parse_scalar(node) if isinstance(node, UnquotedScalar) else node


def _parse_log_source(value: Any) -> str | None:
    """Converts ``jsonl: PATH`` to one text; None if minrl should search for logs of any kind."""
    if value is None:
        return None
    kind, path = next(iter(value.items())) if isinstance(value, dict) and len(value) == 1 else (value, "")
    if kind not in LOG_FORMATS or not isinstance(path, str):
        raise ConfigError(f"metrics must be one of {', '.join(LOG_FORMATS)}, or {{jsonl: PATH}}, not {value!r}")
    return f"{kind}:{path}"
