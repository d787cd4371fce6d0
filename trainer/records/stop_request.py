"""A user's request to stop one trial for good: a file in the trial's folder, which its process reads after each step.

A trial with this file does not start either.
"""

from pathlib import Path

from minrl.core.files import write_atomically

STOP_FILE = "stop.txt"  # its text is the reason


def request_stop(trial: Path, reason: str) -> None:
    trial.mkdir(parents=True, exist_ok=True)
    write_atomically(trial / STOP_FILE, reason)


def read_stop_request(trial: Path) -> str | None:
    """The reason for the stop in one line; None if there is no request."""
    try:
        return " ".join((trial / STOP_FILE).read_text(encoding="utf-8", errors="replace").split())
    except FileNotFoundError:
        return None
