"""The trainers that a sweep file can choose. This is the only place that tells them apart."""

from minrl.config import ProgramConfig, TrialConfig
from minrl.sweeps.trainers.built_in.trainer import BuiltInTrainer
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer
from minrl.sweeps.trainers.interface import Trainer

BUILT_IN: Trainer = BuiltInTrainer()
TRAINERS: dict[str, Trainer] = {"command": CommandTrainer()}  # the others, by the key that chooses each


def get_trainer(program: ProgramConfig | None) -> Trainer:
    """The trainer whose choice `program` records. `program.command` has its key, or else a shell command."""
    if program is None or program.command is None:
        return BUILT_IN
    return TRAINERS.get(program.command, TRAINERS["command"])


def get_trial_trainer(config: TrialConfig) -> Trainer:
    """The trainer of a planned or stored trial."""
    return get_trainer(config.program)
