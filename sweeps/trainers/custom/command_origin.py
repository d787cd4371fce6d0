"""Records the origin of a custom trainer's trial, before and after one of its commands."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Self

from minrl.config import TrialConfig
from minrl.core.code_copy import read_from_copy, read_source
from minrl.core.file_versions import read_file_stamp, read_file_version
from minrl.records.directory import TrialRecord
from minrl.records.origin import ABSENT, Origin, Output, read_origin, start_histories, write_origin
from minrl.records.origin_differences import GPU_TYPE
from minrl.sweeps.trainers.custom.inputs import CommandInputs
from minrl.trainer.evaluation.result_files import ResultFiles
from minrl.trainer.recording.origin_recorder import describe_gpu
from minrl.trainer.recording.project_files import is_code, is_script
from minrl.trainer.recording.project_listing import ListedFile
from minrl.trainer.recording.project_record import ProjectReader, ProjectRecord


class CommandOrigin:
    """Run the command within its block. step: the number of steps that are done.

    Attributes:
        result_files: After `evaluate`, the files and variables that only it names. They belong to its result.
        grader_code: The scripts and config files of the project that `evaluate` names.
    """

    def __init__(self, config: TrialConfig, record: TrialRecord, step: int, evaluates: bool = False) -> None:
        self._record, self._evaluates = record, evaluates
        inputs = CommandInputs(config, record.identity().variant)
        self._commands = inputs.describe_commands()
        self._folder = inputs.folder
        self._reader = ProjectReader(inputs.root, self._folder)
        self._start = self._reader.describe(*self._commands)
        started, stored = self._start.origin, read_origin(record.path)
        gpu = start_histories(describe_gpu(config, may_start_cuda=False))
        started = replace(started, setup={**started.setup, **gpu})
        started = started.with_private(self._reader.list_private_versions(self._start.files.values()))
        self._origin: Origin | None
        if not step:
            self._origin = _keep_outputs(stored or Origin(), started)
        elif stored is not None and stored.has_told_inputs:
            self._origin = _continue(stored, step, _omit_training(started) if evaluates else started)
        else:  # the steps so far have an older record, or none, and a finished trial keeps it
            self._origin = None if evaluates else replace((stored or Origin()).extend(step, started), format=0)
        self.result_files = ResultFiles()
        told = self._start.evaluation.files.values() if evaluates else ()
        scripts = (Path(file.path) for file in told if file.stamp and Path(file.path).is_relative_to(inputs.root))
        self.grader_code = {str(file): read_source(file) for file in scripts if is_code(file)}

    def __enter__(self) -> Self:
        if self._origin is not None:
            write_origin(self._record, self._origin)
        return self

    def __exit__(self, *_: object) -> None:
        if not self._record.exists:
            return
        reader = ProjectReader(self._reader.root, self._folder, self._reader)
        with read_from_copy({}):
            end = reader.describe(*self._commands)
        if self._origin is not None:
            self._origin = _add_changes(self._origin, self._start, end)
            outputs = [file for name, file in end.files.items() if file != self._start.files.get(name)]
            write_origin(self._record, self._origin.with_private(reader.list_private_versions(outputs)))
        if self._evaluates:
            self.result_files = self._describe_result_files(end)

    def _describe_result_files(self, end: ProjectRecord) -> ResultFiles:
        before, after = self._start.evaluation, end.evaluation
        is_recorded = self._origin is not None
        own = _without(before.files, self._start.origin.told if is_recorded else ())
        written = {name for name, file in after.files.items() if not file.is_users and file != before.files.get(name)}
        written |= own.keys() & (self._origin or Origin()).outputs.keys()
        # A file that the command names may have run from its submitted copy.
        versions = {name: read_file_version(file.path) or ABSENT for name, file in own.items()}
        versions |= {name: file.version for name, file in own.items() if file != after.files.get(name)}
        variables = _without(before.variables, self._start.origin.variables if is_recorded else ())
        private = self._reader.list_private_versions(
            [file._replace(version=versions[name]) for name, file in own.items()]
        )
        return ResultFiles(versions | variables, tuple(sorted(written)), private=tuple(sorted(private)))


def _keep_outputs(stored: Origin, started: Origin) -> Origin:
    """The record of a trial that starts again. The files that it has created before are still there."""
    skipped = {*stored.outputs, GPU_TYPE}
    has_same_inputs = _without(stored.histories, skipped) == _without(started.histories, skipped)
    kind = Output.created if has_same_inputs else Output.left_over
    created = {name: kind if earlier is Output.created else earlier for name, earlier in stored.outputs.items()}
    outputs = {name: created[name] for name in stored.written.keys() & created.keys()}
    return replace(started, written=stored.written, outputs=outputs).with_private(stored.private)


def _omit_training(started: Origin) -> Origin:
    """`evaluate` may read any file of the project, but the trial's training is over."""
    return replace(started, variables={}, setup={}, packages={})


def _continue(stored: Origin, step: int, started: Origin) -> Origin:
    """Adds the versions with which a later command starts, except for those of outputs."""
    is_new = started.files.keys() - stored.files.keys()
    skipped = {*stored.outputs, *(is_new & started.possible_outputs)}
    absent = start_histories(dict.fromkeys(is_new - skipped, ABSENT))
    later = replace(started, files=_without(started.files, skipped))
    return replace(stored, files={**stored.files, **absent}).extend(step, later)


def _add_changes(origin: Origin, start: ProjectRecord, end: ProjectRecord) -> Origin:
    """Data that were written may be outputs. A script that has changed was edited."""
    changed, outputs = dict[str, str](), dict[str, Output]()
    for name, file in start.files.items():
        after = end.files.get(name)
        if _is_untouched(file, after) or name not in origin.files:
            continue
        if not file.is_users or after is None or after.version != file.version:
            changed[name] = after.version if after else ABSENT
            outputs |= {} if is_script(Path(file.path)) else {name: Output.changed}
    new = {name: file for name, file in end.files.items() if name not in start.files and not file.is_users}
    outputs |= dict.fromkeys(new, Output.created)
    rewritten = {name: end.files[name] for name in end.files.keys() & origin.written.keys() - origin.files.keys()}
    written = {name: file.version for name, file in (rewritten | new).items()}
    # A first trial may have downloaded its model.
    setup = _without(end.origin.setup, {*origin.setup, *end.origin.packages})
    return origin.extend(0, Origin(setup=setup, changed=changed, written=written, outputs=outputs))


def _is_untouched(before: ListedFile, after: ListedFile | None) -> bool:
    """A file that is only in the submitted copy has no stamp, and nor has a large folder."""
    if before.path.endswith("/"):
        return after is not None and after.version == before.version
    return before.stamp == (after.stamp if after else read_file_stamp(before.path))


def _without[Value](entries: Mapping[str, Value], names: Collection[str]) -> dict[str, Value]:
    return {name: value for name, value in entries.items() if name not in names}
