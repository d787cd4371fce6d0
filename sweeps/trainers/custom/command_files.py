"""Finds the files that reach a command through its values and options, and which of them a finished trial has read.

A file that the trainer writes can be named in the same way. So a trial that has begun is kept as long as the files
that it started with are the same, except for outputs (`records.file_changes`).
"""

import os
import re
import shlex
from collections.abc import Collection, Iterable
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.core.code_copy import (
    find_copied_source,
)
from minrl.core.file_hashes import file_hash, hash_files, hash_json
from minrl.core.file_versions import VERSION_DIGITS
from minrl.records.copy_rules import find_guessable_files
from minrl.records.directory import TrialRecord
from minrl.records.environment import StoredCommand, TrialEnvironment
from minrl.records.file_changes import FileChanges, read_watched_files
from minrl.sweeps.trainers.custom.placeholders import (
    find_command_files,
    format_placeholder_value,
    split_command_without_outputs,
)
from minrl.trainer.recording.project_files import is_script

_PLACEHOLDER = re.compile(r"{{|}}|{(\w+)(?::([^{}]*))?}")


def hash_command_files(config: TrialConfig, variant: str) -> dict[str, str]:
    """Hashes each file that the command names. Programs with an absolute path, such as Python, are left out."""
    return hash_files(_find_files_in_values(config, variant, find_command_files(config.program)))


def hash_command_scripts(config: TrialConfig, variant: str) -> str:
    """One hash of the command and of the scripts that it names."""
    scripts = {name: file for name, file in find_named_files(config, variant).items() if is_script(file)}
    return hash_json([config.program.command, hash_files(scripts)])


def list_command_files(config: TrialConfig, variant: str, command: str | None) -> list[Path]:
    """All files that one of the trial's commands names, also through its values."""
    return list(find_named_files(replace(config, program=replace(config.program, command=command)), variant).values())


def find_files_of_all_commands(config: TrialConfig, variant: str) -> dict[str, Path]:
    """`find_named_files` of the commands that train, resume and evaluate."""
    program = config.program
    commands = filter(None, (program.command, program.resume, program.evaluate))
    configs = (replace(config, program=replace(program, command=command)) for command in commands)
    return {name: file for single in configs for name, file in find_named_files(single, variant).items()}


def find_named_files(config: TrialConfig, variant: str) -> dict[str, Path]:
    """The files that the command names as words, or through its values and options."""
    words = find_command_files(config.program)
    return words | _find_files_in_values(config, variant, words)


def _find_files_in_values(config: TrialConfig, variant: str, words: Collection[str]) -> dict[str, Path]:
    """words: the files that the command names as words."""
    paths = _list_texts_as_paths(config, variant)
    return {name: path for name, path in paths.items() if name not in words and _is_input_file(name, path)}


def list_possible_files(config: TrialConfig, variant: str) -> dict[str, Path]:
    """Each text in the command that may be the name of a file, whether or not it exists."""
    return dict(sorted((_list_texts_as_paths(config, variant) | find_command_files(config.program)).items()))


def fill_known_values(config: TrialConfig, variant: str, command: str | None) -> str:
    """The command with a null character for each placeholder that names no input, such as ``{dir}``."""
    values = {**config.program.values, "seed": str(config.seed), "variant": variant}

    def fill_placeholder(match: re.Match[str]) -> str:
        if match[1] is None:
            return match[0][0]
        return (
            shlex.join(format_placeholder_value(match[1], values[match[1]], match[2] or ""))
            if match[1] in values
            else "\0"
        )

    return _PLACEHOLDER.sub(fill_placeholder, command or "")


def _list_texts_as_paths(config: TrialConfig, variant: str) -> dict[str, Path]:
    words = split_command_without_outputs(fill_known_values(config, variant, config.program.command))
    names = {part.lstrip("@") for word in words for part in (word, *re.split(r"[=,\[\]'\"\s]", word))}
    return {
        name: Path(config.program.folder, name)
        for name in sorted(names)
        if "\0" not in name and not name.startswith(("/dev/", "/proc/", "/sys/"))
    }


def _is_input_file(name: str, path: Path) -> bool:
    is_program = Path(name).is_absolute() and os.access(path, os.X_OK)
    is_readable = (os.path.isfile(path) and os.access(path, os.R_OK)) or find_copied_source(path) is not None
    return not is_program and is_readable


def describe_command_inputs(config: TrialConfig, variant: str) -> TrialEnvironment:
    """The entries of environment.json with the command, and the hashes of its files."""
    program: StoredCommand = {**command_fingerprint(config.program), "named": hash_command_files(config, variant)}
    private = hash_private_files(find_files_of_all_commands(config, variant).values(), Path(config.program.folder))
    return {"program": program, "private_versions": private} if private else {"program": program}


def hash_private_files(files: Iterable[Path], folder: Path) -> list[str]:
    """The private versions among the hashes of these files. folder: that of the sweep file."""
    return sorted(file_hash(Path(file))[:VERSION_DIGITS] for file in find_guessable_files(files, folder))


def read_command_inputs(environment: TrialEnvironment) -> dict[str, str]:
    """The hashes of the named files with which a trial began."""
    program = environment.get("program")
    return {**program["files"], **program.get("named", {})} if program else {}


def record_input_files(record: TrialRecord, config: TrialConfig) -> None:
    """Records the files with which a trial starts from the beginning, and forgets what earlier attempts have seen."""
    environment = record.environment()
    environment.pop("watched_files", None)
    environment.pop("code_warnings", None)
    record.write_environment(environment | describe_command_inputs(config, record.identity().variant))


def list_changed_inputs(
    environment: TrialEnvironment, config: TrialConfig, variant: str, history: FileChanges
) -> list[str]:
    """The named files that differ from those with which a trial began, except for outputs."""
    watched = read_watched_files(environment)
    recorded = read_command_inputs(environment)
    words = hash_files(find_command_files(config.program))
    current = words | hash_command_files(config, variant)

    def is_output(name: str) -> bool:
        path, file = Path(config.program.folder, name), watched.files.get(name)
        if file and (file.is_redirected or file.start is None):
            return True
        return file is not None and not is_script(path) and history.is_output(name, path, watched.code)

    return [name for name in {**recorded, **words} if recorded.get(name) != current.get(name) and not is_output(name)]


def command_fingerprint(program: ProgramConfig) -> StoredCommand:
    """The command, and hashes of the files that it names."""
    return {"command": program.command, "files": hash_files(find_command_files(program))}
