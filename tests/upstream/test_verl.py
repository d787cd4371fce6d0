"""The settings that built-in sweeps give to verl exist there: no machine with GPUs tries them in these tests.

Needs `pip install --no-deps verl==0.9.1`; for the other sweep, MINIMAL_RL names a clone of RLHFlow/Minimal-RL.
Install verl in a separate environment: with it, tests that fork a command fail to import `tests.command`.
"""

import os
import re
import shlex
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest
from hydra import compose, initialize_config_dir

from minrl.sweeps.file.spec import SPECS_DIR, find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.trainers.custom.placeholders import fill_placeholders

pytestmark = pytest.mark.upstream


def package(sweep: str) -> Path:
    """Where the verl lies that a sweep runs."""
    if sweep == "minimal_rl":
        return Path(os.environ.get("MINIMAL_RL") or pytest.skip("MINIMAL_RL is not set"), "verl")
    found = find_spec("verl")
    if found is None or found.origin is None:
        pytest.skip("verl is not installed")
    return Path(found.origin).parent


@pytest.mark.parametrize("sweep", ["verl_advantages", "minimal_rl"])
def test_every_setting_of_a_sweep_exists_in_verl(sweep: str) -> None:
    trials = expand_to_trials(load_spec(find_sweep_file(sweep)), seeds=[3])
    with initialize_config_dir(str(package(sweep) / "trainer" / "config"), version_base=None):
        for trial in trials:
            program = trial.config.program
            assert program.command is not None
            command = fill_placeholders(
                program.command, {**program.values, "seed": "3", "dir": "lr=1e-6", "variant": "a"}
            )
            _, settings = re.split(r" verl\.trainer\.main_ppo | verl_main\.py ", command)
            config = compose("ppo_trainer", shlex.split(settings))
            assert config.trainer.default_local_dir == "lr=1e-6/checkpoints"
            assert config.data.seed == 3
            assert config.algorithm.adv_estimator == program.values["estimator"]


def test_the_workers_of_a_trial_have_its_own_job_id() -> None:
    script = """
import os, ray, verl_main
verl_main.use_own_job_id()
from minrl.sweeps.ray_tune.usage_stats import disable_usage_stats
disable_usage_stats()
ray.init(address="local", num_cpus=1, include_dashboard=False)
class Worker:
    def job_id(self):
        return ray.get_runtime_context().get_job_id()
assert ray.get(ray.remote(Worker).remote().job_id.remote()) == ray.JobID.from_int(os.getpid()).hex()
"""
    subprocess.run([sys.executable, "-c", script], cwd=SPECS_DIR, check=True)
