"""The trainers that a sweep file can choose. This is the only place that tells them apart."""

from collections.abc import Collection, Sequence

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.sweeps.trainers.built_in.trainer import BuiltInTrainer
from minrl.sweeps.trainers.custom.base import CustomTrainer
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer
from minrl.sweeps.trainers.interface import Trainer
from minrl.sweeps.trainers.needs import Needs

DEFAULT_TRAINER: Trainer = BuiltInTrainer()
TRAINERS: dict[str, type[CustomTrainer]] = {"command": CommandTrainer}  # the others, by the key that chooses each


def choose_trainer(keys: Collection[str]) -> type[Trainer]:
    """The trainer of a sweep file with these keys."""
    return next((trainer for key, trainer in TRAINERS.items() if key in keys), BuiltInTrainer)


def reject_keys_of_other_trainers(keys: Collection[str]) -> None:
    """Raises `ConfigError` for a key that the file's trainer would ignore."""
    chosen = next((key for key in TRAINERS if key in keys), None)
    if chosen is not None and "scale" in keys:
        raise ConfigError(f"scale is for minrl's trainer: leave it out, as {chosen} names another")
    own_keys = TRAINERS[chosen].keys if chosen else {}
    for name, trainer in TRAINERS.items():
        for key in trainer.keys:
            if key in keys and key not in own_keys:
                problem = f"does not go with {chosen}" if chosen else f"needs the key {name}, which names your trainer"
                raise ConfigError(f"{key} {problem}")


def get_trial_trainer(config: TrialConfig) -> Trainer:
    """The trainer that a trial's settings record. `program.command` has its key, or else a shell command."""
    if config.program.command is None:
        return DEFAULT_TRAINER
    return TRAINERS.get(config.program.command, CommandTrainer).from_trial(config)


def estimate_config_needs(configs: Sequence[TrialConfig]) -> Needs:
    """`Trainer.estimate_needs` for trials of one sweep. There may be none."""
    return get_trial_trainer(configs[0]).estimate_needs(configs) if configs else Needs(())
