"""The history of a sweep. Each submission has its plan, its code, and all else that is needed to run its trials.

submissions/<number>-<random>.json   never changes; the newest has the sweep's plan
submissions/code/<hash>/<file>       each version of a file, stored once

A submission records its folders as paths from the runs folder, so a moved or copied project is its own.
"""

import hashlib
import logging
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from pathlib import Path

from minrl.core.code_copy import CodeCopy, differs_from_file, normalize_code_path
from minrl.core.errors import ConfigError, DamagedError, make_damaged_error
from minrl.core.files import (
    RUNS_FORMAT_VERSION,
    cache_folder,
    read_bytes,
    read_checksummed_json,
    write_atomically,
    write_checksummed_json,
)
from minrl.core.gitignore import ignore_in_git_if_new
from minrl.records.copy_rules import OWNER_ONLY, choose_copy_modes, write_copy
from minrl.records.plan import (
    SUBMISSIONS_DIR,
    Plan,
    PlanEntry,
    find_plan_file,
    list_submission_files,
    parse_submission_number,
)
from minrl.records.source import TrialSource
from minrl.records.upgrade import upgrade_submission

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class SubmittedTrial:
    """What a runner needs besides the trial's entry in the plan. See `PlannedTrial` and `TrialJob`.

    base, base_seed: the id and the seed of its base model.
    forks: the steps at which other trials start from its variant, and the same for each variant that it names.
    code: the SHA-256 of each file, by its path from the folder of the sweep file.
    inputs: the hashes of its data, which is not copied.
    gpus: how many it reserves.
    is_selected: whether it is to run now.
    origin: the folder of the same trial under a former name, from which it is copied.
    kept_from: the number of the earlier submission whose code it keeps.
    """

    base: str
    base_seed: int
    forks: tuple[Sequence[int], Sequence[tuple[str, Sequence[int]]]]
    code: Mapping[str, str]
    inputs: Mapping[str, str]
    gpus: float
    is_selected: bool
    origin: str | None
    kept_from: int | None


@dataclass(frozen=True)
class SubmissionRecord:
    """One submission of a sweep.

    user, host: who has submitted it, and where.
    commit, dirty: of the repository with the sweep file.
    folder: of the sweep file. cwd: of the command. beside: the folder with custom modules, seen from `folder`.
    from_runs: those of `folder` and `cwd` that are in one project with the runs folder, as paths from there.
        Absent up to minrl 0.8, so `upgrade_submission` assumes the default runs folder.
    by_worker: whether `minrl work` has submitted it. concurrency: the limit on trials at a time, if the user set one.
    changes: how many trials it kept, added and so on.
    trials: by the names of their folders, in the order in which they start.
    """

    user: str
    host: str
    commit: str | None
    dirty: bool | None
    folder: str
    cwd: str
    beside: str | None
    by_worker: bool
    concurrency: int | None
    changes: str
    plan: Plan
    trials: Mapping[str, SubmittedTrial]
    from_runs: Mapping[str, str]
    format: int = RUNS_FORMAT_VERSION

    @property
    def name(self) -> str:
        return str(self.plan["submission"])

    @property
    def number(self) -> int:
        return parse_submission_number(self.name)

    @property
    def source(self) -> TrialSource:
        return TrialSource(self.user, Path(self.plan["file"]).name, self.commit, self.dirty)

    @cached_property
    def entries(self) -> dict[str, PlanEntry]:
        """The plan's entries by the names of their folders."""
        return {entry["directory"]: entry for entry in self.plan["trials"]}


def get_submission_file(sweep_dir: Path, name: str) -> Path:
    return sweep_dir / SUBMISSIONS_DIR / f"{Path(name).name}.json"


def read_submission(file: Path) -> SubmissionRecord:
    """Its folders are those of the project that has this file now. Raises `DamagedError` for a corrupted file."""
    content = read_checksummed_json(file)
    try:
        content = upgrade_submission(content)
        trials = {name: SubmittedTrial(**trial) for name, trial in content["trials"].items()}
        return _follow_project(SubmissionRecord(**{**content, "trials": trials}), file.resolve().parents[2])
    except (KeyError, TypeError) as error:
        raise make_damaged_error(file, "an entry is missing or unknown") from error


def relate_folders_to_runs(folder: Path, project: Path, cwd: Path, runs_dir: Path) -> dict[str, str]:
    """`SubmissionRecord.from_runs`, for resolved paths.

    project: the root of the project with `folder`. Without a repository, `cwd` may be one, too.
    """
    projects = [root for root in (project, cwd) if runs_dir.is_relative_to(root)]
    return {
        name: os.path.relpath(path, runs_dir)
        for name, path in {"folder": folder, "cwd": cwd}.items()
        if any(map(path.is_relative_to, projects))
    }


def _follow_project(record: SubmissionRecord, runs_dir: Path) -> SubmissionRecord:
    """The record of a moved or copied project. If the runs folder has moved alone, the project is where it was."""
    found = {name: os.path.normpath(runs_dir / path) for name, path in record.from_runs.items()}
    if "folder" in found:
        names = {Path(record.plan["file"]).name, *(name for trial in record.trials.values() for name in trial.code)}
        has_moved = any(os.path.isfile(Path(found["folder"], name)) for name in names if not name.startswith(".."))
    else:  # a built-in sweep has no file in the project
        has_moved = found.get("cwd") == os.getcwd()
    if not has_moved:
        return record
    return replace(record, folder=found.get("folder", record.folder), cwd=found.get("cwd", record.cwd))


def read_submissions(sweep_dir: Path, limit: int | None = None) -> list[SubmissionRecord]:
    """The submissions, newest first. A corrupted one is left out with a warning."""
    records = []
    for file in list_submission_files(sweep_dir)[::-1][:limit]:
        try:
            records.append(read_submission(file))
        except DamagedError as error:
            log.warning("%s", error)
    return records


def write_submission(sweep_dir: Path, record: SubmissionRecord) -> Path:
    """Writes the record, and remembers outside the runs folder that this user has submitted it."""
    file = get_submission_file(sweep_dir, record.name)
    is_first = find_plan_file(sweep_dir) is None
    write_checksummed_json(file, asdict(record))
    if is_first:
        ignore_in_git_if_new(sweep_dir)
    if (receipt := _get_receipt(file)) is not None:
        with suppress(OSError):  # with a read-only home folder, the user has to allow the code explicitly
            write_atomically(receipt, "")
    return file


def is_own_submission(file: Path) -> bool:
    """Whether this user has submitted it. The file's owner does not show that: it may have been copied here."""
    receipt = _get_receipt(file)
    return receipt is not None and os.path.exists(receipt)


def _get_receipt(file: Path) -> Path | None:
    folder = cache_folder()
    return None if folder is None else folder / SUBMISSIONS_DIR / hashlib.sha256(read_bytes(file)).hexdigest()


# --- code -------------------------------------------------------------------------------------------------------------


def hash_code(code: CodeCopy, folder: Path) -> dict[str, str]:
    """`SubmittedTrial.code` for a sweep file in `folder`."""
    root = folder.resolve()
    return {os.path.relpath(file, root): hashlib.sha256(content).hexdigest() for file, content in code.items()}


def store_code(sweep_dir: Path, name: str, content: bytes, mode: int | None) -> Path:
    """Stores a version of a file, unless an intact copy of it is there. mode: None if the original is gone."""
    file = get_stored_code_file(sweep_dir, name, hashlib.sha256(content).hexdigest())
    if differs_from_file(content, file) or (mode is not None and file.stat().st_mode & 0o077 & ~mode):
        write_copy(file, content, mode or OWNER_ONLY)
    return file


def choose_code_modes(code: CodeCopy, project: Path, sweep_dir: Path) -> dict[str, int]:
    """`choose_copy_modes` for a trial's code. A file that is gone has those of its stored copy."""
    modes = choose_copy_modes(code, project)
    for name in code.keys() - modes.keys():
        stored = get_stored_code_file(sweep_dir, name, hashlib.sha256(code[name]).hexdigest())
        modes[name] = stored.stat().st_mode & 0o644 if stored.exists() else OWNER_ONLY
    return modes


def load_code(sweep_dir: Path, hashes: Mapping[str, str], folder: Path) -> CodeCopy:
    """The stored code, for a sweep file that is now in `folder`. Raises `ConfigError` if it is changed or gone."""
    code = {}
    for name, digest in hashes.items():
        file = get_stored_code_file(sweep_dir, name, digest)
        if not file.is_file() or hashlib.sha256(content := read_bytes(file)).hexdigest() != digest:
            raise ConfigError(f"{file}, the submitted copy of {name}, is changed or gone: add --no-keep-code")
        code[normalize_code_path(folder.resolve() / name)] = content
    return code


def find_corrupted_code(sweep_dir: Path) -> list[Path]:
    files = sorted(filter(Path.is_file, (sweep_dir / SUBMISSIONS_DIR).glob("code/*/[!.]*")))
    return [file for file in files if not hashlib.sha256(read_bytes(file)).hexdigest().startswith(file.parent.name)]


def get_stored_code_file(sweep_dir: Path, name: str, digest: str) -> Path:
    visible_name = Path(name).name.lstrip(".")  # object storage gets no hidden files
    return sweep_dir / SUBMISSIONS_DIR / "code" / digest[:16] / visible_name
