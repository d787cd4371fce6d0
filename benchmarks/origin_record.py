"""Measures what the record of its origin costs a custom trainer's trial.

    python -m benchmarks.origin_record PROJECT

The commands run in a copy of the folder PROJECT: without a record, watched, and with a record of the whole project.
"""

import os
import shutil
import sys
import tempfile
import time
from contextlib import nullcontext
from pathlib import Path
from statistics import median

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.records.directory import ORIGIN_FILE, TrialIdentity, TrialRecord
from minrl.sweeps.trainers.custom.command_origin import WATCH_VARIABLE, CommandOrigin
from minrl.sweeps.trainers.custom.process import start_guarded_command

REPEATS = 3
OPENS = 50_000
COMMANDS = {
    "nothing": "true",
    "import PyTorch and transformers": f"{sys.executable} -c 'import torch, transformers'",
    "read the project's Python files": "find . -name '*.py' -exec cat -- {} + > /dev/null",
    f"open one file {OPENS:,} times": f"{sys.executable} -c 'for _ in range({OPENS}): open(\"/etc/passwd\").close()'",
}


def measure_command(command: str, project: Path, is_watched: bool | None) -> tuple[float, int]:
    """The seconds with the command's own, and the bytes of the record. is_watched: None for no record."""
    os.environ[WATCH_VARIABLE] = str(int(bool(is_watched)))
    config = TrialConfig(program=ProgramConfig(command="true", folder=str(project)))
    record = TrialRecord(Path(tempfile.mkdtemp(dir=project.parent)))
    record.create(config, TrialIdentity("sweep", "variant", 0, "id"), {})
    started_at = time.perf_counter()
    with (
        nullcontext() if is_watched is None else CommandOrigin(config, record, "true", step=0) as origin,
        start_guarded_command(
            command, record.path / "lock", project, os.environ, report=origin.report if origin else None
        ) as running,
    ):
        assert running.wait(None) == 0
    return time.perf_counter() - started_at, (record.path / ORIGIN_FILE).stat().st_size if origin else 0


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder, "project")
        shutil.copytree(sys.argv[1], project, symlinks=True, ignore=shutil.ignore_patterns(".*"))
        print("| Command | No record | Watched | Whole project |\n|---|--:|--:|--:|")
        for name, command in COMMANDS.items():
            cells = []
            for is_watched in (None, True, False):
                seconds, sizes = zip(
                    *(measure_command(command, project, is_watched) for _ in range(REPEATS)), strict=True
                )
                cells.append(f"{median(seconds):.2f} s" + (f", {max(sizes) / 1000:.0f} kB" if any(sizes) else ""))
            print(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
