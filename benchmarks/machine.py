"""Describes where a benchmark ran: hardware, package versions and commit."""

import json
import platform
import re
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from benchmarks.peer.turns import ROOT
from minrl.core.host import available_cores

PACKAGES = ("torch", "transformers", "triton", "trl", "ray", "mlflow", "vllm", "deepspeed", "flash-attn")


@dataclass(frozen=True)
class BenchmarkMachine:
    """The hardware and software of a benchmark run.

    commit: ends in ``+`` if files were changed. day: the date of the run.
    """

    hardware: str
    python: str
    versions: dict[str, str]
    commit: str
    day: str

    def told(self) -> str:
        """The description as a sentence."""
        packages = ", ".join(f"{name} {release}" for name, release in self.versions.items())
        return f"{self.hardware}; Python {self.python}, {packages}; commit {self.commit}; {self.day}."

    def write(self, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(asdict(self), indent=1) + "\n")


def read_machine(file: Path) -> BenchmarkMachine | None:
    return BenchmarkMachine(**json.loads(file.read_text())) if file.is_file() else None


def detect_machine(cuda: str | None = None) -> BenchmarkMachine:
    """Describes this machine. cuda: the name of the GPU, if one was used; otherwise the processor is named."""
    hardware = cuda or f"{available_cores()} cores of {_read_cpu_name()}, {_read_memory_gib():.0f} GiB, no GPU used"
    versions = {name: release for name in PACKAGES if (release := _find_package_version(name)) is not None}
    return BenchmarkMachine(
        hardware, platform.python_version(), versions, _read_git_commit(), datetime.now(UTC).date().isoformat()
    )


def _find_package_version(package: str) -> str | None:
    try:
        return version(package)
    except PackageNotFoundError:
        return None


def _read_cpu_name() -> str:
    info = Path("/proc/cpuinfo")
    names = re.findall(r"^model name\s*:\s*(.+)$", info.read_text(), re.MULTILINE) if info.is_file() else []
    return names[0] if names else platform.processor() or platform.machine()


def _read_memory_gib() -> float:
    info = Path("/proc/meminfo")
    match = re.search(r"^MemTotal:\s*(\d+)", info.read_text(), re.MULTILINE) if info.is_file() else None
    return int(match[1]) / 2**20 if match else 0.0


def _read_git_commit() -> str:
    def git(*arguments: Sequence[str] | str) -> str:
        return subprocess.run(["git", "-C", ROOT, *map(str, arguments)], capture_output=True, text=True).stdout.strip()

    try:
        commit = git("rev-parse", "--short=10", "HEAD")
        changed = git("status", "--porcelain", "--untracked-files=no", "--", "*.py", "*.yaml")
    except OSError:  # git is not installed
        commit, changed = "", ""
    return f"{commit or 'unknown'}{'+' if changed else ''}"
