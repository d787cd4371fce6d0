"""Finds the files that reach a command through its values and options, and which of them a finished trial has read.

A file that the trainer writes can be named in the same way. So a trial that has begun keeps its id as long as the files
that it started with, and has not changed itself, are the same.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from minrl.trainer.config import TrialConfig
from minrl.trainer.config.external_trainer import read_words, scripts, texts_of
from minrl.trainer.custom_code.file_hashes import hashes
from minrl.trainer.records.directory import PROGRAM, TrialRecord

NAMED, WROTE = "named", "wrote"  # in the entry `PROGRAM` of environment.json
_PLACEHOLDER = re.compile(r"{{|}}|{(\w+)(?::([^{}]*))?}")


def named_files(config: TrialConfig, variant: str) -> dict[str, str]:
    """The hash of each such file, by its name. Programs with an absolute path, such as Python, are left out."""
    values = {**config.program.values, "seed": str(config.seed), "variant": variant}

    def value_of(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0][0]
        return shlex.join(texts_of(found[1], values[found[1]], found[2] or "")) if found[1] in values else "\0"

    words = read_words(_PLACEHOLDER.sub(value_of, config.program.command or ""))
    names = {part.lstrip("@") for word in words for part in (word, *re.split(r"[=,\[\]'\"\s]", word))}
    places = {name: Path(config.program.folder, name) for name in sorted(names - set(scripts(config.program)))}
    return hashes({name: place for name, place in places.items() if _is_input(name, place)})


def _is_input(name: str, place: Path) -> bool:
    is_program = Path(name).is_absolute() and "\0" not in name and os.access(place, os.X_OK)
    is_system = name.startswith(("/dev/", "/proc/", "/sys/"))
    return not is_program and not is_system and os.path.isfile(place) and os.access(place, os.R_OK)


def note_read(record: TrialRecord, files: Mapping[str, str]) -> None:
    """Records the named files with which a trial starts from the beginning."""
    environment = record.environment()
    record.write_environment({**environment, PROGRAM: {**environment.get(PROGRAM, {}), NAMED: dict(files)}})


def note_written(record: TrialRecord, before: Mapping[str, str], now: Mapping[str, str]) -> None:
    """Records the named files that have changed while the command ran."""
    environment = record.environment()
    program = environment.get(PROGRAM) or {}
    wrote = {*program.get(WROTE, ()), *(name for name in before if now.get(name) != before[name])}
    if wrote:
        record.write_environment({**environment, PROGRAM: {**program, WROTE: sorted(wrote)}})


def has_read(program: Mapping[str, Any], now: Mapping[str, str]) -> bool:
    """Whether the files that a trial has read are as they are `now`. program: its entry `PROGRAM`."""
    read = {name: found for name, found in program.get(NAMED, {}).items() if name not in program.get(WROTE, ())}
    return all(now.get(name) == found for name, found in read.items())
