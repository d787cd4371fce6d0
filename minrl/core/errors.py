"""Errors that a user or the machine causes, not a bug in minrl."""

from __future__ import annotations

import difflib
import re
from collections.abc import Sequence
from pathlib import Path

MAX_MESSAGE_CHARS = 1200  # characters of an error message
_PYTHON_ADVICE = {
    "add --accept-differences": "pass accept_differences=True",
    "add --accept-draft": "pass accept_draft=True to open_study",
    "--details prints": "study.claims() lists",
}


class ConfigError(ValueError):
    """The user's input cannot be used. The message says what is wrong, where, and what to write instead."""

    def _render_traceback_(self) -> list[str]:
        """What IPython and Jupyter show in place of a traceback."""
        return f"{type(self).__name__}: {reword_for_python(str(self))}".splitlines()


class MissingError(ConfigError):
    """The user's input is right, but this machine lacks a model, a dataset or a package. A dry run continues."""


class UnsuitableMachineError(MissingError):
    """The check of the machine has failed. The message has one line for each problem."""


class MachineError(RuntimeError):
    """The machine failed at a valid request. The one-line message says what to try."""


class DamagedError(MachineError):
    """A file that minrl wrote, `path`, is empty, cut off or changed. `make_damaged_error` creates this error."""

    path: Path


def make_damaged_error(path: Path, reason: str, advice: str = "run `minrl doctor --fix` to repair it") -> DamagedError:
    error = DamagedError(f"{path} is damaged ({reason}): {advice}")
    error.path = path
    return error


class TrialError(RuntimeError):
    """Training from Python ended with a failed or unfinished trial. What was finished is kept."""


class RankDiedError(RuntimeError):
    """The process of another rank ended during a trial. Its output is in the trial's log."""


class ServiceError(MachineError):
    """A service has failed for a long time, or a tool does not return. A sweep restarts the trial (`retries`)."""


class NewProcessError(RuntimeError):
    """A trial must continue later, in another process. This is no failure."""


class SyncError(RuntimeError):
    """The sampler's weights differ from those of the policy that is trained."""


class DivergedError(ArithmeticError):
    """A loss, a gradient or an updated weight is not finite, so training cannot continue."""


def did_you_mean(word: str, candidates: Sequence[str], most: int = 1) -> str:
    """Suggests the nearest candidates, as in `` (did you mean 'x'?)``. Empty if none is near."""
    matches = difflib.get_close_matches(word, candidates, n=most, cutoff=0.5)
    if not matches:  # a name without its section: lr for optim.lr, grad_norm for actor/grad_norm
        matches = [candidate for candidate in candidates if re.split("[./]", candidate)[-1] == word][:most]
    return f" (did you mean {' or '.join(map(repr, matches))}?)" if matches else ""


def reword_for_python(text: str) -> str:
    """Replaces advice about options of the command line by the same advice for Python."""
    for for_terminal, for_python in _PYTHON_ADVICE.items():
        text = text.replace(for_terminal, for_python)
    return text


def truncate_message(text: str) -> str:
    """Cuts the middle out of a long message. Its start (what is wrong) and its end (what to do) remain."""
    return text if len(text) <= MAX_MESSAGE_CHARS else f"{text[: MAX_MESSAGE_CHARS - 300]} ... {text[-200:]}"


def first_error_line(error: BaseException) -> str:
    """The first line of the error's message, or the name of its class if it has none."""
    return (str(error).strip() or type(error).__name__).splitlines()[0]
