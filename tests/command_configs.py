"""The settings of a trial that a command trains, without a sweep file."""

from minrl.sweeps.grid.sweep_grid import SweepGrid
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer


def build_command_config(program, settings=(), seed=0):
    grid = SweepGrid("sweep.yaml", "sweep", {"a": tuple(settings)}, (seed,))
    [config] = CommandTrainer(program).iter_unchecked_configs(grid)
    return config
