"""What a sweep's folder has from earlier submissions, as plain data."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError, DamagedError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.environment import TrialEnvironment
from minrl.records.hidden_edits import find_unrecorded_edits
from minrl.records.plan import EMPTY_PLAN, Plan, PlanEntry, make_cell_key, read_cell_settings, read_plan
from minrl.records.submissions import SubmissionRecord, read_submissions
from minrl.sweeps.planning.ledger import list_trial_folders
from minrl.sweeps.planning.plan_settings import read_planned_configs, read_planned_inputs, with_seeds


@dataclass(frozen=True)
class SweepHistory:
    """plan: that of the newest submission; None for a new sweep. submissions: newest first."""

    sweep_dir: Path
    plan: Plan | None
    submissions: Sequence[SubmissionRecord] = ()

    @property
    def retrainings(self) -> list[Mapping[str, str]]:
        return list((self.plan or EMPTY_PLAN).get("retrainings", ()))

    @property
    def replaced_ids(self) -> set[str]:
        """Those of the trials that the user has had trained again. They never come back."""
        return {former for new_ids in self.retrainings for former in new_ids}

    @property
    def retrained_ids(self) -> set[str]:
        """Those of the trials that replace them. They are neither taken from other sweeps, nor given to them."""
        return {new for new_ids in self.retrainings for new in new_ids.values()}


@dataclass(frozen=True)
class StoredTrial:
    """A trial that a sweep has begun or planned.

    environment: its environment.json. Empty if the trial has not begun, or if its record is lost.
    submitted_inputs: the hashes of the inputs with which a submission last kept it.
    submission: that submission. is_planned: whether it is the newest one.
    former: `Recipe.former`, as far as only the submissions show it.
    """

    folder: Path
    identity: TrialIdentity
    config: TrialConfig
    environment: TrialEnvironment
    submitted_inputs: Mapping[str, str]
    submission: SubmissionRecord | None = None
    is_planned: bool = False
    former: Mapping[str, Any] = field(default_factory=dict)


def read_history(sweep_dir: Path) -> SweepHistory:
    return SweepHistory(sweep_dir, read_plan(sweep_dir), read_submissions(sweep_dir))


def read_stored_trials(history: SweepHistory) -> list[StoredTrial]:
    """The planned trials and the retired ones, without those that were trained again.

    A trial whose record cannot be read has the settings of its plan, so that the loss starts no training.
    """
    sweep_dir, retrained_ids = history.sweep_dir, history.retrained_ids
    last_submissions = {name: record for record in reversed(history.submissions) for name in record.trials}
    planned = {entry["directory"] for entry in (history.plan or EMPTY_PLAN)["trials"]}
    trials = {folder.name: read_stored_trial(folder) for folder in list_trial_folders(sweep_dir)}
    for plan in filter(None, (history.plan, *(record.plan for record in history.submissions))):
        unread = [
            entry
            for entry in plan["trials"]
            if not trials.get(entry["directory"]) and (plan is history.plan or entry["trial_id"] in retrained_ids)
        ]
        trials |= {
            trial.folder.name: trial for trial in _iter_planned_trials(plan, unread, sweep_dir, last_submissions)
        }
    replaced_ids, stored, first_values = history.replaced_ids, [], _read_first_values(history)
    for name, trial in trials.items():
        if trial is not None and trial.identity.trial_id not in replaced_ids:
            submission = last_submissions.get(name)
            last_plan = history.plan if name in planned else submission and submission.plan
            inputs = read_planned_inputs(last_plan or EMPTY_PLAN, name, submission)
            if trial.environment and name in first_values:
                trial = replace(trial, former=find_unrecorded_edits(first_values[name], trial.config))
            stored.append(replace(trial, submitted_inputs=inputs, submission=submission, is_planned=name in planned))
    return stored


def _read_first_values(history: SweepHistory) -> dict[str, Mapping[str, Any]]:
    """The settings with which trials were first submitted, by folder."""
    first: dict[str, Mapping[str, Any]] = {}
    for record in history.submissions:
        cells = read_cell_settings(record.plan)
        for name, entry in record.entries.items():
            if content := cells.get(make_cell_key(entry["variant"], entry["axes"])):
                first[name] = content
    return first


def read_stored_trial(folder: Path) -> StoredTrial | None:
    """What the trial's own files say; None if they are missing or corrupted, which `minrl doctor` reports."""
    record = TrialRecord(folder)
    with suppress(ConfigError, DamagedError, FileNotFoundError):
        return StoredTrial(folder, record.identity(), record.config(), record.environment(), {})
    return None


def _iter_planned_trials(
    plan: Plan,
    entries: Sequence[PlanEntry],
    sweep_dir: Path,
    submissions: Mapping[str, SubmissionRecord],
) -> Iterator[StoredTrial]:
    configs = read_planned_configs(plan) if entries else {}
    for entry in entries:
        name = entry["directory"]
        if name in configs:
            identity = TrialIdentity(plan["name"], entry["variant"], entry["seed"], entry["trial_id"], entry["axes"])
            seeded = submissions[name].trials[name] if name in submissions else configs[name].model
            config = with_seeds(configs[name], entry["seed"], seeded.base_seed)
            yield StoredTrial(sweep_dir / name, identity, config, {}, {})
