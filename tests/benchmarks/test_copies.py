"""Copies of a recorded run are sweeps like any other."""

from pathlib import Path

from benchmarks.copies import write_copied_sweep
from minrl.core import keys
from minrl.core.run_score import ACCURACY
from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.running.repair.doctor import find_file_faults


def test_a_copied_sweep_is_finished_and_intact(tmp_path: Path) -> None:
    file = write_copied_sweep(tmp_path, runs=2, steps=5)
    rows = read_ledger(tmp_path / "runs" / file.stem)
    assert [(row.variant, row.seed, row.state, row.step) for row in rows] == [
        ("grpo", 0, TrialState.done, 5),
        ("clip_1", 0, TrialState.done, 5),
    ]
    assert rows[0].read_newest_result(ACCURACY) != rows[1].read_newest_result(ACCURACY)
    assert [*find_file_faults(tmp_path / "runs")] == []


def test_the_steps_of_a_copy_have_no_metrics_of_the_recorded_final_evaluation(tmp_path: Path) -> None:
    file = write_copied_sweep(tmp_path, runs=2, steps=400)
    folder = next((tmp_path / "runs" / file.stem).glob("*/metrics.jsonl")).parent
    lines = [line for line in TrialRecord(folder).metric_lines() if line.step < 400]
    assert len(lines) == 400
    assert [key for line in lines for key in line.metrics if key.startswith(keys.AFTER_TRAINING)] == []
