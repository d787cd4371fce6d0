"""A user's request to stop one trial for good: a file in the trial's folder, which its process reads after each step.

A trial with this file does not start either.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from minrl.core.files import write_atomically
from minrl.core.full_disk import create_from_spare, is_lack_of_space

STOP_FILE = "stop.txt"  # its text is the reason


def format_stop_rule(key: str, bound: float) -> str:
    """The reason of a trial that a rule of `trainer.stop_below` has stopped."""
    return f"{key} fell below {bound:g}"


def is_stop_rule(reason: str | None) -> bool:
    """Whether a stopped trial has this reason from `format_stop_rule`, and not from the user."""
    return re.fullmatch(r"\S+ fell below \S+", reason or "") is not None


def request_stop(trial: Path, reason: str, runner_folders: Sequence[Path] = ()) -> None:
    """runner_folders: those of the sweep's runners, whose spare files serve on a full disk."""
    try:
        trial.mkdir(parents=True, exist_ok=True)
        write_atomically(trial / STOP_FILE, reason)
    except OSError as error:
        if not is_lack_of_space(error):
            raise
        create_from_spare(trial / STOP_FILE, reason, runner_folders)


def read_stop_request(trial: Path) -> str | None:
    """The reason for the stop in one line; None if there is no request."""
    try:
        reason = (trial / STOP_FILE).read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return None
    return " ".join(reason.split()) or "no reason was recorded"
