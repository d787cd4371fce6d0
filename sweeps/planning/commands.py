"""Creates the configurations of trials that a custom command trains."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core.values import UnquotedScalar, format_scalar, is_lossless_to_format, parse_scalar, quote_if_reformatted
from minrl.sweeps.file.command import NumberSetting, bind_command_values, format_command_setting
from minrl.sweeps.file.values import StopRules
from minrl.sweeps.planning.command_files import hash_command_files
from minrl.trainer.config import ProgramConfig, TrialConfig
from minrl.trainer.config.compose import compose
from minrl.trainer.config.external_trainer import (
    PORT,
    RESULTS,
    fill_placeholders,
    list_command_placeholders,
    list_placeholder_names,
)
from minrl.trainer.config.shell import PlaceholderSlot, QuoteContext
from minrl.trainer.records.trial_ids import command_fingerprint, hash_json

PLACEHOLDER_MODEL = "external"  # placeholder for a model that minrl neither creates nor reads
OUTPUT_DIR = "output"  # {dir}: the folder within the trial's folder for the command's files
DEFAULT_PORT = 29500  # for {port} in commands that are only shown
QUOTING_MARKER = "passed unchanged"  # among the values of an id; no setting can have this name

Scalar = str | int | float | bool | None


def prefix_program_settings(program: ProgramConfig | None, settings: Sequence[str]) -> list[str]:
    """Renames settings of a sweep file to those of a trial's configuration, such as ``program.values.lr=1e-5``."""
    return [f"program.values.{override}" if program else override for override in settings]


def build_configs_by_seed(
    program: ProgramConfig,
    settings: Iterable[str],
    axes: Mapping[str, object],
    resource_settings: Iterable[str],
    seeds: Iterable[int],
    stop: StopRules | None = None,
) -> dict[int, TrialConfig]:
    """Builds the configuration for each seed. Raises `ConfigError` for a setting that the command does not use.

    Args:
        settings: The command's settings, such as ``lr=1e-5``.
        resource_settings: Overrides of ``resources``.
    """
    axis_settings = [format_command_setting(key, axis_value) for key, axis_value in axes.items()]
    values = {}
    for override in (*settings, *axis_settings):
        name, _, value = override.partition("=")
        values[name] = value
    bound_program = bind_command_values(program, values)
    common = compose([f"model.path={PLACEHOLDER_MODEL}", *resource_settings])
    rules = stop or StopRules()
    trainer = replace(common.trainer, steps=0, stop_at=dict(rules.at_least), stop_below=dict(rules.below))
    common = replace(common, program=bound_program, trainer=trainer)
    return {seed: replace(common, seed=seed) for seed in seeds}


def format_training_command(
    config: TrialConfig, variant: str, path: Path, resumes: bool = False, port: int = DEFAULT_PORT
) -> str:
    """What the shell runs to train the trial in the folder `path`. Raises `ConfigError` like `fill_placeholders`."""
    return format_shell_command(
        config.program.resume if resumes else config.program.command, config, variant, path, port
    )


def format_shell_command(
    command: str | None, config: TrialConfig, variant: str, path: Path, port: int = DEFAULT_PORT
) -> str:
    """Fills the placeholders of one of the trial's commands. `path` is the trial's folder."""
    defaults = {PORT: str(port), RESULTS: str(path / RESULTS)}
    trial_values = {"seed": str(config.seed), "dir": str(path / OUTPUT_DIR), "variant": variant}
    return fill_placeholders(command or "", {**defaults, **config.program.values, **trial_values})


def select_training_values(program: ProgramConfig) -> dict[str, str]:
    """The values without those that only `evaluate` uses."""
    used = {*list_placeholder_names(program.command or ""), *list_placeholder_names(program.resume or "")}
    unused = set(list_placeholder_names(program.evaluate or "")) - used
    return {name: value for name, value in program.values.items() if name not in unused}


def hash_evaluate_command(config: TrialConfig, variant: str) -> str | None:
    """A hash of `evaluate` with its values and the files that it names; None without this command."""
    program = config.program
    if program.evaluate is None:
        return None
    evaluate_config = replace(config, program=replace(program, command=program.evaluate))
    values = {name: program.values.get(name) for name in list_placeholder_names(program.evaluate)}
    return hash_json(
        [command_fingerprint(evaluate_config.program), values, hash_command_files(evaluate_config, variant)]
    )


def label_axis_values(values: Sequence[Scalar]) -> list[tuple[Scalar, Scalar]]:
    """Returns a pair for each value of an axis: what the command gets, and its label in names and records.

    Numbers that differ only in their spelling count as text here, so that they are different trials.
    """
    texts = {value for value in values if isinstance(value, str)}
    spelling_counts = Counter(map(format_scalar, texts))
    ambiguous = {text for text in texts if spelling_counts[format_scalar(text)] > 1 and format_scalar(text) != text}
    pairs: list[tuple[Scalar, Scalar]] = []
    for value in values:
        if not isinstance(value, str):
            pairs.append((value, value))
        elif isinstance(value, UnquotedScalar) and value not in ambiguous and is_lossless_to_format(value):
            pairs.append((value, parse_scalar(value)))
        else:
            name = quote_if_reformatted(str(value))
            while name in {quote_if_reformatted(other) for other in texts - {value}} and (
                name == value or value[0] == "'"
            ):
                name = f"'{name}'"
            pairs.append((str(value), name))
    return pairs


def normalize_config_for_id(config: TrialConfig, settings: Iterable[str]) -> TrialConfig:
    """The configuration from which the trial's id is computed.

    It is the same for all spellings of a number. If releases up to 0.2.0 passed a value wrongly, it has a mark, so that
    their trials are not taken for done.
    """
    program = config.program
    values = select_training_values(program)
    for name, last_override in {override.partition("=")[0]: override for override in settings}.items():
        if isinstance(last_override, NumberSetting) and name in values:
            values[name] = format_scalar(values[name])
    field_values = {"port": "0", **values, "seed": str(config.seed), "variant": "a", "dir": "/"}
    if not all(
        _survives_legacy_quoting(field.place, field_values[field.name])
        for field in list_command_placeholders(program.command or "")
    ):
        values[QUOTING_MARKER] = ""
    return replace(config, program=replace(program, values=values))


def add_inputs_for_id(config: TrialConfig, variant: str, files: Mapping[str, str]) -> TrialConfig:
    """Adds the other inputs of the trial's id: the variant's label if it is used, file hashes, and stop rules."""
    rules = {"stop at": config.trainer.stop_at, "stop below": config.trainer.stop_below}
    extra_values = {f"file {name}": file_hash for name, file_hash in files.items()}
    extra_values |= {f"{kind} {key}": repr(bound) for kind, bounds in rules.items() for key, bound in bounds.items()}
    if "variant" in list_placeholder_names(config.program.command or ""):
        extra_values["its label"] = variant
    return replace(config, program=replace(config.program, values={**config.program.values, **extra_values}))


def _survives_legacy_quoting(context: PlaceholderSlot, value: str) -> bool:
    """Whether the value reached the trainer intact in releases that always quoted it with `shlex.quote`."""
    inner, quoted = context.inner, shlex.quote(value)
    if any(level is not None and level.after_name for level in (context, inner)) and re.match(r"\w", quoted):
        return False
    if quoted == value or context.parser is not None or context.quotes is QuoteContext.comment:
        return True
    if context.quotes is QuoteContext.single:  # the two pairs of quotes cancel each other
        return not re.search(r"""[\s'"\\$`;&|<>()]""", value) and (inner is None or value != "")
    if inner is not None:
        return (
            context.quotes is QuoteContext.double
            and inner.quotes is QuoteContext.none
            and not re.search(r"""['"\\$`]""", value)
        )
    return context.quotes is QuoteContext.none and not context.escaped
