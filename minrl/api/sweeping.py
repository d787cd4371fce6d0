"""Runs a sweep in this process, for commands and for the process that `minrl.sweep` starts."""

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path

import typer

from minrl.api.child import call_in_child, detach_from_caller
from minrl.api.consent import can_ask_user, collect_allowed_modules
from minrl.api.mlflow_pages import write_mlflow_pages
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.notes import print_note_once
from minrl.core.seeds import parse_seeds
from minrl.core.slurm import read_current_attempt
from minrl.core.terminal import escape_unprintable, open_console
from minrl.core.values import pluralize
from minrl.extras.rehearsal.results import Rehearsal
from minrl.records.plan import find_plan_file, list_sweep_folders, read_plan
from minrl.records.submissions import SubmissionRecord, get_submission_file, is_own_submission
from minrl.records.tracking.store import choose_store_for_training
from minrl.sweeps.file.changes import (
    ALL_TRIALS,
    NO_CHANGES,
    SweepChanges,
    TrialSelection,
    apply_sweep_changes,
    select_in_existing_sweep,
    select_variants,
)
from minrl.sweeps.file.spec import (
    LABEL_PATTERN,
    SweepSpec,
    find_sweep_file,
    list_built_in_modules,
    list_built_in_sweeps,
    load_spec,
)
from minrl.sweeps.file.writing import write_changed_sweep_file
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.planning.edits import ACCEPT_EDIT
from minrl.sweeps.planning.plan_changes import describe_edits, format_changes
from minrl.sweeps.planning.retraining import RETRAIN
from minrl.sweeps.planning.submitted_sweep import (
    choose_job_submission,
    enter_submitted_folders,
    read_last_submission,
    rebuild_submitted_spec,
    select_resumed_trials,
)
from minrl.sweeps.planning.trials import list_all_seeds
from minrl.sweeps.progress.conclusion import print_next_commands
from minrl.sweeps.ray_tune.runner import RayTuneRunner
from minrl.sweeps.run import submit
from minrl.sweeps.running.activity import wait_for_runners
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.plan_report import list_plan_changes
from minrl.sweeps.running.planned_sweep import review_edits
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.running.sweep_checks import check_machine
from minrl.sweeps.slurm.roles import JobRole, choose_job_role
from minrl.sweeps.storage.choice import choose_storage
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import JobCommand
from minrl.trainer.recording.code_copies import hash_from_copy


@dataclass(frozen=True, kw_only=True)
class SweepRequest:
    """The options of `minrl sweep`, by their names. `minrl tune` and `minrl work` have some of them."""

    file: str
    runs_dir: Path
    tracking_uri: str | None = None
    offline: bool = False
    machine: str | None = None
    add_seeds: str | None = None
    confirm: str | None = None
    until_decided: str | None = None
    max_seeds: int | None = None
    claims: str | None = None
    concurrency: int | None = None
    address: str | None = None
    storage: str | None = None
    retrain: bool = False
    notify: str | None = None
    allow_code: Sequence[str] = ()
    allow_command: bool = False
    reuse: Sequence[str] = ()
    changes: SweepChanges = NO_CHANGES
    accept_edit: Sequence[str] = ()
    keep_code: bool | None = None
    follow: str | None = None  # the sweep whose newest submission runs, in place of a new one
    job_command: JobCommand | None = None
    resume: str | None = None  # the sweep whose last submission is submitted again, in place of the file
    detach: bool = False
    waits: bool = True  # for the end of a sweep that another process runs
    may_ask: bool = False  # in a terminal, before finished trials are trained again, or a verdict is lost

    def build_submission(self) -> Submission:
        """Reads the sweep file. Raises `ConfigError` for a mistake in it or in the options."""
        if self.retrain and self.until_decided is not None:
            raise ConfigError("--until-decided submits several times: first run the sweep with only --retrain")
        runs_dir = self.runs_dir.resolve()
        if (name := self.follow or self.resume) is not None:
            return self._build_job_submission(runs_dir, name)
        if self.names_existing_sweep():
            return self.build_resumption(runs_dir)
        spec = self._load_sweep_spec(runs_dir)
        plan = read_plan(runs_dir / spec.name) if self.confirm is None else None
        changes = self.changes if plan is None else replace(self.changes, seeds=None, variants=())
        if changes != NO_CHANGES:
            spec, notes = apply_sweep_changes(spec, changes)
            for note in notes:
                print_note_once(note)
        added_seeds = parse_seeds(self.add_seeds) if self.add_seeds else ()
        selection = ALL_TRIALS
        if plan is not None:
            spec, selection = select_in_existing_sweep(spec, self.changes, plan)
        if selection.seeds is not None:
            chosen_seeds = (*selection.seeds, *added_seeds)
            added_seeds = tuple(seed for seed in chosen_seeds if seed not in spec.seeds)
            # --until-decided chooses further seeds itself.
            selection = replace(selection, seeds=None if self.until_decided else chosen_seeds)
        allowed = [*self.allow_code, *spec.allowed_code]
        spec = replace(
            spec, allowed_code=tuple(collect_allowed_modules(allowed, spec.code_names, runs_dir, spec.folder))
        )
        submission = self._apply_options(spec, runs_dir, selection).with_choices(added_seeds=added_seeds)
        if self.confirm is None:
            return submission
        from minrl.extras.claims.confirming import plan_confirmation_sweep  # only here, because it needs pandas

        if self.until_decided is not None:
            raise ConfigError("--confirm tests new seeds once: leave out --until-decided")
        return plan_confirmation_sweep(submission, self.confirm, self.claims)

    def _apply_options(self, spec: SweepSpec, runs_dir: Path, selection: TrialSelection) -> Submission:
        choices = PlanChoices(
            selection=selection,
            retrain=selection if self.retrain else None,
            accept_edits=tuple(self.accept_edit),
            keep_code=self.keep_code,
            allow_code=tuple(self.allow_code),
            reuse=tuple(self.reuse),
        )
        options = RunOptions(
            uri=None
            if self.offline
            else choose_store_for_training(self.tracking_uri or default_tracking_uri(runs_dir)),
            address=self.address,
            concurrency=self.concurrency,
            notify=self.notify or spec.notify,
            storage=choose_storage(self.storage),
            job_command=self.job_command,
            waits=self.waits or self.until_decided is not None,
            write_pages=write_mlflow_pages,
        )
        return Submission(spec, runs_dir, choices, options)

    def names_existing_sweep(self) -> bool:
        """Whether `file` is the name of a sweep in the runs folder. A file or a built-in sweep comes first."""
        if not LABEL_PATTERN.fullmatch(self.file) or os.path.isfile(self.file) or self.file in list_built_in_sweeps():
            return False
        return find_plan_file(self.runs_dir / self.file) is not None

    def build_resumption(self, runs_dir: Path) -> Submission:
        """The last submission of the sweep again. This process moves to the folder in which that was submitted."""
        record = read_last_submission(runs_dir / self.file)
        spec = replace(rebuild_submitted_spec(record, runs_dir), name=self.file)
        changing = {
            "a setting": self.changes.settings,
            "--scale": self.changes.scale,
            "--add-seeds": self.add_seeds,
            "--confirm": self.confirm,
            "--until-decided": self.until_decided,
            RETRAIN: self.retrain,
            ACCEPT_EDIT: self.accept_edit,
            "--no-keep-code": self.keep_code is False,
        }
        if option := next((option for option, value in changing.items() if value), None):
            raise ConfigError(f"a sweep's name only resumes it: for {option}, give its file, {spec.source}")
        submission = self._apply_options(spec, runs_dir, select_resumed_trials(record, spec, self.changes))
        submission = submission.with_choices(reuse=tuple(map(_resolve_if_file, self.reuse)))
        return self._resume(
            submission, record, is_own_submission(get_submission_file(runs_dir / self.file, record.name))
        )

    def _build_job_submission(self, runs_dir: Path, name: str) -> Submission:
        """What was submitted, whatever is in the files by now. Options that would change the plan do not apply."""
        sweep_dir = choose_storage(self.storage).open_existing_sweep(name, runs_dir).path
        record, is_trusted = choose_job_submission(sweep_dir, self.file)
        spec = replace(rebuild_submitted_spec(record, runs_dir), name=sweep_dir.name)
        submission = self._apply_options(spec, runs_dir, select_resumed_trials(record, spec, NO_CHANGES))
        submission = submission.with_choices(retrain=None, accept_edits=(), reuse=())
        submission = submission.with_options(follows=self.follow is not None)
        return self._resume(submission, record, is_trusted)

    def _resume(self, submission: Submission, record: SubmissionRecord, is_trusted: bool) -> Submission:
        if self.allow_code or is_trusted:
            enter_submitted_folders(record, submission.spec.folder)
        return submission.with_choices(resumes=record, trusts_resumed=is_trusted)

    def for_slurm_job(self) -> SweepRequest:
        """This request as a job script makes it (`sweeps.slurm.roles`). Outside such a script, it stays as it is."""
        attempt = read_current_attempt()
        if attempt is None or not self.may_ask or can_ask_user() or self.follow or self.until_decided:
            return self
        options = (self.add_seeds, self.confirm, self.retrain, *self.accept_edit, *self.reuse)
        command = JobCommand(attempt, hash_json([self.file, repr(self.changes), self.keep_code, *options]))
        changes_plan = self.changes != NO_CHANGES or self.keep_code is not None or any(options)
        choice = choose_job_role(
            command, self.file, self.runs_dir.resolve(), choose_storage(self.storage), changes_plan
        )
        if choice.role is JobRole.submits:
            return replace(self, job_command=command)
        print_note_once(f"this job runs {choice.sweep} as it was last submitted: {choice.reason}")
        if choice.role is JobRole.resumes:
            return replace(self, job_command=command, resume=choice.sweep)
        return replace(self, follow=choice.sweep)

    def check_consent(self, submission: Submission) -> None:
        """Raises `ConfigError` unless the user trusts what the sweep runs."""
        spec, choices = submission.spec, submission.choices
        if choices.resumes is None:
            spec.trainer.ask_consent(spec, submission.runs_dir, self.allow_command)
        else:  # a consent in the runs folder may be someone else's, too
            spec.trainer.ask_consent(spec, None, self.allow_command or choices.trusts_resumed)

    def confirm_losses(self, submission: Submission) -> None:
        """Asks once if the submission trains finished trials again, or loses a verdict.

        Raises `ConfigError` unless the answer is yes.
        """
        if not self.may_ask or not can_ask_user() or not list_sweep_folders(submission.runs_dir):
            return
        sweep = plan_sweep(submission, missing=[])
        repeated = [] if self.retrain else [change for change in list_plan_changes(sweep) if change.was_finished]
        review = review_edits(sweep, submission.options)
        lines = [*format_changes(repeated), *(describe_edits(review, sweep.matches) if review.losses else ())]
        if not lines:
            return
        typer.echo("\n".join(map(escape_unprintable, lines)), err=True)
        action = f"Train {pluralize(len(repeated), 'finished trial')} again" if repeated else "Continue"
        if not typer.confirm(action + (", although this costs the verdict?" if review.losses else "?"), err=True):
            raise ConfigError(f"{submission.spec.name} was not submitted, and nothing has changed")

    def _load_sweep_spec(self, runs_dir: Path) -> SweepSpec:
        if self.confirm is not None and (self.file.endswith(".zip") or ".zip:" in self.file):
            from minrl.extras.claims.confirming import read_spec_from_archive  # as above

            return read_spec_from_archive(self.file, runs_dir)
        spec = load_spec(find_sweep_file(self.file))
        if spec.is_built_in and Path(f"{self.file}.yaml").is_file():
            print_note_once(f"{self.file} is the built-in sweep: for your file, write {self.file}.yaml")
        return spec


def _resolve_if_file(archive: str) -> str:
    return os.path.abspath(archive) if os.path.isfile(archive) else archive


def run_sweep(request: SweepRequest) -> tuple[str, int]:
    """Trains the unfinished trials. Returns the sweep's name and the exit code."""
    if request.machine is not None:
        raise ConfigError("--machine needs --dry-run: it plans a sweep for another machine")
    request = request.for_slurm_job()
    submission = _confirm_submission(request, request.build_submission())
    if not request.detach:
        return _run_submission(request, submission)
    name, exit_code = call_in_child(f"{__name__}:_run_detached", request, submission, may_detach=True)
    return name, exit_code


def submit_slurm_sweep(request: SweepRequest, sbatch_options: Sequence[str], is_dry_run: bool = False) -> Submission:
    """Records the submission, and queues the Slurm jobs that it lacks."""
    from minrl.sweeps.slurm.runner import SlurmRunner, check_sbatch  # rarely needed

    unsupported = {
        "--address": (request.address, "minrl starts Ray in the job"),
        "--storage": (request.storage, "the jobs share the runs folder"),
        "--until-decided": (request.until_decided or request.max_seeds, "add seeds with --add-seeds"),
        "--machine": (request.machine, "plan for other GPUs with `minrl sweep --dry-run`"),
        "--follow": (request.follow, "that is what the jobs do"),
    }
    for option, (value, reason) in unsupported.items():
        if value is not None:
            raise ConfigError(f"--slurm does not support {option}: {reason}")
    check_sbatch(sbatch_options, must_exist=not is_dry_run)
    submission = request.build_submission().with_options(by_slurm=True)
    if not is_dry_run:
        submission = _confirm_submission(request, submission)
    submit(submission, SlurmRunner(sbatch_options, open_console(), is_dry_run))
    return submission


def run_slurm_sweep(request: SweepRequest, sbatch_options: Sequence[str]) -> tuple[str, int]:
    """Submits the sweep, and waits for its jobs. Returns as `run_sweep`."""
    submission = submit_slurm_sweep(request, sbatch_options)
    return submission.spec.name, wait_for_runners(SharedFolder(submission.sweep_dir), submission.choices.selection)


def _confirm_submission(request: SweepRequest, submission: Submission) -> Submission:
    """Asks the user what needs a yes, and keeps the changes of the command line in a file."""
    request.confirm_losses(submission)
    is_changed = request.changes != NO_CHANGES and submission.choices.resumes is None
    if is_changed and not submission.spec.trainer.keeps_spelling and request.confirm is None:
        submission = _write_changed_sweep_file(request, submission)
    request.check_consent(submission)
    return submission


def _run_detached(request: SweepRequest, submission: Submission) -> tuple[str, int]:
    """Runs in a new process, and lets its caller return when the trials begin."""
    name = submission.spec.name
    logs: list[Path] = []

    def on_start(log: Path) -> None:
        logs.append(log)
        if len(logs) > 1:  # a further look of --until-decided
            return
        console = open_console()
        console.print(f"{name} runs in the background, as process {os.getpid()}")
        steps = [(f"status {name}", "its trials"), (f"logs {name}", "its output"), (f"stop {name}", "to pause it")]
        print_next_commands(steps, submission.runs_dir, None, console)
        detach_from_caller((name, 0), log)

    return _run_submission(request, submission.with_options(on_start=on_start))


def _run_submission(request: SweepRequest, submission: Submission) -> tuple[str, int]:
    if submission.options.follows:
        return submission.spec.name, submit(submission, RayTuneRunner(open_console()))
    if request.until_decided is not None:
        from minrl.extras.claims.deciding import submit_until_decided  # only here, because it needs pandas

        claim_ids = parse_seeds(request.until_decided)
        with ignore_later_edits(submission):
            exit_code = submit_until_decided(submission, claim_ids, request.max_seeds, request.claims, open_console())
        return submission.spec.name, exit_code
    if request.max_seeds is not None or (request.claims is not None and request.confirm is None):
        option = "--claims" if request.max_seeds is None else "--max-seeds"
        raise ConfigError(f"{option} needs --until-decided: name the claims that are to be decided")
    return submission.spec.name, submit(submission, RayTuneRunner(open_console()))


def ignore_later_edits(submission: Submission) -> AbstractContextManager[None]:
    """Gives all submissions of one command the same code, so that an edit does not start its study again."""
    trials = [trial for trial in plan_sweep(submission, missing=[]).trials if trial.kept_from is None]
    return hash_from_copy({file: content for trial in trials for file, content in trial.code.items()})


def _write_changed_sweep_file(request: SweepRequest, submission: Submission) -> Submission:
    """Writes the changed sweep to a file, because the commands that minrl suggests later must name this very sweep."""
    original = load_spec(find_sweep_file(request.file))
    if submission.choices.selection != ALL_TRIALS and replace(submission.spec, allowed_code=()) == original:
        return submission
    check_machine(plan_sweep(submission, missing=[]), submission.options)  # a mistake must leave no file
    file = write_changed_sweep_file(original, submission.spec)
    print_note_once(f"the sweep with these changes is in {file}")
    return replace(
        submission, spec=replace(submission.spec, source=str(file), allowed_code=_list_allowed_modules(submission.spec))
    )


def _list_allowed_modules(spec: SweepSpec) -> tuple[str, ...]:
    """The allowed modules, and the built-in ones that this process has already imported from their own folder."""
    return (*spec.allowed_code, *(module.stem for module in list_built_in_modules(spec)))


def run_sweep_worker(request: SweepRequest, variants: Sequence[str] = (), seeds: str | None = None) -> int:
    """Trains free trials next to other workers, and returns the exit code. variants, seeds: those to train again."""
    from minrl.sweeps.running.workers.runner import WorkerRunner  # only here, because other commands do not need it

    request = request.for_slurm_job()
    submission = request.build_submission()
    if (variants or seeds is not None) and not submission.options.follows:
        if not request.retrain:
            raise ConfigError("a worker trains all trials: --variants and --seeds only choose those for --retrain")
        submission = submission.with_choices(retrain=_select_planned_trials(submission, variants, seeds))
    request.confirm_losses(submission)
    request.check_consent(submission)
    return submit(submission, WorkerRunner(open_console()))


def _select_planned_trials(submission: Submission, variants: Sequence[str], seeds: str | None) -> TrialSelection:
    """Raises `ConfigError` for a variant or a seed that the sweep does not have."""
    spec = submission.spec
    chosen_seeds = None if seeds is None else parse_seeds(seeds)
    if unknown := set(chosen_seeds or ()) - set(list_all_seeds(spec, submission.sweep_dir, ())):
        raise ConfigError(f"--seeds {seeds}: {spec.name} has no seed {min(unknown)}: add it to {spec.source}")
    return TrialSelection(tuple(select_variants(spec, variants).variants) if variants else None, chosen_seeds)


def run_rehearsal(request: SweepRequest) -> Rehearsal:
    """Rehearses the sweep on this machine, and prints what it finds."""
    from minrl.extras.rehearsal.run import rehearse_sweep  # only here, because other commands do not need it

    for option in ("machine", "address"):
        if getattr(request, option) is not None:
            raise ConfigError(f"--rehearse runs on this machine: leave out --{option}")
    reject_sweep_name(request, "--rehearse")
    return rehearse_sweep(request.build_submission(), open_console())


def reject_sweep_name(request: SweepRequest, command: str) -> None:
    if request.names_existing_sweep():
        raise ConfigError(f"{command} needs a sweep file, and {request.file} is the name of a sweep: give its file")
