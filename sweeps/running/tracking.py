"""Opens MLflow for a submission. A store that fails is an error for a user's command, and a warning in a job."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from rich.console import Console

from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import ConfigError
from minrl.sweeps.planning.trials import read_plan
from minrl.sweeps.running.central_mirror import lock_sqlite_store
from minrl.sweeps.running.preparation import Submission, ensure_mlflow_parent_run
from minrl.trainer.records.tracking.store import MlflowTarget, UnreachableStoreError, prepare_mlflow_store


def check_mlflow_store(submission: Submission, console: Console) -> None:
    """Creates the store if it is new. Raises `ConfigError` if the trials could not use it, unless this is a job."""
    if submission.uri is not None and not submission.is_job:
        # A new store takes seconds to create.
        with console.status("opening MLflow's store"), lock_sqlite_store(_get_shared_store(submission)):
            prepare_mlflow_store(submission.uri)


def open_tracking(
    submission: Submission, plan: Mapping[str, Any], console: Console
) -> tuple[Submission, MlflowTarget | None]:
    """Creates the sweep's run if it is missing. Call `check_mlflow_store` first.

    A job keeps its place in the queue. It trains until a server is back, and without any other store that fails. The
    submission that is returned then has no store.
    """
    uri = submission.uri
    if uri is None:
        return submission, None
    try:
        with lock_sqlite_store(_get_shared_store(submission)):
            if submission.is_job:
                prepare_mlflow_store(uri)
            newest = read_plan(submission.sweep_dir) if submission.follows else None
            tracking = ensure_mlflow_parent_run(submission, newest or plan)
        return submission, tracking and tracking.with_plan(plan)
    except ConfigError as error:
        if not submission.is_job:
            raise
        if isinstance(error, UnreachableStoreError) and parse_sqlite_path(uri) is None:
            console.print(f"warning: {error.problem}. The trials are sent once it is back", soft_wrap=True)
            return submission, MlflowTarget(uri).with_plan(plan)
        console.print(f"warning: this job trains without MLflow, so run `minrl sync` later: {error}", soft_wrap=True)
        return replace(submission, uri=None), None


def _get_shared_store(submission: Submission) -> str | None:
    """The store, if workers take turns at it."""
    return submission.uri if submission.is_worker or submission.by_slurm else None
