"""Writes a sweep that is given as a dict to a sweep file."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from minrl.api.arguments import PathLike
from minrl.api.settings import as_overrides, find_custom_code_dirs, to_yaml_types
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path, write_atomically
from minrl.core.outputs import has_edits, write_output
from minrl.sweeps.file.spec import LABEL_PATTERN
from minrl.sweeps.file.writing import SweepDumper
from minrl.sweeps.trainers.registry import choose_trainer

GENERATED_SWEEP_SUFFIX = "_from_python.yaml"  # ends the name of the sweep file that is written for a dict


@contextmanager
def as_sweep_file(spec: PathLike | Mapping[str, Any]) -> Iterator[tuple[str, list[Path]]]:
    """The sweep file, and the folders of modules that a dict names. A mistake in a dict leaves the file as it was."""
    if not isinstance(spec, Mapping):
        if not isinstance(spec, str | os.PathLike):
            raise ConfigError(
                f"a {type(spec).__name__} is no sweep: give a file, the name of a built-in one, or a dict"
            )
        yield os.fspath(spec), []
        return
    content = to_yaml_types(spec, "the sweep")
    name = str(content.get("name"))
    file = parse_user_path(f"{name[:80] if LABEL_PATTERN.fullmatch(name) else 'sweep'}{GENERATED_SWEEP_SUFFIX}", "name")
    text = yaml.dump(
        _convert_settings_to_lists(content), Dumper=SweepDumper, sort_keys=False, allow_unicode=True, width=10_000
    )
    path = find_custom_code_dirs(text.splitlines())
    previous_content = file.read_bytes() if file.is_file() else None
    restore = write_atomically if has_edits(file) else write_output  # an edited file must not count as minrl's
    write_output(file, text)
    try:
        yield str(file), path
    except ConfigError as error:
        if previous_content is None:
            file.unlink()
        else:
            restore(file, previous_content)
        error.args = (str(error).removeprefix(f"{file}: "),)
        raise


def _convert_settings_to_lists(content: dict[str, Any]) -> dict[str, Any]:
    """Converts settings given as dicts or strings to the lists of a sweep file."""
    if choose_trainer(content).keeps_spelling:
        return content
    converted = dict(content)
    if isinstance(overrides := content.get("overrides"), dict | str):
        converted["overrides"] = as_overrides([overrides])
    if isinstance(variants := content.get("variants"), dict):
        converted["variants"] = {
            label: as_overrides([settings]) if isinstance(settings, dict | str) else settings
            for label, settings in variants.items()
        }
    return converted
