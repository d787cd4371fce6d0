"""The trainer of a sweep file with the key `command`."""

from collections.abc import Generator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from minrl.config import TrialConfig
from minrl.config.compose import config_to_dict
from minrl.config.schema import ProgramConfig
from minrl.config.setting_warnings import NO_PENALTY
from minrl.core.errors import DamagedError
from minrl.core.file_hashes import hash_json
from minrl.core.masking import find_secrets, mask_certain_secrets, mask_secrets
from minrl.core.private_versions import mask_versions
from minrl.core.values import format_scalar, is_lossless_to_format
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.evaluation import NamedEvaluation
from minrl.records.log import LOG_FILE
from minrl.records.planned_results import HEADLINE, make_result_key
from minrl.records.repair import read_status_despite_loss
from minrl.sweeps.grid.sweep_grid import SweepGrid
from minrl.sweeps.trainers.custom.base import CustomTrainer
from minrl.sweeps.trainers.custom.command_files import hash_private_files, list_command_files
from minrl.sweeps.trainers.custom.commands import (
    describe_evaluate_command,
    format_shell_command,
    format_training_command,
)
from minrl.sweeps.trainers.custom.consent import ALLOW_COMMAND, confirm_command, require_command_consent
from minrl.sweeps.trainers.custom.file_keys import (
    COMMAND_KEYS,
    check_command_values,
    format_program_config,
    parse_program_config,
)
from minrl.sweeps.trainers.custom.inputs import CommandInputs, CustomInputs
from minrl.sweeps.trainers.interface import Attempt, Progress
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.recording.recipes import Recipe


@dataclass(frozen=True, kw_only=True)
class CommandEvaluation(PlannedEvaluation):
    """The command `evaluate`. numbers: the names of the values whose spelling does not count, as in training."""

    numbers: frozenset[str]

    def measures(self, measured: Mapping[str, Any]) -> bool:
        return "command" in measured and self._hash_command(measured) == self._hash_command(self.measured)

    def _hash_command(self, measured: Mapping[str, Any]) -> str:
        command, values, files = measured["command"]
        numbers = {name: text for name, text in values.items() if name in self.numbers and isinstance(text, str)}
        respelled = {name: format_scalar(text) for name, text in numbers.items() if is_lossless_to_format(text)}
        return hash_json([command, {**values, **respelled}, files])


class CommandTrainer(CustomTrainer):
    """Runs a shell command for each trial, and reads its logs."""

    keys = COMMAND_KEYS
    restart_reason = "no `resume`, so its files are moved aside"

    @classmethod
    def from_file(cls, content: Mapping[str, Any], folder: Path) -> Self:
        return cls(parse_program_config(content, folder))

    def to_file(self) -> dict[str, Any]:
        return format_program_config(self.program)

    def check_trial(self, config: TrialConfig, variant: str, runs_dir: Path) -> None:
        check_command_values(config.program)
        for command in (self.program.command, self.program.resume, self.program.evaluate):
            format_shell_command(command, config, variant, runs_dir.resolve())  # rejects what cannot be passed

    def list_warnings(self, config: TrialConfig, trains_here: bool = True) -> list[str]:
        return _minimal_rl_warnings(config.program)

    def ask_consent(self, grid: SweepGrid, runs_dir: Path | None, is_given: bool) -> list[str]:
        if runs_dir is not None:
            require_command_consent(self.program, grid, runs_dir, is_given)
        elif not is_given:
            confirm_command(self.program, grid)
        return [ALLOW_COMMAND]

    def find_inputs(self, config: TrialConfig, variant: str) -> CustomInputs:
        return CommandInputs(config, variant)

    def describe_example(
        self, config: TrialConfig, identity: TrialIdentity, path: Path, details: bool
    ) -> tuple[str, str] | None:
        """The command as the shell gets it, but without secrets."""
        command = format_training_command(config, identity.variant, path)
        masked = mask_secrets(command, known=find_secrets(config_to_dict(config)))
        return f"{identity.run_name} runs in {config.program.folder}", masked

    def train(self, attempt: Attempt) -> Progress:
        from minrl.sweeps.trainers.custom.run import run_custom_trainer  # only here, because it needs pandas

        path = attempt.path
        statuses = run_custom_trainer(attempt.config, attempt.identity, path, path / LOG_FILE, attempt.tracking)
        return _report_new_steps(statuses, TrialRecord(path))

    def find_resume_step(self, record: TrialRecord, step: int, is_elsewhere: bool) -> int | None:
        status = read_status_despite_loss(record)
        with suppress(DamagedError, FileNotFoundError):
            if "trained" in record.environment():
                return step
        return step if self.program.resume or (status is not None and status.state is LifecycleState.done) else None

    def plan_evaluations(
        self, trial: Recipe, variant: str, named: Sequence[NamedEvaluation]
    ) -> list[PlannedEvaluation]:
        if trial.config.program.evaluate is None:
            return []
        described = describe_evaluate_command(trial.config, variant)
        measured = {"command": mask_certain_secrets(described)}
        files = list_command_files(trial.config, variant, trial.config.program.evaluate)
        key = make_result_key(mask_versions(measured, hash_private_files(files, Path(trial.config.program.folder))))
        numbers = frozenset(setting.removeprefix(self.setting_prefix) for setting in trial.rules.numbers)
        former_key = hash_json(described)
        return [CommandEvaluation(HEADLINE, (), key=key, measured=measured, former_key=former_key, numbers=numbers)]

    def evaluate(self, attempt: Attempt, evaluation: PlannedEvaluation) -> Progress:
        from minrl.sweeps.trainers.custom.run import run_evaluate_command  # only here, because it needs pandas

        return run_evaluate_command(attempt.config, TrialRecord(attempt.path), evaluation)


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


def _minimal_rl_warnings(program: ProgramConfig) -> list[str]:
    """The warning `NO_PENALTY` for the sweep `minimal_rl` and its copies."""
    text = " ".join([program.command or "", *program.values.values()])
    is_released = "MINIMAL_RL" in text and program.values.get("estimator") == "reinforce_rej"
    if is_released and "custom_reward_function" not in text:
        return [f"{NO_PENALTY}: the variant reinforce_rej_pm1 of the built-in sweep minimal_rl has 1 and -1"]
    return []
