"""Redirects the output of a trial's process to the trial's log."""

import logging
import os
from pathlib import Path

LOG_FILE = "log.txt"


def redirect_output_to_log(path: Path) -> None:
    """Writes Python's logging and all output of the process to the trial's log. Earlier attempts are kept."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
    for stream in (1, 2):
        os.dup2(descriptor, stream)
    os.close(descriptor)
    handler = logging.FileHandler(path)
    handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
    root = logging.getLogger()
    for earlier in [handler for handler in root.handlers if isinstance(handler, logging.FileHandler)]:
        root.removeHandler(earlier)  # from the previous trial of this process
        earlier.close()
    root.addHandler(handler)
    root.setLevel(logging.INFO)
