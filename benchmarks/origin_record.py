"""Measures what the record of a custom trainer's project costs for each trial, also with ten times the files.

python -m benchmarks.origin_record REPOSITORY
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

from minrl.sweeps.other_trainers.command_origin import CommandOrigin
from minrl.trainer.config import ProgramConfig, TrialConfig
from minrl.trainer.records.directory import ORIGIN_FILE, TrialIdentity, TrialRecord
from minrl.trainer.records.origin import read_origin

REPEATS = 5


def measure_record(repository: Path, copies: int, folder: Path) -> tuple[int, float, int]:
    """The recorded files, the processor seconds with git's, and the bytes of the record."""
    project = folder / "project"
    for copy in range(copies):
        shutil.copytree(repository, project / str(copy), symlinks=True, ignore=shutil.ignore_patterns(".git"))
    for arguments in (["init"], ["add", "--all"]):
        subprocess.run(["git", *arguments], cwd=project, check=True, capture_output=True)
    config = TrialConfig(program=ProgramConfig(command="true", folder=str(project)))
    record = TrialRecord(folder / "trial")
    record.create(config, TrialIdentity("sweep", "variant", 0, "id"), {})
    seconds = []
    for _ in range(REPEATS):
        started_at = sum(os.times()[:4])
        with CommandOrigin(config, record, "true", step=0):
            pass
        seconds.append(sum(os.times()[:4]) - started_at)
    origin = read_origin(record.path)
    assert origin is not None
    return len(origin.files), median(seconds), (record.path / ORIGIN_FILE).stat().st_size


def main() -> None:
    print("| Copies | Files | Processor seconds | Record, kB |\n|--:|--:|--:|--:|")
    for copies in (1, 10):
        with tempfile.TemporaryDirectory() as folder:
            files, seconds, size = measure_record(Path(sys.argv[1]), copies, Path(folder))
        print(f"| {copies} | {files:,} | {seconds:.2f} | {size / 1000:.0f} |")


if __name__ == "__main__":
    main()
