"""Checks a sweep file's keys for custom trainers: `command` and those that need it."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from minrl.config.schema import ProgramConfig
from minrl.core.errors import ConfigError, did_you_mean
from minrl.sweeps.grid.keys import TEXT, TIME, SweepKey
from minrl.sweeps.grid.values import parse_duration
from minrl.sweeps.trainers.custom.placeholders import (
    BUILT_IN_PLACEHOLDERS,
    RESULTS,
    check_placeholder_names,
    list_placeholder_names,
)

LOG_FORMATS = ("trl", "verl", "mlflow", "tensorboard", "wandb", "jsonl", "table")
COMMAND_KEYS = {
    "command": SweepKey(
        "python train.py --seed {seed}",
        "Runs your trainer: [custom trainers](custom_trainers.md).",
        TEXT,
        "The command of one trial. See docs/reference/custom_trainers.md (`minrl init docs`).",
    ),
    "resume": SweepKey(
        "python train.py --resume {dir}", "Command that continues an interrupted trial of your trainer.", TEXT
    ),
    "metrics": SweepKey(
        "trl",
        "Logs of your trainer: `trl`, `verl`, `mlflow`, `tensorboard`, `wandb`, `jsonl` or `{jsonl: PATH}`.",
        {"title": "the kind of logs"},
    ),
    "evaluate": SweepKey(
        "lm_eval --output_path {results}",
        "Command that [evaluates the model](custom_trainers.md#evaluate-the-model) after your trainer.",
        TEXT,
    ),
    "time_limit": SweepKey("12 h", "Stops your trainer after this time, and fails its trial.", TIME),
    "silence": SweepKey("30 min", "Restarts your trainer if it prints and logs nothing for this time.", TIME),
}


def parse_program_config(content: Mapping[str, Any], folder: Path) -> ProgramConfig:
    """Parses `COMMAND_KEYS` of a sweep file in `folder`."""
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


def format_program_config(program: ProgramConfig) -> dict[str, Any]:
    """The values of `COMMAND_KEYS` that `parse_program_config` has read. Keys without a value are None."""
    kind, _, path = (program.metrics or "").partition(":")
    limits = {"time_limit": program.time_limit, "silence": program.silence}
    return {
        "command": program.command,
        "resume": program.resume,
        "metrics": {kind: path} if path else kind or None,
        "evaluate": program.evaluate,
        **{key: None if seconds is None else f"{seconds:.15g} s" for key, seconds in limits.items()},
    }


def check_command_values(program: ProgramConfig) -> None:
    """Raises `ConfigError` for settings that no command uses, or that have no value."""
    settings = program.values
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


def _parse_log_source(value: Any) -> str | None:
    """Converts ``jsonl: PATH`` to one text; None if minrl should search for logs of any kind."""
    if value is None:
        return None
    kind, path = next(iter(value.items())) if isinstance(value, dict) and len(value) == 1 else (value, "")
    if kind not in LOG_FORMATS or not isinstance(path, str):
        raise ConfigError(f"metrics must be one of {', '.join(LOG_FORMATS)}, or {{jsonl: PATH}}, not {value!r}")
    return f"{kind}:{path}"
