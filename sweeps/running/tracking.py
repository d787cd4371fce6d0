"""Opens MLflow for a submission. A store that fails is an error for a user's command, and a warning in a job."""

from dataclasses import replace
from pathlib import Path

from rich.console import Console

from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import ConfigError
from minrl.records.plan import Plan, read_plan
from minrl.records.tracking.store import MlflowTarget, UnreachableStoreError, prepare_mlflow_store
from minrl.sweeps.running.central_mirror import lock_sqlite_store
from minrl.sweeps.running.mlflow_run import open_sweep_run
from minrl.sweeps.running.options import RunOptions


def check_mlflow_store(options: RunOptions, console: Console) -> None:
    """Creates the store if it is new. Raises `ConfigError` if the trials could not use it, unless this is a job."""
    if options.uri is not None and not options.is_job:
        # A new store takes seconds to create.
        with console.status("opening MLflow's store"), lock_sqlite_store(_get_shared_store(options)):
            prepare_mlflow_store(options.uri)


def open_tracking(
    options: RunOptions, sweep_dir: Path, plan: Plan, console: Console
) -> tuple[RunOptions, MlflowTarget | None]:
    """Creates the sweep's run if it is missing. Call `check_mlflow_store` first.

    A job keeps its place in the queue. It trains until a server is back, and without any other store that fails. The
    options that are returned then have no store.
    """
    uri = options.uri
    if uri is None:
        return options, None
    try:
        with lock_sqlite_store(_get_shared_store(options)):
            if options.is_job:
                prepare_mlflow_store(uri)
            newest = read_plan(sweep_dir) if options.follows else None
            tracking = open_sweep_run(uri, sweep_dir, newest or plan)
        return options, tracking.with_plan(plan)
    except ConfigError as error:
        if not options.is_job:
            raise
        if isinstance(error, UnreachableStoreError) and parse_sqlite_path(uri) is None:
            console.print(f"warning: {error.problem}. The trials are sent once it is back", soft_wrap=True)
            return options, MlflowTarget(uri).with_plan(plan)
        console.print(f"warning: this job trains without MLflow, so run `minrl sync` later: {error}", soft_wrap=True)
        return replace(options, uri=None), None


def _get_shared_store(options: RunOptions) -> str | None:
    """The store, if workers take turns at it."""
    return options.uri if options.is_worker or options.by_slurm else None
