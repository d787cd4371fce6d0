"""Adds evaluations to a finished trial, whichever trainer it has.

The trial's own status stays as it is, also if an evaluation fails. `TrialRecord.job_record` has that of this work.
"""

import logging
import os
import socket
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core.errors import RankDiedError, ServiceError
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.earlier_ends import find_earlier_end
from minrl.records.owner import lock_trial_dir, run_heartbeat
from minrl.records.plan import EMPTY_PLAN, read_intact_plan
from minrl.records.reevaluation import list_missing_evaluations
from minrl.sweeps.trainers.interface import Progress
from minrl.trainer.evaluation.planned import PlannedEvaluation

log = logging.getLogger(__name__)


def run_evaluations(
    record: TrialRecord, evaluations: Sequence[PlannedEvaluation], evaluate: Callable[[PlannedEvaluation], Progress]
) -> Progress:
    """Locks the trial, and runs those that it lacks. A killed process loses only those that it has not finished.

    A trainer may run later ones along with the one it is given. If one fails, the others still run. The first
    error is then recorded, and raised.
    """
    trained, job = record.status(), record.job_record()
    assert trained is not None

    def write_state(state: LifecycleState, reason: str | None = None) -> None:
        now = time.time()
        job.write_status(
            TrialStatus(state, trained.step, trained.steps, now, now, os.getpid(), socket.gethostname(), reason)
        )

    errors: dict[str, Exception] = {}
    with lock_trial_dir(record.path), run_heartbeat(record.path) as set_phase:
        write_state(LifecycleState.running)
        try:
            for index, evaluation in enumerate(evaluations):
                if not list_missing_evaluations(record, {evaluation.name: evaluation.key}):  # also under another name
                    continue
                set_phase(f"evaluating {evaluation.name}".strip())
                try:
                    yield from evaluate(replace(evaluation, companions=tuple(evaluations[index + 1 :])))
                except Exception as error:
                    errors[evaluation.name] = error
                    if isinstance(error, RankDiedError | ServiceError):  # another attempt may succeed
                        raise
                    log.exception("the evaluation %s failed", evaluation.name)
                else:
                    yield trained
        finally:
            reason = next((record.mask_message(_describe_error(*failure)) for failure in errors.items()), None)
            write_state(LifecycleState.failed if errors else LifecycleState.interrupted, reason)
    if errors:
        raise next(iter(errors.values()))


def list_ends_to_evaluate(trial: Path, evaluation: PlannedEvaluation) -> list[Path]:
    """The trial's earlier ends that lack this result and have their model, at the lengths of other planned trials.

    Comparisons with these trials use them (`analysis.runs.common_end`).
    """
    lengths = {entry["steps"] for entry in (read_intact_plan(trial.parent) or EMPTY_PLAN)["trials"]}
    ends = filter(None, (find_earlier_end(trial, step) for step in sorted(lengths)))
    wanted = {evaluation.name: evaluation.key}
    return [end for end in ends if (end / "policy").is_dir() and list_missing_evaluations(TrialRecord(end), wanted)]


def _describe_error(name: str, error: Exception) -> str:
    return (f"evaluation {name}: {type(error).__name__}: {error}" if name else f"{error}\n").splitlines()[0]
