"""Finds or creates a Python environment with TRL: that of MINRL_TRL_PYTHON, or one in the cache folder.

It has the same versions of torch and transformers as this environment, so that only TRL differs. torch is installed
first and separately, because it needs the build for this machine, and later packages must not replace it.
"""

import os
import subprocess
import sys
import venv
from importlib.metadata import version
from pathlib import Path

TRL_PYTHON_VARIABLE = "MINRL_TRL_PYTHON"
TRL_PIN = "trl==1.20.0"  # the newest version when the numbers in docs/studies/benchmarks.md were measured


def cache_dir() -> Path:
    """The cache folder of this project, according to the XDG standard."""
    return Path(os.environ.get("XDG_CACHE_HOME", "") or Path.home() / ".cache") / "minrl"


def ensure_trl_python() -> Path:
    """Returns the path of a Python with TRL, and creates its environment if needed.

    Raises `subprocess.CalledProcessError` or `OSError` if the environment cannot be created.
    """
    if custom_python := os.environ.get(TRL_PYTHON_VARIABLE):
        return Path(custom_python)
    torch, transformers = version("torch").partition("+")[0], version("transformers")
    folder = cache_dir() / f"{TRL_PIN.replace('==', '-')}-torch-{torch}-transformers-{transformers}"
    python, complete_marker = folder / "bin" / "python", folder / "whole"
    if not complete_marker.exists():
        print(f"making an environment for {TRL_PIN} in {folder}", file=sys.stderr, flush=True)
        venv.create(folder, with_pip=True, clear=True)
        for requirements in ([f"torch=={torch}"], [TRL_PIN, f"transformers=={transformers}"]):
            command = [str(python), "-m", "pip", "install", "--quiet", *requirements]
            subprocess.run(command, check=True, stdout=sys.stderr)
        complete_marker.touch()
    return python
