"""Creates the configurations of trials that a custom command trains."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core.values import Unquoted, kept_as_text, only_spelling, scalar, written
from minrl.sweeps.file.command import NumberSetting, setting, with_values
from minrl.sweeps.file.values import StopRules
from minrl.sweeps.planning.named_files import named_files
from minrl.trainer.config import ProgramConfig, TrialConfig
from minrl.trainer.config.compose import compose
from minrl.trainer.config.external_trainer import PORT, RESULTS, fields_of, filled, placeholders
from minrl.trainer.config.shell import Place, Quotes
from minrl.trainer.records.trial_ids import digest, program_code

MODEL = "external"  # placeholder for a model that minrl neither creates nor reads
OUTPUT = "output"  # {dir}: the folder within the trial's folder for the command's files
USUAL_PORT = 29500  # for {port} in commands that are only shown
UNCHANGED = "passed unchanged"  # among the values of an id; no setting can have this name

Scalar = str | int | float | bool | None


def keys_in_config(program: ProgramConfig | None, settings: Sequence[str]) -> list[str]:
    """Renames settings of a sweep file to those of a trial's configuration, such as ``program.values.lr=1e-5``."""
    return [f"program.values.{each}" if program else each for each in settings]


def configs(
    program: ProgramConfig,
    settings: Iterable[str],
    axes: Mapping[str, object],
    reserved: Iterable[str],
    seeds: Iterable[int],
    stop: StopRules | None = None,
) -> dict[int, TrialConfig]:
    """The configuration for each seed.

    settings: the command's own, such as ``lr=1e-5``. reserved: those of ``resources``.

    Raises `ConfigError` for a setting that the command does not use.
    """
    given = dict(each.partition("=")[::2] for each in (*settings, *(setting(*item) for item in axes.items())))
    values = with_values(program, given)
    common = compose([f"model.path={MODEL}", *reserved])
    rules = stop or StopRules()
    trainer = replace(common.trainer, steps=0, stop_at=dict(rules.at_least), stop_below=dict(rules.below))
    common = replace(common, program=values, trainer=trainer)
    return {seed: replace(common, seed=seed) for seed in seeds}


def command_of(config: TrialConfig, variant: str, path: Path, resumes: bool = False, port: int = USUAL_PORT) -> str:
    """What the shell runs to train the trial in the folder `path`. Raises `ConfigError` like `filled`."""
    return text_of(config.program.resume if resumes else config.program.command, config, variant, path, port)


def text_of(command: str | None, config: TrialConfig, variant: str, path: Path, port: int = USUAL_PORT) -> str:
    """The same for any of its commands."""
    unless_given = {PORT: str(port), RESULTS: str(path / RESULTS)}
    names = {"seed": str(config.seed), "dir": str(path / OUTPUT), "variant": variant}
    return filled(command or "", {**unless_given, **config.program.values, **names})


def training_values(program: ProgramConfig) -> dict[str, str]:
    """The values without those that only `evaluate` uses."""
    used = {*fields_of(program.command or ""), *fields_of(program.resume or "")}
    unused = set(fields_of(program.evaluate or "")) - used
    return {name: value for name, value in program.values.items() if name not in unused}


def evaluation_id(config: TrialConfig, variant: str) -> str | None:
    """A hash of `evaluate` with its values and the files that it names; None without this command."""
    program = config.program
    if program.evaluate is None:
        return None
    alone = replace(config, program=replace(program, command=program.evaluate))
    values = {name: program.values.get(name) for name in fields_of(program.evaluate)}
    return digest([program_code(alone.program), values, named_files(alone, variant)])


def axis(values: Sequence[Scalar]) -> list[tuple[Scalar, Scalar]]:
    """Each value of an axis for the command, and in the names and records of trials.

    Numbers that differ only in their spelling count as text here, so that they are different trials.
    """
    texts = {value for value in values if isinstance(value, str)}
    alike = Counter(map(written, texts))
    confused = {text for text in texts if alike[written(text)] > 1 and written(text) != text}
    found: list[tuple[Scalar, Scalar]] = []
    for value in values:
        if not isinstance(value, str):
            found.append((value, value))
        elif isinstance(value, Unquoted) and value not in confused and only_spelling(value):
            found.append((value, scalar(value)))
        else:
            name = kept_as_text(str(value))
            while name in {kept_as_text(other) for other in texts - {value}} and (name == value or value[0] == "'"):
                name = f"'{name}'"
            found.append((str(value), name))
    return found


def identified(config: TrialConfig, settings: Iterable[str]) -> TrialConfig:
    """The configuration from which the trial's id is computed.

    It is the same for all spellings of a number. If releases up to 0.2.0 passed a value wrongly, it has a mark, so that
    their trials are not taken for done.
    """
    program = config.program
    values = training_values(program)
    for name, last in {each.partition("=")[0]: each for each in settings}.items():
        if isinstance(last, NumberSetting) and name in values:
            values[name] = written(values[name])
    known = {"port": "0", **values, "seed": str(config.seed), "variant": "a", "dir": "/"}
    if not all(_arrived(each.place, known[each.name]) for each in placeholders(program.command or "")):
        values[UNCHANGED] = ""
    return replace(config, program=replace(program, values=values))


def with_inputs(config: TrialConfig, variant: str, files: Mapping[str, str]) -> TrialConfig:
    """Adds to an `identified` configuration what else decides the result: the label if it is used, files, and rules."""
    rules = {"stop at": config.trainer.stop_at, "stop below": config.trainer.stop_below}
    more = {f"file {name}": file_hash for name, file_hash in files.items()}
    more |= {f"{kind} {key}": repr(bound) for kind, bounds in rules.items() for key, bound in bounds.items()}
    if "variant" in fields_of(config.program.command or ""):
        more["its label"] = variant
    return replace(config, program=replace(config.program, values={**config.program.values, **more}))


def _arrived(place: Place, value: str) -> bool:
    """Whether the trainer got the value if it was quoted with `shlex.quote`, whatever was around its place."""
    inner, quoted = place.inner, shlex.quote(value)
    if any(each is not None and each.after_name for each in (place, inner)) and re.match(r"\w", quoted):
        return False
    if quoted == value or place.parser is not None or place.quotes is Quotes.comment:
        return True
    if place.quotes is Quotes.single:  # the two pairs of quotes cancel each other
        return not re.search(r"""[\s'"\\$`;&|<>()]""", value) and (inner is None or value != "")
    if inner is not None:
        return place.quotes is Quotes.double and inner.quotes is Quotes.none and not re.search(r"""['"\\$`]""", value)
    return place.quotes is Quotes.none and not place.escaped
