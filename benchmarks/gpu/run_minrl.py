"""Runs `minrl train` as a user does, with MLflow, and reads its times from its folder. The variant is a setting."""

import subprocess
import sys
import tempfile
import time
from itertools import pairwise
from pathlib import Path

from benchmarks.gpu.measurement import Measurement, parse_side_arguments
from minrl.core import keys
from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_final_metrics
from minrl.trainer.trial.preflight import longest_prompt_tokens

PHASES = ("step", "sample", "verify", "score", "update", "method")


def main() -> None:
    args = parse_side_arguments(__doc__)
    with tempfile.TemporaryDirectory() as runs:
        settings = [*args.case.list_settings(args.folder), *filter(None, [args.variant])]
        command = [sys.executable, "-m", "minrl", "train", *settings, "--runs-dir", runs]
        started_at = time.time()
        subprocess.run(command, check=True, cwd=args.folder)
        ended_at = time.time()
        [trial] = Path(runs).glob("*/*/metrics.jsonl")
        measurement = read_times(TrialRecord(trial.parent), started_at, ended_at)
    measurement.longest_prompt = longest_prompt_tokens(args.case.compose(args.folder))
    measurement.write(args.result)


def read_times(record: TrialRecord, started_at: float, ended_at: float) -> Measurement:
    """A line of metrics is written after its step and its evaluation. That of step 0 has only an evaluation."""
    lines = list(record.metric_lines())
    evaluate = keys.timing_key("evaluate")
    first_step = lines[0].timestamp_ms / 1000 - started_at
    generated = [0, *(round(line.metrics[keys.PERF_GENERATED_TOKENS]) for line in lines[1:])]
    return Measurement(
        start=first_step - lines[0].metrics[evaluate],
        first_step=first_step,
        phases=[{phase: line.metrics[keys.timing_key(phase)] for phase in PHASES} for line in lines[1:]],
        tokens=[after - before for before, after in pairwise(generated)],
        evaluations=[line.metrics[evaluate] for line in lines if evaluate in line.metrics],
        final_evaluation=read_final_metrics(record)[keys.timing_key("final")],
        end=ended_at - lines[-1].timestamp_ms / 1000,
    )


if __name__ == "__main__":
    main()
