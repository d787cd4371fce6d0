"""`make bench`: measures speed and memory on a CPU, and writes CSV files, a figure and a page.

    python -m benchmarks.bench [PART ...] [--seconds S] [--runs-dir runs] [--tiny]

By default all parts run. Each writes benchmarks/measured/<part>.csv. It has its own time, and is stopped if it takes
much longer; the other parts run anyway. `--seconds` multiplies the time of all parts. The page
docs/studies/benchmarks.md and its figure use all existing files, including those of earlier runs. The first run also
creates TRL's environment, which takes some minutes. The benchmarks use at most two threads: do not use the machine for
anything else.
"""

import argparse
import json
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from benchmarks.machine import detect_machine_with_trl
from benchmarks.page import write_page
from benchmarks.parts import PartOutcome, PartState, run_benchmark_part
from benchmarks.peer.environment import ensure_trl_python
from benchmarks.peer.turns import ROOT
from benchmarks.picture import write_benchmark_figure

MEASURED_DIR = ROOT / "benchmarks" / "measured"
SLACK_S = 150.0  # added to twice the part's time, for imports, models and the last round


@dataclass(frozen=True)
class CpuBenchmarkPart:
    """A part of the benchmark.

    command: a module with its arguments. seconds: how long it measures. peer: whether it needs TRL. fixed: the time
    limit in seconds for parts whose duration cannot be chosen.
    """

    command: Sequence[str]
    seconds: float
    peer: bool = False
    fixed: float = 0.0


PARTS = {
    "trl_small": CpuBenchmarkPart(("benchmarks.against_trl", "small"), 120, peer=True),
    "trl_middle": CpuBenchmarkPart(("benchmarks.against_trl", "middle"), 100, peer=True),
    "trl_long": CpuBenchmarkPart(("benchmarks.against_trl", "long"), 20, peer=True, fixed=460),
    "trl_defaults": CpuBenchmarkPart(("benchmarks.against_trl", "defaults"), 20, peer=True, fixed=460),
    "trl_real": CpuBenchmarkPart(("benchmarks.against_trl", "real"), 140, peer=True),
    "trl_smollm2": CpuBenchmarkPart(("benchmarks.against_trl", "smollm2"), 120, peer=True, fixed=600),
    "trl_essays": CpuBenchmarkPart(("benchmarks.against_trl", "essays"), 20, peer=True, fixed=1200),
    "sampling": CpuBenchmarkPart(("benchmarks.generation", "--fixed", "--repeats", "20"), 60),
    "memory": CpuBenchmarkPart(("benchmarks.memory",), 30),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--seconds", type=float, default=1.0)
    parser.add_argument("--runs-dir", type=Path, default=ROOT / "runs")
    parser.add_argument("--folder", type=Path, default=MEASURED_DIR, help="of what is measured")
    parser.add_argument("--docs", type=Path, default=ROOT / "docs")
    parser.add_argument("--tiny", action="store_true", help="sizes that show that the parts run, and nothing else")
    args = parser.parse_args()
    if unknown := set(args.parts) - PARTS.keys():
        parser.error(f"no such part: {', '.join(sorted(unknown))}")
    args.folder.mkdir(parents=True, exist_ok=True)
    run_parts(args.parts or list(PARTS), args)
    write_benchmark_figure(args.folder, args.docs / "figures" / "benchmarks")
    write_page(args.folder, args.docs / "studies" / "benchmarks.md")


def run_parts(names: Sequence[str], args: argparse.Namespace) -> None:
    """Runs the parts, and stores each result as soon as it is known. Results of other parts are kept."""
    file = args.folder / "outcomes.json"
    outcomes = json.loads(file.read_text()) if file.is_file() else {}
    trl_error = _check_trl_environment() if any(PARTS[name].peer for name in names) else ""
    for name in names:
        outcome = _run_or_skip_part(name, args, trl_error)
        outcomes[name] = asdict(outcome) | {"measured_on": detect_machine_with_trl().told()}
        file.write_text(json.dumps(outcomes, indent=1) + "\n")


def _run_or_skip_part(name: str, args: argparse.Namespace, trl_error: str) -> PartOutcome:
    part, csv = PARTS[name], args.folder / f"{name}.csv"
    csv.unlink(missing_ok=True)
    if part.peer and trl_error:
        return PartOutcome(name, PartState.left_out, 0.0, trl_error)
    seconds = part.seconds * args.seconds
    command = [sys.executable, "-m", *part.command, "--csv", str(csv), "--seconds", f"{seconds:g}"]
    if name in ("trl_smollm2", "trl_essays"):
        command += ["--runs-dir", str(args.runs_dir)]
    if args.tiny:
        command.append("--tiny")
    return run_benchmark_part(name, command, 2 * seconds + part.fixed + SLACK_S)


def _check_trl_environment() -> str:
    """Creates TRL's environment if needed. Returns the error message, or "" on success."""
    try:
        ensure_trl_python()
    except (OSError, subprocess.CalledProcessError) as error:
        return f"an environment for TRL could not be made: {error}"
    return ""


if __name__ == "__main__":
    main()
