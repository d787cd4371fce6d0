"""Where the work of a planned trial can come from."""

from enum import StrEnum
from pathlib import Path
from typing import Protocol

from minrl.records.origin import Origin
from minrl.records.plan import Plan
from minrl.trainer.evaluation.planned import KnownResult


class WorkSource(StrEnum):
    nothing_yet = "nothing yet"
    this_sweep = "this sweep"  # the trial's own folder
    other_name = "another name"  # another folder of this sweep, which may be the earlier end of a longer trial
    other_sweep = "another sweep"
    archive = "an archive"


class FinishedElsewhere(Protocol):
    """A finished trial of another sweep or of an archive, of which the sweep gets a copy."""

    @property
    def source(self) -> WorkSource: ...

    @property
    def name(self) -> str:
        """Completes "done in"."""

    @property
    def folder(self) -> Path | None:
        """None if it has none."""

    @property
    def packs_models(self) -> bool:
        """Whether it has models outside a folder."""

    @property
    def plan(self) -> Plan | None:
        """That of its sweep."""

    @property
    def origin(self) -> Origin | None: ...

    def list_results(self) -> list[KnownResult]: ...
