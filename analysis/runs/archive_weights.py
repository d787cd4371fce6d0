"""The models in an archive: chooses their files, streams them into it, and unpacks them.

`<sweep>/weights/<trial>/` has the model folders of a trial, and `bases/<hash>/` a base model that minrl has trained.
They are stored without compression, and nothing reads them until a sweep takes over their trial.
"""

import hashlib
import mmap
import os
import re
import zipfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatch
from pathlib import Path
from typing import IO, NamedTuple

from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import open_archive, sweep_folder_name
from minrl.analysis.runs.manifest import is_safe_folder_name, read_manifest
from minrl.core.errors import ConfigError, make_damaged_error
from minrl.core.masking import MASK
from minrl.core.notes import print_note_once
from minrl.core.run_score import WEIGHTS_FOLDERS
from minrl.core.secret_names import Suspicion, rate_name
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.records.archive import ArchivedModels
from minrl.records.checksums import CHECKSUMS_FILE, read_file_digests
from minrl.records.directory import ENDS_DIR, TrialRecord
from minrl.records.earlier_ends import find_earlier_end
from minrl.records.masked_copies import mask_file_content

_BASES = "bases"
_CHUNK_BYTES = 2**22
_MAX_MASKED_BYTES = 2**25  # a larger file with a secret is left out
_MIN_KEY_BYTES = 16
_MIN_UNIQUE_BYTES = 8  # gigabytes of numbers have no text of this length by chance
_WITHHELD = ("*.py", "*.log", "training_args.bin", "events.out.*")  # code, logs and settings of a custom trainer
_TENSORS = ("*.safetensors",)
_VOCABULARIES = ("tokenizer.json", "*.model", "vocab.*", "merges.txt")
# Names such as eos_token look like secrets, so only the trial's known secrets are masked in these.
_MODEL_SETTINGS = ("*config.json", "*.index.json", "*tokens*.json", "chat_template.*")
_MODEL_PATH = re.compile(rf"({ENDS_DIR}/step_\d+/)?({'|'.join(WEIGHTS_FOLDERS)})/.+", re.DOTALL)


class ModelFile(NamedTuple):
    """A file to pack. digest: its recorded SHA-256, if it has one. masked: the content to pack in its place."""

    path: Path
    digest: str | None
    masked: bytes | None = None


def list_model_files(
    runs: Runs, compared: Mapping[str, int | None]
) -> tuple[dict[str, ArchivedModels], dict[str, ModelFile]]:
    """The manifest's entries by run_id, and the files by their names in the archive.

    compared: the ids of the runs, each with the step of the earlier end that comparisons use, if they do.
    Raises `ConfigError` if none of them has a model here.
    """
    entries: dict[str, ArchivedModels] = {}
    files: dict[str, ModelFile] = {}
    lacking = []
    for run_id, point, seed in zip(*map(runs.read_column, ("run_id", "point", "seed")), strict=True):
        if run_id not in compared:
            continue
        of_trial = _list_trial_models(runs.folders[run_id], compared[run_id]) if run_id in runs.folders else {}
        if not of_trial:
            lacking.append(f"{point} seed {seed}")
            continue
        record = TrialRecord(runs.folders[run_id])
        folder = f"{sweep_folder_name(runs.sweep)}/weights/{record.identity().folder}"
        entries[run_id] = {"folder": folder}
        files |= {f"{folder}/{name}": file for name, file in of_trial.items()}
        if (base := _find_trained_base(record)) is not None:
            entries[run_id]["base"] = name = f"{_BASES}/{base.name}"
            files |= {f"{name}/{path}": file for path, file in _iter_files(record, base, [""])}
    if lacking and not entries:
        raise ConfigError(
            f"no compared trial of {runs.sweep!r} has weights here: export where it was trained, or without --weights"
        )
    if lacking:
        print_note_once(escape_unprintable(f"without weights, because they are not here: {join_truncated(lacking, 4)}"))
    return entries, files


def _list_trial_models(trial: Path, end_step: int | None) -> dict[str, ModelFile]:
    """By their paths in the trial's folder."""
    record = TrialRecord(trial)
    files = dict(_iter_files(record, trial, WEIGHTS_FOLDERS))
    if end_step is not None and (end := find_earlier_end(trial, end_step)) is not None:
        prefix = end.relative_to(trial).as_posix()
        files |= {f"{prefix}/{name}": file for name, file in _iter_files(record, end, WEIGHTS_FOLDERS)}
    return files


def _find_trained_base(record: TrialRecord) -> Path | None:
    base_id = str(record.environment().get("base_id"))
    folder = record.path.parents[1] / ".bases" / base_id
    return folder if re.fullmatch("[0-9a-f]{16}", base_id) and folder.is_dir() else None


def _iter_files(record: TrialRecord, root: Path, folders: Collection[str]) -> Iterator[tuple[str, ModelFile]]:
    """The files in these folders of `root`, without hidden ones. Links that lead outside are left out, too."""
    digests = read_file_digests(root)
    for path in sorted(path for folder in folders for path in (root / folder).rglob("*") if path.is_file()):
        name = path.relative_to(root).as_posix()
        if name == CHECKSUMS_FILE:
            continue
        is_inside = path.resolve().is_relative_to(root.resolve())
        is_public = all(map(is_safe_folder_name, name.split("/"))) and not _has_name(path, _WITHHELD)
        if is_inside and is_public and (file := _mask_file(record, ModelFile(path, digests.get(name)))):
            yield name, file
        else:
            print_note_once(escape_unprintable(f"left out, because it may hold secrets: {name}"))


def _mask_file(record: TrialRecord, file: ModelFile) -> ModelFile | None:
    """The file without secrets and without the path of the runs folder. None for a binary file with a secret."""
    secrets = {*record.read_secrets(), *_list_keys_in_environment()}
    known = [secret.encode(errors="surrogateescape") for secret in sorted(secrets, key=len, reverse=True)]
    if _has_name(file.path, _VOCABULARIES):  # a short password may be one of their words
        return None if _has_secret(file.path, [secret for secret in known if len(secret) >= _MIN_KEY_BYTES]) else file
    if _has_name(file.path, _TENSORS) or file.path.stat().st_size > _MAX_MASKED_BYTES:
        return None if _has_secret(file.path, known) else file
    content = file.path.read_bytes()
    if b"\0" in content:
        return None if any(secret in content for secret in known) else file
    masked = content.replace(bytes(record.path.resolve().parents[1]) + b"/", b"")
    if not _has_name(file.path, _MODEL_SETTINGS):
        masked = mask_file_content(record, masked)
    for secret in known:
        masked = masked.replace(secret, MASK.encode())
    return file if masked == content else file._replace(masked=masked)


def _list_keys_in_environment() -> list[str]:
    """A trainer may save these with its arguments, as it does those of the sweep file."""
    certain = (value for name, value in os.environ.items() if rate_name(name) is Suspicion.certain)
    return [value for value in certain if len(value) >= _MIN_KEY_BYTES]


def _has_secret(path: Path, secrets: Sequence[bytes]) -> bool:
    """Searches a file of any size. A short secret counts only in the header of safetensors, before the numbers."""
    if not secrets or not path.stat().st_size:
        return False
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        end = 8 + int.from_bytes(content[:8], "little") if _has_name(path, _TENSORS) else len(content)
        ends = (len(content) if len(secret) >= _MIN_UNIQUE_BYTES else min(end, len(content)) for secret in secrets)
        return any(content.find(secret, 0, stop) >= 0 for secret, stop in zip(secrets, ends, strict=True))


def _has_name(path: Path, patterns: Collection[str]) -> bool:
    return any(fnmatch(path.name, pattern) for pattern in patterns)


def pack_model_file(file: ModelFile, archive: zipfile.ZipFile, member: zipfile.ZipInfo) -> str:
    """Writes the file as `member`, and returns its SHA-256. Raises `DamagedError` if it has changed since training."""
    with open(file.path, "rb") as source, archive.open(member, "w", force_zip64=True) as target:
        if file.masked is None:
            found = packed = _copy_and_hash(source, target)
        else:
            target.write(file.masked)
            found, packed = hashlib.sha256(source.read()).hexdigest(), hashlib.sha256(file.masked).hexdigest()
    if file.digest not in (None, found):
        raise make_damaged_error(file.path, "it has changed since it was written")
    return packed


def _copy_and_hash(source: IO[bytes], target: IO[bytes]) -> str:
    digest = hashlib.sha256()
    while chunk := source.read(_CHUNK_BYTES):
        digest.update(chunk)
        target.write(chunk)
    return digest.hexdigest()


class PackedModels:
    """The models that an archive has for the runs of one sweep. Its methods raise `ConfigError` like `read_archive`."""

    def __init__(self, path: Path, sweep: str) -> None:
        self.path = path
        with open_archive(path) as archive:
            manifest = read_manifest(path, archive)
        self._digests = manifest["members"]
        self.by_run = next((entry.get("weights", {}) for entry in manifest["sweeps"] if entry["name"] == sweep), {})
        if not isinstance(self.by_run, dict) or not all(map(_is_valid_entry, self.by_run.values())):
            raise ConfigError(f"{path} is damaged: its list of weights is incomplete; get the archive again")

    def has_file_below(self, folder: str) -> bool:
        return any(name.startswith(f"{folder}/") for name in self._digests)

    def unpack_trial(self, run_id: str, target: Path) -> None:
        """Writes the model folders of this run into `target`, a trial's folder."""
        self._unpack(self.by_run[run_id]["folder"], target, _MODEL_PATH)

    def unpack_base(self, run_id: str, target: Path) -> None:
        self._unpack(self.by_run[run_id]["base"], target, re.compile(".+"))

    def _unpack(self, folder: str, target: Path, allowed: re.Pattern[str]) -> None:
        with open_archive(self.path) as archive:
            for name in (name for name in self._digests if name.startswith(f"{folder}/")):
                path = name.removeprefix(f"{folder}/")
                if not allowed.fullmatch(path) or not all(map(is_safe_folder_name, path.split("/"))):
                    raise ConfigError(
                        f"{self.path} has weights with the path {path[:80]!r}, which minrl does not unpack"
                    )
                (target / path).parent.mkdir(parents=True, exist_ok=True)
                if not self._unpack_member(archive, name, target / path):
                    raise ConfigError(f"{self.path} is damaged: {name} fails its checksum; get the archive again")

    def _unpack_member(self, archive: zipfile.ZipFile, name: str, file: Path) -> bool:
        """Whether it is intact. A compressed one is not, because it could fill the disk."""
        try:
            member = archive.getinfo(name)
            if member.compress_type != zipfile.ZIP_STORED:
                return False
            with archive.open(member) as source, open(file, "wb") as target:
                return _copy_and_hash(source, target) == self._digests[name]
        except KeyError, zipfile.BadZipFile, EOFError, RuntimeError:
            return False


def _is_valid_entry(entry: object) -> bool:
    return isinstance(entry, dict) and "folder" in entry and all(isinstance(name, str) for name in entry.values())


def read_packed_models(runs: Runs) -> PackedModels:
    """Those of runs that were read from an archive."""
    return runs.cached(PackedModels, lambda: PackedModels(Path(runs.source), runs.sweep))
