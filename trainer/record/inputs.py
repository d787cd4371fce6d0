"""Hashes a trial's data and custom code when its sweep starts, and compares them when the trial starts.

Hours may lie between the two. If a file changed in between, the trial's id would no longer match its data.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.program import scripts
from minrl.trainer.record import identity, task_sources
from minrl.trainer.record.contents import hashes
from minrl.trainer.record.own_code import code_of
from minrl.trainer.tasks import data_parameters


def inputs(config: TrialConfig) -> dict[str, str]:
    """The hash of each input of a trial, as its id includes it. Data that are not on this machine are left out."""
    if config.program.command is not None:
        return hashes(scripts(config.program))
    places = {place: path for key in data_parameters(config.task.name) for place, path in _paths(config, key)}
    data = {place: identity.contents_hash(path) for place, path in places.items() if path.exists()}
    code = code_of(config.task) | task_sources.algorithm_code(config.algorithm)
    return data | {f"module {module}": found for module, found in code.items()}


def refuse_changed(config: TrialConfig, noted: Mapping[str, str]) -> None:
    """Raises `ConfigError` if an input in `noted` (from `inputs`) has changed since."""
    for kept in (identity.contents_hash, task_sources.task_source_hash, task_sources.foreign_source_hash):
        kept.cache_clear()
    now = inputs(config)
    changed = [place for place, found in noted.items() if now.get(place, found) != found]
    if changed:
        raise ConfigError(
            f"{' and '.join(changed)} changed after the sweep started: run the same command again to train on the new "
            "content, or restore the old one first"
        )


def _paths(config: TrialConfig, key: str) -> Iterator[tuple[str, Path]]:
    """Each path in a parameter, with the setting that names it."""

    def walk(value: Any, place: str) -> Iterator[tuple[str, Path]]:
        if isinstance(value, Mapping):
            for name, item in value.items():
                yield from walk(item, f"{place}.{name}")
        elif isinstance(value, list | tuple):
            for item in value:
                yield from walk(item, place)
        elif isinstance(value, str) and value:
            yield f"{place}={value}", local_path(value, place).resolve()

    yield from walk(config.task.params.get(key), f"task.params.{key}")
