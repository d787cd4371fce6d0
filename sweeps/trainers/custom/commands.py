"""Creates the configurations of trials that a custom command trains."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.config import ProgramConfig, TrialConfig
from minrl.config.compose import compose
from minrl.config.external_trainer import (
    PORT,
    RESULTS,
    fill_placeholders,
    list_placeholder_names,
)
from minrl.core.file_hashes import hash_files, hash_json
from minrl.core.values import UnquotedScalar, format_scalar, is_lossless_to_format, parse_scalar, quote_if_reformatted
from minrl.sweeps.grid.values import StopRules
from minrl.sweeps.trainers.custom.command_files import describe_label, find_named_files, hash_command_files
from minrl.sweeps.trainers.custom.file_keys import NumberSetting, bind_command_values, format_command_setting
from minrl.trainer.recording.content_hashes import command_fingerprint
from minrl.trainer.recording.recipes import Recipe, SettingRules

PLACEHOLDER_MODEL = "external"  # placeholder for a model that minrl neither creates nor reads
OUTPUT_DIR = "output"  # {dir}: the folder within the trial's folder for the command's files
DEFAULT_PORT = 29500  # for {port} in commands that are only shown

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


def format_training_command(config: TrialConfig, variant: str, path: Path) -> str:
    """What the shell runs to train the trial in the folder `path`. Raises `ConfigError` like `fill_placeholders`."""
    return format_shell_command(config.program.command, config, variant, path)


def format_shell_command(
    command: str | None, config: TrialConfig, variant: str, path: Path, port: int = DEFAULT_PORT
) -> str:
    """Fills the placeholders of one of the trial's commands. `path` is the trial's folder."""
    defaults = {PORT: str(port), RESULTS: str(path / RESULTS)}
    trial_values = {"seed": str(config.seed), "dir": str(path / OUTPUT_DIR), "variant": variant}
    return fill_placeholders(command or "", {**defaults, **config.program.values, **trial_values})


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


def build_command_recipe(config: TrialConfig, variant: str, settings: Iterable[str]) -> Recipe:
    """The recipe of a custom trainer's trial that starts now. settings: those that `config` was built from."""
    last_settings = {setting.partition("=")[0]: setting for setting in settings}
    numbers = (
        f"program.values.{name}" for name, setting in last_settings.items() if isinstance(setting, NumberSetting)
    )
    inputs = hash_files(find_named_files(config, variant)) | describe_label(config, variant)
    return Recipe(config, inputs, SettingRules(numbers=frozenset(numbers)))
