"""Who has started a trial, and with which files. This is not in environment.json, which archives include."""

import getpass
import logging
import os
import shutil
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path

from minrl.core.code_copy import CodeCopy
from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.core.masking import find_secrets
from minrl.records.copy_rules import find_private_files, is_public_copy, write_copy
from minrl.records.directory import TrialRecord
from minrl.records.log import LOG_FILE
from minrl.records.reevaluation import select_results

SOURCE_FILE = "source.json"
CODE_DIR = "code"
GRADERS_DIR = "graders"
MIN_UNGUESSABLE_LENGTH = 20  # characters; the keys that services issue are longer

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class TrialSource:
    """The content of source.json.

    name: the sweep file, or the command.
    commit, dirty: of the user's repository; None without one.
    inputs: the hashes of the data.
    """

    user: str
    name: str
    commit: str | None
    dirty: bool | None
    inputs: Mapping[str, str] = field(default_factory=dict)


def get_user_name() -> str:
    try:
        return getpass.getuser()
    except KeyError, OSError:  # a container's user may have no name
        return str(os.getuid())


def write_trial_source(
    trial: Path, source: TrialSource, code: CodeCopy, modes: Mapping[str, int] | None = None
) -> None:
    """Writes source.json, and a copy of the code for readers, which stays with the trial if another sweep reuses it.

    modes: the permissions of the copies, by default public ones.
    """
    shutil.rmtree(trial / CODE_DIR, ignore_errors=True)
    root = os.path.commonpath([os.path.dirname(file) for file in code]) if code else ""
    for file, content in code.items():
        write_copy(trial / CODE_DIR / os.path.relpath(file, root), content, (modes or {}).get(file, 0o644))
    write_checksummed_json(trial / SOURCE_FILE, asdict(source))


def write_grader_code(result: Path, code: CodeCopy, project: Path) -> None:
    """Keeps the code of an evaluation with its result, except for private files. project: the sweep file's folder."""
    public = code.keys() - find_private_files(code, project)
    root = os.path.commonpath([os.path.realpath(project), *map(os.path.dirname, public)])
    for file in public:
        write_copy(result / GRADERS_DIR / os.path.relpath(file, root), code[file], 0o644)


def read_trial_source(trial: Path) -> TrialSource | None:
    """None for a trial of an earlier release, and with a warning if the file is corrupted."""
    try:
        return TrialSource(**read_checksummed_json(trial / SOURCE_FILE))
    except FileNotFoundError:
        return None
    except DamagedError, TypeError:
        log.warning("%s is corrupted, so the trial's author is unknown: delete the file", trial / SOURCE_FILE)
        return None


def list_private_files(trial: Path, logs: bool, code: bool) -> list[Path]:
    """The trial's log and code, which may hold secrets. Links are left out: the folder may come from someone else."""
    files = [trial / LOG_FILE] if logs else []
    if code:
        files += sorted(set(_list_code(trial)) - set(list_withheld_code(trial)))
    return [file for file in files if file.is_file() and file.resolve().is_relative_to(trial.resolve())]


def list_withheld_code(trial: Path) -> list[Path]:
    """The copies of files that are private or have a short secret, which reach no MLflow store or archive."""
    files = _list_code(trial)
    known = TrialRecord(trial).read_secrets() if files else ()
    return [file for file in files if not is_public_copy(file) or _has_short_secret(file, known)]


def _list_code(trial: Path) -> list[Path]:
    """That of the training, and of the results that count."""
    folders = [trial / CODE_DIR]
    if any(trial.glob(GRADERS_DIR)) or any(trial.glob(f"*/*/{GRADERS_DIR}")):
        folders += [trial / result.prefix / GRADERS_DIR for result in select_results(TrialRecord(trial)).values()]
    return [file for folder in folders for file in folder.rglob("*") if file.is_file()]


def _has_short_secret(file: Path, known: Collection[str]) -> bool:
    """A file's hash is public. With the rest of the file, anyone could try guesses of a masked secret on it."""
    text = file.read_bytes().decode(errors="surrogateescape")
    secrets = find_secrets(text, known=known, only_quoted=file.suffix == ".py")
    return bool(secrets) and max(map(len, secrets)) < MIN_UNGUESSABLE_LENGTH
