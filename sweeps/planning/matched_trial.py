"""The one record of a trial in a submission. The plan, the dry run and all advice are printed from it."""

from dataclasses import dataclass
from pathlib import Path

from minrl.records.origin import Origin, read_origin
from minrl.sweeps.planning.ledger import MAIN_RESULT, TrialRow, TrialState
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.work_sources import WorkSource


@dataclass(frozen=True)
class MatchedTrial:
    """A planned trial, and the work that exists for it. Ask this, and not its row, what is done.

    row: its state in this sweep, under its own name or its former one. It is `planned` if the work is elsewhere.
    """

    trial: PlannedTrial
    row: TrialRow

    @property
    def source(self) -> WorkSource:
        if self.row.state is not TrialState.planned:
            return WorkSource.this_sweep if self.trial.origin is None else WorkSource.other_name
        return WorkSource.nothing_yet if self.trial.elsewhere is None else self.trial.elsewhere.source

    @property
    def is_elsewhere(self) -> bool:
        return self.source in (WorkSource.other_sweep, WorkSource.archive)

    @property
    def is_trained(self) -> bool:
        """Whether its training has ended, here or elsewhere."""
        return self.row.is_trained or self.is_elsewhere

    @property
    def pending_evaluations(self) -> tuple[str, ...]:
        """Those that it lacks, and gets from its saved models, if its training has ended here or elsewhere."""
        trial = self.trial
        if not self.is_elsewhere or trial.elsewhere is None:
            return self.row.pending_evaluations
        wanted = trial.evaluations if trial.has_weights else ()
        known = {result.key for result in trial.elsewhere.list_results()} if wanted else set()
        return tuple(evaluation.name or MAIN_RESULT for evaluation in wanted if evaluation.key not in known)

    @property
    def trained_folder(self) -> Path | None:
        """The folder in which it has finished training; None if it has not, or if it is in an archive."""
        if self.trial.elsewhere is not None:
            return self.trial.elsewhere.folder
        return self.row.path if self.row.is_trained else None

    def read_origin(self) -> Origin | None:
        """What the steps that it keeps have read; None if it keeps none, or if they have no such record."""
        if self.trial.elsewhere is not None:
            return self.trial.elsewhere.origin
        if self.source is WorkSource.nothing_yet:
            return None
        keeps_steps = self.row.is_trained or self.row.state is TrialState.running or self.row.read_resume_step()
        return read_origin(self.row.path) if keeps_steps else None
