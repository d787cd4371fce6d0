"""Compares a GRPO step with TRL's, on long responses in float32: time by phase, and memory.

    python -m benchmarks.against_trl toy|smollm2|match [--csv FILE] [--runs-dir runs] [--rounds N]

`toy` has 4.2 M random parameters, and `smollm2` is SmolLM2-135M-Instruct. Both use TRL's defaults: no KL loss, and one
update. `match` measures no time. It checks on both models that the losses and the gradient's norm are TRL's.
"""

import argparse
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median

from benchmarks.page import LOSS_DIFFERENCE, MINRL, NORM_DIFFERENCE, TRL, format_median_range
from benchmarks.peer.check import compare_update_with_trl
from benchmarks.peer.ours import make_fixed_length_workload
from benchmarks.peer.turns import WorkerMessage, run_alternating_rounds, start_workers
from benchmarks.peer.work import LONG_MODEL, StepWorkload
from benchmarks.results import (
    CPU_TIME,
    PEAK_MEMORY,
    WALL_TIME,
    CsvResultWriter,
    ratios_per_round,
    read_measurements,
    select_values_by_round,
)
from minrl.trainer.models.pretrained import fetch_model

PART = "step"
MAX_ROUNDS = 200
ROUNDS = {"toy": (1, 5), "smollm2": (0, 3)}  # to warm up, and to measure. A median of three ignores a slow first one.
NEGLIGIBLE_LR = 1e-7  # so that the model learns nothing, which would change the work
COUNTS = ("prompt_tokens", "response_tokens", "trained_tokens", "updates")


@dataclass(frozen=True)
class SpeedCase:
    """Work to compare with TRL. fixed: both programs must sample and train on the same number of tokens."""

    name: str
    work: StepWorkload
    fixed: bool = False


def build_workload(name: str, folder: Path, runs_dir: Path) -> StepWorkload:
    """A step of the model `name`, with one update. Random weights are saved in `folder`."""
    if name == "toy":
        return make_fixed_length_workload(LONG_MODEL, prompts=8, length=256, updates=1, folder=folder / "model")
    model = str(fetch_model("smollm2_135m", runs_dir).resolve())
    return StepWorkload(model, "benchmarks.peer.work:Essays", prompts=2, n=4, length=128, updates=1, lr=1e-6)


def measure_case(
    case: SpeedCase,
    trl_interpreter: Path,
    seconds: float,
    scratch: Path,
    writer: CsvResultWriter,
    min_rounds: int = 1,
    warm_up: int = 1,
) -> None:
    """Runs rounds of both programs in turn for about `seconds`, and writes each result immediately.

    Raises `RuntimeError` if a case with fixed lengths gives different work.
    """
    file = str(case.work.write(scratch / "work.json"))
    commands: dict[str, Sequence[str]] = {
        MINRL: [sys.executable, "-m", "benchmarks.peer.ours", file],
        TRL: [str(trl_interpreter), "-m", "benchmarks.peer.theirs", file, str(MAX_ROUNDS + 3)],
    }
    with start_workers(commands, limit_s=300) as workers:
        results_by_round: dict[int, dict[str, WorkerMessage]] = {}
        for number, side, result in run_alternating_rounds(workers, seconds, MAX_ROUNDS, warm_up, min_rounds):
            measurements = {
                CPU_TIME: ("s", result["processor"]),
                WALL_TIME: ("s", result["wall"]),
                **{phase: ("s", spent) for phase, spent in result["phases"].items() if phase},
                PEAK_MEMORY: ("MiB", result["peak_mib"]),
                **{name: ("", result[name]) for name in COUNTS},
            }
            writer.add_all(case.name, side, measurements, number)
            results_by_round.setdefault(number, {})[side] = result
            if case.fixed and len(results_by_round[number]) == len(commands):
                check_equal_token_counts(results_by_round[number], case.work)


def check_equal_token_counts(results_by_side: Mapping[str, WorkerMessage], work: StepWorkload) -> None:
    counts = {name: tuple(result[key] for key in COUNTS) for name, result in results_by_side.items()}
    expected_tokens = work.prompts * work.n * work.length
    if len(set(counts.values())) > 1 or any(count[1] != expected_tokens for count in counts.values()):
        raise RuntimeError(f"not the same work, responses of {expected_tokens} tokens: {counts}")


def check_updates(folder: Path, runs_dir: Path, writer: CsvResultWriter) -> None:
    """Compares updates with a KL loss on both models. Exits if they differ by more than rounding."""
    for name, prompts, length in (("toy", 4, 256), ("smollm2", 2, 16)):
        work = replace(build_workload(name, folder, runs_dir), prompts=prompts, length=length)
        difference = compare_update_with_trl(work, Path(sys.executable), folder)
        print(f"{name}: {difference}")
        if not difference.holds:
            raise SystemExit("the update is not TRL's")
        writer.add_all(name, MINRL, {LOSS_DIFFERENCE: ("", difference.loss), NORM_DIFFERENCE: ("", difference.norm)})


def print_times(file: Path, case: str) -> None:
    rows = read_measurements(file)
    for quantity in (CPU_TIME, WALL_TIME, "sampling", "scoring", "updating"):
        theirs, ours = (select_values_by_round(rows, PART, case, side, quantity) for side in (TRL, MINRL))
        print(
            f"{quantity}: TRL {median(theirs.values()):.2f} s, minrl {median(ours.values()):.2f} s, "
            f"TRL / minrl {format_median_range(ratios_per_round(theirs, ours))}"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=[*ROUNDS, "match"])
    parser.add_argument("--csv", type=Path, default=Path("against_trl.csv"))
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    parser.add_argument("--rounds", type=int)
    args = parser.parse_args()
    args.csv.unlink(missing_ok=True)
    writer = CsvResultWriter(args.csv, PART)
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        if args.case == "match":
            check_updates(folder, args.runs_dir, writer)
            return
        work = replace(build_workload(args.case, folder, args.runs_dir), kl=0.0, lr=NEGLIGIBLE_LR)
        warm_up, rounds = ROUNDS[args.case]
        measure_case(
            SpeedCase(args.case, work), Path(sys.executable), 0, folder, writer, args.rounds or rounds, warm_up
        )
    print_times(args.csv, args.case)


if __name__ == "__main__":
    main()
