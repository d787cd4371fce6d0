"""Compares the files that a command names with the submitted ones, and watches them while the command runs.

The command runs as written, unless the user has edited one of them. The submitted version then stands in for it, under
a hidden name next to the original, so that it finds the same modules and files.

A command runs as written. A copy stands in only for an edited file, and `records.copy_rules` decides what may be
copied.
"""

import hashlib
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.code_copy import (
    find_copied_source,
    get_active_copy,
    normalize_code_path,
    read_from_copy,
    share_copy_with_children,
)
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import file_hash
from minrl.core.file_versions import read_file_stamp
from minrl.records.copy_rules import find_secret_files
from minrl.records.directory import TrialRecord
from minrl.records.file_changes import FileChanges, WatchedFile, WatchedFiles, record_watched_files
from minrl.records.owner import has_live_subprocess
from minrl.records.plan import find_plan_file
from minrl.records.source import read_trial_source
from minrl.sweeps.trainers.custom.command_files import (
    find_named_files,
    hash_command_scripts,
    list_possible_files,
)
from minrl.sweeps.trainers.custom.commands import format_shell_command
from minrl.sweeps.trainers.custom.placeholders import find_command_files
from minrl.sweeps.trainers.custom.process import compile_mention
from minrl.trainer.recording.project_files import is_script

_READS_OWN_NAME = re.compile(
    rb"basename[\s\"(-]*(?:\$\{?(?:0|BASH_SOURCE)|__file__|sys\.argv\[0)|\$\{(?:0|BASH_SOURCE(?:\[0\])?)(?:##|%\.)"
    rb"|__file__\)?[\w.()]*\.(?:stem|name|with_suffix|replace)\b|splitext\([\w.(]*__file__"
)
_REPAIR = "run the sweep again to train with the new version, or restore the file first"


class StandInError(ConfigError):
    """A file was written after its submitted version had taken its place, so the command may have read a stale one."""


class NamedFiles:
    """The files that one of a trial's commands names.

    Attributes:
        stand_ins: The submitted versions that replace edited files, by the names of these files in the command.
    """

    def __init__(self, config: TrialConfig, record: TrialRecord, command: str) -> None:
        self._record, self._identity = record, record.identity()
        self._config = replace(config, program=replace(config.program, command=command))
        self._text = format_shell_command(command, config, self._identity.variant, record.path)
        self._code = hash_command_scripts(config, self._identity.variant)
        self._paths = list_possible_files(self._config, self._identity.variant)
        self._starts = {name: _read_stamp_as_text(path) for name, path in self._paths.items()}
        self._source = read_trial_source(record.path)
        self._history = FileChanges(record.path.parent)
        self._changed: set[str] = set()
        self._warnings: list[str] = []
        self._descriptors: dict[str, int] = {}  # of stand-ins, which the guard removes when the command ends
        self.stand_ins: dict[str, Path] = {}

    @contextmanager
    def keep_edits_out(self) -> Iterator[None]:
        """Run the command within this block. The active copy then has only the versions that the command gets.

        Raises `ConfigError` if an input has changed since the submission, and cannot be replaced.
        """
        with ExitStack() as stack:
            from_disk = set()
            for name, path in self._find_changed_files().items():
                if self._needs_stand_in(name, path):
                    self._place_stand_in(name, path, stack)
                else:
                    from_disk |= {normalize_code_path(path), os.path.realpath(path)}
            if self.stand_ins:  # Python may also import an edited file, or start it by its own name
                replaced = [normalize_code_path(self._paths[name]) for name in self.stand_ins]
                stack.enter_context(share_copy_with_children({file: get_active_copy()[file] for file in replaced}))
            stack.callback(self.check_changes, has_trained=True)
            with read_from_copy({file: text for file, text in get_active_copy().items() if file not in from_disk}):
                yield

    def _find_changed_files(self) -> dict[str, Path]:
        """The named files that differ from the submitted ones, or are gone."""
        submitted = dict(self._source.inputs) if self._source else {}
        for name, path in find_named_files(self._config, self._identity.variant).items():
            if (content := find_copied_source(path)) is not None:
                submitted[name] = hashlib.sha256(content).hexdigest()
        with read_from_copy({}):
            return {
                name: path
                for name, path in self._paths.items()
                if name in submitted and not (os.path.isfile(path) and file_hash(path) == submitted[name])
            }

    def _needs_stand_in(self, name: str, path: Path) -> bool:
        """Decides for a changed file. Raises `ConfigError` for an edit that the trial must not get."""
        if self._is_redirected(name):
            return False
        has_copy, exists = find_copied_source(path) is not None, os.path.isfile(path)
        if not has_copy and not exists:  # the command creates it, or reports that it is missing
            return False
        if exists and not is_script(path) and self._may_be_generated(name, has_copy):
            self._warnings.append(
                f"{name} changed after the submission, and a trial may have written it. The trial ran with the "
                "changed file"
            )
            return False
        if has_copy:
            return True
        if is_script(path) or name in find_command_files(self._config.program):
            raise ConfigError(f"{name} changed after the submission, and minrl has no copy of it: {_REPAIR}")
        self._warnings.append(f"{name} changed after the submission. The trial ran with the changed file")
        return False

    def _is_redirected(self, name: str) -> bool:
        return re.search(rf"(?:(?<!>)>\|?|\btee\s)\s*['\"]?{compile_mention(name).pattern}", self._text) is not None

    def _may_be_generated(self, name: str, has_copy: bool) -> bool:
        """Whether the file has changed during a run, and no run of the command has left it alone from start to end."""
        if has_copy and find_plan_file(self._record.path.parent) is None:
            return True  # with object storage, a node does not see the other trials
        runs = [
            replace(run, file=replace(run.file, has_changed=True))
            if run.file.start != self._starts[name] and not run.is_done and has_live_subprocess(run.folder)
            else run
            for run in self._history.list_runs(name)
        ]
        runs = [run for run in runs if run.is_done or run.file.has_changed]
        same_code = [run for run in runs if run.code == self._code]
        nearest = [run for run in same_code if run.identity.point == self._identity.point] or same_code or runs
        return bool(nearest) and all(run.file.has_changed for run in nearest)

    def _place_stand_in(self, name: str, path: Path, stack: ExitStack) -> None:
        content = find_copied_source(path)
        assert content is not None
        if obstacle := self._find_obstacle(name, path, content):
            raise ConfigError(f"{name} changed after the submission, and {obstacle}: {_REPAIR}")
        prefix = f".minrl-{hashlib.sha256(bytes(self._record.path)).hexdigest()[:8]}-"
        stand_in = path.with_name(prefix + path.name)
        mode = 0o700 if content.startswith(b"#!") else 0o600
        if path.exists():
            mode = path.stat().st_mode & 0o777
        stand_in.unlink(missing_ok=True)
        stack.callback(stand_in.unlink, missing_ok=True)
        with open(os.open(stand_in, os.O_CREAT | os.O_EXCL | os.O_WRONLY, mode), "wb") as file:
            file.write(content)
        os.utime(stand_in, ns=(0, 0))  # so that any write shows, however the file system rounds times
        self._descriptors[name] = os.open(stand_in, os.O_RDONLY)
        stack.callback(os.close, self._descriptors[name])
        self.stand_ins[name] = stand_in

    def _find_obstacle(self, name: str, path: Path, content: bytes) -> str | None:
        """Why the submitted version cannot stand in for a file."""
        sweep_file = Path(self._config.program.folder, self._source.name if self._source else "unknown")
        if find_secret_files([path], sweep_file):
            return "it is private or ignored by git, so minrl does not replace it"
        if _READS_OWN_NAME.search(content):
            return "it reads its own name, so a copy cannot take its place"
        if not compile_mention(name).search(self._text) or not os.access(path.parent, os.W_OK):
            return f"its copy cannot take its place in {path.parent}"
        return None

    def check_changes(self, has_trained: bool = False) -> None:
        """Records the files that have changed since the start. has_trained: the command had logged steps before.

        Raises `StandInError` if the command may have generated a file that has a stand-in.
        """
        written = {name for name, descriptor in self._descriptors.items() if os.fstat(descriptor).st_mtime_ns}
        changed = written | {
            name for name, path in self._paths.items() if _read_stamp_as_text(path) != self._starts[name]
        }
        new_names = sorted(changed - self._changed)
        self._changed |= changed
        self._warnings += [
            f"{name} changed while the trial ran. If that was your edit, the trial may have read it"
            for name in new_names
            if self._starts[name] is not None and not self._is_redirected(name) and not self._has_script_stand_in(name)
        ]
        files = {
            name: WatchedFile(start, name in self._changed, self._is_redirected(name))
            for name, start in self._starts.items()
            if start is not None or name in self._changed
        }
        record_watched_files(self._record, WatchedFiles(self._code, files), self._warnings)
        if has_trained:
            return
        for name in new_names:
            if name in self.stand_ins and (name in written or not self._is_known_script(name)):
                raise StandInError(
                    f"{name} was written while the trial started with its submitted version: run the sweep again. "
                    "If the command generates this file, let it write into {dir}"
                )

    def _has_script_stand_in(self, name: str) -> bool:
        return name in self.stand_ins and is_script(self._paths[name])

    def _is_known_script(self, name: str) -> bool:
        """Whether it is a script that a finished trial has not written. The user has then saved another edit."""
        runs = self._history.list_runs(name)
        return self._has_script_stand_in(name) and any(run.is_done and not run.file.has_changed for run in runs)


def _read_stamp_as_text(path: Path) -> str | None:
    stamp = read_file_stamp(path)
    return None if stamp is None else "-".join(map(str, stamp))
