"""The runner of `minrl sweep --dry-run`. It writes nothing."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from rich.console import Console

from minrl.config.accelerators import MachineSpec, parse_machine
from minrl.core.nonfatal import warn_on_error
from minrl.core.terminal import escape_unprintable
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.estimate.duration import compute_local_concurrency
from minrl.sweeps.planning.estimate.machine_plan import (
    can_start,
    describe_remedy_costs,
    place_on_local_gpus,
    print_machine_plan,
)
from minrl.sweeps.planning.estimate.measured_lengths import with_measured_lengths
from minrl.sweeps.planning.estimate.needs import (
    describe_disk_needs,
    print_estimates,
    print_memory_needs,
    print_warning,
)
from minrl.sweeps.planning.estimate.totals import VariantsByEstimate, describe_gpu_cost
from minrl.sweeps.planning.evaluation_examples import describe_evaluation
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    collect_base_model_configs,
    estimate_needs,
    find_differing_settings,
)
from minrl.sweeps.progress.matrix import render_status_matrix
from minrl.sweeps.progress.table import format_state_counts, print_differing_settings, print_dropped_values
from minrl.sweeps.ray_tune.runner import RayTuneRunner
from minrl.sweeps.running.display import print_expected_time
from minrl.sweeps.running.local_limits import (
    describe_time,
    estimate_seconds,
    find_local_memory_limit,
)
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.plan_report import PlanReport, count_trials, count_work
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.runner import Runner
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.running.sweep_checks import find_machine_problems
from minrl.sweeps.storage.bases import describe_base_models
from minrl.trainer.trial.forecast.estimate import TrialEstimate
from minrl.trainer.trial.machine_needs import GPU_SIZE_TOPIC
from minrl.trainer.trial.preflight import longest_prompt_tokens

_NO_STATE_NOTE = (
    "finished trials keep no optimizer state, so training them for longer starts from step 0: "
    "trainer.keep_state=true keeps it"
)


class DryRunner(RayTuneRunner):
    """Prints the plan of `minrl sweep`, its time and all warnings, then the trials' states and how they differ.

    machine: another machine than this one, such as ``8xH100``. Raises `ConfigError` if it is unknown.
    details: also prints the estimates of memory and disk space, the power analysis and an example prompt.
    """

    is_dry_run = True

    def __init__(self, console: Console, machine: str | None = None, details: bool = False) -> None:
        super().__init__(console)
        self._machine = parse_machine(machine) if machine is not None else None
        self._details = details

    def accept(self, submission: Submission) -> Submission:
        """Plans for this machine, without asking Slurm."""
        return Runner.accept(self, submission)

    def fetch_sweep(self) -> bool:
        """Downloads nothing."""
        return False

    def check_machines(self, sweep: PlannedSweep) -> None:
        """The sweep may be meant for another machine, so `print_forecast` only warns of what this one lacks."""

    def print_plan(self, sweep: PlannedSweep, report: PlanReport) -> None:
        console, rows = self.console, sweep.needed_rows
        with warn_on_error("the description of the sweep"):
            title = f"{sweep.spec.name}: {count_trials(sweep)}, {format_state_counts(rows)}"
            console.print(title, style="bold")
            scale = sweep.spec.trainer.list_settings(sweep.trials[0].config).get("scale")
            description = "; ".join(filter(None, (report.description, scale and f"scale {scale}")))
            bases = describe_base_models(collect_base_model_configs(sweep.trials), sweep.bases_dir)
            for line in filter(None, (*report.lines, description, bases)):
                console.print(line, soft_wrap=True)
        work = count_work(sweep)
        console.print(f"{work.to_run}{work.to_evaluate}, {work.num_done} done{work.reused}; nothing was written")

    def print_forecast(self, sweep: PlannedSweep) -> None:
        from minrl.sweeps.planning.power.seeds import has_enough_seeds  # it needs NumPy

        console, options, target_machine, details = self.console, self.options, self._machine, self._details
        trials, rows, to_run = sweep.trials, sweep.needed_rows, sweep.to_train
        why_unknown = estimate_needs(trials).why_unknown
        if target_machine is None:
            for finding in find_machine_problems(sweep, options, longest_prompt_tokens):
                if finding.topic != GPU_SIZE_TOPIC:  # the estimates report that
                    print_warning(f"not on this machine: {finding.text}" if finding.is_fatal else finding.text, console)
        needs: Mapping[TrialEstimate, Sequence[str]] = {}
        if why_unknown:
            console.print(why_unknown)
        else:
            with warn_on_error("the estimate of memory and disk space"):
                needs = _print_resource_estimates(sweep, options, sweep.missing, target_machine, details, console)
        if not all(trial.config.trainer.keep_state or not trial.config.trainer.steps for trial in to_run):
            console.print(_NO_STATE_NOTE, soft_wrap=True)
        if to_run and details:
            with warn_on_error("the power estimate"):
                _print_power_analysis(sweep, options.uri, console)
        with warn_on_error("the table of trials"):
            console.print(render_status_matrix(rows, console.width))
            print_dropped_values(sweep.search.record["outcome"]["dropped"] if sweep.search else [], console)
            shown = {row.trial_id for row in rows}
            differing = find_differing_settings([trial for trial in trials if trial.identity.trial_id in shown])
            print_differing_settings(differing, console)
        if details:
            with warn_on_error("the table of estimates"):
                print_estimates(needs, console)
        with warn_on_error("the example of a trial"):
            _print_example(next(iter(to_run), trials[0]), sweep.sweep_dir, details, console)
        with warn_on_error("the examples of benchmarks"):
            _print_evaluations(trials if details else [*to_run, *sweep.to_evaluate], console)
        if not details:
            with warn_on_error("the hint on --details"):
                _print_details_hint(not why_unknown, bool(to_run) and has_enough_seeds(trials), console)


def _print_details_hint(has_estimates: bool, has_power_analysis: bool, console: Console) -> None:
    """Prints what --details adds for this sweep, unless it adds nothing."""
    parts = ["memory and disk estimates", "an example prompt"] if has_estimates else []
    if has_power_analysis:
        parts.append("the power analysis")
    if parts:
        console.print(f"--details adds: {', '.join(parts)}", soft_wrap=True)


def _print_example(trial: PlannedTrial, sweep_dir: Path, details: bool, console: Console) -> None:
    """Line breaks would spoil a copy of it."""
    with use_kept_code(trial):
        example = trial.trainer.describe_example(
            trial.config, trial.identity, (sweep_dir / trial.directory).resolve(), details
        )
    if example is not None:
        _print_section(*example, console)


def _print_evaluations(trials: Sequence[PlannedTrial], console: Console) -> None:
    """Each evaluation, as the first of these trials that has it gets it."""
    shown = set()
    for trial in trials:
        for named, evaluation in trial.sampled_evaluations:
            if named.name not in shown:
                shown.add(named.name)
                for heading, text in describe_evaluation(named, evaluation, trial):
                    _print_section(heading, text, console)


def _print_section(heading: str, text: str, console: Console) -> None:
    console.out(escape_unprintable(f"{heading}:"), style="italic", highlight=False)
    console.out(text, highlight=False)


def _print_resource_estimates(
    sweep: PlannedSweep,
    options: RunOptions,
    missing: Sequence[str],
    machine: MachineSpec | None,
    details: bool,
    console: Console,
) -> Mapping[TrialEstimate, Sequence[str]]:
    """Prints the time and what does not fit. Returns the estimates of a trial.

    It prints the memory of a trial and the disk space only with `details`, or for a named `machine`.
    """
    trials, (fewest, to_run) = sweep.trials, sweep.bound_search(sweep.select_untrained(sweep.unfinished))
    measured = {trial.directory: trial for trial in with_measured_lengths(trials, sweep.runs_dir)}
    trials, fewest, to_run = (
        [measured.get(trial.directory, trial) for trial in part] for part in (trials, fewest, to_run)
    )
    concurrency = options.concurrency or sweep.spec.concurrency
    if len(fewest) < len(to_run):
        console.print(f"the estimates are for the search's most trials, {len(to_run)}")
    if machine is not None:
        return print_machine_plan(trials, to_run, machine, concurrency, sweep.spec.price, console, fewest)
    if options.address is None:
        trials, machine = place_on_local_gpus(trials, console)
        names = {trial.directory for trial in to_run}
        to_run = [trial for trial in trials if trial.directory in names]
    needs = print_memory_needs(trials, missing, console, machine, shows_peak=details)
    if to_run:
        limit = find_local_memory_limit(sweep, to_run, options)
        if limit is not None and limit.notice:
            console.print(limit.notice, soft_wrap=True)
        if details and can_start(needs):
            num_concurrent = compute_local_concurrency(to_run[0].config, limit.trials if limit else concurrency)
            for line in describe_disk_needs(to_run, needs, min(num_concurrent, len(to_run))):
                console.print(line)
        with warn_on_error("the time estimate"):
            if can_start(needs):
                _print_local_time_and_cost(sweep, to_run, options, needs, console)
                _print_least_time_and_cost(sweep, to_run, options, needs, console)
            for line in describe_remedy_costs(to_run, needs, machine, sweep.spec.price):
                console.print(line, soft_wrap=True)
    else:
        print_expected_time(sweep, (), options, console)
    return needs


def _print_local_time_and_cost(
    sweep: PlannedSweep,
    to_run: Sequence[PlannedTrial],
    options: RunOptions,
    needs: VariantsByEstimate,
    console: Console,
) -> None:
    """Prints how long the trials take on this machine, and what their GPUs cost."""
    seconds = estimate_seconds(sweep, to_run, options)
    price = sweep.spec.price
    cost = describe_gpu_cost(to_run, needs, sweep.runs_dir, price)
    if seconds is not None:
        console.print(describe_time(sweep, to_run, seconds))
    elif cost is None:
        console.print(f"no estimate of the time yet: it needs a finished trial of scale {sweep.spec.scale}")
    if cost is not None:
        console.print(cost, soft_wrap=True)
    elif price:
        console.print("no estimate of the cost: no trial reserves a GPU of known speed")


def _print_least_time_and_cost(
    sweep: PlannedSweep, most: Sequence[PlannedTrial], options: RunOptions, needs: VariantsByEstimate, console: Console
) -> None:
    """The same for the fewest trials with which a search can end."""
    fewest, _ = sweep.bound_search(most)
    if 0 < len(fewest) < len(most):
        seconds = estimate_seconds(sweep, fewest, options)
        cost = describe_gpu_cost(fewest, needs, sweep.runs_dir, sweep.spec.price)
        lines = [seconds and describe_time(sweep, fewest, seconds), cost and cost.splitlines()[0]]
        for line in filter(None, lines):
            console.print(f"with the search's fewest trials, {len(fewest)}: {line}", soft_wrap=True)


def _print_power_analysis(sweep: PlannedSweep, uri: str | None, console: Console) -> None:
    """Prints what the seeds can show. With similar runs, it adds how many seeds would decide the sweep's claims."""
    from minrl.extras.claims.power import describe_seeds_needed
    from minrl.sweeps.planning.power.noise import find_similar_runs  # only here, because pandas is slow to import
    from minrl.sweeps.planning.power.summary import print_power_analysis

    spec, trials = sweep.spec, sweep.trials
    source = print_power_analysis(spec, trials, find_similar_runs(spec, sweep.runs_dir, uri), console)
    if source is not None and (text := describe_seeds_needed(spec.name, trials[0].config.evaluation.final_k, source)):
        console.print(text, soft_wrap=True)
