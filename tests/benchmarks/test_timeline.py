"""The parts of a timeline, for a sweep whose times are written by hand."""

import os
from pathlib import Path

import pytest

from benchmarks.timeline import CURVES, STEPS, format_timeline, split_sweep
from minrl.records.directory import LifecycleState, MetricLine, TrialRecord, TrialStatus


def write_trial(folder: Path, start: int) -> None:
    """It loads for 1 s, evaluates for 2, steps for 10 with 1 s more for its records, and takes 4 s to end."""
    record = TrialRecord(folder)
    record.replace_metrics(
        [
            MetricLine(0, (start + 3) * 1000, {"timing_s/evaluate": 2.0}),
            MetricLine(1, (start + 14) * 1000, {"timing_s/step": 10.0}),
        ]
    )
    record.write_status(TrialStatus(LifecycleState.done, 1, 1, start, start + 18, 1, "host"))


def touch(file: Path, time: int) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    os.utime(file, (time, time))


def test_three_trials_on_two_cores(tmp_path: Path) -> None:
    touch(tmp_path / "s/submissions/0001.json", 105)
    touch(tmp_path / ".bases/b.lock", 107)
    touch(tmp_path / ".bases/b/SHA256SUMS", 119)
    for name, start in (("a", 120), ("b", 120), ("c", 138)):
        write_trial(tmp_path / "s" / name, start)
    parts = split_sweep(tmp_path / "s", 100, 160)
    assert list(parts.values()) == pytest.approx([5, 3, 12, 1.5, 15, 3, 1.5, 0, 6, 9, 4])
    assert (parts[STEPS], parts[CURVES]) == (15, 3)
    assert format_timeline(parts).splitlines()[-1] == "| outside steps and curves | 42.0 | 70% |"
