"""Describes what a submission keeps, adds, continues, trains again and retires, with the reasons and the steps."""

import os
import shlex
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path

from minrl.config.trainings import TRAINING_SEPARATOR
from minrl.core.code_copy import differs_from_file
from minrl.core.masking import mask_secrets
from minrl.core.seeds import format_seed_ranges
from minrl.core.terminal import escape_unprintable
from minrl.core.values import format_scalar, join_truncated, pluralize
from minrl.records.directory import TrialRecord
from minrl.records.origin import Origin
from minrl.records.origin_differences import RECORD_FORMAT
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.records.search import read_search_record
from minrl.records.submissions import hash_code, read_submissions
from minrl.sweeps.planning.edits import ACCEPT_EDIT, EditReview
from minrl.sweeps.planning.final_settings import diff_final_settings
from minrl.sweeps.planning.history import read_stored_trial
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState, read_trial_rows
from minrl.sweeps.planning.matched_trial import MatchedTrial
from minrl.sweeps.planning.present_project import list_changed_data
from minrl.sweeps.planning.retraining import RETRAIN
from minrl.sweeps.planning.sameness import read_stored_recipe
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.work_sources import WorkSource
from minrl.sweeps.trainers.interface import Trainer
from minrl.trainer.custom_code.trial_hashes import list_custom_code_settings
from minrl.trainer.recording.project_listing import IGNORE_FILE
from minrl.trainer.recording.recipes import diff_settings

MAX_LISTED = 4  # variants, settings or files in one line
KEEP_CODE_HINT = (
    "to keep these variants on their submitted code instead, run the sweep with --keep-code. "
    f"If the edit changes no result, add {ACCEPT_EDIT} FILE"
)


class PlanAction(StrEnum):
    """What a submission does with a trial, in the order of printing."""

    keep = "keep"
    evaluate = "evaluate"
    add = "add"
    resume = "continue"
    train_again = "train again"
    leave = "leave for later"
    retire = "retire"


@dataclass(frozen=True)
class TrialChange:
    """What happens to one trial.

    steps: how many it still trains; 0 if that is unknown. was_finished: it starts again, although it had finished.
    """

    row: TrialRow
    action: PlanAction
    reason: str
    steps: int = 0
    is_code_edit: bool = False
    was_finished: bool = False


class PlanComparison:
    """Compares planned trials with the sweep's last submission. `folder` has the sweep file."""

    def __init__(self, sweep_dir: Path, folder: Path, has_to_run: Callable[[TrialRow], bool]) -> None:
        self._folder = folder
        self._has_to_run = has_to_run
        entries = (read_plan(sweep_dir) or EMPTY_PLAN)["trials"]
        record = read_search_record(sweep_dir)
        self._unneeded = set(record["outcome"]["unneeded"] if record else ())
        self._previous = {row.name: row for row in read_trial_rows(sweep_dir, entries, glance=True)}
        self._labels = {row.label for row in self._previous.values()}
        self._submitted = next((record.trials for record in read_submissions(sweep_dir, limit=1)), {})

    def list_changes(self, matches: Sequence[MatchedTrial]) -> list[TrialChange]:
        changes = [self._find_change(match) for match in matches]
        trials, names = [match.trial for match in matches], {match.row.name for match in matches}
        still_used = {name for trial in trials for name in (trial.directory, trial.origin)}
        replaced_ids = {former for trial in trials if trial.replacement for former in trial.replacement.former_ids}
        for name, row in self._previous.items():
            if row.path.name in still_used or row.trial_id in self._unneeded:
                continue
            if name not in names:
                changes.append(TrialChange(row, PlanAction.retire, "no longer in the sweep; nothing is deleted"))
            elif row.state is not TrialState.planned:
                length = f" with {pluralize(row.steps, 'step')}" if row.steps else ""
                reason = f"the former version{length}; undo the edit to bring it back"
                if row.trial_id in replaced_ids:
                    reason = "the former training; nothing is deleted"
                changes.append(TrialChange(row, PlanAction.retire, reason))
        return changes

    def _find_change(self, match: MatchedTrial) -> TrialChange:
        trial, row = match.trial, match.row
        previous = self._previous.get(row.name)
        source = ""
        if match.source is WorkSource.other_name:
            label = TrialRecord(row.path).identity().point
            source = f" at step {row.step}" if label == row.label else f", formerly {label}"
        elif previous is None or previous.path != row.path:
            source = ", brought back"
        if not self._has_to_run(row):
            if row.state in FINISHED_STATES:
                return TrialChange(row, PlanAction.keep, f"{row.state}{source}")
            return TrialChange(row, PlanAction.leave, "not selected")
        if row.is_trained:
            return TrialChange(row, PlanAction.evaluate, f"{', '.join(row.pending_evaluations)}, from the saved models")
        if match.source in (WorkSource.this_sweep, WorkSource.other_name):
            return _describe_started_trial(trial, row, source)
        if trial.elsewhere is not None and (pending := ", ".join(match.pending_evaluations)):
            return TrialChange(row, PlanAction.evaluate, f"{pending}, from the saved models in {trial.elsewhere.name}")
        if trial.elsewhere is not None:
            return TrialChange(row, PlanAction.keep, f"done in {trial.elsewhere.name}")
        if previous is None:
            return TrialChange(row, PlanAction.add, "new seed" if row.label in self._labels else "new", row.steps)
        if previous.state is TrialState.planned:
            return TrialChange(row, PlanAction.resume, "not started yet", row.steps)
        if trial.replacement is not None:
            change = TrialChange(row, PlanAction.train_again, RETRAIN, row.steps)
        else:
            change = self._describe_replacement(trial, row, previous)
        return replace(change, was_finished=previous.is_trained or previous.ended_at is not None)

    def _describe_replacement(self, trial: PlannedTrial, row: TrialRow, previous: TrialRow) -> TrialChange:
        differences: dict[str, tuple[object, object]] = {}
        if (stored := read_stored_trial(previous.path)) is not None:  # otherwise the reason is less exact
            differences = diff_settings(read_stored_recipe(stored), trial.recipe)
            differences |= diff_final_settings(stored.config, trial.config, previous.is_trained)
            if stored.config.trainer.steps != trial.config.trainer.steps:
                differences["trainer.steps"] = stored.config.trainer.steps, trial.config.trainer.steps
        texts = {key: _describe_setting_change(trial.trainer, key, *values) for key, values in differences.items()}
        settings = list(dict.fromkeys(text for key, text in texts.items() if key != "trainer.steps"))
        files = []
        if (submitted := self._submitted.get(previous.path.name)) is not None:
            hashes = hash_code(trial.code, self._folder)
            files = [f"{name} changed" for name, digest in submitted.code.items() if hashes.get(name, digest) != digest]
        reasons = settings + files
        if not reasons and "trainer.steps" in texts:
            reasons = [texts["trainer.steps"]]
        reasons = reasons or [f"{name} changed" for name in list_changed_data(previous.path, trial)]
        reason = join_truncated(reasons, MAX_LISTED, ", ") or "its data, its model or what its code reads changed"
        return TrialChange(row, PlanAction.train_again, reason, row.steps, is_code_edit=bool(files) and not settings)


def _describe_setting_change(trainer: Trainer, key: str, before: object, after: object) -> str:
    if TRAINING_SEPARATOR in key:
        return "a variant that it needs changed"
    old, new = (format_scalar(mask_secrets(value, key)) for value in (before, after))
    name = trainer.name_setting(key)
    is_setting = key.startswith(trainer.setting_prefix) or name == key  # the trainer's own keys have long values
    return f"{name} changed from {old} to {new}" if is_setting else f"the {name} changed"


def _describe_started_trial(trial: PlannedTrial, row: TrialRow, source: str) -> TrialChange:
    step = row.step if row.state is TrialState.running else row.read_resume_step() or 0
    steps_left = max(0, row.steps - step)
    if row.ended_at is None and row.step and not step:
        cause = trial.trainer.restart_reason
        return TrialChange(row, PlanAction.train_again, f"{row.state}{source}; {cause}", steps_left)
    if row.ended_at is None:
        return TrialChange(row, PlanAction.resume, f"{row.state}{source}", steps_left)
    kept = "evaluation and model" if trial.config.trainer.keep_earlier_models else "evaluation"
    reason = f"now {row.steps} steps; keeps the {kept} of step {row.ended_at}"
    if step:
        return TrialChange(row, PlanAction.resume, reason, steps_left)
    return TrialChange(row, PlanAction.train_again, f"no checkpoint, and {reason}", steps_left, was_finished=True)


def format_changes(changes: Sequence[TrialChange]) -> Iterator[str]:
    """One line for each action and reason: ``add 2 trials (100 steps): grpo seeds 3-4: new seed``."""
    for action in PlanAction:
        by_reason = defaultdict(list)
        for change in changes:
            if change.action is action:
                by_reason[change.reason].append(change)
        for reason, group in by_reason.items():
            steps = sum(change.steps for change in group)
            cost = f", {pluralize(steps, 'step')}" if steps else ""
            names = format_trial_names([change.row for change in group])
            yield f"  {action}: {pluralize(len(group), 'trial')}{cost} ({names}): {reason}"
    if any(change.is_code_edit for change in changes):
        yield KEEP_CODE_HINT


def format_trial_names(rows: Sequence[TrialRow]) -> str:
    """``grpo seeds 0-2; raft seed 1``."""
    seeds_by_label = defaultdict(list)
    for row in rows:
        seeds_by_label[row.label].append(row.seed)
    names = [
        f"{label} seed{'s' if len(seeds) > 1 else ''} {format_seed_ranges(sorted(seeds))}"
        for label, seeds in seeds_by_label.items()
    ]
    return join_truncated(names, MAX_LISTED, "; ")


def count_changes(changes: Sequence[TrialChange], accepted: Sequence[str] = ()) -> str:
    """``keep 6, add 3``, and the edits that the submission accepts."""
    counts = Counter(change.action for change in changes)
    parts = [f"{action} {counts[action]}" for action in PlanAction if counts[action]]
    return ", ".join([*parts, *([f"accept {_join_names(accepted)}"] if accepted else [])])


def describe_edits(review: EditReview, matches: Sequence[MatchedTrial]) -> Iterator[str]:
    """Lines on the edits that the submission accepts, and on the trials whose origin is not the present state."""
    if review.newly_accepted:
        yield f"  accept as harmless: the edits of {_join_names(review.newly_accepted)}"
    if review.caches:
        yield f"warning: trials may read these old files as a cache: {_join_names(review.caches)}"
        yield f"delete them and add --retrain, or add {_suggest_accepting(review.caches)} if they are no cache"
    rows_by_names = defaultdict(list)
    for match in matches:
        if match.trial.directory in review.differing:
            rows_by_names[review.differing[match.trial.directory]].append(match)
    for names, group in rows_by_names.items():
        subject = f"{pluralize(len(group), 'trial')} ({format_trial_names([match.row for match in group])})"
        yield f"warning: {subject} ran with another version of {_join_names(names)}"
    if names := tuple(dict.fromkeys(name for found in rows_by_names for name in found)):
        yield f"add --retrain to train them again, or {_suggest_accepting(names)} if this changes no result"
    if RECORD_FORMAT in names:
        yield f"{RECORD_FORMAT}: an earlier release recorded less, so it is unknown whether they had the present inputs"
    origins = filter(None, (match.read_origin() for group in rows_by_names.values() for match in group[:1]))
    if any(_may_be_unread(name, origin) for origin in origins for name in names):
        yield f"if no trial reads a file, list it in {IGNORE_FILE} at the top of the project, and it never counts again"


def _may_be_unread(name: str, origin: Origin) -> bool:
    """Whether it is a file that no script names, except through its folder."""
    is_file = name not in (RECORD_FORMAT, *origin.setup, *origin.variables)
    return origin.has_told_inputs and is_file and origin.told.get(name, "/").endswith("/")


def _suggest_accepting(names: Sequence[str]) -> str:
    values = names if len(names) <= MAX_LISTED else ["FILE_OR_FOLDER"]
    return escape_unprintable(" ".join(f"{ACCEPT_EDIT} {shlex.quote(name)}" for name in values))


def _join_names(names: Sequence[str]) -> str:
    return escape_unprintable(join_truncated(list(names), MAX_LISTED, ", "))


def describe_kept_code(trials: Sequence[PlannedTrial]) -> Iterator[str]:
    """A line for each variant that does not run the user's present files."""
    for variant, trial in {trial.identity.variant: trial for trial in trials if trial.kept_from is not None}.items():
        files = [os.path.relpath(file) for file, content in trial.code.items() if differs_from_file(content, file)]
        yield (
            f"{variant} stays on the code of submission {trial.kept_from}, without your edits of "
            f"{join_truncated(files, MAX_LISTED, ', ')}: --no-keep-code applies them"
        )


def describe_mixed_code(trials: Sequence[PlannedTrial]) -> Iterator[str]:
    """Warnings about variants that name the same function or command, but run different versions of it."""
    first_users: dict[str, PlannedTrial] = {}
    for variant, trial in {trial.identity.variant: trial for trial in trials}.items():
        names = [name for _, name in list_custom_code_settings(trial.config)]
        for name in names or ["your code"]:
            first = first_users.setdefault(name, trial)
            if any(first.code.get(file, content) != content for file, content in trial.code.items()):
                yield (
                    f"warning: {first.identity.variant} and {variant} run {name} from different versions of your "
                    "files, so a difference between them may come from your edit"
                )
