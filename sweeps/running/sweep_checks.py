"""Step 3 of `submit`: checks the machine and the data before a sweep writes anything."""

import math
from collections.abc import Iterator, Sequence

from rich.console import Console

from minrl.config import TrialConfig
from minrl.config.accelerators import ACCELERATORS
from minrl.core.errors import ConfigError, MissingError
from minrl.core.host import available_cores
from minrl.core.machine_check import MachineFinding, is_quota_used_up, raise_if_fatal
from minrl.core.nonfatal import warn_on_error
from minrl.core.terminal import escape_unprintable
from minrl.records.display_names import HELD_OUT
from minrl.sweeps.file.display_names import check_names
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.equal_prompts import reject_equal_prompts
from minrl.sweeps.planning.equal_tokens import describe_sparse_evaluations
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.planning.estimate.needs import print_warning
from minrl.sweeps.planning.evaluation_mismatches import describe_evaluation_mismatches
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    estimate_needs,
)
from minrl.sweeps.running.local_limits import (
    choose_concurrency,
)
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.trainer.custom_code.task_loading import data_path_parameters
from minrl.trainer.evaluation.named import apply_evaluation_settings
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus
from minrl.trainer.trial.machine_needs import (
    PromptMeasure,
    Workload,
)
from minrl.trainer.trial.preflight import data_cache_key


def check_machine(sweep: PlannedSweep, options: RunOptions, console: Console | None = None) -> None:
    """Raises `ConfigError` with all problems of this machine, and all that is `missing`. Otherwise prints warnings.

    If workers run the sweep, another submission may come from a machine that cannot train it.
    """
    for trial in sweep.trials:
        if reason := options.storage.find_unsupported(trial.config):
            raise ConfigError(f"{sweep.spec.source}: {trial.identity.variant} {reason}")
    trains_here = options.is_worker or not list_live_workers(SharedFolder(sweep.sweep_dir))
    findings = list(find_machine_problems(sweep, options)) if trains_here else []
    findings += [MachineFinding("missing", f"{sweep.spec.source}: {text}") for text in sweep.missing]
    if is_quota_used_up(sweep.runs_dir):
        text = f"your quota on the disk of {sweep.runs_dir} is used up: free space, or choose another --runs-dir"
        findings.append(MachineFinding("quota", text))
    warnings = raise_if_fatal(findings)
    if console is not None:
        for text in warnings:
            print_warning(text, console)


def find_machine_problems(
    sweep: PlannedSweep, options: RunOptions, longest_prompt: PromptMeasure = lambda config: None
) -> Iterator[MachineFinding]:
    """What this machine lacks for the trials that have to run. A cluster's nodes are checked separately."""
    remaining = sweep.to_run
    if not remaining:
        return
    on_cluster = options.trains_elsewhere
    if not on_cluster:
        yield from estimate_needs(remaining).find_setup_problems()
        yield from estimate_needs(sweep.to_train).find_local_misfits(longest_prompt)
        yield from _find_too_few_cores(sweep.spec.source, remaining)
    if (options.storage.shares_runs_dir or not on_cluster) and (to_train := sweep.to_train):
        yield from estimate_needs(to_train).find_space_problems(plan_workload(sweep, to_train, options), on_cluster)


def check_fit_in_jobs(sweep: PlannedSweep, accelerator: str | None, console: Console) -> None:
    """Raises `ConfigError` if a trial is far too large for the GPUs that its job will get. Warns of a narrow miss.

    Without an `accelerator`, their type is that in `resources.accelerator`, or else the largest one.
    """
    largest = max(ACCELERATORS, key=lambda name: ACCELERATORS[name].memory_gib)
    by_type: dict[str, list[TrialConfig]] = {}
    for trial in sweep.to_train:
        by_type.setdefault(accelerator or trial.config.resources.accelerator or largest, []).append(trial.config)
    findings = []
    for name, configs in by_type.items():
        is_assumed = accelerator is None and name != largest
        hint = ". If the jobs get another GPU, name it in resources.accelerator" if is_assumed else ""
        gpus = AvailableGpus(f"one {name}", ACCELERATORS[name].memory_gib)
        for finding in sweep.spec.trainer.estimate_needs(configs).find_gpu_misfits(gpus):
            findings.append(finding._replace(text=f"{finding.text}{hint}"))
    for text in raise_if_fatal(findings):
        print_warning(text, console)


def count_concurrent_trials(sweep: PlannedSweep, trials: Sequence[PlannedTrial], options: RunOptions) -> int:
    """How many of these trials will run at the same time. If that is unknown, the user's limit, or else one."""
    concurrency = choose_concurrency(sweep, trials, options)
    if not options.trains_elsewhere:
        with warn_on_error("the estimate of concurrent trials"):
            concurrency = compute_local_concurrency(trials[0].config, concurrency)
    return min(len(trials), concurrency or 1)


def plan_workload(sweep: PlannedSweep, trials: Sequence[PlannedTrial], options: RunOptions) -> Workload:
    """What this machine has to hold. Only a new sweep that will run here to its end must fit on the disk."""
    concurrency = count_concurrent_trials(sweep, trials, options)
    if not options.storage.shares_runs_dir:  # other machines may train the rest
        trials = trials[:concurrency]
    is_whole_sweep = options.storage.shares_runs_dir and not (options.trains_elsewhere or sweep.spec.budget_s)
    return Workload(
        configs=[trial.config for trial in trials],
        runs_dir=sweep.runs_dir,
        together=concurrency,
        folders=[sweep.sweep_dir / trial.directory for trial in trials],
        must_fit=is_whole_sweep and not sweep.sweep_dir.exists(),
    )


def _find_too_few_cores(file: str, trials: Sequence[PlannedTrial]) -> Iterator[MachineFinding]:
    cores = available_cores()
    largest = max(trials, key=lambda trial: trial.config.resources.cpus * trial.config.engine.ranks)
    cpus, ranks = largest.config.resources.cpus, largest.config.engine.ranks
    if cpus * ranks > cores:
        suffix = f" for each of {ranks} ranks" if ranks > 1 else ""
        share = cores / max(trial.config.engine.ranks for trial in trials)
        yield MachineFinding(
            "cores",
            f"{file}: {largest.identity.run_name} reserves resources.cpus={cpus:g}{suffix}, but this "
            f"machine has {cores}: set resources: {{cpus: {math.floor(share) or math.floor(100 * share) / 100:g}}}",
        )


def check_sweep_data(sweep: PlannedSweep, console: Console) -> None:
    """Checks the data of each kind of trial (`trainer.data.check`), and that all are evaluated alike. Prints notes.

    Raises `ConfigError` if a trial that has to run could not use its data. Data that are not on this machine are
    skipped: `expand_sweep` reports them.
    """
    trials = sweep.trials
    trials_by_data: dict[str, PlannedTrial] = {}
    to_run = set()
    for trial, row in zip(trials, sweep.rows, strict=True):
        with use_kept_code(trial):
            data_key = data_cache_key(trial.config)
            has_files = bool(data_path_parameters(trial.config.task.name))
        if sweep.has_to_run(row):
            to_run.add(data_key)
        if data_key in to_run or has_files:  # files of finished trials may have a leak
            trials_by_data.setdefault(data_key, trial)
    notes = list(describe_evaluation_mismatches(trials))
    if to_run:
        notes += describe_sparse_evaluations(trials, {row.trial_id for row in sweep.rows if row.step})
    for data_key, trial in trials_by_data.items():
        try:
            with console.status("checking the data"), use_kept_code(trial):
                notes += trial.trainer.check_data(trial.config)
        except MissingError:
            continue
        except ConfigError as error:
            if data_key in to_run and sweep.choices.single is not None:
                raise
            if data_key in to_run:
                raise ConfigError(f"{sweep.spec.source}: variant {trial.identity.variant}: {error}") from error
            notes.append(str(error))
    if to_run:
        reject_equal_prompts(trials, sweep.spec.source)
    _check_benchmark_names(sweep)
    for note in dict.fromkeys(notes):
        print_warning(escape_unprintable(note), console)


def _check_benchmark_names(sweep: PlannedSweep) -> None:
    """Raises `ConfigError` for a display name of an unknown benchmark. It reads the data only if that is needed."""
    spec = sweep.spec
    names, known = spec.display_names.benchmarks, [HELD_OUT, *spec.evaluations]
    for trial in {repr(trial.config.task): trial for trial in sweep.trials}.values():
        for evaluation, settings in {"": (), **spec.evaluations}.items():
            if names.keys() <= set(known):
                break
            try:
                with use_kept_code(trial):
                    config = apply_evaluation_settings(trial.config, settings) if settings else trial.config
                    sets = trial.trainer.list_benchmarks(config)
            except MissingError:  # `expand_sweep` reports it
                return
            if sets is None:
                return
            known += [*sets, *(f"{evaluation}/{name}" for name in sets if evaluation and len(sets) > 1)]
    try:
        check_names("benchmarks", names, known)
    except ConfigError as error:
        raise ConfigError(f"{spec.source}: {error}") from error
