"""`StudyRuns`: the state of a `Study`, which the modules of its methods share."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

from minrl.analysis.runs import Runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.resolved_sources import ResolvedSources
from minrl.api.arguments import resolve_runs_dir
from minrl.api.notes import NoteLogger

if TYPE_CHECKING:
    from minrl.analysis.claims.verdicts import ClaimVerdict


class StudyRuns:
    """The runs of a study. Only modules of `minrl.api` use the attributes with an underscore."""

    def __init__(
        self,
        sources: Sequence[Runs],
        reading: Sequence[str] = (),
        warnings: Sequence[str] = (),
        *,
        named: ResolvedSources | None = None,
        notes: NoteLogger | None = None,
        seeds: str | None = None,
    ) -> None:
        """Keeps runs that were already read.

        Args:
            sources: The runs of each sweep.
            reading: Lines that describe how files were read.
            warnings: Warnings about these files.
            named: The sources as the user has named them.
            notes: Receives the notes and warnings about results.
            seeds: The seeds that the user has selected, if the sources have more.
        """
        self._sources = tuple(sources)
        self.reading = tuple(reading)
        self.warnings = tuple(warnings)
        self._named = named or ResolvedSources((), resolve_runs_dir(None), baselines=self._sources)
        self._notes, self._seeds = notes or NoteLogger(), seeds
        self._last_verdicts: tuple[tuple[Any, ...], list[ClaimVerdict]] | None = None  # with their arguments

    @cached_property
    def _pooled(self) -> Runs:
        # Different models only cause a warning here; `compare` rejects them.
        return pool_sweeps(self._sources, accept=True)
