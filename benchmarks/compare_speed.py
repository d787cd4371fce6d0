"""Measures the CPU time to open and compare a study in an older checkout and in this one. Prints a Markdown table.

    git worktree add ../before ffb4640c
    python benchmarks/compare_speed.py ../before

Each checkout gets one process, which first compares small studies, so that imports do not count. Before each
measurement, it clears minrl's caches in memory. The checkouts alternate. A ratio is the median of the rounds' ratios.
"""

from __future__ import annotations

import argparse
import gc
import io
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from statistics import median

from copies import write_sweep  # type: ignore[import-not-found]  # next to this file, and not of the older checkout

import minrl
from minrl.cli.main import app

HERE = Path(__file__).resolve().parents[1]
STEPS = 100
ARCHIVE = str(HERE / "analysis" / "shipped" / "word_problems.zip")
CSV = str(HERE / "tests" / "analysis" / "imports" / "data" / "long.csv")
PYTHON, COMMAND, FIRST_COMMAND = "Python", "`compare`", "first `compare`"

Worker = subprocess.Popen[str]


def compare_study(call: str, source: str) -> None:
    if call == PYTHON:
        study = minrl.open_study(source)
        study.compare_all("grpo")
        str(study.brief("grpo"))
    elif app(["compare", source, "--against", "grpo"], standalone_mode=False):
        sys.exit(f"minrl compare {source} has failed")


def clear_caches() -> None:
    for name, module in list(sys.modules.items()):
        if name.startswith("minrl."):
            for function in vars(module).values():
                if hasattr(function, "cache_clear"):
                    function.cache_clear()
    gc.collect()


def serve_requests() -> None:
    """Prints the CPU seconds for each line of the input, which has the arguments of `compare_study`."""
    for call, source in map(json.loads, sys.stdin):
        clear_caches()
        if call == FIRST_COMMAND:
            shutil.rmtree("runs/.cache")
        start = time.process_time()
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            compare_study(call, source)
        print(time.process_time() - start, flush=True)


def start_worker(checkout: Path, folder: str) -> Worker:
    environment = {**os.environ, "PYTHONPATH": str(checkout), "OMP_NUM_THREADS": "1", "MINRL_RUNS_DIR": "runs"}
    environment.pop("MLFLOW_TRACKING_URI", None)
    command = [sys.executable, str(Path(__file__).resolve()), str(checkout), "--worker"]
    return subprocess.Popen(
        command, cwd=folder, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )


def measure_seconds(worker: Worker, call: str, source: str) -> float:
    assert worker.stdout is not None
    print(json.dumps([call, source]), file=worker.stdin, flush=True)
    if not (answer := worker.stdout.readline()):
        sys.exit(f"the comparison of {source} has failed")
    return float(answer)


def measure_row(workers: tuple[Worker, Worker], call: str, source: str, rounds: int) -> str:
    pairs = [[measure_seconds(worker, call, source) for worker in workers] for _ in range(rounds)]
    ratios = [after / before for before, after in pairs]
    seconds = " | ".join(f"{median(side):.2f}" for side in zip(*pairs, strict=True))
    return f"{call} | {seconds} | {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def print_table(old_checkout: Path, folder: str, rounds: int) -> None:
    small, large = (write_sweep(Path(folder), runs, STEPS).stem for runs in (20, 200))
    studies = {"20 runs": small, "200 runs": large, "archive, 50 runs": ARCHIVE, "CSV file, 12 runs": CSV}
    with start_worker(old_checkout, folder) as before, start_worker(HERE, folder) as after:
        for call, source in ((PYTHON, CSV), (COMMAND, ARCHIVE), (PYTHON, small), (COMMAND, small)):
            measure_row((before, after), call, source, rounds=1)
        print("| Study | Call | Before, s | After, s | Ratio (range) |\n|---|---|--:|--:|--:|")
        for label, source in studies.items():
            # The first command on trial folders writes the cache of their metrics.
            for call in (FIRST_COMMAND, COMMAND, PYTHON) if source in (small, large) else (COMMAND, PYTHON):
                print(f"| {label} | {measure_row((before, after), call, source, rounds)} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=Path, metavar="OLD_CHECKOUT")
    parser.add_argument("--rounds", type=int, default=3, help="measurements in each checkout; default: 3")
    parser.add_argument("--worker", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if not (arguments.old / "minrl" / "__main__.py").is_file():
        parser.error(f"{arguments.old} is not a checkout of minrl")
    if arguments.rounds < 1:
        parser.error(f"--rounds must be at least 1, not {arguments.rounds}")
    if arguments.worker:
        serve_requests()
        return
    with tempfile.TemporaryDirectory() as folder:
        print_table(arguments.old.resolve(), folder, arguments.rounds)


if __name__ == "__main__":
    main()
