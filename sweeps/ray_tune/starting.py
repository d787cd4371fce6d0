"""Makes sure that Ray can run a sweep before it is recorded, and handles signals while Ray runs."""

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext

from rich.console import Console

from minrl.core.signals import block_scheduler_signals
from minrl.sweeps.planning.work_sources import WorkSource
from minrl.sweeps.ray_tune.clusters.checks import check_cluster
from minrl.sweeps.running.locks import is_sweep_running
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.tracking import check_mlflow_store
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.stopping import StopRequest


@contextmanager
def handle_stop(sweep: PlannedSweep, options: RunOptions, console: Console) -> Iterator[StopRequest]:
    """Handles signals. One that ends the block leaves its exit code in the request."""
    # Ray reads this when it is imported. Otherwise it prints a page for each process that dies.
    os.environ["RAY_DEDUP_LOGS_SKIP_REGEX"] = "worker died or was killed"
    stop = StopRequest(sweep.sweep_dir, sweep.spec.budget_s, sweep.spec.grace_s)
    stop.install()
    try:
        yield stop
    except KeyboardInterrupt:
        if stop.exit_code is None:
            raise
        if stop.grace_over:
            console.print(f"not every step has ended within the {sweep.spec.grace_s:g} s of grace")
        console.print("stopped" if options.is_job else "stopped: run the same command again to resume")


def check_nodes(sweep: PlannedSweep, options: RunOptions, console: Console) -> None:
    """Raises `ConfigError` if the nodes of a Ray cluster could not run the trials."""
    if options.address is not None:
        with console.status("asking the cluster's nodes"):
            check_cluster(options.address, sweep.runs_dir, sweep.trials, options.storage)


@contextmanager
def start_ray_and_check_mlflow(
    sweep: PlannedSweep, options: RunOptions, shared: SharedFolder, stop: StopRequest, console: Console
) -> Iterator[None]:
    """Raises `ConfigError` if Ray does not start on this machine, or if the store does not answer."""
    with ExitStack() as stack:
        # The display's thread must not receive SIGTERM either: Ray's handler would end this process.
        with block_scheduler_signals(), console.status("starting Ray"):
            stack.enter_context(_start_ray_early(sweep, options, stop))
        if not is_sweep_running(shared):
            check_mlflow_store(options, console)
        yield


def starts_ray_early(sweep: PlannedSweep, options: RunOptions) -> bool:
    """Whether this machine has trials to run, and their processes may start before the submission is recorded."""
    has_work = any(sweep.has_to_run(match.row) and match.source is not WorkSource.archive for match in sweep.matches)
    is_running = is_sweep_running(SharedFolder(sweep.sweep_dir))
    is_elsewhere = options.trains_elsewhere or not options.storage.shares_runs_dir or is_running
    return has_work and not is_elsewhere and options.on_start is None  # they would keep the caller's output open


def _start_ray_early(sweep: PlannedSweep, options: RunOptions, stop: StopRequest) -> AbstractContextManager[None]:
    """Starts Ray on this machine if there are trials to run, so that nothing is written if it cannot start."""
    if not starts_ray_early(sweep, options):
        return nullcontext()
    # Imported here, because a finished sweep should not wait for Ray.
    from minrl.sweeps.ray_tune.connection import connect_to_ray

    return connect_to_ray(None, stop)
