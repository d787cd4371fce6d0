"""Reads the manifest of an archive and checks it, because archives may come from anyone.

Names of sweeps become folders for figures and reports, so they must not lead outside.
"""

import zipfile
import zlib
from collections.abc import Mapping
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError, parse_json
from minrl.core.tables.sizes import open_zip_member
from minrl.records.archive import ARCHIVE_FORMAT, MANIFEST_FILE, ArchiveManifest

MAX_MANIFEST_BYTES = 2**28  # bytes, unpacked; a thousand trials need about 300,000
ENTRY_FIELD_TYPES: Mapping[str, type | tuple[type, ...]] = {  # the fields of a sweep that are read, with their types
    "name": str,
    "runs": str,
    "metrics": str,
    "axes": list,
    "plan": (dict, type(None)),
    "environments": list,
}
# Errors of corrupted or malicious files. Encrypted members, unknown compression and deeply nested JSON raise kinds of
# RuntimeError.
ZIP_READ_ERRORS = (zipfile.BadZipFile, zlib.error, KeyError, TypeError, ValueError, OSError, EOFError, RuntimeError)


def read_manifest(path: Path, archive: zipfile.ZipFile) -> ArchiveManifest:
    """The manifest. Raises `ConfigError`, in one line, if it is missing, incomplete or of a newer format."""
    try:
        if archive.getinfo(MANIFEST_FILE).file_size > MAX_MANIFEST_BYTES:
            raise LimitError(
                f"it unpacks to more than the limit of {MAX_MANIFEST_BYTES // 2**20} MiB: export fewer sweeps"
            )
        manifest: ArchiveManifest = parse_json(read_member(archive, MANIFEST_FILE))
        version = int(manifest["format"])
    except LimitError as error:
        raise LimitError(f"{path}: {MANIFEST_FILE}: {error}") from error
    except ZIP_READ_ERRORS as error:
        raise ConfigError(
            f"{path} is not an archive of runs: it has no {MANIFEST_FILE} that can be read. "
            "If it has logs of another tool, unpack it and give the folder"
        ) from error
    if version > ARCHIVE_FORMAT:
        raise ConfigError(f"{path} has format {version}, newer than {ARCHIVE_FORMAT}: update minrl to read it")
    sweeps = manifest.get("sweeps")
    if not (
        isinstance(manifest.get("members"), dict) and isinstance(sweeps, list) and all(map(_is_valid_entry, sweeps))
    ):
        raise ConfigError(f"{path} is damaged: its {MANIFEST_FILE} is incomplete; get the archive again")
    names = [entry["name"] for entry in sweeps]
    for name in names:
        if not is_safe_folder_name(name) or names.count(name) > 1:
            raise ConfigError(
                f"{path} has a sweep {name[:80]!r}, a name that no sweep can have: do not use this archive"
            )
    return manifest


def read_member(archive: zipfile.ZipFile, name: str) -> bytes:
    """A file of the archive. Unlike `archive.read`, this never unpacks more than the size that the archive states."""
    member = archive.getinfo(name)
    with open_zip_member(archive, member) as file:
        return file.read(member.file_size)


def _is_valid_entry(entry: object) -> bool:
    return (
        isinstance(entry, dict)
        and all(name in entry and isinstance(entry[name], kind) for name, kind in ENTRY_FIELD_TYPES.items())
        and all(isinstance(axis, str) for axis in entry["axes"])
        and all(isinstance(environment, dict) for environment in entry["environments"])
    )


def is_safe_folder_name(name: str) -> bool:
    """Whether the name is printable and a single folder on any system."""
    return name.isprintable() and 0 < len(name.encode()) <= 200 and name[0] not in ".~-" and not set(name) & set("/\\:")
