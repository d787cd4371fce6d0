"""What a sweep needs from a trainer.

A sweep file chooses its trainer once (`registry`). Other code calls `spec.trainer`, `trial.trainer` or `job.trainer`,
and never asks which one it has. If it would have to, make the answer data that is empty for the other trainers, or
move the work into the trainer. Planning imports this package, so import PyTorch and pandas only inside a method.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Self

from minrl.config import ResourcesConfig, TrialConfig
from minrl.config.run_names import RunDescription
from minrl.config.trunks import NO_FORKS, ForkPlan
from minrl.core.code_copy import CodeCopy
from minrl.records.directory import TrialIdentity, TrialRecord, TrialStatus
from minrl.records.evaluation import NamedEvaluation
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.grid.keys import SweepKey
from minrl.sweeps.grid.sweep_grid import Scalar, SweepGrid
from minrl.sweeps.trainers.inputs import TrialInputs
from minrl.sweeps.trainers.needs import Needs
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.recording.recipes import Recipe

if TYPE_CHECKING:  # it brings torch
    from minrl.trainer.engines.distributed.launch import RankLauncher

# Each item lets the runner stop the trial: its status after new work, or None. Closing the generator interrupts it.
type Progress = Generator[TrialStatus | None]
type LauncherFactory = Callable[[ResourcesConfig, Path], RankLauncher]  # takes the trial's resources and its log


@dataclass(frozen=True)
class GridCell:
    """A variant at one value of each axis, with the configuration of each seed. settings: those that gave it."""

    variant: str
    axes: Mapping[str, Scalar]
    configs: Mapping[int, TrialConfig]
    settings: Sequence[str] = ()
    forks: ForkPlan = NO_FORKS


@dataclass(frozen=True)
class Attempt:
    """One start of a trial, in the process that runs it.

    path: the trial's folder on this machine. base: the id of the model that it starts from.
    launcher: makes what starts the other ranks; default: processes on this machine.
    evaluations: those that will follow its training, as far as the trial lacks them.
    """

    config: TrialConfig
    identity: TrialIdentity
    path: Path
    bases_dir: Path
    tracking: MlflowTarget | None
    base: str = ""
    forks: ForkPlan = NO_FORKS
    launcher: LauncherFactory | None = None
    evaluations: Sequence[PlannedEvaluation] = ()


class Trainer(ABC):
    """Checks a trial, names its inputs, estimates its needs, trains it and evaluates it.

    The methods that are not abstract find or add nothing by default. To add a trainer, subclass
    `custom.base.CustomTrainer`, which leaves three methods, and add it to `registry.TRAINERS`.
    """

    keys: ClassVar[Mapping[str, SweepKey]] = {}  # its own keys of the sweep file
    setting_prefix: ClassVar[str] = ""  # turns a name in `variants` into one of `TrialConfig`
    keeps_spelling: ClassVar[bool] = False  # its values are texts, which minrl must not parse and write again
    restart_reason: ClassVar[str] = "no checkpoint"  # why an interrupted trial starts again

    # --- it turns the sweep file into settings ------------------------------------------------------------------------

    @classmethod
    def read_settings(cls, content: Any, file: Path) -> Any:
        """The file's unchecked content, with lists of ``name=value`` in `variants` and `overrides`."""
        return content

    @classmethod
    @abstractmethod
    def from_file(cls, content: Mapping[str, Any], folder: Path) -> Self:
        """The trainer of a file in `folder`, whose content fits the schema."""

    def to_file(self) -> dict[str, Any]:
        """The values of its `keys` from which `from_file` makes this trainer again."""
        return {}

    @abstractmethod
    def build_cells(
        self, grid: SweepGrid, seeds: Sequence[int], missing: list[str] | None, runs_dir: Path | None
    ) -> Iterator[GridCell]:
        """The checked settings of all trials. Raises `ConfigError` with the name of the variant.

        missing: if given, what only this machine lacks is added to this list instead of raising an error.
        """

    @abstractmethod
    def iter_unchecked_configs(self, grid: SweepGrid, overrides: Sequence[str] = ()) -> Iterator[TrialConfig]:
        """The settings of at least one trial of each cell. This needs neither data nor models."""

    @abstractmethod
    def list_settings(self, config: TrialConfig) -> dict[str, str]:
        """The settings that it reads, by their names in `variants`. Secrets are masked."""

    @abstractmethod
    def format_setting(self, name: str, value: Scalar) -> str:
        """``name=value``, as in `variants`."""

    def name_setting(self, key: str) -> str:
        """The name that the sweep file has for a key of `TrialConfig`."""
        return key

    def move_to_folder(self, config: TrialConfig, folder: Path) -> TrialConfig:
        """The stored settings of a trial whose sweep file is now in `folder`."""
        return config

    # --- it checks a trial --------------------------------------------------------------------------------------------

    def check_file(self, grid: SweepGrid, file: Path) -> None:
        """Raises `ConfigError` for mistakes that only the text of the file shows."""
        return

    def check_data(self, config: TrialConfig) -> Sequence[str]:
        """Notes on a trial's data. Raises `ConfigError` if it cannot use them."""
        return ()

    def list_benchmarks(self, config: TrialConfig) -> Collection[str] | None:
        """The ids of a trial's held-out sets; None if only its results will show them."""
        return None

    def check_metric(self, name: str, evaluations: Collection[str]) -> None:
        """Raises `ConfigError` if a search could not rank trials by this metric, as far as that is known beforehand."""
        return

    def list_warnings(self, config: TrialConfig, trains_here: bool = True) -> list[str]:
        """A line for each setting that is allowed, but rarely intended."""
        return []

    def require_settings(self, source: str, feature: str, advice: str) -> None:
        """Raises `ConfigError` unless it trains as minrl's settings say, which this `feature` changes or explains."""
        return

    def ask_consent(self, grid: SweepGrid, runs_dir: Path | None, is_given: bool) -> list[str]:
        """Raises `ConfigError` unless the user trusts what the file runs. Returns the options that say so elsewhere.

        runs_dir: remembers the answer. is_given: by an option.
        """
        return []

    # --- it names its inputs, and estimates its needs -----------------------------------------------------------------

    @abstractmethod
    def find_inputs(self, config: TrialConfig, variant: str) -> TrialInputs:
        """The files that a trial depends on."""

    @abstractmethod
    def build_recipes(self, cell: GridCell) -> dict[int, Recipe]:
        """For each seed, all that decides the results of a trial that starts now."""

    @abstractmethod
    def estimate_needs(self, configs: Sequence[TrialConfig]) -> Needs:
        """What these trials need of a machine."""

    @abstractmethod
    def describe_run(self, config: TrialConfig) -> RunDescription:
        """Its model and its task."""

    def describe_example(
        self, config: TrialConfig, identity: TrialIdentity, path: Path, details: bool
    ) -> tuple[str, str] | None:
        """A heading, and what the trial in `path` starts with, for a dry run."""
        return None

    # --- it trains ----------------------------------------------------------------------------------------------------

    @abstractmethod
    def use_code(self, code: CodeCopy) -> AbstractContextManager[None]:
        """Makes this process use the submitted copy of a trial's code within the block."""

    @abstractmethod
    def train(self, attempt: Attempt) -> Progress:
        """Trains the trial from where it was interrupted, and writes its folder (`records.directory`)."""

    def find_resume_step(self, record: TrialRecord, step: int, is_elsewhere: bool) -> int | None:
        """The step from which a trial continues that was interrupted at `step`; None if it starts again.

        is_elsewhere: this machine has only its records.
        """
        return None

    # --- it evaluates -------------------------------------------------------------------------------------------------

    def plan_evaluations(
        self, trial: Recipe, variant: str, named: Sequence[NamedEvaluation]
    ) -> list[PlannedEvaluation]:
        """All that `evaluate` is to do after the trial's training. named: those of the sweep."""
        return []

    def list_model_folders(self, record: TrialRecord) -> Sequence[str]:
        """The folders of a finished trial without which it cannot be evaluated."""
        return ()

    @abstractmethod
    def evaluate(self, attempt: Attempt, evaluation: PlannedEvaluation) -> Progress:
        """Stores a result for a finished trial that the caller has locked (`records.reevaluation`)."""
