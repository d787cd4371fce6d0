"""Measures time and memory of `minrl import` and `minrl compare` on a large study of another trainer.

    python -m benchmarks.importing [--runs 1000] [--steps 1000] [--before CHECKOUT]

Each run has 20 metrics. With another checkout of minrl, the table also has the ratios to it, from the same files.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import numpy as np
import pandas as pd

from benchmarks.page import format_markdown_table

ROOT = Path(__file__).parents[1]
METRICS = ["accuracy", "reward", "entropy", "kl", *(f"metric_{number}" for number in range(16))]
SEEDS = 50


def write_study(folder: Path, runs: int, steps: int) -> None:
    """Writes the same runs as one CSV file, and as a file of JSON lines each."""
    rng = np.random.default_rng(0)
    (folder / "logs").mkdir()
    for run in range(runs):
        variant, seed = f"method{run // SEEDS}", run % SEEDS
        rows = pd.DataFrame(rng.random((steps, len(METRICS))).round(6), columns=METRICS)
        rows.insert(0, "step", np.arange(1, steps + 1))
        rows.to_json(folder / "logs" / f"{variant}-s{seed}.jsonl", orient="records", lines=True)
        rows.assign(variant=variant, seed=seed).to_csv(folder / "runs.csv", mode="a", header=not run, index=False)


def measure_command_cost(checkout: Path, arguments: list[str], folder: Path) -> tuple[float, float]:
    """Processor time in seconds, and peak memory in GB."""
    command = [sys.executable, "-P", "-m", "minrl", *arguments]
    variables = os.environ | {
        "PYTHONPATH": str(checkout),
        "OMP_NUM_THREADS": "1",
        "MINRL_RUNS_DIR": str(folder / "runs"),
    }
    with subprocess.Popen(command, cwd=folder, env=variables, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"minrl {' '.join(arguments)} failed in {checkout}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=1000)
    parser.add_argument("--steps", type=int, default=1000)
    parser.add_argument("--before", type=Path)
    args = parser.parse_args()
    commands = [
        ["import", "runs.csv", "--name", "study", "--force"],
        ["import", "logs", "--name", "study", "--force"],
        ["compare", "study", "--against", "method0"],
    ]
    rows = []
    with tempfile.TemporaryDirectory() as folder:
        write_study(Path(folder), args.runs, args.steps)
        for arguments in commands:
            now = measure_command_cost(ROOT, arguments, Path(folder))
            before = measure_command_cost(args.before.resolve(), arguments, Path(folder)) if args.before else None
            ratios = [f"{new / old:.2f}" for new, old in zip(now, before, strict=True)] if before else ["-", "-"]
            rows.append([" ".join(arguments[:2]), f"{now[0]:.1f}", f"{now[1]:.2f}", *ratios])
    print(format_markdown_table(["minrl", "Seconds", "GB", "Time, ratio", "Memory, ratio"], rows))


if __name__ == "__main__":
    main()
