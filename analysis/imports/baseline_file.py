"""Recognises the files of `minrl compare --save-baseline`, so that they are not read as logs of another tool."""

import re
from pathlib import Path

BASELINE_VERSION = 1
BASELINE_SETUP_COLUMNS = ("model", "task")  # columns of the run table that the file stores once for all runs

BASELINE_FORMAT = "minrl-baseline"
_HEAD_BYTES = 4096  # bytes of a file in which the name of the format must be


def has_baseline_format(path: Path) -> bool:
    """Whether the file was written by `--save-baseline`."""
    if path.suffix.lower() != ".json" or not path.is_file():
        return False
    try:
        with path.open("rb") as file:
            start = file.read(_HEAD_BYTES)
    except OSError:
        return False  # the readers of other files report the cause
    return re.search(rf'"format"\s*:\s*"{BASELINE_FORMAT}"'.encode(), start) is not None
