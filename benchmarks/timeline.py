"""Shows where the time of a sweep goes, from the command to its report.

    python -m benchmarks.timeline demo [--runs-dir NEW_FOLDER] [options of `minrl sweep`]

It runs `minrl sweep` and `minrl report`, as `make quickstart` does. The parts come from the times that the trials
record. If N trials run at once, a second of one trial counts as 1/N seconds, so the parts add up to the wall time.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from minrl.core import keys
from minrl.core.text_table import TextTable
from minrl.records.checksums import CHECKSUMS_FILE
from minrl.records.directory import TrialRecord, TrialStatus
from minrl.records.plan import SUBMISSIONS_DIR
from minrl.records.reevaluation import read_final_metric_lines
from minrl.sweeps.storage.trial import BASES_DIR

STEPS, CURVES = "training steps", "evaluations of curves"


def split_trial(record: TrialRecord, status: TrialStatus) -> dict[str, float]:
    """The seconds of each part of a trial that has run without an interruption."""
    lines = record.metric_lines()
    steps = sum(line.metrics.get(keys.timing_key("step"), 0.0) for line in lines)
    curves = [line.metrics.get(keys.timing_key("evaluate"), 0.0) for line in lines]
    final = sum(line.metrics.get(keys.timing_key("final"), 0.0) for line in read_final_metric_lines(record))
    loaded_at, trained_at = lines[0].timestamp_ms / 1000 - curves[0], lines[-1].timestamp_ms / 1000
    return {
        "loading models and data": loaded_at - status.started_at,
        STEPS: steps,
        CURVES: sum(curves),
        "records and checkpoints between steps": trained_at - loaded_at - steps - sum(curves),
        "final evaluations": final,
        "saving, checksums, and the base model's evaluation": status.updated_at - trained_at - final,
    }


def split_sweep(sweep_dir: Path, started_at: float, ended_at: float) -> dict[str, float]:
    """The seconds of each part of a new sweep, whose command ran between these times."""
    records = [TrialRecord(file.parent) for file in sweep_dir.glob("*/status.json")]
    trials = [(record, status) for record in records if (status := record.status()) and record.metric_lines()]
    spans = [(status.started_at, status.updated_at) for _, status in trials]
    concurrency = max(sum(start <= moment < end for start, end in spans) for moment, _ in spans)
    first_start, last_end = min(start for start, _ in spans), max(end for _, end in spans)
    recorded_at = min(file.stat().st_mtime for file in (sweep_dir / SUBMISSIONS_DIR).glob("*.json"))
    base_s = _measure_base_training(sweep_dir.parent / BASES_DIR, first_start)
    in_trials: Counter[str] = Counter()
    for record, status in trials:
        in_trials.update({part: seconds / concurrency for part, seconds in split_trial(record, status).items()})
    return {
        "planning, checks, and the start of Ray and MLflow": recorded_at - started_at,
        "imports of new processes": first_start - recorded_at - base_s,
        "training the base model": base_s,
        **in_trials,
        "between trials, and waiting for the last one": last_end - first_start - in_trials.total(),
        "the end of Ray, the verdict, and MLflow's pages": ended_at - last_end,
    }


def _measure_base_training(bases_dir: Path, first_start: float) -> float:
    """The seconds until the first trial's start in which a base model was trained. Its lock is created first."""
    begins = [lock.stat().st_mtime for lock in bases_dir.glob("*.lock")]
    ends = [file.stat().st_mtime for file in bases_dir.glob(f"*/{CHECKSUMS_FILE}")]
    return min(max(ends), first_start) - min(begins) if ends else 0.0


def format_timeline(parts: dict[str, float]) -> str:
    total = sum(parts.values())
    outside = total - parts[STEPS] - parts[CURVES]
    rows = {**parts, "total": total, "outside steps and curves": outside}
    lines = [[part, f"{seconds:.1f}", f"{seconds / total:.0%}"] for part, seconds in rows.items()]
    return TextTable(["Part", "Seconds", "Share"], lines).markdown()


def run_minrl(arguments: Sequence[str], runs_dir: Path) -> tuple[float, float]:
    """Returns the times of the command's start and end. Its output goes to the standard error."""
    started_at = time.time()
    subprocess.run([sys.executable, "-m", "minrl", *arguments, "--runs-dir", runs_dir], stdout=sys.stderr, check=True)
    return started_at, time.time()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("sweep", help="a sweep file, or the name of a built-in sweep")
    parser.add_argument("--runs-dir", type=Path, help="a new folder; by default, the runs are not kept")
    args, options = parser.parse_known_args()
    if args.runs_dir is not None and args.runs_dir.exists():
        parser.error(f"--runs-dir must be a new folder, but {args.runs_dir} exists")
    with tempfile.TemporaryDirectory(prefix="minrl-timeline-") as temporary:
        runs_dir = args.runs_dir or Path(temporary)
        sweep_times = run_minrl(["sweep", args.sweep, *options], runs_dir)
        [sweep_dir] = [plan.parent for plan in runs_dir.glob("*/plan.json")]
        report_start, report_end = run_minrl(["report", sweep_dir.name], runs_dir)
        print(format_timeline({**split_sweep(sweep_dir, *sweep_times), "`minrl report`": report_end - report_start}))


if __name__ == "__main__":
    main()
