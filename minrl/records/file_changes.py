"""Records which named files change while a trial runs, and decides from all runs of a sweep which are outputs.

One change does not show who wrote a file, because a user may edit it while a trial runs.
"""

from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from minrl.core.errors import DamagedError
from minrl.core.notes import print_note_once
from minrl.core.terminal import escape_unprintable
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord
from minrl.records.environment import StoredWatchedFile, StoredWatchedFiles, TrialEnvironment
from minrl.records.repository import is_tracked_by_git

MIN_RUNS = 2


@dataclass(frozen=True)
class WatchedFile:
    """What a trial has seen of a file.

    start: identifies the version that was there when the trial began; None if the file did not exist.
    is_redirected: it is certainly an output, for example because the command itself writes it with ``>``.
    """

    start: str | None
    has_changed: bool = False
    is_redirected: bool = False


@dataclass(frozen=True)
class WatchedFiles:
    """A trial's files by their names. code: a hash of the command and code that may have written them."""

    code: str = ""
    files: Mapping[str, WatchedFile] = field(default_factory=dict)

    def to_stored(self) -> StoredWatchedFiles:
        files = {
            name: StoredWatchedFile(start=file.start, has_changed=file.has_changed, is_redirected=file.is_redirected)
            for name, file in self.files.items()
        }
        return {"code": self.code, "files": files}


def read_watched_files(environment: TrialEnvironment) -> WatchedFiles:
    """Empty for a trial of an earlier release."""
    content = environment.get("watched_files") or StoredWatchedFiles(files={})
    files = {name: WatchedFile(**file) for name, file in content["files"].items()}
    return WatchedFiles(content.get("code", ""), files)


def record_watched_files(record: TrialRecord, watched: WatchedFiles, warnings: list[str]) -> None:
    """Adds what an attempt has seen, and warnings for the sweep's summary. A file keeps its first `start`."""
    environment = record.environment()
    earlier = read_watched_files(environment)
    files = dict(earlier.files)
    for name, file in watched.files.items():
        first = files.get(name, file)
        files[name] = WatchedFile(first.start, first.has_changed or file.has_changed, first.is_redirected)
    updated = environment | {"watched_files": WatchedFiles(earlier.code or watched.code, files).to_stored()}
    if warnings:
        updated["code_warnings"] = list(dict.fromkeys([*environment.get("code_warnings", ()), *warnings]))
    if updated != environment:
        record.write_environment(updated)


@dataclass(frozen=True)
class FileRun:
    """One trial that has watched a file."""

    folder: Path
    identity: TrialIdentity
    code: str
    file: WatchedFile
    is_done: bool


class FileChanges:
    """What the trials in a sweep's folder have seen, including retired ones. The folder is read on first use."""

    def __init__(self, sweep_dir: Path) -> None:
        self._sweep_dir = sweep_dir
        self._answers: dict[tuple[str, str], bool] = {}

    @cached_property
    def _runs_by_file(self) -> dict[str, list[FileRun]]:
        runs = defaultdict(list)
        for path in sorted(self._sweep_dir.glob("[!.]*/trial.json")):
            record = TrialRecord(path.parent)
            with suppress(DamagedError, FileNotFoundError):  # `minrl doctor` reports this
                watched, status = read_watched_files(record.environment()), record.status()
                is_done = status is not None and status.state is LifecycleState.done
                for name, file in watched.files.items():
                    runs[name].append(FileRun(record.path, record.identity(), watched.code, file, is_done))
        return runs

    def list_runs(self, name: str) -> list[FileRun]:
        return self._runs_by_file.get(name, [])

    def is_output(self, name: str, path: Path, code: str) -> bool:
        """Whether the file changed during every run of this code, and during at least two. Prints a note if so.

        One edit reaches all trials that run at that time, so the two must have begun with different versions.
        For a file that git tracks, they must also be the same trial, which was trained again.
        """
        if (name, code) not in self._answers:
            self._answers[name, code] = self._decide(name, path, code)
        return self._answers[name, code]

    def _decide(self, name: str, path: Path, code: str) -> bool:
        runs = [run for run in self.list_runs(name) if run.code == code and (run.is_done or run.file.has_changed)]
        if not all(run.file.has_changed for run in runs) or len({run.file.start for run in runs}) < MIN_RUNS:
            return False
        label = escape_unprintable(name)
        starts_by_trial = defaultdict(set)
        for run in runs:
            starts_by_trial[run.identity.run_name].add(run.file.start)
        if max(map(len, starts_by_trial.values())) < MIN_RUNS and is_tracked_by_git(path):
            print_note_once(
                f"{label} changed during every run, but git tracks it, so its change trains the trials again. "
                "If they write it, first remove it from git with `git rm --cached`"
            )
            return False
        print_note_once(f"{label} changed during every run, so it counts as an output: its edits train nothing again")
        return True
