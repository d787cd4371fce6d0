"""What a trial runs on and with: versions, hardware, host and commit."""

import os
import platform
import re
import socket
import sys
from functools import cache
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.hub import find_cached_model_commit
from minrl.config.machine import find_local_model_folder
from minrl.core.files import RUNS_FORMAT_VERSION
from minrl.core.host import available_cores
from minrl.core.installation import installed_commit
from minrl.core.package import OWN
from minrl.records.environment import TrialEnvironment
from minrl.records.repository import read_repository_state
from minrl.records.result_versions import RESULTS_VERSION
from minrl.trainer.custom_code.approved_hashes import hash_task_modules
from minrl.trainer.custom_code.trial_hashes import hash_algorithm_modules

COMMIT_ENV_VAR = (
    "MINRL_COMMIT"  # variable with the commit of sources sent to a cluster, and " dirty" if they had changed since
)
RECORDED_PACKAGES = (
    "torch",
    "transformers",
    "ray",
    "mlflow",
    "hydra-core",
    "numpy",
    "vllm",
    "deepspeed",
    "flash-attn",
    # The versions of these may grade the same answer differently.
    "math-verify",
    "reasoning-gym",
    "verifiers",
)


def collect_environment() -> TrialEnvironment:
    """The content of environment.json. It names GPUs only if torch is already imported."""
    gpus, cpu = list_gpu_names(), _cpu_model()
    commit, dirty = read_git_state()
    return {
        "python": platform.python_version(),
        "versions": {
            name: installed for name in RECORDED_PACKAGES if (installed := find_package_version(name)) is not None
        },
        "platform": platform.platform(),
        "hardware": f"{len(gpus)} x {gpus[0]}" if gpus else f"{available_cores()} cores of {cpu}",
        "cpu": cpu,
        "cores": available_cores(),
        "gpus": gpus,
        "host": socket.gethostname(),
        "git_commit": commit,
        "git_dirty": dirty,
        "code_hash": RESULTS_VERSION,
        "format": RUNS_FORMAT_VERSION,
    }


def with_code_and_model_versions(environment: TrialEnvironment, config: TrialConfig) -> TrialEnvironment:
    """Copies an environment, and adds the hashes of custom code and the commit of a downloaded Hub model.

    `model_commits` lists every commit that the trial started or resumed with, because a model's owner may publish a new
    one in between.
    """
    commit = None
    if config.model.path is not None and find_local_model_folder(config.model.path) is None:
        commit = find_cached_model_commit(config.model.path)
    commits = list(environment.get("model_commits", ()))
    latest = commits[-1] if commits else None
    extended = environment.copy()
    if commit is not None and commit != latest:
        extended["model_commits"] = [*commits, commit]
    if code := hash_task_modules(config.task) | hash_algorithm_modules(config):
        extended["task_code"] = code
    return extended


@cache
def find_package_version(package: str) -> str | None:
    try:
        return version(package)
    except PackageNotFoundError:
        return None


def list_gpu_names() -> list[str]:
    torch = sys.modules.get("torch")
    if torch is None or not torch.cuda.is_available():
        return []
    return [torch.cuda.get_device_name(index) for index in range(torch.cuda.device_count())]


@cache
def _cpu_model() -> str:
    try:
        info = Path("/proc/cpuinfo").read_text()
    except OSError:  # only Linux has this file
        info = ""
    names = re.findall(r"^model name\s*:\s*(.+)$", info, flags=re.MULTILINE)
    if names:
        return str(names[0])
    return platform.processor() or platform.machine()


@cache
def read_git_state() -> tuple[str | None, bool | None]:
    """Commit and dirty flag of the repository with the sources, or else of the working directory; None without one.

    Untracked files do not count as changes. Sources that were sent to a cluster have no repository there, so
    `COMMIT_ENV_VAR` gives their commit. For an installation from a git URL, pip has recorded it.
    """
    if from_env := os.environ.get(COMMIT_ENV_VAR):
        return from_env.partition(" ")[0], " " in from_env
    if installed := installed_commit():
        return installed, False
    commit, dirty = read_repository_state(OWN)
    return (commit, dirty) if commit else read_repository_state(Path.cwd())
