"""Installs the build of PyTorch that fits this machine, into the environment of this Python, which must have uv.

    python -m tools.install_torch TORCH_SPEC [--installer pip]

uv's `--torch-backend auto` is not enough: it ignores the user's indexes, and fails if PyTorch's cannot be reached.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from uv import find_uv_bin

from minrl.core.machine_check import read_driver_version
from tools.run_uv import environment

PROBE_TIMEOUT_S = 8.0
CPU_BUILD = ("--torch-backend", "cpu")
PLAIN_SPEC = re.compile(r"torch(==[\d.]+)?")  # any other names a build, a wheel or an address
CONSTRAINTS = ("--constraint", "constraints.txt")  # relative, because uv splits this option at spaces


class TorchInstaller:
    """Runs uv with the user's settings for pip and uv."""

    def __init__(self, spec: str) -> None:
        self._spec = spec
        self._variables = environment()
        self._install = [find_uv_bin(), "pip", "install", "--python", sys.executable, spec]

    def why_not_cpu_build(self) -> str | None:
        """None if PyTorch's own index is to give the CPU build."""
        if not PLAIN_SPEC.fullmatch(self._spec) or os.environ.get("UV_TORCH_BACKEND"):
            return "the build that you have chosen"
        if self._has_custom_default_index():
            return "the build of your package index. For the smaller CPU build, set UV_TORCH_BACKEND=cpu"
        with tempfile.TemporaryDirectory() as empty:
            if self._can_resolve("--default-index", Path(empty).as_uri()):
                return "the build that is installed, or that your settings for pip or uv offer"
        if read_driver_version() is not None:
            return "the default build with CUDA (2.7 GB), because this machine has an NVIDIA driver"
        if not self._can_resolve(*CPU_BUILD, timeout_s=PROBE_TIMEOUT_S):
            return "the default build (2.7 GB), because PyTorch's index with the CPU build cannot be reached"
        return None

    def install(self, installer: str) -> int:
        """Returns the installer's exit code."""
        reason = self.why_not_cpu_build()
        if reason is None:
            print("Installing PyTorch: the CPU build (0.2 GB), because this machine has no NVIDIA GPU", flush=True)
            if subprocess.run([*self._install, *CONSTRAINTS, *CPU_BUILD], env=self._variables).returncode == 0:
                return 0
            reason = "the default build (2.7 GB), because the download of the CPU build has failed"
        print(f"Installing PyTorch: {reason}", flush=True)
        if installer == "pip" and not os.environ.get("UV_TORCH_BACKEND"):
            return subprocess.run([sys.executable, "-m", "pip", "install", self._spec, *CONSTRAINTS]).returncode
        return subprocess.run([*self._install, *CONSTRAINTS], env=self._variables).returncode

    def _has_custom_default_index(self) -> bool:
        return _read_default_index(self._variables) != _read_default_index({"UV_NO_CONFIG": "1"})

    def _can_resolve(self, *options: str, timeout_s: float | None = None) -> bool:
        command = [*self._install, "--dry-run", "--no-deps", *options]
        try:
            return subprocess.run(command, env=self._variables, capture_output=True, timeout=timeout_s).returncode == 0
        except subprocess.TimeoutExpired:
            return False


def _read_default_index(variables: dict[str, str]) -> str:
    """The line with which uv names it in a lock file."""
    command = [find_uv_bin(), "pip", "compile", "-", "--emit-index-url", "--no-header", "--no-cache", "--offline"]
    command += ["--python", sys.executable]
    output = subprocess.run(command, input="", env=variables, capture_output=True, text=True).stdout
    return output.partition("\n")[0].rstrip("/")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("spec")
    parser.add_argument("--installer", choices=("uv", "pip"), default="uv")
    arguments = parser.parse_args()
    return TorchInstaller(arguments.spec).install(arguments.installer)


if __name__ == "__main__":
    sys.exit(main())
