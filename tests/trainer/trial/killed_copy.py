"""The folder that a trial would leave if it were killed between two steps."""

import shutil
import time
from pathlib import Path

from minrl.records.directory import TrialRecord

PATIENCE_S = 120


def copy_as_killed(alive: Path, killed: Path, checkpoint_step: int) -> None:
    """A thread writes checkpoints, so this waits for the last one that is due. Temporary files are left out."""
    deadline = time.monotonic() + PATIENCE_S
    while TrialRecord(alive).checkpoint_step() != checkpoint_step:
        assert time.monotonic() < deadline, f"no checkpoint of step {checkpoint_step}"
        time.sleep(0.01)
    shutil.copytree(alive, killed, ignore=shutil.ignore_patterns(".*"))
