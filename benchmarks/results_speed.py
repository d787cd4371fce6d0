"""Times the commands on results in an older checkout and in this one, and prints a Markdown table.

    git worktree add ../before 5708152a
    python benchmarks/results_speed.py ../before --rounds 5

Each command is a new process with one thread, and both checkouts read the same input. They alternate, so that a slow
moment of the machine affects both. A ratio is the median of the rounds' ratios.
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

THIS_CHECKOUT = Path(__file__).resolve().parents[1]
ARCHIVE = str(THIS_CHECKOUT / "analysis" / "shipped" / "word_problems.zip")
COMMANDS = {
    "report": ("`report`, 50 runs", ["report", ARCHIVE]),
    "claims": ("`claims`, 50 runs", ["claims", ARCHIVE]),
    "figures": ("`figures --no-png`, 50 runs", ["figures", ARCHIVE, "--no-png"]),
    "compare": ("`compare`, CSV file with 12 rows", ["compare", "scores.csv", "--against", "grpo"]),
}
SCORES = {
    "grpo": (0.513, 0.514, 0.501, 0.492),
    "raft": (0.519, 0.530, 0.520, 0.516),
    "reinforce": (0.562, 0.561, 0.565, 0.551),
}


class WallAndCpuTime(NamedTuple):
    wall: float
    cpu: float


def time_minrl_command(checkout: Path, arguments: Sequence[str]) -> WallAndCpuTime:
    """Runs minrl of this checkout in an empty folder. Exits if the command fails."""
    environment = {**os.environ, "PYTHONPATH": str(checkout), "OMP_NUM_THREADS": "1"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    rows = [f"{variant},{seed},{score}\n" for variant, scores in SCORES.items() for seed, score in enumerate(scores)]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "scores.csv").write_text("".join(["variant,seed,accuracy\n", *rows]))
        command, before = [sys.executable, "-m", "minrl", *arguments], _read_clocks()
        process = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
        after = _read_clocks()
    if process.returncode:
        sys.exit(f"minrl {arguments[0]} failed in {checkout}:\n{process.stderr}")
    return WallAndCpuTime(after.wall - before.wall, after.cpu - before.cpu)


def _read_clocks() -> WallAndCpuTime:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return WallAndCpuTime(time.perf_counter(), usage.ru_utime + usage.ru_stime)


def format_timing_row(label: str, before: Sequence[WallAndCpuTime], after: Sequence[WallAndCpuTime]) -> str:
    """The medians of wall time, the ratio with its range, and the ratio of CPU time."""
    pairs = list(zip(before, after, strict=True))
    wall = [old.wall / new.wall for old, new in pairs]
    cpu = [old.cpu / new.cpu for old, new in pairs]
    times = " | ".join(f"{median(timing.wall for timing in side):.1f} s" for side in (before, after))
    return f"| {label} | {times} | {median(wall):.1f} ({min(wall):.1f} to {max(wall):.1f}) | {median(cpu):.1f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=Path, metavar="OLD_CHECKOUT")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each command in each checkout; default: 3")
    parser.add_argument("--only", choices=COMMANDS, action="append", help="time only this command; repeatable")
    args = parser.parse_args()
    old = args.old.resolve()
    if not any((old / name).is_file() for name in ("minrl.py", "minrl/__main__.py")):
        parser.error(f"{args.old} is not a checkout of minrl")
    if args.rounds < 1:
        parser.error(f"--rounds must be at least 1, not {args.rounds}")
    for checkout in (old, THIS_CHECKOUT):  # an installed package is compiled, too
        packages = [str(checkout / name) for name in ("minrl", "analysis", "dashboards", "sweeps", "trainer")]
        subprocess.run([sys.executable, "-m", "compileall", "-qq", *packages], capture_output=True, check=False)
        time_minrl_command(checkout, COMMANDS["compare"][1])  # reads the libraries into the file cache
    print("| Command | Before | After | Ratio (range) | Ratio of CPU time |\n|---|--:|--:|--:|--:|")
    for label, arguments in (COMMANDS[name] for name in args.only or COMMANDS):
        rounds = [
            (time_minrl_command(old, arguments), time_minrl_command(THIS_CHECKOUT, arguments))
            for _ in range(args.rounds)
        ]
        print(format_timing_row(label, *zip(*rounds, strict=True)), flush=True)


if __name__ == "__main__":
    main()
