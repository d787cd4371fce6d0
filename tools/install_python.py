"""Creates an environment with a supported Python. It runs on Python 3.7, with the standard library alone.

python -m tools.install_python VENV [--gpu] [--this-python]
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
from importlib.util import find_spec
from pathlib import Path

from tools import install_check
from tools.install_check import NEEDED_PYTHON
from tools.run_uv import environment

CONSTRAINTS = Path(__file__).parents[1] / "constraints.txt"


def create_environment(venv: Path, needs_headers: bool, may_switch: bool) -> bool:
    """Takes this Python, or else another installed one, or else one from uv. Returns whether one has worked."""
    python: str | None = sys.executable
    if any(install_check.find_python_problems(venv, needs_headers)):
        if not may_switch:
            return False
        python = install_check.find_installed_python(needs_headers)
        is_supported = install_check.THIS_PYTHON == NEEDED_PYTHON
        problem = "lacks the module ensurepip" if is_supported else f"is Python {install_check.THIS_PYTHON}"
        print(f"{sys.executable} {problem}, so {python or 'uv'} creates {venv}", flush=True)
    if python is None:
        return _create_with_uv(venv)
    return subprocess.run([python, "-m", "venv", str(venv)]).returncode == 0


def _create_with_uv(venv: Path) -> bool:
    """uv needs no ensurepip, and downloads a Python if it finds none."""
    python = sys.executable if install_check.THIS_PYTHON == NEEDED_PYTHON else NEEDED_PYTHON
    with tempfile.TemporaryDirectory() as scratch:
        pip_python = _find_python_with_pip(Path(scratch, "pip"))
        uv = shutil.which("uv")
        if uv is None and pip_python is not None:
            uv = _download_uv(pip_python, Path(scratch, "uv"))
        if uv is None:
            return False
        command = [uv, "venv", "--no-project", "--seed", "--allow-existing", "--python", python, str(venv)]
        return subprocess.run(command, env=environment(pip_python) if pip_python else None).returncode == 0


def _find_python_with_pip(scratch: Path) -> str | None:
    if find_spec("pip"):
        return sys.executable
    has_venv = subprocess.run([sys.executable, "-m", "venv", str(scratch)], capture_output=True).returncode == 0
    return str(scratch / "bin" / "python") if has_venv else None


def _download_uv(pip_python: str, folder: Path) -> str | None:
    subprocess.run([pip_python, "-m", "pip", "install", "--target", str(folder), "-c", str(CONSTRAINTS), "uv"])
    return shutil.which("uv", path=str(folder / "bin"))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("venv", type=Path)
    parser.add_argument("--gpu", action="store_true", help="check the machine for vLLM and CUDA, too")
    parser.add_argument("--this-python", action="store_true", help="the user has chosen this Python")
    arguments = parser.parse_args()
    venv, python = arguments.venv, arguments.venv / "bin" / "python"
    is_new = not venv.exists()
    is_usable = False
    try:
        exists = python.exists() or create_environment(venv, arguments.gpu, not arguments.this_python)
        if not exists and is_new:
            shutil.rmtree(venv, ignore_errors=True)
        check = [str(python) if exists else sys.executable, "-m", "tools.install_check", str(venv)]
        is_usable = subprocess.run([*check, "--gpu"] if arguments.gpu else check).returncode == 0 and exists
    finally:
        if is_new and not is_usable:
            shutil.rmtree(venv, ignore_errors=True)
    return 0 if is_usable else 2


if __name__ == "__main__":
    sys.exit(main())
