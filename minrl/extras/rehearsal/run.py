"""Rehearses a sweep: one short trial for each path that its variants take through the trainer."""

import shutil
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from minrl.config import TrialConfig
from minrl.core.host import read_host_memory
from minrl.core.locks import hold_file_lock
from minrl.core.machine_check import format_bytes
from minrl.core.nonfatal import warn_on_error
from minrl.core.values import format_scalar, pluralize
from minrl.extras.rehearsal.display import print_conclusion, print_measurements, print_totals
from minrl.extras.rehearsal.less_memory import RETRY_DIVISORS, suggest_memory_savings
from minrl.extras.rehearsal.plan import (
    TrialShortener,
    compute_checkpoint_step,
    group_variants_by_code_path,
    lacks_gpus,
)
from minrl.extras.rehearsal.process import rehearse_trial
from minrl.extras.rehearsal.report import write_rehearsal_report
from minrl.extras.rehearsal.results import Failure, Rehearsal, RehearsedTrial
from minrl.extras.rehearsal.totals import extrapolate_sweep_totals
from minrl.extras.rehearsal.tracking import delete_mlflow_run, describe_missing_mlflow_data
from minrl.records.directory import REHEARSALS_DIR, TrialIdentity, get_rehearsal_report
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.sweeps.planning.estimate.host_memory import RAY_OOM_THRESHOLD, SWEEP_OVERHEAD_BYTES
from minrl.sweeps.planning.estimate.needs import print_setting_warnings
from minrl.sweeps.planning.estimate.totals import SweepTotals, forecast_sweep_totals
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.running.sweep_checks import check_machine, check_sweep_data, count_concurrent_trials, plan_workload
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.fitting import with_settings
from minrl.trainer.trial.gpu_needs import make_share_estimate
from minrl.trainer.trial.gpus import hold_gpus
from minrl.trainer.trial.machine_needs import check_trial_machine, find_disk_shortage
from minrl.trainer.trial.preflight import check_task, make_preflight_checks
from minrl.trainer.trial.rehearsal.job import ExhaustedMemory, RehearsalJob

NEVER_CHECKED = "Ray, other machines, evaluations at their full size, and whether the model learns"
MOSTLY_CUT_OFF, MOSTLY_WRONG = 0.5, 0.95  # shares from which the first step gets a warning


def rehearse_sweep(submission: Submission, console: Console) -> Rehearsal:
    """Rehearses the sweep, prints the findings, and writes a report and a log. It removes its short trials.

    Raises `ConfigError` for what would keep the sweep from starting, except for missing GPUs.
    """
    spec = submission.spec
    started_at = time.monotonic()
    spec.trainer.require_settings(spec.source, "a rehearsal", "try it with --seeds 0")
    sweep, options = plan_sweep(submission, missing=[]), submission.options
    trials = sweep.trials
    groups = group_variants_by_code_path(trials)
    configs = [next(iter(group.values())) for group in groups]
    fitting = [trial for trial in trials if not lacks_gpus(trial.config)]
    check_machine(replace(sweep, trials=fitting, missing=()), options, console)
    for config in configs:
        check_task(config)
    console.print(
        f"{spec.name}: {pluralize(len(groups), 'short trial')} for {pluralize(sum(map(len, groups)), 'variant')}"
    )
    if any(map(lacks_gpus, configs)):
        console.print(
            "this machine lacks the GPUs, so it uses a small stand-in for the model, and small batches", soft_wrap=True
        )
    with warn_on_error("the search for warnings"):
        print_setting_warnings(trials, console)
    log = get_rehearsal_report(submission.runs_dir, spec.name).with_suffix(".log")
    with _scratch_folder(submission) as folder:
        shortener = TrialShortener(folder)
        jobs = [_build_rehearsal_job(submission, group, shortener, folder) for group in groups]
        check_sweep_data(
            replace(sweep, trials=[PlannedTrial(job.identity, job.config, base="") for job in jobs]), console
        )
        if submission.options.uri is not None:
            prepare_mlflow_store(submission.options.uri)
        log.parent.mkdir(exist_ok=True)
        log.write_text("")
        rehearsed = [_rehearse_with_oom_retries(job, log, console) for job in jobs]
    console.print()
    rehearsal = _summarize_rehearsal(
        sweep, options, rehearsed, shortener.not_checked, log.with_suffix(".json"), console
    )
    write_rehearsal_report(rehearsal, configs)
    with log.open("a", errors="backslashreplace") as file:
        file.writelines(f"warning: {line}\n" for line in rehearsal.warnings)
        file.writelines(f"failed: {line}\n" for line in rehearsal.failures)
    with warn_on_error("the summary"):
        print_conclusion(rehearsal, log, time.monotonic() - started_at, console)
    return rehearsal


@contextmanager
def _scratch_folder(submission: Submission) -> Iterator[Path]:
    """A folder on the disk of the runs, where no command looks for trials."""
    folder = submission.runs_dir / REHEARSALS_DIR / submission.spec.name
    with hold_file_lock(folder.with_name(f"{folder.name}.lock")):
        shutil.rmtree(folder, ignore_errors=True)  # of a rehearsal that was killed
        folder.mkdir(parents=True)
        try:
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)


def _build_rehearsal_job(
    submission: Submission, variants: Mapping[str, TrialConfig], shortener: TrialShortener, folder: Path
) -> RehearsalJob:
    label, real_config = next(iter(variants.items()))
    config = shortener.shorten(real_config)
    check_trial_machine(config, submission.runs_dir)
    for check in make_preflight_checks():
        check(config)
    return RehearsalJob(
        config=config,
        identity=TrialIdentity(REHEARSALS_DIR, label, real_config.seed, uuid.uuid4().hex[:16]),
        pause=compute_checkpoint_step(config),
        real_steps=max(real_config.trainer.steps, config.trainer.steps),
        variants=variants,
        is_shrunk=lacks_gpus(real_config),
        folder=folder / "work",
        runs_dir=submission.runs_dir,
        tracking=None if submission.options.uri is None else MlflowTarget(submission.options.uri),
    )


def _rehearse_with_oom_retries(job: RehearsalJob, log: Path, console: Console) -> RehearsedTrial:
    """Rehearses one job. If memory runs out, it retries with smaller settings, so that its advice is tested."""
    console.print(f"\n{', '.join(job.variants)}", style="bold", soft_wrap=True)
    result = _rehearse_once(job, log, console)
    if job.is_shrunk:  # the forecast is all that is known about the real model's memory
        with warn_on_error("the memory estimate"):
            result.warnings += estimate_trial_resources(next(iter(job.variants.values()))).warnings
        return result
    attempt = result
    settings: dict[str, object] = {}
    for divisor in RETRY_DIVISORS:
        if attempt.failure is None or attempt.failure.full_memory is None:
            break
        changes = suggest_memory_savings(with_settings(job.config, settings), attempt.failure.full_memory, divisor)
        if not changes:
            break
        settings.update(changes)
        text = " ".join(f"{key}={format_scalar(value)}" for key, value in settings.items())
        console.print(f"trying again with {text}", soft_wrap=True)
        attempt = _rehearse_once(replace(job, config=with_settings(job.config, settings)), log, console)
        result.fits_with, result.fails_with = (text, None) if attempt.failure is None else (None, text)
    return result


def _rehearse_once(job: RehearsalJob, log: Path, console: Console) -> RehearsedTrial:
    warnings: list[str | None] = []
    estimate_share = make_share_estimate(job.config, may_start_cuda=True)  # the trial has its own process
    try:
        with hold_gpus("sweep --rehearse", job.config.resources.gpus, job.config.engine.ranks, estimate_share):
            result = rehearse_trial(job, log, console)
        if result.failure is None and not job.is_shrunk:
            result.failure = _find_memory_failure(result)
        if result.failure is None and job.tracking is not None:
            warnings.append(describe_missing_mlflow_data(job, job.tracking))
            console.print(f"  warning {warnings[0]}" if warnings[0] else "  ok      MLflow has all metrics and files")
    finally:
        if job.tracking is not None:
            warnings.append(delete_mlflow_run(job, job.tracking))
        shutil.rmtree(job.folder, ignore_errors=True)
    result.warnings += [warning for warning in warnings if warning is not None]
    if result.failure is None:
        with warn_on_error("the display of the measurements"):
            print_measurements(result, console)
    else:
        console.print(f"  FAILED  {result.failure}", style="red", soft_wrap=True)
    return result


def _summarize_rehearsal(
    sweep: PlannedSweep,
    options: RunOptions,
    rehearsed: list[RehearsedTrial],
    not_checked: Sequence[str],
    report: Path,
    console: Console,
) -> Rehearsal:
    """Adds up the sweep's needs, prints them, and compares them with this machine."""
    failures = [trial.describe_failure() for trial in rehearsed if trial.failure is not None]
    warnings = [line for trial in rehearsed for line in (*trial.warnings, *_describe_weak_signal(trial))]
    unchecked = [*not_checked, *(line for trial in rehearsed for line in trial.not_checked), NEVER_CHECKED]
    if options.uri is None:
        unchecked.append("MLflow, because of --offline")
    unchecked += options.storage.unrehearsed
    if failures:
        unchecked.append("all that comes after a failed check")
    to_run = sweep.to_run
    is_measured = not any(trial.is_shrunk for trial in rehearsed)
    totals = None
    if to_run and not failures:
        concurrency = count_concurrent_trials(sweep, to_run, options) if is_measured else 1
        disk_problems = None
        with warn_on_error("the estimate of time and disk space"):
            totals = (
                extrapolate_sweep_totals(to_run, rehearsed, concurrency)
                if is_measured
                else forecast_sweep_totals(to_run)
            )
            disk_problems = _describe_disk_shortage(totals, sweep, options)
            print_totals(totals, len(to_run), is_measured, sweep.spec.price, console)
        if disk_problems is None:
            unchecked.append("the disk space, because its estimate failed")
        elif is_measured:
            failures += disk_problems
        else:
            warnings += disk_problems
        if is_measured:
            failures += _describe_memory_shortage(rehearsed, concurrency)
    return Rehearsal(
        trials=rehearsed,
        failures=failures,
        warnings=list(dict.fromkeys(warnings)),
        not_checked=list(dict.fromkeys(unchecked)),
        is_measured=is_measured,
        seconds=None if totals is None else totals.seconds,
        gpu_hours=None if totals is None else totals.gpu_hours,
        disk_bytes=None if totals is None else totals.disk_bytes,
        report=report,
    )


def _describe_weak_signal(trial: RehearsedTrial) -> Iterator[str]:
    cut_off = trial.measured.get("cut_off_share")
    all_wrong = trial.measured.get("all_wrong_share")
    if cut_off is not None and cut_off >= MOSTLY_CUT_OFF:
        yield f"{cut_off:.0%} of the responses are cut off: raise rollout.max_response_length"
    if all_wrong is not None and all_wrong >= MOSTLY_WRONG:
        yield f"{all_wrong:.0%} of the groups are all wrong, so most methods have little to learn from"


def _describe_disk_shortage(totals: SweepTotals, sweep: PlannedSweep, options: RunOptions) -> list[str]:
    return [
        finding.text for finding in find_disk_shortage(plan_workload(sweep, sweep.to_run, options), totals.disk_bytes)
    ]


def _find_memory_failure(trial: RehearsedTrial) -> Failure | None:
    """A trial that has passed alone must also fit next to Ray, and up to its last step."""
    needed, usable = _estimate_final_host_bytes(trial), _compute_usable_host_bytes()
    if needed <= usable:
        return None
    message = (
        f"a trial needs {format_bytes(needed)} of host memory, and Ray leaves {format_bytes(usable)} on this machine"
    )
    if trial.measured["host_memory_bytes"] <= usable:  # smaller passes would not stop the growth
        return Failure("memory that grows in each step", "", f"by its last step, {message}")
    return Failure("memory next to Ray", "", message, full_memory=ExhaustedMemory.host)


def _describe_memory_shortage(rehearsed: Sequence[RehearsedTrial], concurrency: int) -> Iterator[str]:
    """Yields a message if trials that each fit in the host's memory do not fit at this concurrency."""
    trial_bytes = max(map(_estimate_final_host_bytes, rehearsed))
    usable = _compute_usable_host_bytes()
    needed = concurrency * trial_bytes
    if needed > usable:
        yield (
            f"with {pluralize(concurrency, 'trial')} at a time, the sweep needs {format_bytes(needed)} of host "
            f"memory, and Ray leaves {format_bytes(usable)} on this machine: add --concurrency "
            f"{int(usable // trial_bytes)}"
        )


def _estimate_final_host_bytes(trial: RehearsedTrial) -> float:
    return trial.measured["host_memory_bytes"] + trial.measured.get("host_later_growth_bytes", 0.0)


def _compute_usable_host_bytes() -> float:
    return RAY_OOM_THRESHOLD * read_host_memory().limit - SWEEP_OVERHEAD_BYTES
