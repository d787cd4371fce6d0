"""Prepares a sweep before its trials run: checks the machine, builds the plan, and handles trials of other code."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from minrl.core.code_copy import differs_from_file
from minrl.core.durations import format_duration
from minrl.core.errors import ConfigError, MissingError
from minrl.core.host import available_cores
from minrl.core.machine_check import MachineFinding, raise_if_fatal
from minrl.core.nonfatal import warn_on_error
from minrl.core.terminal import escape_unprintable
from minrl.sweeps.file.changes import ALL_TRIALS, TrialSelection, select_variants
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.code import attach_code, run_from_copy, use_kept_code
from minrl.sweeps.planning.earlier_trials import adopt_earlier_trials
from minrl.sweeps.planning.equal_tokens import describe_sparse_evaluations
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.planning.estimate.needs import estimate_local_seconds, print_warning
from minrl.sweeps.planning.evaluation_mismatches import describe_evaluation_mismatches
from minrl.sweeps.planning.kept_code import find_kept_code
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, read_trial_rows
from minrl.sweeps.planning.recorded_settings import (
    SubmittedInputs,
    apply_recorded_settings,
    build_plan_settings,
    pin_recorded_base_models,
)
from minrl.sweeps.planning.submissions import SubmissionRecord, read_submissions
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    build_plan,
    build_plan_entries,
    collect_base_model_configs,
    expand_to_trials,
    list_all_seeds,
    read_plan,
)
from minrl.sweeps.running.job import TrialJob
from minrl.sweeps.running.mlflow_run import PageWriter, open_sweep_run
from minrl.sweeps.running.repair.leftovers import SUPERSEDED_DIR, has_checkpoint, supersede_trials
from minrl.sweeps.storage.bases import find_missing_base_models
from minrl.sweeps.storage.objects import ObjectStorage
from minrl.sweeps.storage.other_cleaning import describe_cleaning_mismatches, has_cleaning_override
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.trial_reuse import find_reusable_trials
from minrl.trainer.custom_code.task_loading import data_path_parameters
from minrl.trainer.custom_code.undeclared_files import describe_undeclared_files
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.records.input_hashes import clear_code_caches
from minrl.trainer.records.result_versions import current_results_version
from minrl.trainer.records.resuming import why_results_outdated
from minrl.trainer.records.tracking.store import MlflowTarget
from minrl.trainer.trial.machine_needs import Workload, find_disk_and_memory_problems, find_setup_problems
from minrl.trainer.trial.preflight import data_cache_key, summarize_data

if TYPE_CHECKING:
    from minrl.sweeps.storage.archives import ArchivedTrial


@dataclass(frozen=True)
class ClaimConfirmation:
    """The claims that a sweep with new seeds is meant to confirm.

    Attributes:
        sweep: The original sweep.
        claims: The declared claims, as the plan stores them.
        test: The arguments of the minrl command that tests them.
    """

    sweep: str
    claims: Mapping[str, str]
    test: str


@dataclass(frozen=True)
class Submission:
    """A sweep file with the options of the command line.

    uri: None for a sweep without MLflow.
    looks: the numbers of seeds at which an interim analysis decides whether the sweep continues.
    notify: a web address or a command (`sweeps.progress.notifications`).
    storage: shared by the nodes of a cluster or the workers, if they do not share the runs folder.
    reuse: archives whose finished trials are not trained again.
    confirms: set if the sweep is a confirmation (`sweeps.studies.claims.confirming`).
    selection: the trials that run now.
    keep_code, allow_code: see `find_kept_code`.
    waits: whether to wait for the end of the sweep if another process runs it.
    on_start: gets the sweep's log once the checks have passed, and this process runs the trials.
    write_pages: for the sweep's run in MLflow.
    """

    spec: SweepSpec
    runs_dir: Path
    uri: str | None
    added_seeds: tuple[int, ...] = ()
    address: str | None = None
    concurrency: int | None = None
    rerun_changed: bool = False
    looks: tuple[int, ...] = ()
    notify: str | None = None
    storage: ObjectStorage | None = None
    reuse: tuple[str, ...] = ()
    confirms: ClaimConfirmation | None = None
    selection: TrialSelection = ALL_TRIALS
    keep_code: bool | None = None
    allow_code: tuple[str, ...] = ()
    waits: bool = True
    on_start: Callable[[Path], None] | None = None
    write_pages: PageWriter | None = None

    @property
    def sweep_dir(self) -> Path:
        return self.runs_dir / self.spec.name

    @property
    def bases_dir(self) -> Path:
        return self.runs_dir / ".bases"

    def plan_trials(self, missing: list[str] | None = None) -> list[PlannedTrial]:
        """All trials. Missing models and datasets are added to `missing`; without it, they raise an error."""
        clear_code_caches()
        history = read_submissions(self.sweep_dir)
        kept_code = find_kept_code(self.spec, self.sweep_dir, history, self.keep_code, self.allow_code)
        trials = []
        for variant, kept in kept_code.items():
            # A variant that now names a function or a parameter that the copy lacks gets today's code.
            with suppress(ConfigError), run_from_copy(kept.code):
                on_copy = self._plan_variants([variant], history, missing)
                if any(differs_from_file(content, file) for trial in on_copy for file, content in trial.code.items()):
                    trials += [replace(trial, kept_from=kept.number) for trial in on_copy]
        kept_variants = {trial.identity.variant for trial in trials}
        if others := [variant for variant in self.spec.variants if variant not in kept_variants]:
            trials += self._plan_variants(others, history, missing)
        seed_order = {seed: index for index, seed in enumerate(self._list_seeds())}
        variant_order = {variant: index for index, variant in enumerate(self.spec.variants)}
        trials.sort(key=lambda trial: (seed_order[trial.identity.seed], variant_order[trial.identity.variant]))
        return pin_recorded_base_models(trials, self.sweep_dir, self.bases_dir, self.rerun_changed)

    def _list_seeds(self) -> tuple[int, ...]:
        return list_all_seeds(self.spec, self.sweep_dir, self.added_seeds)

    def _plan_variants(
        self, variants: Sequence[str], history: Sequence[SubmissionRecord], missing: list[str] | None
    ) -> list[PlannedTrial]:
        spec = select_variants(self.spec, variants)
        inputs = SubmittedInputs(self.sweep_dir, spec.folder, history)
        trials = expand_to_trials(spec, self._list_seeds(), missing, self.runs_dir)
        recorded_dir = self.sweep_dir
        if self.confirms is not None and read_plan(recorded_dir) is None:
            # It starts with the settings of the first sweep.
            recorded_dir = self.runs_dir / self.confirms.sweep
        trials = apply_recorded_settings(spec, trials, recorded_dir, inputs)
        if self.reuse and read_plan(recorded_dir) is None and not has_cleaning_override(self.spec):
            from minrl.sweeps.storage.archives import adopt_archived_cleaning  # as in `find_archived`

            trials = adopt_archived_cleaning(self.reuse, trials)
        trials = adopt_earlier_trials(attach_code(trials), self.sweep_dir, inputs)
        wanted = set(variants)
        return [trial for trial in trials if trial.identity.variant in wanted]

    def read_rows(self, trials: Sequence[PlannedTrial]) -> list[TrialRow]:
        """The current state of the trials. One that is still to be copied has the state and path of its origin."""
        entries = build_plan_entries(trials)
        for trial, entry in zip(trials, entries, strict=True):
            if trial.origin is not None and not (self.sweep_dir / trial.directory).exists():
                entry["directory"] = trial.origin
        return read_trial_rows(self.sweep_dir, entries)

    def find_archived(self, trials: Sequence[PlannedTrial]) -> Mapping[str, ArchivedTrial]:
        """Which of the trials are finished in the archives of `reuse`, by trial id."""
        if not self.reuse:
            return {}
        from minrl.sweeps.storage.archives import (
            find_archived_trials,  # only here, because pandas takes a second to import
        )

        return find_archived_trials(self.reuse, trials)

    def report_not_reused(self, trials: Sequence[PlannedTrial], console: Console) -> None:
        """Prints why archives and other sweeps cannot replace these trials, which have to be trained."""
        with warn_on_error("the explanation of what is not reused"):
            lines = list(describe_cleaning_mismatches(trials, self.sweep_dir))
            if self.reuse:
                from minrl.sweeps.storage.archives import explain_archive_misses  # as in `find_archived`

                lines += explain_archive_misses(self.reuse, trials)
            for line in lines:
                console.out(escape_unprintable(line), highlight=False)

    def estimate_seconds(self, trials: Sequence[PlannedTrial]) -> float | None:
        """How long these trials will take on this machine, from earlier trials; None if unknown, as on a cluster."""
        concurrency = self.concurrency or self.spec.concurrency
        return None if self.address else estimate_local_seconds(trials, self.runs_dir, concurrency)

    def describe_time(self, trials: Sequence[PlannedTrial], seconds: float) -> str:
        """``it takes about 5 min here``, for `trials` that take this many `seconds`."""
        missing = find_missing_base_models(collect_base_model_configs(trials), self.bases_dir)
        condition = ", once its base models are trained" if missing else ""
        return f"it takes about {format_duration(seconds)} here{condition}"

    def has_to_run(self, row: TrialRow) -> bool:
        is_due = row.standing not in FINISHED_STATES or (self.rerun_changed and bool(row.other_code))
        return is_due and self.selection.includes(row.variant, row.seed)


def check_machine(
    submission: Submission,
    trials: Sequence[PlannedTrial],
    console: Console | None = None,
    missing: Sequence[str] = (),
    is_worker: bool = False,
) -> None:
    """Raises `ConfigError` with all problems of this machine, and all that is `missing`. Otherwise prints warnings.

    If workers run the sweep, another submission may come from a machine that cannot train it.
    """
    for trial in trials:
        if submission.storage is not None and trial.config.trainer.trunks is not None:
            raise ConfigError(
                f"{submission.spec.source}: {trial.identity.variant} needs the training of another variant, which "
                "machines cannot share through --storage: use a runs folder that all of them can read"
            )
    trains_here = is_worker or not list_live_workers(SharedFolder(submission.sweep_dir))
    findings = list(find_machine_problems(submission, trials)) if trains_here else []
    findings += [MachineFinding("missing", f"{submission.spec.source}: {text}") for text in missing]
    warnings = raise_if_fatal(findings)
    if console is not None:
        for text in warnings:
            print_warning(text, console)


def find_machine_problems(submission: Submission, trials: Sequence[PlannedTrial]) -> Iterator[MachineFinding]:
    """What this machine lacks for the trials that have to run. A cluster's nodes are checked separately."""
    rows = submission.read_rows(trials)
    remaining = [trial for trial, row in zip(trials, rows, strict=True) if submission.has_to_run(row)]
    if not remaining:
        return
    on_cluster = submission.address is not None
    if not on_cluster:
        yield from find_setup_problems([trial.config for trial in remaining])
        yield from _find_too_few_cores(submission, remaining)
    if not (on_cluster and submission.storage):
        reused = {
            *find_reusable_trials(remaining, submission.runs_dir, but=submission.spec.name),
            *submission.find_archived(remaining),
        }
        if to_train := [trial for trial in remaining if trial.identity.trial_id not in reused]:
            yield from find_disk_and_memory_problems(plan_workload(submission, to_train), on_cluster)


def count_concurrent_trials(submission: Submission, trials: Sequence[PlannedTrial]) -> int:
    """How many of these trials will run at the same time. If that is unknown, the user's limit, or else one."""
    concurrency = submission.concurrency or submission.spec.concurrency
    if not submission.address:
        with warn_on_error("the estimate of concurrent trials"):
            concurrency = compute_local_concurrency(trials[0].config, concurrency)
    return min(len(trials), concurrency or 1)


def plan_workload(submission: Submission, trials: Sequence[PlannedTrial]) -> Workload:
    """What this machine has to hold. Only a new sweep that will run here to its end must fit on the disk."""
    concurrency = count_concurrent_trials(submission, trials)
    if submission.storage is not None:  # other machines may train the rest
        trials = trials[:concurrency]
    is_whole_sweep = not (submission.address or submission.storage or submission.spec.budget_s)
    return Workload(
        configs=[trial.config for trial in trials],
        runs_dir=submission.runs_dir,
        together=concurrency,
        folders=[submission.sweep_dir / trial.directory for trial in trials],
        must_fit=is_whole_sweep and not submission.sweep_dir.exists(),
    )


def _find_too_few_cores(submission: Submission, trials: Sequence[PlannedTrial]) -> Iterator[MachineFinding]:
    cores = available_cores()
    largest = max(trials, key=lambda trial: trial.config.resources.cpus * trial.config.engine.ranks)
    cpus, ranks = largest.config.resources.cpus, largest.config.engine.ranks
    if cpus * ranks > cores:
        suffix = f" for each of {ranks} ranks" if ranks > 1 else ""
        share = cores / max(trial.config.engine.ranks for trial in trials)
        yield MachineFinding(
            "cores",
            f"{submission.spec.source}: {largest.identity.run_name} reserves resources.cpus={cpus:g}{suffix}, but this "
            f"machine has {cores}: set resources: {{cpus: {math.floor(share) or math.floor(100 * share) / 100:g}}}",
        )


def check_sweep_data(submission: Submission, trials: Sequence[PlannedTrial], console: Console) -> None:
    """Checks the data of each kind of trial (`trainer.data.check`), and that all are evaluated alike. Prints notes.

    Raises `ConfigError` if a trial that has to run could not use its data. Data that are not on this machine are
    skipped: `Submission.plan_trials` reports them.
    """
    if submission.spec.program is not None:
        return
    trials_by_data: dict[str, PlannedTrial] = {}
    to_run = set()
    for trial, row in zip(trials, submission.read_rows(trials), strict=True):
        with use_kept_code(trial):
            data_key = data_cache_key(trial.config)
            has_files = bool(data_path_parameters(trial.config.task.name))
        if submission.has_to_run(row):
            to_run.add(data_key)
        if data_key in to_run or has_files:  # files of finished trials may have a leak
            trials_by_data.setdefault(data_key, trial)
    notes = list(describe_evaluation_mismatches(trials))
    if to_run:
        notes += describe_sparse_evaluations(trials)
    for data_key, trial in trials_by_data.items():
        try:
            with console.status("checking the data"), use_kept_code(trial):
                notes += summarize_data(trial.config).notes
        except MissingError:
            continue
        except ConfigError as error:
            if data_key in to_run:
                raise ConfigError(f"{submission.spec.source}: variant {trial.identity.variant}: {error}") from error
            notes.append(str(error))
    for config in {repr(trial.config.task): trial.config for trial in trials if trial.kept_from is None}.values():
        notes += describe_undeclared_files(config)
    for note in dict.fromkeys(notes):
        print_warning(escape_unprintable(note), console)


def handle_outdated_trials(to_run: Sequence[TrialRow], submission: Submission, console: Console) -> None:
    """Reports trials that an earlier version of the trainer started, and moves away those that are trained again."""
    outdated = [row for row in to_run if row.other_code]
    to_restart = [row for row in outdated if submission.rerun_changed or not has_checkpoint(row)]
    if not outdated:
        return
    reasons = filter(None, {why_results_outdated(TrialRecord(row.path)) for row in outdated})
    console.print(
        f"an earlier version of the trainer began {len(outdated)} of them: {'; '.join(reasons)}", soft_wrap=True
    )
    if len(to_restart) < len(outdated):
        console.print(
            f"{len(outdated) - len(to_restart)} will resume with this version: "
            "add --rerun-changed to train from the start",
            soft_wrap=True,
        )
    if to_restart:
        supersede_trials(to_restart, submission.spec.name, submission.uri)
        old_dir = submission.sweep_dir / SUPERSEDED_DIR
        console.print(f"{len(to_restart)} start again from step 0: their records are kept in {old_dir}", soft_wrap=True)


def build_submission_plan(submission: Submission, trials: Sequence[PlannedTrial], description: str) -> dict[str, Any]:
    """The content of plan.json."""
    looks = submission.looks or (read_plan(submission.sweep_dir) or {}).get("looks", ())
    plan = build_plan(submission.spec, trials, current_results_version())
    if submission.spec.tags:
        plan["tags"] = dict(submission.spec.tags)
    if submission.spec.upload:
        plan["upload"] = list(submission.spec.upload)
    if submission.confirms is not None:
        plan["confirms"] = dict(submission.confirms.claims)
    return {**plan, "settings": build_plan_settings(trials), "of": description, "looks": list(looks)}


def ensure_mlflow_parent_run(submission: Submission, plan: Mapping[str, Any]) -> MlflowTarget | None:
    """Creates the sweep's run in MLflow if it is missing; None for a sweep without MLflow."""
    if submission.uri is None:
        return None
    return open_sweep_run(submission.uri, submission.sweep_dir, plan)


def build_trial_job(
    submission: Submission,
    trial: PlannedTrial,
    tracking: MlflowTarget | None,
    stop_file: Path,
    record: SubmissionRecord,
) -> TrialJob:
    """What the trial's process needs."""
    return TrialJob(
        config=trial.config,
        identity=trial.identity,
        base=trial.base,
        path=(submission.sweep_dir / trial.directory).resolve(),
        bases_dir=submission.bases_dir.resolve(),
        tracking=tracking,
        stop_file=stop_file.resolve(),
        storage=submission.storage,
        inputs=record.trials[trial.directory].inputs,
        gpus=record.trials[trial.directory].gpus,
        code=trial.code,
        submission=record.name,
        source=replace(record.source, inputs=record.trials[trial.directory].inputs),
        forks=trial.forks,
    )
