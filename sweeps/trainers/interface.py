"""What a sweep needs from a trainer.

A sweep file chooses its trainer once (`registry`). Other code calls `spec.trainer`, `trial.trainer` or `job.trainer`,
and never asks which one it has. A trainer has no state, and planning imports no PyTorch.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.config import ResourcesConfig, TrialConfig
from minrl.config.trunks import NO_FORKS, ForkPlan
from minrl.core.code_copy import CodeCopy
from minrl.records.directory import TrialIdentity, TrialStatus
from minrl.records.tracking.store import MlflowTarget
from minrl.trainer.evaluation.named import NamedEvaluation

if TYPE_CHECKING:  # it brings torch
    from minrl.trainer.engines.distributed.launch import RankLauncher

# Each item lets the runner stop the trial: its status after new work, or None. Closing the generator interrupts it.
type Progress = Generator[TrialStatus | None]
type LauncherFactory = Callable[[ResourcesConfig, Path], RankLauncher]  # takes the trial's resources and its log


@dataclass(frozen=True)
class Attempt:
    """One start of a trial, in the process that runs it.

    path: the trial's folder on this machine. base: the id of the model that it starts from.
    launcher: makes what starts the other ranks; default: processes on this machine.
    """

    config: TrialConfig
    identity: TrialIdentity
    path: Path
    bases_dir: Path
    tracking: MlflowTarget | None
    base: str = ""
    forks: ForkPlan = NO_FORKS
    launcher: LauncherFactory | None = None


class Trainer(ABC):
    """Checks a trial, names its inputs, estimates its needs, trains it and evaluates it."""

    # --- running ------------------------------------------------------------------------------------------------------

    @abstractmethod
    def use_code(self, code: CodeCopy) -> AbstractContextManager[None]:
        """Makes this process use the submitted copy of a trial's code within the block."""

    @abstractmethod
    def train(self, attempt: Attempt) -> Progress:
        """Trains the trial from where it was interrupted, and writes its folder (`records.directory`)."""

    @abstractmethod
    def evaluate(self, attempt: Attempt, evaluations: Sequence[NamedEvaluation]) -> Progress:
        """Adds these evaluations to a trial that has finished training."""
