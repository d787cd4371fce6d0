"""What a search takes from the ledger, and gives to the queue of jobs."""

from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

DONE = "done"


class TrialEnd(NamedTuple):
    """How a trial has ended: done, diverged, stopped or failed.

    version: changes if the trial ends again, as after more steps. None if its folder cannot show that.
    pending_evaluations: the named ones that it still lacks.
    """

    state: str
    folder: Path
    version: str | None
    pending_evaluations: tuple[str, ...] = ()


class Urgency(IntEnum):
    """Trials start in this order. The last two run ahead of the race, on machines that would otherwise be idle."""

    needed = 0
    of_best_value = 1
    of_other_value = 2
