"""minrl's own trainer."""

from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any, Self

from minrl.config import TrialConfig
from minrl.config.compose import flatten_config
from minrl.config.run_names import RunDescription
from minrl.config.setting_warnings import list_setting_warnings
from minrl.core import keys
from minrl.core.code_copy import CodeCopy
from minrl.core.garbage import freeze_imports
from minrl.core.masking import mask_secrets
from minrl.core.nonfatal import warn_on_error
from minrl.core.values import format_scalar
from minrl.records.directory import AVERAGED_POLICY_DIR, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.evaluation import NamedEvaluation
from minrl.records.log import LOG_FILE
from minrl.records.reevaluation import read_average_power
from minrl.records.tracking.store import import_mlflow
from minrl.sweeps.grid.overrides import format_override
from minrl.sweeps.grid.sweep_grid import Scalar, SweepGrid
from minrl.sweeps.trainers.built_in.cells import build_checked_cells, iter_unchecked_configs
from minrl.sweeps.trainers.built_in.inputs import BuiltInInputs
from minrl.sweeps.trainers.built_in.needs import ForecastNeeds
from minrl.sweeps.trainers.built_in.spelling import check_no_cut_text, check_unquoted_axis_values
from minrl.sweeps.trainers.inputs import TrialInputs
from minrl.sweeps.trainers.interface import Attempt, GridCell, Progress, Trainer
from minrl.sweeps.trainers.needs import Needs
from minrl.trainer.custom_code.task_loading import close_task, load_task
from minrl.trainer.evaluation.planned import PlannedEvaluation, find_later_limit, plan_evaluation_of_trial
from minrl.trainer.recording.code_copies import run_from_copy
from minrl.trainer.recording.recipes import Recipe, build_recipe
from minrl.trainer.trial.display.progress import log_steps
from minrl.trainer.trial.preflight import describe_planned_run, find_first_problem, format_example, summarize_data


@dataclass(frozen=True)
class BuiltInTrainer(Trainer):
    """Trains in the trial's process, with the settings of `minrl.config`."""

    @classmethod
    def from_file(cls, content: Mapping[str, Any], folder: Path) -> Self:
        return cls()

    def format_setting(self, name: str, value: Scalar) -> str:
        return format_override(name, value)

    def build_cells(
        self, grid: SweepGrid, seeds: Sequence[int], missing: list[str] | None, runs_dir: Path | None
    ) -> Iterator[GridCell]:
        return build_checked_cells(grid, seeds, missing)

    def iter_unchecked_configs(self, grid: SweepGrid, overrides: Sequence[str] = ()) -> Iterator[TrialConfig]:
        return iter_unchecked_configs(grid, overrides)

    def list_settings(self, config: TrialConfig) -> dict[str, str]:
        return {key: format_scalar(value) for key, value in mask_secrets(flatten_config(config)).items()}

    def check_file(self, grid: SweepGrid, file: Path) -> None:
        check_unquoted_axis_values(grid, file)
        check_no_cut_text(grid, file)

    def check_data(self, config: TrialConfig) -> Sequence[str]:
        return summarize_data(config).notes

    def list_benchmarks(self, config: TrialConfig) -> Collection[str]:
        task = load_task(config.task)
        try:
            return dict.fromkeys(keys.task_set_name(problem.split_set) for problem in task.heldout())
        finally:
            close_task(task)

    def check_metric(self, name: str, evaluations: Collection[str]) -> None:
        from minrl.sweeps.trainers.built_in.metric_names import check_metric_name  # it needs pandas

        check_metric_name(name, evaluations)

    def list_warnings(self, config: TrialConfig, trains_here: bool = True) -> list[str]:
        return list_setting_warnings(config, trains_here)

    def find_inputs(self, config: TrialConfig, variant: str) -> TrialInputs:
        return BuiltInInputs(config, variant)

    def build_recipes(self, cell: GridCell) -> dict[int, Recipe]:
        first = build_recipe(next(iter(cell.configs.values())))  # all seeds have the same inputs
        return {seed: replace(first, config=config) for seed, config in cell.configs.items()}

    def describe_run(self, config: TrialConfig) -> RunDescription:
        return describe_planned_run(config)

    def describe_example(
        self, config: TrialConfig, identity: TrialIdentity, path: Path, details: bool
    ) -> tuple[str, str] | None:
        """One whole prompt, and its reference. Control characters are escaped."""
        if not details or (problem := find_first_problem(config)) is None:
            return None
        template_note, text = format_example(config, problem)
        return f"a prompt of {identity.run_name}, {template_note}", text

    def estimate_needs(self, configs: Sequence[TrialConfig]) -> Needs:
        return ForecastNeeds(configs)

    def use_code(self, code: CodeCopy) -> AbstractContextManager[None]:
        return run_from_copy(code)

    def train(self, attempt: Attempt) -> Progress:
        run_trial = import_trainer()  # load it now, while the base model may still be training
        if attempt.tracking is not None:
            with warn_on_error("the import of MLflow"), freeze_imports():  # else each trial would scan its objects
                import_mlflow(attempt.tracking.uri)
        config, path = attempt.config, attempt.path
        launcher = attempt.launcher and attempt.launcher(config.resources, path / LOG_FILE)
        arguments = (config, attempt.identity, path, attempt.bases_dir, attempt.tracking, launcher)
        later_limit = find_later_limit(attempt.evaluations, config)
        return log_steps(run_trial(*arguments, base=attempt.base, forks=attempt.forks, later_limit=later_limit))

    def find_resume_step(self, record: TrialRecord, step: int, is_elsewhere: bool) -> int | None:
        saved = record.checkpoint_step()
        if saved is None and is_elsewhere:
            return step or None  # the step of its checkpoint in object storage is at most this
        return saved if saved is not None and record.has_steps(saved) else None

    def plan_evaluations(
        self, trial: Recipe, variant: str, named: Sequence[NamedEvaluation]
    ) -> list[PlannedEvaluation]:
        return [plan_evaluation_of_trial(evaluation, trial) for evaluation in named]

    def list_model_folders(self, record: TrialRecord) -> Sequence[str]:
        return ["policy"] if read_average_power(record) is None else ["policy", AVERAGED_POLICY_DIR]

    def evaluate(self, attempt: Attempt, evaluation: PlannedEvaluation) -> Progress:
        from minrl.trainer.trial.named_evaluations import evaluate_trial  # it brings torch

        evaluate_trial(TrialRecord(attempt.path), evaluation, attempt.bases_dir)
        yield from ()  # it cannot be stopped on the way


@cache
def import_trainer() -> Callable[..., Generator[TrialStatus]]:
    """Returns `trainer.trial.run.run_trial`. The first call takes seconds, mostly for PyTorch and transformers."""
    with freeze_imports():
        from minrl.trainer.trial.run import run_trial  # only in the trial's process, because the driver needs no torch
    return run_trial
