"""The runner of `minrl submit --slurm`, on a login node. It queues the missing jobs, which follow the submission."""

import math
import os
import shlex
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from rich.console import Console

from minrl.config.accelerators import find_named_accelerator
from minrl.core.errors import ConfigError
from minrl.core.files import read_json, write_atomically, write_json
from minrl.core.slurm import (
    IGNORED_SBATCH_VARIABLES,
    QueuedJob,
    SlurmBusyError,
    SlurmError,
    repeat_while_busy,
    run_slurm_command,
)
from minrl.core.terminal import escape_unprintable, open_console
from minrl.core.values import pluralize
from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.planning.estimate.gpu_sharing import choose_gpu_reservations
from minrl.sweeps.planning.ledger import FINISHED_STATES, select_needed_rows
from minrl.sweeps.planning.trials import PlannedTrial, estimate_needs
from minrl.sweeps.progress.conclusion import print_next_commands
from minrl.sweeps.running.locks import SweepRunningError, is_sweep_running, lock_submissions, read_lock_holder
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.runner import Runner
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.running.submitting import Turn
from minrl.sweeps.running.sweep_checks import check_fit_in_jobs
from minrl.sweeps.running.tracking import check_mlflow_store, open_tracking
from minrl.sweeps.slurm.script import (
    JobScript,
    JobSize,
    SbatchOptions,
    build_job_script,
    compute_job_size,
    count_job_workers,
    estimate_node_bytes,
)
from minrl.sweeps.storage.shared_folder import LOGS_DIR, SharedFolder
from minrl.sweeps.storage.slurm_jobs import (
    SLURM_DIR,
    cancel_waiting_jobs,
    has_used_slurm,
    is_queued_by_minrl,
    list_sweep_jobs,
    mark_job_ending,
)

# The options of sbatch that may name a type of GPU. The first that does counts.
GPU_TYPE_OPTIONS = (("--gres", "--gpus", "-G", "--gpus-per-node"), ("--constraint", "-C"), ("--partition", "-p"))
DEFAULT_MAX_JOBS = 8  # unless the sweep sets its concurrency


@dataclass(frozen=True)
class JobChanges:
    """What a submission does with the queue. outdated: jobs that it replaces."""

    kept: Sequence[QueuedJob]
    outdated: Sequence[QueuedJob]
    num_new: int


def check_sbatch(options: Sequence[str], must_exist: bool) -> None:
    """Raises `ConfigError` for what is wrong with any sweep. Call it first, because the other checks take longer."""
    SbatchOptions(options).check()
    if must_exist and shutil.which("sbatch") is None:
        raise ConfigError("sbatch not found: run this on a login node of a Slurm cluster, or add --dry-run")


class SlurmRunner(Runner):
    """Trains nothing itself. A dry run prints the jobs that it would queue, and their script."""

    _submission: Submission
    _script: JobScript
    _jobs: Sequence[QueuedJob] = ()
    _is_running = False
    _held: ExitStack  # the lock on submissions

    def __init__(self, sbatch_options: Sequence[str], console: Console, is_dry_run: bool = False) -> None:
        super().__init__(console)
        self._sbatch_options, self.is_dry_run = SbatchOptions(sbatch_options), is_dry_run

    def accept(self, submission: Submission) -> Submission:
        submission = submission.with_options(by_slurm=True)
        self._submission, self._sbatch_options = _recall_options(submission, self._sbatch_options, self.console)
        return super().accept(self._submission)

    def check_machines(self, sweep: PlannedSweep) -> None:
        super().check_machines(sweep)
        options = self._sbatch_options
        requests = (options.find_value(*names) or "" for names in GPU_TYPE_OPTIONS)
        check_fit_in_jobs(sweep, next(filter(None, map(find_named_accelerator, requests)), None), self.console)
        self._script = _choose_job_script(self._submission, sweep.trials, options, self.console, self.is_dry_run)

    def print_forecast(self, sweep: PlannedSweep) -> None:
        with suppress(SlurmError):  # `check_machines` has reported it
            self._jobs = list_sweep_jobs(self.shared)
        changes = plan_job_changes(self._submission, len(sweep.to_run), self._script, self._jobs)
        self.console.print(_describe_job_changes(changes, self._script, job_id=None), soft_wrap=True)
        command = [shlex.join(self._script.build_command(changes.num_new))] if changes.num_new else []
        for line in ("", *command, "", *self._script.text.splitlines()):
            self.console.out(escape_unprintable(line), highlight=False)

    def start(self, sweep: PlannedSweep, held: ExitStack) -> None:
        _reject_other_driver(self.shared)
        check_mlflow_store(self.options, self.console)
        estimate_needs(sweep.to_run).download()  # jobs may have no network, and hold a GPU
        self._held = held

    def take_turn(self, sweep: PlannedSweep) -> AbstractContextManager[Turn]:
        """The turn lasts until the jobs are queued, so that two submissions do not both queue them."""
        self._held.enter_context(lock_submissions(self.shared.path))
        self._jobs, self._is_running = list_sweep_jobs(self.shared), is_sweep_running(self.shared)
        return nullcontext(Turn(has_runners=self._is_running or bool(self._jobs)))

    def run(self, sweep: PlannedSweep, record: SubmissionRecord) -> int:
        submission, script, console = self._submission, self._script, self.console
        options = self._sbatch_options.without_start_conditions()
        write_json(_get_options_file(submission), {"options": options, "concurrency": self.options.concurrency})
        rows = dict(zip((trial.directory for trial in sweep.trials), sweep.read_rows(), strict=True))
        selected = select_needed_rows(
            (rows[name] for name, trial in record.trials.items() if trial.is_selected), sweep.search
        )
        num_to_run = sum(row.state not in FINISHED_STATES for row in selected)
        changes = plan_job_changes(submission, num_to_run, script, self._jobs)
        if changes.num_new and not self._is_running:  # a runner sends each new plan itself
            open_tracking(self.options, self.shared.path, record.plan, console)
        job_id = _apply_job_changes(changes, script, self.shared)
        console.print(_describe_job_changes(changes, script, job_id), soft_wrap=True)
        name = submission.spec.name
        steps = [
            (f"status {name}", "its trials and jobs"),
            (f"logs {name}", "its output"),
            (f"stop {name}", "to pause it"),
        ]
        print_next_commands(steps, submission.runs_dir, None, console)
        return 0


def _reject_other_driver(shared: SharedFolder) -> None:
    if (holder := read_lock_holder(shared.path)) and not has_used_slurm(shared):
        raise SweepRunningError(
            f"{shared.path} is being run by process {holder[0]} on {holder[1]}, which jobs cannot join: stop it first"
        )


# --- the script -------------------------------------------------------------------------------------------------------


def _get_options_file(submission: Submission) -> Path:
    return submission.sweep_dir / SLURM_DIR / f"options-{os.getuid()}.json"


def _recall_options(
    submission: Submission, options: SbatchOptions, console: Console
) -> tuple[Submission, SbatchOptions]:
    """Without sbatch's options or a concurrency, those of this user's last submission apply again. Prints that."""
    file = _get_options_file(submission)
    try:
        earlier = read_json(file) if file.stat().st_uid == os.getuid() else {}
    except FileNotFoundError, ValueError:
        earlier = {}
    earlier_options = SbatchOptions(earlier.get("options", ()))
    lines = []
    if earlier_options and not options:
        options = earlier_options
        lines.append(f"sbatch's options, as before: {shlex.join(options)}")
    elif not set(earlier_options) <= set(options):
        lines.append(f"your options for sbatch replace all earlier ones: {shlex.join(earlier_options)}")
    is_set_by_file = submission.choices.resumes is None and submission.spec.concurrency is not None
    if earlier.get("concurrency") and not submission.options.concurrency and not is_set_by_file:
        submission = submission.with_options(concurrency=earlier["concurrency"])
        lines.append(f"--concurrency {submission.options.concurrency}, as before")
    if ignored := [name for name in IGNORED_SBATCH_VARIABLES if name in os.environ]:
        lines.append(f"ignored, because minrl sets these options itself: {', '.join(ignored)}")
    for line in lines:
        console.print(escape_unprintable(line), soft_wrap=True)
    options.check()
    return submission, options


def _choose_job_script(
    submission: Submission,
    trials: Sequence[PlannedTrial],
    options: SbatchOptions,
    console: Console,
    is_dry_run: bool = False,
) -> JobScript:
    """The script with the fewest nodes and most workers that Slurm accepts. If it accepts none, a dry run warns."""
    rejected = []
    for size in _list_job_sizes(submission, trials, options):
        script = build_job_script(submission, size, estimate_node_bytes(trials, size.nodes, size.workers), options)
        try:
            _test_script(script)
        except SlurmError as error:
            rejected.append((script, error))
            if isinstance(error, SlurmBusyError):  # it has not rejected this size
                if not is_dry_run:
                    raise
                break
        else:
            return script
    script, first_error = rejected[0]
    message = f"{first_error} (a job asks for {_describe_size(script.size)})"
    if shutil.which("sbatch") is None:
        message = "sbatch not found, so Slurm has not checked this script"
    if not is_dry_run:
        raise ConfigError(f"{message}: --dry-run shows the script, and your options after -- override its lines")
    console.print(escape_unprintable(f"warning: {message}"), soft_wrap=True)
    return script


def _list_job_sizes(
    submission: Submission, trials: Sequence[PlannedTrial], options: SbatchOptions
) -> Iterator[JobSize]:
    shares = choose_gpu_reservations(trials, on_cluster=True, console=open_console(quiet=True))  # the record prints it
    max_workers = count_job_workers(trials, shares, _get_concurrency(submission))
    for nodes in _list_node_counts(trials, options):
        for workers in range(max_workers if nodes == 1 else 1, 0, -1):  # a site may limit the cores for each GPU
            yield compute_job_size(trials, nodes, workers)


def _get_concurrency(submission: Submission) -> int | None:
    return submission.options.concurrency or submission.spec.concurrency


def _list_node_counts(trials: Sequence[PlannedTrial], options: SbatchOptions) -> list[int]:
    if (given := options.find_value("--nodes", "-N")) is not None:
        return [int(given)]
    ranks = max(trial.config.engine.ranks for trial in trials)
    return [nodes for nodes in range(1, ranks + 1) if ranks % nodes == 0]


def _test_script(script: JobScript) -> None:
    with tempfile.NamedTemporaryFile("w", suffix=".sh", errors="surrogateescape") as file:
        file.write(script.text)
        file.flush()
        repeat_while_busy(lambda: run_slurm_command(["sbatch", "--test-only", *script.options, file.name]))


# --- the jobs ---------------------------------------------------------------------------------------------------------


def plan_job_changes(
    submission: Submission, num_to_run: int, script: JobScript, jobs: Sequence[QueuedJob]
) -> JobChanges:
    """Waiting jobs with another script are replaced. Running ones stay, unless they are too small or too many."""
    concurrency, workers = _get_concurrency(submission), script.size.workers
    limit = concurrency // workers if concurrency else DEFAULT_MAX_JOBS
    if script.size.uses_ray:
        limit = 1
    num_wanted = min(limit, math.ceil(num_to_run / workers))
    kept: list[QueuedJob] = []
    outdated: list[QueuedJob] = []
    for job in sorted(jobs, key=lambda job: job.is_waiting):
        size = JobSize.from_script_name(job.script)
        if job.user_id != os.getuid() or not is_queued_by_minrl(job, submission.sweep_dir):
            # They may lack this user's permission for the code, so they do not count.
            continue
        if job.is_waiting:
            is_kept = job.script == str(script.file) and len(kept) < num_wanted
        else:
            is_kept = size is not None and size.can_replace(script.size) and len(kept) < limit
        (kept if is_kept else outdated).append(job)
    return JobChanges(kept, outdated, max(0, num_wanted - len(kept)))


def _apply_job_changes(changes: JobChanges, script: JobScript, shared: SharedFolder) -> str:
    """Returns the id of the new jobs; empty if there are none."""
    cancel_waiting_jobs(changes.outdated, shared.path)
    for job in changes.outdated:
        if not job.is_waiting:
            mark_job_ending(shared, job.attempt)
            with suppress(SlurmError):  # it has just ended
                repeat_while_busy(partial(run_slurm_command, ["scancel", "--batch", "--signal=TERM", job.label]))
    if not changes.num_new:
        return ""
    (shared.path / LOGS_DIR).mkdir(exist_ok=True)
    write_atomically(script.file, os.fsencode(script.text))
    try:
        output = run_slurm_command(script.build_command(changes.num_new), script.environment)
    except SlurmBusyError as error:  # a second call could queue the jobs twice
        raise SlurmError(
            f"the sweep is recorded, but Slurm has not confirmed its jobs ({error}): submit it again, which adds only "
            "those that are missing"
        ) from None
    except SlurmError as error:
        raise SlurmError(
            f"the sweep is recorded, but Slurm has not taken its {pluralize(changes.num_new, 'job')} ({error}): "
            "submit it again, with a lower --concurrency if they are too many"
        ) from None
    return output.strip().partition(";")[0]


def _describe_size(size: JobSize) -> str:
    resources = pluralize(size.cpus, "core") + (f" and {pluralize(size.gpus, 'GPU')}" if size.gpus else "")
    if size.workers > 1:
        return f"{resources} for {size.workers} trials at a time"
    return f"{resources} on each of {size.nodes} nodes" if size.uses_ray else resources


def _describe_job_changes(changes: JobChanges, script: JobScript, job_id: str | None) -> str:
    """job_id: None in a dry run."""
    parts = []
    if changes.num_new:
        verb, suffix = ("would queue", "") if job_id is None else ("queued", f" (id {job_id})")
        parts.append(f"{verb} {pluralize(changes.num_new, 'job')} with {_describe_size(script.size)}{suffix}")
    if changes.kept:
        parts.append(f"{pluralize(len(changes.kept), 'earlier job')} will follow this submission")
    if changes.outdated:
        parts.append(f"{pluralize(len(changes.outdated), 'earlier job')} will end")
    return f"Slurm: {'; '.join(parts) or 'no job is needed, because nothing is left to train'}"
