"""minrl's own trainer."""

from collections.abc import Callable, Generator, Sequence
from contextlib import AbstractContextManager
from functools import cache

from minrl.core.code_copy import CodeCopy
from minrl.core.garbage import freeze_imports
from minrl.records.directory import TrialStatus
from minrl.records.log import LOG_FILE
from minrl.sweeps.trainers.interface import Attempt, Progress, Trainer
from minrl.trainer.evaluation.named import NamedEvaluation
from minrl.trainer.recording.code_copies import run_from_copy


class BuiltInTrainer(Trainer):
    """Trains in the trial's process, with the settings of `minrl.config`."""

    def use_code(self, code: CodeCopy) -> AbstractContextManager[None]:
        return run_from_copy(code)

    def train(self, attempt: Attempt) -> Progress:
        run_trial = import_trainer()  # load it now, while the base model may still be training
        config, path = attempt.config, attempt.path
        launcher = attempt.launcher and attempt.launcher(config.resources, path / LOG_FILE)
        arguments = (config, attempt.identity, path, attempt.bases_dir, attempt.tracking, launcher)
        return run_trial(*arguments, base=attempt.base, forks=attempt.forks)

    def evaluate(self, attempt: Attempt, evaluations: Sequence[NamedEvaluation]) -> Progress:
        from minrl.trainer.trial.named_evaluations import run_named_evaluations  # it brings torch

        return run_named_evaluations(attempt.path, evaluations, attempt.bases_dir)


@cache
def import_trainer() -> Callable[..., Generator[TrialStatus]]:
    """Returns `trainer.trial.run.run_trial`. The first call takes seconds, mostly for PyTorch and transformers."""
    with freeze_imports():
        from minrl.trainer.trial.run import run_trial  # only in the trial's process, because the driver needs no torch
    return run_trial
