"""What parts write is read back as it was, and summarised by medians and round by round."""

import os
from pathlib import Path
from select import select

import pytest

from benchmarks.parts import PartState, run_benchmark_part
from benchmarks.results import (
    CsvResultWriter,
    MeasurementRow,
    median_and_range,
    ratios_per_round,
    read_measurements,
    select_values_by_round,
)


def test_rows_of_several_writers_are_read_back(tmp_path: Path) -> None:
    file = tmp_path / "folder" / "rows.csv"
    CsvResultWriter(file, "one").add("a, b", "ours", "wall", "s", 0.25, 1)
    CsvResultWriter(file, "two").add_all("c", "", {"tokens": ("", 12), "peak": ("MiB", 1e4)}, 2)
    assert read_measurements(file) == [
        MeasurementRow("one", "a, b", "ours", "wall", "s", 1, 0.25),
        MeasurementRow("two", "c", "", "tokens", "", 2, 12.0),
        MeasurementRow("two", "c", "", "peak", "MiB", 2, 10_000.0),
    ]
    assert read_measurements(tmp_path / "none.csv") == []


def test_ratios_are_taken_within_rounds_that_both_sides_have() -> None:
    rows = [
        MeasurementRow("p", "c", side, "wall", "s", n, value)
        for side, n, value in [("a", 1, 4.0), ("a", 2, 9.0), ("b", 2, 3.0)]
    ]
    over, under = (select_values_by_round(rows, "p", "c", side, "wall") for side in "ab")
    assert (over, under) == ({1: 4.0, 2: 9.0}, {2: 3.0})
    assert ratios_per_round(over, under) == [3.0]


def test_a_summary_is_the_median_with_the_extremes() -> None:
    found = median_and_range([5.0, 1.0, 2.0, 9.0])
    assert (found.middle, found.low, found.high, found.count) == (3.5, 1.0, 9.0, 4)


@pytest.mark.long
@pytest.mark.parametrize(
    ("script", "state", "said"),
    [
        ("echo fine", PartState.ended, ""),
        ("echo some; echo left out: no such package", PartState.left_out, "no such package"),
        ("echo why; exit 3", PartState.failed, "why"),
    ],
)
def test_a_part_outcome_follows_exit_code_and_output(script: str, state: PartState, said: str) -> None:
    outcome = run_benchmark_part("part", ["sh", "-c", script], limit_s=60)
    assert (outcome.state, outcome.said) == (state, said)


@pytest.mark.long
def test_a_part_that_takes_too_long_is_stopped_with_its_children(tmp_path: Path) -> None:
    """The shell and its child have the pipe open for as long as they live."""
    os.mkfifo(tmp_path / "alive")
    alive = os.open(tmp_path / "alive", os.O_RDONLY | os.O_NONBLOCK)
    outcome = run_benchmark_part(
        "part", ["sh", "-c", f"exec 3> '{tmp_path}/alive'; sleep 300 & echo begun; wait"], limit_s=1
    )
    assert (outcome.state, outcome.said) == (PartState.stopped, "begun")
    assert outcome.seconds < 100
    assert select([alive], [], [], 30) == ([alive], [], []), "a killed child closes the pipe soon"
    assert os.read(alive, 1) == b""
    os.close(alive)
