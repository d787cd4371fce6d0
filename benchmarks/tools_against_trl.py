"""Compares a GRPO step with tool calls with TRL's: processor and wall time, by phase.

    python -m benchmarks.tools_against_trl CASE... [--rounds 5]

In `equal`, each episode has four turns of 34 tokens, so both trainers process the same number of tokens. In `varied`,
a turn has 3 to 65 tokens, and a quarter of the turns end their episode. Both cases have a KL loss and four updates.
TRL comes from `benchmarks.peer.environment`.
"""

import argparse
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import mean, median

from benchmarks.against_trl import NEGLIGIBLE_LR
from benchmarks.peer.environment import ensure_trl_python
from benchmarks.peer.tool_work import MAX_TURN_WORDS, write_scripted_model
from benchmarks.peer.turns import WorkerMessage, run_alternating_rounds, start_workers
from benchmarks.peer.work import StepWorkload
from benchmarks.results import median_and_range

COUNTS = ("tool_calls", "response_tokens", "reply_tokens", "trained_tokens")


def prepare_work(case: str, folder: Path) -> StepWorkload:
    if case == "varied":
        write_scripted_model(folder, range(1, MAX_TURN_WORDS), call_share=0.75)
    else:
        write_scripted_model(folder, [32], call_share=1)
    return StepWorkload(
        str(folder), "benchmarks.peer.tool_work:SearchTask", 4, n=4, length=512, updates=4, lr=NEGLIGIBLE_LR, turns=4
    )


def measure_steps(work_file: Path, count: int) -> dict[str, list[WorkerMessage]]:
    """The results of `count` steps of each trainer. Raises `RuntimeError` if a step has called no tool."""
    commands = {
        "minrl": [sys.executable, "-m", "benchmarks.peer.ours", str(work_file), "grpo"],
        "TRL": [str(ensure_trl_python()), "-m", "benchmarks.peer.theirs", str(work_file), str(count + 3)],
    }
    steps: dict[str, list[WorkerMessage]] = {name: [] for name in commands}
    with start_workers(commands, limit_s=300) as trainers:
        print(trainers[-1].ready)
        for _, name, step in run_alternating_rounds(trainers, seconds=0, most=count, least=count):
            if not step["tool_calls"]:
                raise RuntimeError(f"{name} has called no tool: {step}")
            steps[name].append(step)
    return steps


def print_table(case: str, steps: Mapping[str, Sequence[WorkerMessage]]) -> None:
    """Prints the means of counts and the medians of times. Phases are in processor seconds."""
    ours, theirs = ([step | step["phases"] for step in steps[name]] for name in ("minrl", "TRL"))
    print(f"| {case} | minrl | TRL | TRL / minrl |\n|---|---:|---:|---:|")
    for key in COUNTS:
        print(f"| {key} | {mean(step[key] for step in ours):.0f} | {mean(step[key] for step in theirs):.0f} | |")
    for key in (*ours[0]["phases"], "processor", "wall"):
        ratio = median_and_range(their[key] / our[key] for our, their in zip(ours, theirs, strict=True))
        seconds = " | ".join(f"{median(step[key] for step in side):.2f}" for side in (ours, theirs))
        print(f"| {key}, s | {seconds} | {ratio.middle:.2f} ({ratio.low:.2f} to {ratio.high:.2f}) |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="+", choices=["equal", "varied"])
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    for case in args.cases:
        with tempfile.TemporaryDirectory() as folder:
            work = prepare_work(case, Path(folder) / "model")
            print_table(case, measure_steps(work.write(Path(folder) / "work.json"), args.rounds))


if __name__ == "__main__":
    main()
