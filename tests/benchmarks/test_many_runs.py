"""Copies of a recorded run are sweeps like any other, and the table of times says how they grow."""

from __future__ import annotations

from pathlib import Path

from benchmarks.copies import write_copied_sweep
from benchmarks.many_runs import Cost, format_costs_table
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.running.repair.doctor import find_file_faults


def test_a_copied_sweep_is_finished_and_intact(tmp_path: Path) -> None:
    file = write_copied_sweep(tmp_path, runs=2, steps=5)
    rows = read_ledger(tmp_path / "runs" / file.stem)
    assert [(row.variant, row.seed, row.state, row.step) for row in rows] == [
        ("grpo", 0, TrialState.done, 5),
        ("clip_1", 0, TrialState.done, 5),
    ]
    assert rows[0].accuracy != rows[1].accuracy
    assert [*find_file_faults(tmp_path / "runs")] == []


def test_growth_is_the_time_compared_with_the_size_before() -> None:
    found = {
        20: {"doctor": Cost(2.0, 2.0, 100.0, ended=True), "report": Cost(9.0, 9.0, 90.0, ended=True)},
        200: {"doctor": Cost(10.0, 11.0, 150.0, ended=True), "report": Cost(300.0, 300.0, 90.0, ended=False)},
    }
    _, _, doctor, page = format_costs_table(found, "runs").splitlines()
    assert doctor == "| `minrl doctor` | 2.0 s, 100 MiB | 10.0 s, 150 MiB | 5.0 |"
    assert page == "| `minrl report` | 9.0 s, 90 MiB | &gt; 300.0 s, 90 MiB | - |"
