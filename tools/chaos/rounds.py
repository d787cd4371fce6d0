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
    """A runs folder with the base models and a store, what an undisturbed run comes to, and its seconds."""

    runs: Path
    expected: Mapping[str, Numbers]
    lasts: float


def prepare(folder: Path, command: Sequence[str]) -> Prepared:
    first, whole = (Place(folder / f"{' '.join(command[:2])} {which}", command) for which in ("first", "whole"))
    first.prepare()
    _undisturbed(first)
    for sweep in first.runs.glob("[!.]*/"):
        if sweep.name != ARTIFACTS:
            shutil.rmtree(sweep)
    shutil.rmtree(
        first.runs / ".bases" / BASE_RESPONSES_DIR, ignore_errors=True
    )  # so that rounds are disturbed while they ask, too
    whole.prepare(first.runs)
    lasts = _undisturbed(whole)
    return Prepared(first.runs, whole.numbers(), lasts)


def _undisturbed(place: Place) -> float:
    """Its seconds."""
    begun = time.monotonic()
    if place.start().wait() != 0:
        raise SystemExit(f"`minrl {' '.join(place.command)}` failed undisturbed:\n{place.said.read_text()}")
    return time.monotonic() - begun


@dataclass(frozen=True)
class Round:
    """How one ended, one of `ENDS`, and why not by the same command."""

    kind: str
    end: str
    seconds: float
    why: str = ""


def one_round(prepared: Prepared, kind: str, turn: int, seed: int, folder: Path) -> Round:
    begun = time.monotonic()
    place = Place(folder / f"{kind}-{turn}", KINDS[kind].command, turn)
    place.prepare(prepared.runs)
    try:
        KINDS[kind].disturb(place, random.Random(f"{seed} {kind} {turn}"), prepared.lasts)
        end, why = _finish(place, prepared.expected)
    except Exception as error:  # whatever it is: the others go on
        told = str(error) if isinstance(error, WrongEndError) else f"{type(error).__name__}: {error}"
        return Round(kind, WRONG, time.monotonic() - begun, f"{place.folder}: {told}")
    finally:
        unmount(place.runs)
    shutil.rmtree(place.folder)
    return Round(kind, end, time.monotonic() - begun, why)


def _finish(place: Place, expected: Mapping[str, Numbers]) -> tuple[str, str]:
    """Raises `WrongEndError` unless the same command, with the doctor's help where it is needed, ends as expected."""
    end, why = SAME, ""
    if place.start().wait() or place.start("doctor").wait():
        end = DOCTOR
        why = " | ".join(place.said.read_text(errors="replace").splitlines()[-2:])
        for arguments in (("doctor", "--fix"), place.command, ("doctor",)):
            if place.start(*arguments).wait():
                raise WrongEndError(f"`minrl {arguments[0]}` failed after `minrl doctor --fix`")
    assert_whole(place, expected)
    return end, why
