"""Checks the machine before `make` installs a package. It runs on Python 3.7, with the standard library alone.

python -m tools.install_check VENV [--gpu]
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

from minrl.core import machine_check
from minrl.core.errors import UnsuitableMachineError
from minrl.core.host import read_host_memory
from minrl.core.machine_check import GIB, LOCKED_CUDA, MachineFinding, format_bytes

NEEDED_PYTHON = (Path(__file__).parents[1] / ".python-version").read_text().strip()
THIS_PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"
ENVIRONMENT_BYTES = 10 * GIB  # measured: 9.6 GB
MIN_MEMORY_BYTES = 14 * GIB  # a machine that is sold with 16 GB must pass
HAS_HEADERS = "import os, sysconfig; os.stat(sysconfig.get_path('include', 'posix_prefix') + '/Python.h')"
# NVIDIA's package cuda-compat gives an older driver a newer libcuda.
HAS_LOCKED_CUDA = (
    "import ctypes, sys; version = ctypes.c_int(); "
    "ctypes.CDLL('libcuda.so.1').cuDriverGetVersion(ctypes.byref(version)); "
    f"sys.exit(version.value < {1000 * LOCKED_CUDA})"
)


def find_python_problems(venv: Path, needs_headers: bool) -> Iterator[MachineFinding]:
    """Run this with the Python of `venv` if that exists, and otherwise with the one that would create it."""
    exists = (venv / "bin" / "python").exists()
    if THIS_PYTHON != NEEDED_PYTHON:
        remove = f"remove {venv}, then " if exists else ""
        yield MachineFinding(
            "python",
            f"minrl needs Python {NEEDED_PYTHON}, and {sys.executable} is {THIS_PYTHON}: "
            f"{remove}{_suggest_python(needs_headers)}",
        )
    elif not exists or find_spec("pip") is None:
        if exists:
            yield MachineFinding("pip", f"the environment {venv} has no pip: remove it")
        if find_spec("ensurepip") is None:
            yield MachineFinding(
                "venv",
                f"Python {THIS_PYTHON} cannot create an environment: install its module ensurepip "
                f"(Debian, Ubuntu: python{THIS_PYTHON}-venv)",
            )


def find_installed_python(needs_headers: bool) -> str | None:
    """The command of a Python that would pass the check."""
    code = f"import ensurepip; {HAS_HEADERS}" if needs_headers else "import ensurepip"
    command = f"python{NEEDED_PYTHON}"
    return command if _succeeds(command, code) else None


def _suggest_python(needs_headers: bool) -> str:
    python = find_installed_python(needs_headers)
    if python is not None:
        return f"run make again with PYTHON={python}"
    return (
        f"install it with its headers and venv (`uv python install {NEEDED_PYTHON}` does), "
        "and give make its path as PYTHON=..."
    )


def _succeeds(python: str, code: str) -> bool:
    try:
        subprocess.run([python, "-c", code], capture_output=True, timeout=machine_check.TIMEOUT_S, check=True)
    except (OSError, subprocess.SubprocessError):
        return False
    return True


def find_gpu_environment_problems(venv: Path) -> Iterator[MachineFinding]:
    if sys.platform != "linux":
        yield MachineFinding(
            "system", f"vLLM for CUDA needs Linux, and this system is {sys.platform}: use a Linux machine"
        )
        return
    gpus = len(machine_check.read_gpus())
    driver = machine_check.read_driver_version()
    if not gpus:  # normal on a login node, and while an image is built
        text = "nvidia-smi reports no GPU here: to train on this machine, check its NVIDIA driver"
        yield MachineFinding("gpus", text, is_fatal=False)
    if driver is not None and not _succeeds(sys.executable, HAS_LOCKED_CUDA):
        yield from machine_check.find_old_driver(driver, LOCKED_CUDA)
    yield from machine_check.find_compiler_problems("vLLM", "DeepSpeed", "vLLM" if THIS_PYTHON == NEEDED_PYTHON else "")
    if not any(venv.glob("lib/*/site-packages/vllm")):  # an update needs little space
        yield from _find_small_disks(venv)
    if gpus > 1:
        yield from machine_check.find_small_shared_memory()
    memory = read_host_memory().limit
    if memory < MIN_MEMORY_BYTES:
        text = f"this machine allows {format_bytes(memory)} of host memory: a 1.5B model may need a larger machine"
        yield MachineFinding("memory", text, is_fatal=False)


def _find_small_disks(venv: Path) -> Iterator[MachineFinding]:
    """uv links the files of its cache into the environment if both are on one disk, and otherwise copies them."""
    caches = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    cache = Path(os.environ.get("UV_CACHE_DIR") or Path(caches, "uv"))
    folders = {"GPU_VENV and UV_CACHE_DIR": venv}
    if not machine_check.is_same_disk(venv, cache):
        folders = {"GPU_VENV": venv, "UV_CACHE_DIR": cache}
    for variables, folder in folders.items():
        free = machine_check.read_free_bytes(folder)
        if free < ENVIRONMENT_BYTES:
            yield MachineFinding(
                "disk",
                f"the packages need {format_bytes(ENVIRONMENT_BYTES)}, and the disk of {folder} has "
                f"{format_bytes(free)} left: choose a larger disk with {variables}",
                is_fatal=folder == venv,  # the cache may have the packages already
            )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("venv", type=Path)
    parser.add_argument("--gpu", action="store_true")
    arguments = parser.parse_args()
    findings = list(find_python_problems(arguments.venv, needs_headers=arguments.gpu))
    if arguments.gpu:
        findings += find_gpu_environment_problems(arguments.venv)
    try:
        for warning in machine_check.raise_if_fatal(findings):
            print(f"warning: {warning}", file=sys.stderr)
    except UnsuitableMachineError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
