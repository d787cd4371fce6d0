"""The one way to start trials: expand the file, match, check, print, record, run.

A *submission* is the sweep file with the command's options. It is recorded in the sweep's folder, and a *runner* takes
its jobs from the newest record. So a later submission changes a sweep while it runs. Each job is one trial, a variant
with one seed. It writes its own folder, of which MLflow gets a copy.

Every command calls `submit`, and chooses only the `Runner` (`running.runner` lists them). So a rule about which trials
exist, what is kept or what the user must be warned of belongs into one of these steps, and never into a runner.
"""

from contextlib import ExitStack

from minrl.sweeps.running.following import end_needless_job
from minrl.sweeps.running.plan_report import build_plan_report, print_plan_warnings
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.runner import Runner
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.running.submitting import record_submission
from minrl.sweeps.running.sweep_checks import check_sweep_data


def submit(submission: Submission, runner: Runner) -> int:
    """Lets `runner` run the unfinished trials. Returns 0, 1 if a trial failed, or 130 or 143 if stopped.

    Raises `ConfigError` before anything is written if something is wrong with the sweep, the machine or the store.
    """
    submission, console = runner.accept(submission), runner.console
    if submission.options.follows and not runner.is_dry_run:
        return _follow(submission, runner)

    sweep = _plan(submission, runner)  # 1. expand: what should exist. 2. match: what of it exists already
    runner.check_machines(sweep)  # 3. check
    check_sweep_data(sweep, console)
    report = build_plan_report(sweep, runner.options)  # 4. print
    runner.print_plan(sweep, report)
    print_plan_warnings(sweep, runner.options, console)
    if runner.is_dry_run:
        runner.print_forecast(sweep)
        return 0
    with ExitStack() as held:
        runner.start(sweep, held)
        with runner.take_turn(sweep) as turn:
            sweep, record = record_submission(sweep, runner.options, report, runner.shared, turn, console)  # 5. record
        return runner.run(sweep, record)
    return runner.stop_exit_code  # a signal has ended the block


def _plan(submission: Submission, runner: Runner) -> PlannedSweep:
    sweep = plan_sweep(submission, missing=[])  # a mistake in the file shows before a long download
    if runner.fetch_sweep():  # seeds may have been added elsewhere
        sweep = plan_sweep(submission, missing=[])
    return sweep


def _follow(submission: Submission, runner: Runner) -> int:
    """Runs the newest submission and records none, as a Slurm job does. `choices.resumes` is the record to start from.

    The command that queued the job has done the other steps.
    """
    record = submission.choices.resumes
    assert record is not None
    runner.fetch_sweep()
    if end_needless_job(runner.shared, runner.console):
        return 0
    sweep = plan_sweep(submission, missing=[])
    runner.check_machines(sweep)
    with ExitStack() as held:
        runner.start(sweep, held)
        if end_needless_job(runner.shared, runner.console):  # `minrl stop` may have come while it waited
            return 0
        return runner.run(sweep, record)
    return runner.stop_exit_code
