"""A round of every kind that a trial meets; `make chaos` runs hundreds, and those of sweeps."""

import subprocess
import sys

import pytest

from tools.chaos.kinds import FAULT_KINDS
from tools.chaos.place import TRAIN_COMMAND


@pytest.mark.chaos
@pytest.mark.timeout(900)
def test_a_disturbed_run_ends_as_an_undisturbed_one() -> None:
    kinds = [name for name, kind in FAULT_KINDS.items() if kind.command == TRAIN_COMMAND]
    rounds = str(sum(FAULT_KINDS[name].weight for name in kinds))
    done = subprocess.run(
        [sys.executable, "-m", "tools.chaos", *kinds, "--rounds", rounds], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
