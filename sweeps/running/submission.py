"""What a command hands to a sweep: its file, the user's choices of trials, and the options with which they run."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.planning.evaluation_edits import iter_evaluation_edits
from minrl.sweeps.planning.expansion import expand_sweep
from minrl.sweeps.planning.history import SweepHistory, read_history
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep, attach_evaluations, match_sweep
from minrl.sweeps.running.single_trial import plan_single_trial
from minrl.sweeps.storage.interface import Storage


@dataclass(frozen=True)
class Submission:
    """Only the entry points get it. Each step of a sweep takes the parts that it needs."""

    spec: SweepSpec
    runs_dir: Path
    choices: PlanChoices = field(default_factory=PlanChoices)
    options: RunOptions = field(default_factory=RunOptions)

    @property
    def sweep_dir(self) -> Path:
        return self.runs_dir / self.spec.name

    def with_choices(self, **changes: Any) -> Submission:
        return replace(self, choices=replace(self.choices, **changes))

    def with_options(self, **changes: Any) -> Submission:
        return replace(self, options=replace(self.options, **changes))


def plan_sweep(submission: Submission, missing: list[str] | None = None) -> PlannedSweep:
    """Steps 1 and 2. Missing models and datasets are added to `missing`; without it, they raise an error."""
    spec, choices, options = submission.spec, submission.choices, submission.options
    storage = options.storage
    if choices.single is not None:
        return attach_evaluations(plan_single_trial(spec, choices, submission.sweep_dir), storage)
    history = read_history(submission.sweep_dir)
    spec = keep_planned_evaluation(spec, choices, history, storage)
    trials = expand_sweep(spec, choices, history, missing, storage.find_uncopyable_files)
    sweep = attach_evaluations(match_sweep(spec, choices, history, trials, options.is_worker), storage, missing)
    return replace(sweep, missing=tuple(missing or ()))


def keep_planned_evaluation(
    spec: SweepSpec, choices: PlanChoices, history: SweepHistory, storage: Storage
) -> SweepSpec:
    """`spec`, in which an edit of the evaluation has become a named evaluation, if that keeps the work of any trial.

    Raises `ConfigError` if a held-out set with which these trials began is gone.
    """
    if choices.resumes is not None:
        return spec
    for edit in iter_evaluation_edits(spec, history):
        try:
            trials = expand_sweep(edit.spec, choices, history, [], storage.find_uncopyable_files)
            sweep = match_sweep(edit.spec, choices, history, trials)
        except ConfigError:  # the earlier settings do not fit the other edits, so the file is planned as it is
            continue
        if any(map(edit.keeps_work, sweep.rows)) and not any(map(edit.changes_training, sweep.trials)):
            return edit.accept()
    return spec


def plan_again(sweep: PlannedSweep, options: RunOptions) -> PlannedSweep:
    """For a sweep whose folder has changed since it was planned."""
    return plan_sweep(Submission(sweep.spec, sweep.runs_dir, sweep.choices, options))
