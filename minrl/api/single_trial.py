"""`minrl train`: submits one trial, and trains it in this process."""

import re
from pathlib import Path

from minrl.config.compose import compose
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.core.keys import SINGLE
from minrl.core.terminal import open_console
from minrl.records.tracking.store import choose_store_for_training
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.run import submit
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.own_process import OwnProcessRunner
from minrl.sweeps.running.single_trial import resolve_named_trunks
from minrl.sweeps.running.submission import Submission
from minrl.trainer.custom_code.frozen_code import freeze_custom_code
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.trial.gpu_needs import make_share_estimate
from minrl.trainer.trial.gpus import hold_gpus


def train_single_trial(
    overrides: list[str], name: str | None, runs_dir: Path, tracking_uri: str | None, offline: bool
) -> tuple[Path, int]:
    """Starts or resumes a trial. Returns its folder and the exit code. Raises `ConfigError` before it writes."""
    if name is not None and not re.fullmatch(r"[\w.+=-]*\w[\w.+=-]*", name):
        raise ConfigError(f"--name {name!r} cannot name a folder: use letters, digits and . _ + = -")
    config = resolve_named_trunks(compose(overrides), runs_dir)
    spec = SweepSpec("minrl train", SINGLE, {name or _name_algorithm(overrides): tuple(overrides)}, (config.seed,))
    uri = None if offline else choose_store_for_training(tracking_uri or default_tracking_uri(runs_dir))
    submission = Submission(spec, runs_dir, PlanChoices(single=config), RunOptions(uri=uri))
    runner = OwnProcessRunner(open_console(stderr=True))
    estimate_share = make_share_estimate(config)
    with hold_gpus("train", config.resources.gpus, config.engine.ranks, estimate_share):  # the checks start CUDA
        if has_custom_code(config):
            from minrl.trainer.custom_code.isolation import reset_custom_modules  # only here, because it brings torch

            reset_custom_modules(config)  # before the checks import it
        with freeze_custom_code(config):
            exit_code = submit(submission, runner)
    return runner.path, exit_code


def _name_algorithm(overrides: list[str]) -> str:
    """The preset in the last ``algorithm=``, as part of a folder name."""
    presets = [value for key, _, value in (item.partition("=") for item in overrides) if key == "algorithm"]
    return (presets or ["reinforce"])[-1].replace("/", ".")
