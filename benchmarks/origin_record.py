"""Measures what the record of its origin costs a custom trainer's trial, before and after its command together.

    python -m benchmarks.origin_record

Each project is generated in a temporary folder. Its large files are sparse, so they take no space.
"""

import os
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.records.directory import ORIGIN_FILE, TrialIdentity, TrialRecord
from minrl.sweeps.trainers.custom.command_origin import CommandOrigin

REPEATS = 3
SCRIPT = "import torch, transformers\nfrom lab.part0 import file0\nSHARDS, SAMPLES = 'shards', 'samples'\n"
MODULE = "def score(text):\n    return len(text)  # for now\n" * 50
# The numbers of Python files, of small data files, and of shards with 2 GB.
PROJECTS = {
    "100 Python files": (100, 0, 0),
    "10,000 Python files": (10_000, 0, 0),
    "the same, 90,000 small data files, and 200 GB": (10_000, 90_000, 100),
}


def write_project(project: Path, num_modules: int, num_samples: int, num_shards: int) -> None:
    files = {f"lab/part{index // 100}/file{index % 100}.py": MODULE for index in range(num_modules)}
    files |= {f"samples/{index // 500}/{index}.json": "{}" for index in range(num_samples)}
    files |= {f"shards/{index}.bin": "" for index in range(num_shards)}
    for name, text in (files | {"train.py": SCRIPT, ".gitignore": "samples\nshards"}).items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    for shard in project.glob("shards/*"):
        os.truncate(shard, 2 * 10**9)
    for arguments in (["init"], ["add", "."]):
        subprocess.run(["git", *arguments], cwd=project, check=True, capture_output=True)


def measure_record(project: Path) -> tuple[float, int]:
    """The seconds, and the bytes of the record."""
    config = TrialConfig(program=ProgramConfig(command="python train.py", folder=str(project)))
    record = TrialRecord(Path(tempfile.mkdtemp(dir=project.parent)))
    record.create(config, TrialIdentity("sweep", "variant", 0, "id"), {})
    started_at = time.perf_counter()
    with CommandOrigin(config, record, step=0):
        pass
    return time.perf_counter() - started_at, (record.path / ORIGIN_FILE).stat().st_size


def main() -> None:
    print("| Project | Time | Record |\n|---|--:|--:|")
    for name, sizes in PROJECTS.items():
        with tempfile.TemporaryDirectory() as folder:
            write_project(Path(folder, "project"), *sizes)
            seconds, lengths = zip(*(measure_record(Path(folder, "project")) for _ in range(REPEATS)), strict=True)
        print(f"| {name} | {median(seconds):.2f} s | {max(lengths) / 1000:.0f} kB |")


if __name__ == "__main__":
    main()
