"""Records the origin of a custom trainer's trial while one of its commands runs.

The guard reports each file that the command's processes open (open_calls.py). Where it cannot, or where the work
leaves these processes, the record has the whole project.
"""

import json
import logging
import os
import re
import stat
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Self

from minrl.config import TrialConfig
from minrl.core.code_copy import read_from_copy
from minrl.core.file_versions import (
    read_file_stamp,
    read_file_version,
    read_file_versions,
    read_versioned_content,
)
from minrl.records.directory import TrialRecord
from minrl.records.origin import ABSENT, UNKNOWN_VERSION, Origin, read_origin, start_histories, write_origin
from minrl.sweeps.trainers.custom.command_files import list_command_files, list_command_paths
from minrl.sweeps.trainers.custom.open_calls import create_report, has_kernel_support
from minrl.trainer.evaluation.result_files import ResultFiles
from minrl.trainer.recording.origin_recorder import (
    LIBRARIES,
    describe_gpu,
    describe_project,
    list_commits,
)
from minrl.trainer.recording.project_files import (
    ProjectFile,
    find_project_root,
    is_script,
    locate_project_file,
    name_project_file,
    read_project_files,
)
from minrl.trainer.recording.used_files import FileEvent, UsedFiles

WATCH_VARIABLE = "MINRL_WATCH_FILES"
# These may need privileges, which a watched process cannot gain.
_PRIVILEGED_PROGRAM = re.compile(rb"\b(?:sudo|podman|apptainer|singularity|enroot|firejail|bwrap|fusermount3?|sshfs)\b")
# These let a daemon or another machine do the work.
_REMOTE_LAUNCHERS = frozenset(
    {"docker", "nerdctl", "ssh", "pdsh", "srun", "sbatch", "qsub", "bsub", "kubectl", "systemd-run"}
)

log = logging.getLogger(__name__)


class CommandOrigin:
    """Keeps origin.json up to date. Run the command within its block.

    step: the number of steps that are done.

    Attributes:
        report: The descriptor for the guard's report. None if the command is not to be watched.
        result_files: The further files that only `evaluate` has used. They belong to its result, and not to the origin.
    """

    def __init__(self, config: TrialConfig, record: TrialRecord, command: str | None, step: int) -> None:
        self._config, self._record, self._step = config, record, step
        self._root = find_project_root(Path(config.program.folder))
        self._variant = variant = record.identity().variant
        self._named_files = list_command_files(config, variant, command)
        self._named_paths = list_command_paths(config, variant, command)
        self._used = UsedFiles(self._root, self._named_paths)
        self._used.skip_folder(record.path)
        self._project: dict[str, ProjectFile] = {}
        self._started = self._describe_start()
        stored = read_origin(record.path) or Origin()
        self._earlier = stored if step else Origin(written=stored.written)
        self._in_result_key: set[str] = set()  # the files that only `evaluate` names. Each result has its own versions
        self._evaluates = command == config.program.evaluate and step > 0
        self.result_files = ResultFiles()
        if command == config.program.evaluate:
            own_files = set(self._named_files) - set(list_command_files(config, variant, config.program.command))
            self._in_result_key = {name_project_file(path, self._root) for path in own_files}
        self._saved: Origin | None = None
        self._unread, self._offset = b"", 0
        self.report = create_report() if _can_watch(command or "", self._named_files) else None

    def __enter__(self) -> Self:
        if self.report is None:
            self._add_project()
        self.save()
        return self

    def __exit__(self, *_: object) -> None:
        try:
            if self._record.exists:
                self.read_report()
                self.save(has_ended=True)
        finally:
            if self.report is not None:
                os.close(self.report)

    def skip_folder(self, folder: str) -> None:
        self._used.skip_folder(folder)

    def read_report(self) -> None:
        """Call it often, because a file gets its version only now."""
        if self.report is None:
            return
        added = os.pread(self.report, os.fstat(self.report).st_size - self._offset, self._offset)
        self._offset += len(added)
        *lines, self._unread = (self._unread + added).split(b"\n")
        events = [FileEvent(kind, path, stamp and tuple(stamp)) for kind, path, stamp in map(json.loads, lines)]
        if any(map(_hides_reads, events)):
            self._add_project()
        for event in events:
            if event.kind == "run" and _is_setuid(event.path):
                log.warning(
                    "%s gets no privileges while minrl watches the command: set %s=0", event.path, WATCH_VARIABLE
                )
        self._used.add_events(event for event in events if event.kind != "blind")

    def save(self, has_ended: bool = False) -> None:
        self._used.check_for_edits()
        used, started = self._used.describe(has_ended), self._started
        changed = {**(self._list_project_changes() if has_ended else {}), **used.changed}
        for name in started.named & used.files.keys():  # it may have been edited before the command has opened it
            if used.files[name] != started.files.get(name):
                changed[name] = used.files[name][0][1]
        attempt = replace(
            started,
            files={**used.files, **started.files},
            setup={**started.setup, **used.setup},
            named=started.named.union(filter(self._is_chosen_by_value, used.files)),
            possible_outputs=started.possible_outputs.difference(used.files),
            changed=_without(changed, used.written),
            written=used.written,
            folders=used.folders,
            listed=used.listed,
            unopened=frozenset() if started.is_whole_project else started.named.difference(used.files),
            packages={**started.packages, **used.packages},
        )
        if self._step:  # it may read what an earlier command of the trial has written
            attempt = replace(attempt, files=_without(attempt.files, self._earlier.written))
        if self._evaluates and not attempt.is_whole_project and not self._earlier.is_whole_project:
            own = _without(attempt.files, {*self._earlier.files, *self._in_result_key})
            versions = {name: history[0][1] for name, history in _without(own, used.written).items()}
            self.result_files = ResultFiles(versions, tuple(sorted(used.written)))
            attempt = replace(attempt, files=_without(attempt.files, own), changed=_without(attempt.changed, own))
        origin = self._earlier.extend(self._step, attempt)
        if self._in_result_key:
            origin = replace(origin, files=_without(origin.files, self._in_result_key))
        if origin != self._saved:
            self._saved = origin
            write_origin(self._record, origin)

    def _is_chosen_by_value(self, name: str) -> bool:
        """Whether a value names this file without its suffix, as ``b`` for conf/b.yaml and ``my.b:f`` for my/b.py."""
        path, texts = Path(name), [self._variant, *map(str, self._config.program.values.values())]
        if path.suffix == ".py":
            texts += [text.partition(":")[0].rpartition(".")[2] for text in texts]
        return path.stem in texts and not path.stem.isdigit()  # a number is more likely that of a new shard

    def _describe_start(self) -> Origin:
        versions = read_file_versions(list(map(str, self._named_files)))
        files = {name_project_file(path, self._root): version for path, version in versions.items() if version}
        return Origin(
            start_histories(files),
            start_histories(describe_gpu(self._config, may_start_cuda=False)),
            list_commits(self._root),
            named=frozenset(name_project_file(path, self._root) for path in self._named_files),
        )

    def _add_project(self) -> None:
        if self._started.is_whole_project:
            return
        self._used.add_libraries(LIBRARIES)
        folders = [path for path in self._named_paths if path.is_dir()]
        with read_from_copy({}):
            files = read_project_files(self._root)
        project, self._project = describe_project(self._root, [*self._named_files, *folders], files)
        if self._earlier.files:  # the trial itself may have created these
            new_outputs = project.possible_outputs - self._earlier.files.keys() - project.named
            project = replace(project, files=_without(project.files, new_outputs))
        self._started = self._started.extend(0, project)

    def _list_project_changes(self) -> dict[str, str]:
        """A possible output also counts if it was written with equal content."""
        changes: dict[str, str] = {}
        for name, file in self._project.items():
            path = locate_project_file(name, self._root)
            is_changed = (
                read_file_version(path) != file.version if name.endswith("/") else read_file_stamp(path) != file.stamp
            )
            if name in self._started.files and is_changed:
                with read_from_copy({}):
                    version = (read_file_version(path) or ABSENT) if file.is_users else UNKNOWN_VERSION
                changes |= {name: version} if version != file.version else {}
        return changes


def _can_watch(command: str, named: Collection[Path]) -> bool:
    scripts = (read_versioned_content(str(path)) or b"" for path in named if is_script(path))
    needs_privileges = any(map(_PRIVILEGED_PROGRAM.search, (os.fsencode(command), *scripts)))
    return has_kernel_support() and os.environ.get(WATCH_VARIABLE) != "0" and not needs_privileges


def _hides_reads(event: FileEvent) -> bool:
    return event.kind == "blind" or (event.kind == "run" and os.path.basename(event.path) in _REMOTE_LAUNCHERS)


def _is_setuid(path: str) -> bool:
    return os.path.exists(path) and bool(os.stat(path).st_mode & stat.S_ISUID)


def _without[Value](entries: Mapping[str, Value], names: Collection[str]) -> dict[str, Value]:
    return {name: value for name, value in entries.items() if name not in names}
