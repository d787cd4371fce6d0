"""Checks that MLflow has received a rehearsed trial, and deletes its run afterwards."""

from minrl.core.addresses import format_store_error
from minrl.records.directory import REHEARSALS_DIR, TrialRecord
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.store import (
    MlflowTarget,
    check_store_reachable,
    connect_to_mlflow,
    store_error_types,
)
from minrl.trainer.trial.rehearsal.job import RehearsalJob


def describe_missing_mlflow_data(job: RehearsalJob, tracking: MlflowTarget) -> str | None:
    """What MLflow lacks of the finished trial; None if it has every metric and file."""
    try:
        gaps = find_unsynced_data(tracking, REHEARSALS_DIR, [TrialRecord(job.trial_path)])
    except store_error_types() as error:
        return f"MLflow stopped answering ({format_store_error(error, tracking.uri)}). Trials would finish without it"
    for gap in gaps:
        if gap.points or gap.files:
            return (
                f"MLflow did not get {gap.points} values of metrics and {len(gap.files)} files; the log has the "
                "cause. Trials would still finish, and `minrl sync` sends these later"
            )
    return None


def delete_mlflow_run(job: RehearsalJob, tracking: MlflowTarget) -> str | None:
    """Returns a warning if the run stays. Even then no comparison reads it, because it is not tagged as a trial."""
    run_id = read_mirror_file(job.trial_path).get("run_id")
    try:
        if run_id is not None:
            check_store_reachable(tracking.uri)
            connect_to_mlflow(tracking.uri).delete_run(run_id)
    except store_error_types() as error:
        return (
            f"the rehearsal's run {run_id} stays in MLflow ({format_store_error(error, tracking.uri)}): you can "
            "delete it"
        )
    return None
