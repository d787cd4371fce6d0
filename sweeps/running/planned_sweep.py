"""Step 2 of `submit`: matches its trials with stored ones. The result says what is kept, and what is left to train."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core.values import pluralize
from minrl.records.evaluation import NamedEvaluation
from minrl.records.origin import read_origin
from minrl.records.origin_differences import read_accepted_edits
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.planning.edits import EditReview, KeptTrial, ProjectEdits
from minrl.sweeps.planning.evaluations import EvaluationResolver, list_known_results, plan_evaluations
from minrl.sweeps.planning.final_settings import FinalSettingsComparer
from minrl.sweeps.planning.history import StoredTrial, SweepHistory, read_stored_trials
from minrl.sweeps.planning.ledger import (
    FINISHED_STATES,
    TrialRow,
    TrialState,
    list_trial_ends,
    read_trial_rows,
    select_needed_rows,
)
from minrl.sweeps.planning.matched_trial import MatchedTrial
from minrl.sweeps.planning.matching import (
    adopt_stored_trials,
    find_same_trials,
    pin_recorded_base_models,
    reject_hidden_edits,
    reject_old_training,
)
from minrl.sweeps.planning.present_project import PresentProject, Scope
from minrl.sweeps.planning.retraining import RETRAIN, add_retired_relatives, list_resumed_retraining, replace_trials
from minrl.sweeps.planning.sameness import TrialComparer
from minrl.sweeps.planning.search import SearchState, follow_search
from minrl.sweeps.planning.search_terms import TrialEnd
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, build_plan_entries, with_id
from minrl.sweeps.planning.work_sources import FinishedElsewhere, WorkSource
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.storage.interface import Storage
from minrl.sweeps.storage.other_sweeps import OtherSweepTrial, find_finished_elsewhere
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.trial_reuse import find_reusable_trials
from minrl.trainer.evaluation.planned import KnownResult, adopt_stored_key
from minrl.trainer.evaluation.result_files import PresentFiles

if TYPE_CHECKING:
    from minrl.sweeps.storage.archived_trials import ArchivedTrial


@dataclass(frozen=True)
class PlannedSweep:
    """A sweep's trials with their ids, before the submission is recorded.

    history: the sweep's folder as the trials were matched with it.
    evaluations: the named ones, as the sweep defines them. Each trial has them as it gets them.
    missing: the models and datasets that this machine lacks.
    """

    spec: SweepSpec
    choices: PlanChoices
    history: SweepHistory
    trials: Sequence[PlannedTrial]
    evaluations: Sequence[NamedEvaluation] = ()
    missing: Sequence[str] = ()

    @property
    def sweep_dir(self) -> Path:
        return self.history.sweep_dir

    @property
    def runs_dir(self) -> Path:
        return self.sweep_dir.parent

    @property
    def bases_dir(self) -> Path:
        return self.runs_dir / ".bases"

    @cached_property
    def matches(self) -> list[MatchedTrial]:
        """The record of each trial, with its state when this was first asked for."""
        return [MatchedTrial(trial, row) for trial, row in zip(self.trials, self.read_rows(), strict=True)]

    @cached_property
    def project(self) -> PresentProject:
        """The user's files, as they were when first asked for."""
        return PresentProject()

    @property
    def rows(self) -> list[TrialRow]:
        return [match.row for match in self.matches]

    def list_archived(self) -> Mapping[str, ArchivedTrial]:
        """The work of the trials that come from an archive, by id."""
        if not self.choices.reuse:
            return {}
        from minrl.sweeps.storage.archived_trials import select_archived  # pandas takes a second to import

        return select_archived(self.trials)

    @cached_property
    def search(self) -> SearchState | None:
        """The state of the search once the trials that are finished elsewhere are here; None without a search."""
        if self.spec.search is None:
            return None
        plan = build_plan(self.spec, self.trials, "")
        ends = list_trial_ends(self.rows)
        for match, entry in zip(self.matches, plan["trials"], strict=True):
            if match.source is WorkSource.other_sweep and (folder := match.trained_folder) is not None:
                ends |= list_trial_ends(read_trial_rows(folder.parent, [entry | {"directory": folder.name}]))
        known = {}
        for trial_id, archived in self.list_archived().items():
            ends[trial_id] = TrialEnd(archived.row["state"], self.sweep_dir, None)
            if archived.row["state"] == TrialState.done:
                known[trial_id] = archived.measure_for_search(self.spec.search["by"])
        return follow_search(plan, self.sweep_dir, ends, known)

    @property
    def needed_rows(self) -> list[TrialRow]:
        """`rows` without those that the search does not need."""
        return select_needed_rows(self.rows, self.search)

    def bound_search(self, trials: Sequence[PlannedTrial]) -> tuple[list[PlannedTrial], list[PlannedTrial]]:
        """Of these trials, the fewest and the most that the sweep will need. They are equal without a search."""
        if (search := self.search) is None:
            return list(trials), list(trials)
        fewest, most = (
            [trial for trial in trials if trial.identity.trial_id in ids] for ids in (search.fewest, search.most)
        )
        return fewest, most

    @property
    def unfinished(self) -> list[PlannedTrial]:
        """The selected trials that are not finished here, whether the search needs them or not."""
        return [match.trial for match in self.matches if self.is_due(match.row)]

    @property
    def to_run(self) -> list[PlannedTrial]:
        """Those of `unfinished` that are needed now, or that belong to a value that the search has not dropped."""
        return [match.trial for match in self.matches if self.has_to_run(match.row)]

    @property
    def to_train(self) -> list[PlannedTrial]:
        """Those of `to_run` that are not trained already, here or elsewhere."""
        return self.select_untrained(self.to_run)

    def select_untrained(self, trials: Sequence[PlannedTrial]) -> list[PlannedTrial]:
        finished = {match.row.trial_id for match in self.matches if match.is_trained}
        return [trial for trial in trials if trial.identity.trial_id not in finished]

    @property
    def to_evaluate(self) -> list[PlannedTrial]:
        """Those of `to_run` that are trained, each with only the evaluations that it lacks."""
        return [
            replace(trial, evaluations=tuple(named for named in trial.evaluations if named.name in lacking))
            for trial, row in zip(self.trials, self.rows, strict=True)
            if (lacking := row.pending_evaluations) and self.has_to_run(row)
        ]

    @property
    def is_finished(self) -> bool:
        return all(row.state in FINISHED_STATES for row in self.needed_rows)

    def has_to_run(self, row: TrialRow) -> bool:
        return self.is_due(row) and (self.search is None or row.trial_id in self.search.urgencies)

    def is_due(self, row: TrialRow) -> bool:
        if self.choices.only_evaluates:
            return bool(row.pending_evaluations)
        return row.state not in FINISHED_STATES and self.choices.selection.includes(row.variant, row.seed)

    def read_rows(self) -> list[TrialRow]:
        """The current state of the trials. One that is still to be copied has the state and path of its origin."""
        entries = build_plan_entries(self.trials)
        for trial, entry in zip(self.trials, entries, strict=True):
            if trial.origin is not None and not (self.sweep_dir / trial.directory).exists():
                entry["directory"] = trial.origin
        return read_trial_rows(self.sweep_dir, entries)


def match_sweep(
    spec: SweepSpec,
    choices: PlanChoices,
    history: SweepHistory,
    trials: Sequence[PlannedTrial],
    is_worker: bool = False,
    stored: Sequence[StoredTrial] | None = None,
    other_ids: Collection[str] = (),
) -> PlannedSweep:
    """Gives each trial the id of a stored one that is the same, or else a new one.

    stored: the trials to choose from; by default all that the sweep ever had.
    other_ids: those of the trials that `stored` leaves out. No new trial gets one, because its folder exists.
    Raises `ConfigError` if a trial cannot continue, or an archive cannot be read.
    """
    sweep = PlannedSweep(spec, choices, history, trials)
    stored = read_stored_trials(history) if stored is None else stored
    if choices.resumes is None:  # otherwise the submission has the ids
        edits = ProjectEdits(history, spec.folder, choices.accept_edits)
        same = find_same_trials(trials, stored, TrialComparer(history.sweep_dir, spec.folder, edits, stored))
        used_ids = {*history.replaced_ids, *other_ids, *(trial.identity.trial_id for trial in stored)}
        finals = FinalSettingsComparer(history, evaluates_again=choices.single is not None)
        sweep = replace(sweep, trials=adopt_stored_trials(trials, same, history.sweep_dir, used_ids, finals))
        if choices.retrain is not None:
            sweep = _retrain_chosen_trials(sweep, same, stored, is_worker)
    else:
        reject_hidden_edits(trials, stored)
    sweep = _reuse_finished_trials(sweep, stored)
    selected = [
        trial for trial in sweep.trials if choices.selection.includes(trial.identity.variant, trial.identity.seed)
    ]
    if not choices.only_evaluates:
        reject_old_training(spec, selected, history.sweep_dir, has_file=choices.single is None)
    if choices.accept_edits:
        review_edits(sweep, RunOptions())  # rejects a name that no trial has used
    return sweep


def attach_evaluations(sweep: PlannedSweep, storage: Storage, missing: list[str] | None = None) -> PlannedSweep:
    """Gives each trial its evaluations. The arguments and the errors are those of `plan_evaluations`."""
    evaluations = tuple(plan_evaluations(sweep.spec, sweep.choices, sweep.history, sweep.trials, missing))
    resolver = EvaluationResolver(evaluations)
    by_trial = [resolver.resolve(trial) for trial in sweep.trials]
    if not any(by_trial):
        return replace(sweep, trials=[replace(trial, evaluations=()) for trial in sweep.trials])
    trials = []
    known_by_trial = [_list_results(match) for match in sweep.matches]
    outputs = {name for known in known_by_trial for result in known for name in result.files.written}
    present = PresentFiles(sweep.trials[0].files.folder, outputs)
    for match, planned, known in zip(sweep.matches, by_trial, known_by_trial, strict=True):
        trial, folder = match.trial, match.trained_folder
        has_weights = not match.is_trained or (folder is not None and storage.has_saved_models(folder))
        has_weights |= trial.elsewhere is not None and trial.elsewhere.packs_models
        adopted = tuple(adopt_stored_key(evaluation, trial.recipe, known, present) for evaluation in planned)
        known_keys = {result.key for result in known}
        lacking = tuple(
            evaluation.name for evaluation in adopted if not has_weights and evaluation.key not in known_keys
        )
        trials.append(replace(trial, evaluations=adopted, has_weights=has_weights, unreachable_results=lacking))
    return replace(sweep, trials=trials, evaluations=evaluations)


def _list_results(match: MatchedTrial) -> list[KnownResult]:
    if match.trial.elsewhere is not None:
        return match.trial.elsewhere.list_results()
    return [] if match.trained_folder is None else list_known_results(match.trained_folder)


def _retrain_chosen_trials(
    sweep: PlannedSweep, same: Sequence[Sequence[StoredTrial]], stored: Sequence[StoredTrial], is_worker: bool
) -> PlannedSweep:
    """An unfinished retraining only resumes, unless the user has edited a file that its trials use."""
    retrain = sweep.choices.retrain
    chosen = [row for row in sweep.rows if retrain is not None and retrain.includes(row.variant, row.seed)]
    resumed = list_resumed_retraining(chosen, sweep.history, is_worker, sweep.search)
    joins_workers = is_worker and list_live_workers(SharedFolder(sweep.sweep_dir))
    if resumed and not joins_workers and _has_edited_files(sweep, resumed):
        resumed = []
    chosen_ids = {row.trial_id for row in chosen} - {row.trial_id for row in resumed}
    former = add_retired_relatives(same, stored, retrain.seeds if retrain else None)
    return replace(sweep, trials=replace_trials(sweep.trials, former, chosen_ids, sweep.history, bool(resumed)))


def _has_edited_files(sweep: PlannedSweep, rows: Sequence[TrialRow]) -> bool:
    """Libraries and GPUs do not count, because they may differ between the machines of one retraining."""
    differing = review_edits(sweep, RunOptions()).differing
    origins = {row.path.name: read_origin(row.path) for row in rows if row.path.name in differing}
    return any(origin and set(differing[name]) - origin.setup.keys() for name, origin in origins.items())


def _reuse_finished_trials(sweep: PlannedSweep, stored: Sequence[StoredTrial]) -> PlannedSweep:
    """Gives trials that have not begun the ids of finished ones in other sweeps and archives, and all their bases."""
    sweep_dir, choices, history = sweep.sweep_dir, sweep.choices, sweep.history
    unstarted = [
        trial
        for trial in sweep.trials
        if not (trial.origin or trial.replacement or trial.identity.trial_id in history.retrained_ids)
        and not (sweep_dir / trial.directory).exists()
        and choices.single is None
    ]
    archived: Mapping[str, ArchivedTrial] = {}
    if choices.reuse:
        from minrl.sweeps.storage.archived_trials import find_archived_trials  # pandas takes a second to import

        archived = find_archived_trials(choices.reuse, unstarted)
    trials = named = sweep.trials
    if choices.resumes is None:
        elsewhere = find_finished_elsewhere(unstarted, sweep_dir, history.replaced_ids)
        own_folders = {trial.directory: sweep_dir / (trial.origin or trial.directory) for trial in trials}
        other_folders = {name: other.folder for name, other in elsewhere.items()}
        trials = pin_recorded_base_models(trials, [own_folders, other_folders], sweep.bases_dir)
        new_ids = {name: found.row["trial_id"] for name, found in archived.items()}
        new_ids |= {name: other.identity.trial_id for name, other in elsewhere.items()}
        used_ids = history.replaced_ids | {trial.identity.trial_id for trial in stored}
        used_ids |= {trial.identity.trial_id for trial in trials}
        new_ids = {name: trial_id for name, trial_id in new_ids.items() if trial_id not in used_ids}
        named = [with_id(trial, new_ids.get(trial.directory, trial.identity.trial_id)) for trial in trials]
    waiting = {trial.directory for trial in unstarted}
    renamed = {trial.directory: new for trial, new in zip(trials, named, strict=True) if trial.directory in waiting}
    reusable = find_reusable_trials(list(renamed.values()), sweep.runs_dir, but=sweep_dir.name)
    work: dict[str, FinishedElsewhere] = {renamed[name].identity.trial_id: found for name, found in archived.items()}
    work |= {trial_id: OtherSweepTrial(row.path) for trial_id, row in reusable.items()}  # which has its models, too
    return replace(sweep, trials=[replace(trial, elsewhere=work.get(trial.identity.trial_id)) for trial in named])


def review_edits(sweep: PlannedSweep, options: RunOptions) -> EditReview:
    """Compares the origins of the trials that stay, or that are reused, with the present project."""
    kept = []
    for match in sweep.matches:
        if (origin := match.read_origin()) is not None:
            other_plan = None if match.trial.elsewhere is None else match.trial.elsewhere.plan
            kept.append(KeptTrial(match.trial, origin, match.is_trained, read_accepted_edits(other_plan)))
    edits = ProjectEdits(sweep.history, sweep.spec.folder, sweep.choices.accept_edits, sweep.project)
    scope = Scope(bool(sweep.to_train), has_libraries=not options.trains_elsewhere, has_variables=not options.address)
    return edits.review(sweep.trials, kept, scope)


def describe_resumed_retraining(sweep: PlannedSweep) -> Iterator[str]:
    """A line on the trials that ``--retrain`` has chosen, but does not start again."""
    retrain = sweep.choices.retrain
    chosen = [
        trial for trial in sweep.trials if retrain and retrain.includes(trial.identity.variant, trial.identity.seed)
    ]
    if num_resumed := sum(trial.replacement is None for trial in chosen):
        yield (
            f"the last {RETRAIN} has already replaced {pluralize(num_resumed, 'trial')}, so this one only resumes "
            f"it. Once it has finished, `minrl sweep {RETRAIN}` starts another"
        )
