"""Checks that MLflow has received a rehearsed trial, and deletes its run afterwards."""

from __future__ import annotations

from minrl.trainer.records.directory import REHEARSALS, TrialRecord
from minrl.trainer.records.tracking.contents import read_mark
from minrl.trainer.records.tracking.missing import missing
from minrl.trainer.records.tracking.store import Tracking, connect, one_line, probe, store_errors
from minrl.trainer.trial.rehearsal.job import RehearsalJob


def mlflow_warning(job: RehearsalJob, tracking: Tracking) -> str | None:
    """What MLflow lacks of the finished trial; None if it has every metric and file."""
    try:
        gaps = missing(tracking, REHEARSALS, [TrialRecord(job.trial_path)])
    except store_errors() as error:
        return f"MLflow stopped answering ({one_line(error, tracking.uri)}). Trials would finish without it"
    for gap in gaps:
        if gap.points or gap.files:
            return (
                f"MLflow did not get {gap.points} values of metrics and {len(gap.files)} files; the log has the "
                "cause. Trials would still finish, and `minrl sync` sends these later"
            )
    return None


def delete_run(job: RehearsalJob, tracking: Tracking) -> str | None:
    """Returns a warning if the run stays. Even then no comparison reads it, because it is not tagged as a trial."""
    run_id = read_mark(job.trial_path).get("run_id")
    try:
        if run_id is not None:
            probe(tracking.uri)
            connect(tracking.uri).delete_run(run_id)
    except store_errors() as error:
        return f"the rehearsal's run {run_id} stays in MLflow ({one_line(error, tracking.uri)}): you can delete it"
    return None
