"""One round: a run is disturbed, the same command is given again, and what it comes to is compared."""

from __future__ import annotations

import random
import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.trainer.records.cached_folders import BASE_RESPONSES_DIR
from tools.chaos.kinds import KINDS, unmount
from tools.chaos.place import ARTIFACTS, Numbers, Place, WrongEndError, assert_whole

ENDS = ("by the same command", "after `minrl doctor --fix`", "wrong")
SAME, DOCTOR, WRONG = ENDS


@dataclass(frozen=True)
class Prepared:
    """A runs folder with the base models and a store, and the results and duration of an undisturbed run."""

    runs: Path
    expected: Mapping[str, Numbers]
    lasts: float


def prepare(folder: Path, command: Sequence[str]) -> Prepared:
    first, reference = (Place(folder / f"{' '.join(command[:2])} {suffix}", command) for suffix in ("first", "whole"))
    first.prepare()
    _undisturbed(first)
    for sweep in first.runs.glob("[!.]*/"):
        if sweep.name != ARTIFACTS:
            shutil.rmtree(sweep)
    shutil.rmtree(
        first.runs / ".bases" / BASE_RESPONSES_DIR, ignore_errors=True
    )  # so that rounds are disturbed while they ask, too
    reference.prepare(first.runs)
    duration_s = _undisturbed(reference)
    return Prepared(first.runs, reference.numbers(), duration_s)


def _undisturbed(workspace: Place) -> float:
    """Runs the command without a fault, and returns its duration in seconds."""
    start = time.monotonic()
    if workspace.start().wait() != 0:
        raise SystemExit(f"`minrl {' '.join(workspace.command)}` failed undisturbed:\n{workspace.said.read_text()}")
    return time.monotonic() - start


@dataclass(frozen=True)
class Round:
    """The result of a round. `end` is one of `ENDS`, and `why` explains why a plain rerun was not enough."""

    kind: str
    end: str
    seconds: float
    why: str = ""


def one_round(prepared: Prepared, kind: str, round_index: int, seed: int, folder: Path) -> Round:
    start = time.monotonic()
    workspace = Place(folder / f"{kind}-{round_index}", KINDS[kind].command, round_index)
    workspace.prepare(prepared.runs)
    try:
        KINDS[kind].disturb(workspace, random.Random(f"{seed} {kind} {round_index}"), prepared.lasts)
        outcome, reason = _finish(workspace, prepared.expected)
    except Exception as error:  # whatever it is: the others go on
        message = str(error) if isinstance(error, WrongEndError) else f"{type(error).__name__}: {error}"
        return Round(kind, WRONG, time.monotonic() - start, f"{workspace.folder}: {message}")
    finally:
        unmount(workspace.runs)
    shutil.rmtree(workspace.folder)
    return Round(kind, outcome, time.monotonic() - start, reason)


def _finish(workspace: Place, expected: Mapping[str, Numbers]) -> tuple[str, str]:
    """Reruns the command, with `minrl doctor --fix` if needed. Raises `WrongEndError` if it does not recover."""
    outcome, reason = SAME, ""
    if workspace.start().wait() or workspace.start("doctor").wait():
        outcome = DOCTOR
        reason = " | ".join(workspace.said.read_text(errors="replace").splitlines()[-2:])
        for arguments in (("doctor", "--fix"), workspace.command, ("doctor",)):
            if workspace.start(*arguments).wait():
                raise WrongEndError(f"`minrl {arguments[0]}` failed after `minrl doctor --fix`")
    assert_whole(workspace, expected)
    return outcome, reason
