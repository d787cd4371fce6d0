"""Reads artifacts of runs: files in a local folder, and JSON objects from any store."""

import json
import logging
from pathlib import Path
from typing import Any

from minrl.analysis.runs.stores import RunStore, StoredRun
from minrl.core.files import read_bytes

log = logging.getLogger(__name__)


def read_json_artifact(store: RunStore, run: StoredRun, path: str) -> dict[str, Any] | None:
    """A JSON object from a run's artifacts. None, with a warning, if it cannot be read or is not an object."""
    content = store.read_artifact(run, path)
    if content is None:
        return None
    try:
        parsed = json.loads(content)
    except ValueError as error:
        log.warning("%s of run %s is not JSON: %s", path, run.run_id, error)
        return None
    return parsed if isinstance(parsed, dict) else None


def list_local_artifacts(root: Path, folder: str) -> list[str]:
    """The sorted paths of the files in a subfolder, relative to `root`."""
    subfolder = root / folder
    entries = subfolder.iterdir() if subfolder.is_dir() else ()
    return sorted(file.relative_to(root).as_posix() for file in entries if file.is_file())


def read_local_artifact(root: Path, path: str) -> bytes | None:
    return read_bytes(root / path) if (root / path).is_file() else None
