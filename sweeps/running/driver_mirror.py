"""Chooses the trials that a driver sends to MLflow, and ends the sweep's run there if the driver fails."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from minrl.records.directory import MIRROR_FILE
from minrl.sweeps.planning.ledger import FINISHED_STATES
from minrl.sweeps.running.central_mirror import mirror_trials_to_mlflow
from minrl.sweeps.running.mlflow_run import finish_mlflow_sweep_run, send_ended_trials
from minrl.sweeps.running.queue import JobQueue


@contextmanager
def copy_trials_to_mlflow(queue: JobQueue) -> Iterator[Callable[[], None]]:
    """Sends trials while the block runs. Yields a function to call when the queue may have changed."""
    trials = _TrialsToMirror(queue)
    with mirror_trials_to_mlflow(lambda: trials.running, queue.tracking, list_ended=lambda: trials.ended):
        yield trials.follow_queue


@contextmanager
def update_mlflow_sweep_run(queue: JobQueue) -> Iterator[None]:
    """Updates the sweep's run after the block. After an error of Ray or a second signal, it must not stay running."""
    first_record = queue.record
    try:
        yield
    except BaseException:
        queue.stop.close()
        rows = queue.read_rows()
        send_ended_trials(rows, queue.tracking)
        finish_mlflow_sweep_run(rows, queue.record.plan, queue.tracking, is_interrupted=True)
        raise
    if queue.record is not first_record or queue.lacks_sweep_run:
        queue.send_plan_to_mlflow()  # a retired trial may have got its run only after its retirement


class _TrialsToMirror:
    """The trials that the driver sends to MLflow: reused ones, and those that cannot write to the store themselves.

    Another thread reads `running` and `ended`, so they are replaced, and never changed.
    """

    def __init__(self, queue: JobQueue) -> None:
        self._queue = queue
        self._submission_name = ""
        self.running: frozenset[Path] = frozenset()
        self.ended: frozenset[Path] = frozenset()
        self.follow_queue()

    def follow_queue(self) -> None:
        queue, ended = self._queue, self.ended | self.running
        if self._submission_name != queue.record.name:
            self._submission_name = queue.record.name
            finished = [row.path.resolve() for row in queue.read_rows() if row.state in FINISHED_STATES]
            ended |= {path for path in finished if not (path / MIRROR_FILE).exists()}
        running = frozenset(job.path for job in queue.running.values())
        if queue.central_tracking is not None:
            self.running = running
        # A new run of a retired folder would replace the run of the same trial under its new name.
        self.ended = frozenset(
            path for path in ended - running if path.name in queue.trials or (path / MIRROR_FILE).exists()
        )
