"""The trainer of a sweep file with the key `command`."""

from collections.abc import Generator, Sequence
from contextlib import AbstractContextManager, closing, suppress

from minrl.core.code_copy import CodeCopy, read_from_copy
from minrl.core.errors import ConfigError, DamagedError
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.log import LOG_FILE
from minrl.sweeps.trainers.interface import Attempt, Progress, Trainer
from minrl.trainer.evaluation.named import NamedEvaluation


class CommandTrainer(Trainer):
    """Runs a shell command for each trial, and reads its logs."""

    def use_code(self, code: CodeCopy) -> AbstractContextManager[None]:
        return read_from_copy(code)

    def train(self, attempt: Attempt) -> Progress:
        from minrl.sweeps.trainers.custom.run import run_custom_trainer  # only here, because it needs pandas

        path = attempt.path
        statuses = run_custom_trainer(attempt.config, attempt.identity, path, path / LOG_FILE, attempt.tracking)
        return _report_new_steps(statuses, TrialRecord(path))

    def evaluate(self, attempt: Attempt, evaluations: Sequence[NamedEvaluation]) -> Progress:
        raise ConfigError(f"{attempt.identity.sweep} has a custom trainer: evaluate its models with the key `evaluate`")


def _report_new_steps(statuses: Generator[TrialStatus], record: TrialRecord) -> Progress:
    """The first status has the step of earlier attempts. A command that fails may have logged steps just before."""
    last_step = None
    try:
        with closing(statuses):
            for status in statuses:
                is_new = last_step not in (None, status.step) or status.state is LifecycleState.done
                last_step = status.step
                yield status if is_new else None
    except Exception:
        with suppress(DamagedError, OSError):
            if last_step is not None and (last := record.status()) is not None and last.step != last_step:
                yield last
        raise
