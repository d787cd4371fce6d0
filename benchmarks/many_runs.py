"""Measures time and memory of commands on sweeps of any size, and how they grow with the number of runs and steps.

    python -m benchmarks.many_runs [--runs 20 200 2000] [--steps 100 1000 10000] [--commands report doctor]

The sweeps are copies of a recorded run (`benchmarks.copies`), so nothing is trained. Each number of runs is measured
with 50 steps, and each number of steps with 4 runs. Commands that exceed a limit are stopped.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from multiprocessing import get_context
from pathlib import Path

from benchmarks.machine import detect_machine
from benchmarks.page import format_markdown_table
from benchmarks.peer.turns import build_subprocess_env
from minrl.core.text_table import Cell, StyledText

COMMANDS = {
    "sweep --dry-run": ("sweep", "FILE", "--dry-run"),
    "status": ("status", "NAME"),
    "sync": ("sync", "NAME"),
    "doctor": ("doctor",),
    "compare": ("compare", "NAME"),
    "claims": ("claims", "NAME"),
    "figures --no-png": ("figures", "NAME", "--no-png"),
    "report": ("report", "NAME"),
    "dashboard --export": ("dashboard", "NAME", "--export", "page.html"),
    "export": ("export", "NAME", "runs.zip"),
}
STEPS = 50  # steps of each run while the number of runs grows
RUNS = 4  # runs while the number of steps grows


@dataclass(frozen=True)
class Cost:
    """The time and memory of a command. ended: whether it finished within the limit."""

    processor_s: float
    wall_s: float
    peak_mib: float
    ended: bool


CostsBySize = Mapping[int, Mapping[str, Cost]]  # by the number of runs or steps, then by command


def measure_command_cost(arguments: Sequence[str], folder: Path, limit_s: float) -> Cost:
    """Runs minrl in `folder`. Raises `RuntimeError` with the end of its output if it fails."""
    with tempfile.TemporaryFile("w+") as log:
        start = time.monotonic()
        command = [sys.executable, "-P", "-m", "minrl", *arguments]
        process = subprocess.Popen(
            command, cwd=folder, env=build_subprocess_env(), stdout=log, stderr=subprocess.STDOUT
        )
        timer = threading.Timer(limit_s, process.kill)
        timer.start()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        timer.cancel()
        wall_s = time.monotonic() - start
        log.seek(0)
        text = log.read()
    stopped = wall_s >= limit_s
    if process.returncode != 0 and not stopped:
        raise RuntimeError(f"{' '.join(arguments)} ended with {process.returncode}: {text[-1500:]}")
    return Cost(usage.ru_utime + usage.ru_stime, wall_s, usage.ru_maxrss / 1024, not stopped)


def measure_commands(runs: int, steps: int, commands: Sequence[str], limit_s: float) -> dict[str, Cost]:
    """The cost of each command on one sweep."""
    costs = {}
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        # In another process, because the peak memory of a command includes that of the process that starts it.
        with ProcessPoolExecutor(1, get_context("spawn")) as writer:
            file = writer.submit(_write_sweep_and_store, folder, runs, steps).result()
        for name in commands:
            arguments = [{"FILE": file.name, "NAME": file.stem}.get(word, word) for word in COMMANDS[name]]
            costs[name] = measure_command_cost(arguments, folder, limit_s)
            print(f"{runs} runs, {steps} steps, {name}: {costs[name]}", file=sys.stderr, flush=True)
    return costs


def _write_sweep_and_store(folder: Path, runs: int, steps: int) -> Path:
    """Writes a sweep with its MLflow store, and returns its sweep file."""
    from benchmarks.copied_store import fill_mlflow_store  # here, because they import pandas
    from benchmarks.copies import write_copied_sweep

    file = write_copied_sweep(folder, runs, steps)
    fill_mlflow_store(folder / "runs", file.stem)
    return file


def format_costs_table(costs_by_size: CostsBySize, unit: str) -> str:
    """One row per command and one column per size, which is a number of `unit`.

    The last column is the growth: how many times as long a command takes for the last size as for the previous one.
    """
    sizes = list(costs_by_size)
    growth_header = [f"growth for {sizes[-1] / sizes[-2]:g} times the {unit}"] if len(sizes) > 1 else []
    rows: list[list[Cell]] = []
    for name in costs_by_size[sizes[0]]:
        costs = [costs_by_size[size][name] for size in sizes]
        row: list[Cell] = [StyledText(f"minrl {name}", "code"), *map(_format_cost, costs)]
        if growth_header:
            row.append(_format_growth(*costs[-2:]))
        rows.append(row)
    return format_markdown_table(["Command", *(f"{size:,} {unit}" for size in sizes), *growth_header], rows)


def _format_cost(command_cost: Cost) -> str:
    prefix = "" if command_cost.ended else "> "
    return f"{prefix}{command_cost.processor_s:.1f} s, {command_cost.peak_mib:,.0f} MiB"


def _format_growth(before: Cost, last: Cost) -> str:
    return f"{last.processor_s / before.processor_s:.1f}" if before.ended and last.ended else "-"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, nargs="*", default=[20, 200, 2000])
    parser.add_argument("--steps", type=int, nargs="*", default=[100, 1000, 10_000])
    parser.add_argument("--commands", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    parser.add_argument("--limit", type=float, default=300, help="seconds for each command")
    args = parser.parse_args()
    by_runs = {runs: measure_commands(runs, STEPS, args.commands, args.limit) for runs in args.runs}
    by_steps = {steps: measure_commands(RUNS, steps, args.commands, args.limit) for steps in args.steps}
    parts = [f"Measured on {detect_machine().told()}"]
    if by_runs:
        parts.append(f"{STEPS} steps:\n\n{format_costs_table(by_runs, 'runs')}")
    if by_steps:
        parts.append(f"{RUNS} runs:\n\n{format_costs_table(by_steps, 'steps')}")
    print("\n\n".join(parts))


if __name__ == "__main__":
    main()
