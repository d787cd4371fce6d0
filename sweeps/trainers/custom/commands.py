"""Fills the placeholders of a trial's commands."""

from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.records.directory import EVALUATING_DIR, OUTPUT_DIR
from minrl.sweeps.trainers.custom.command_files import command_fingerprint, hash_command_files
from minrl.sweeps.trainers.custom.placeholders import (
    PORT,
    RESULTS,
    fill_placeholders,
    list_placeholder_names,
)

DEFAULT_PORT = 29500  # for {port} in commands that are only shown
NEW_RESULTS_DIR = f"{EVALUATING_DIR}/{RESULTS}"  # {results}, until the command has succeeded


def format_training_command(config: TrialConfig, variant: str, path: Path) -> str:
    """What the shell runs to train the trial in the folder `path`. Raises `ConfigError` like `fill_placeholders`."""
    return format_shell_command(config.program.command, config, variant, path)


def format_shell_command(
    command: str | None, config: TrialConfig, variant: str, path: Path, port: int = DEFAULT_PORT
) -> str:
    """Fills the placeholders of one of the trial's commands. `path` is the trial's folder."""
    defaults = {PORT: str(port), RESULTS: str(path / NEW_RESULTS_DIR)}
    trial_values = {"seed": str(config.seed), "dir": str(path / OUTPUT_DIR), "variant": variant}
    return fill_placeholders(command or "", {**defaults, **config.program.values, **trial_values})


def describe_evaluate_command(config: TrialConfig, variant: str) -> list[object]:
    """All that decides what `evaluate` measures: its text, its values, and hashes of the files that it names."""
    program = config.program
    evaluate_config = replace(config, program=replace(program, command=program.evaluate))
    values = {name: program.values.get(name) for name in list_placeholder_names(program.evaluate or "")}
    return [command_fingerprint(evaluate_config.program), values, hash_command_files(evaluate_config, variant)]
