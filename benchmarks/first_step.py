"""Measures how long `minrl sweep` takes from the command to the end of the first training step.

    python -m benchmarks.first_step [--rounds 5]

The base model is trained before the first measurement.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import yaml

from benchmarks.peer.turns import environment
from minrl.trainer.record.directory import TrialRecord


def first_step(folder: Path, seed: int) -> float:
    """The time in seconds, for a seed that no earlier sweep in the folder has used."""
    name = f"seed_{seed}"
    file = folder / f"{name}.yaml"
    variants = {"grpo": ["algorithm=grpo", "trainer.steps=2"]}  # the last step includes an evaluation
    file.write_text(yaml.safe_dump({"name": name, "variants": variants, "seeds": [seed]}))
    # Write bytecode, as on a user's machine, whatever this process's environment says.
    kept = {key: value for key, value in environment().items() if key != "PYTHONDONTWRITEBYTECODE"}
    begun = time.time()
    subprocess.run(
        [sys.executable, "-P", "-m", "minrl", "sweep", file],
        cwd=folder,
        env=kept,
        check=True,
        stdout=subprocess.DEVNULL,
    )
    [trial] = folder.glob(f"runs/{name}/grpo*")
    return next(line.timestamp_ms for line in TrialRecord(trial).metric_lines() if line.step == 1) / 1000 - begun


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    with tempfile.TemporaryDirectory() as folder:
        _, *found = (first_step(Path(folder), seed) for seed in range(rounds + 1))
    print(f"{median(found):.1f} s ({min(found):.1f} to {max(found):.1f})")


if __name__ == "__main__":
    main()
