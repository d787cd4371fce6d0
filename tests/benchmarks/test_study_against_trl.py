"""Both programs run the same study, and its summary has each method at its best learning rate."""

from dataclasses import replace
from pathlib import Path

import pytest

from benchmarks.page import MINRL, TRL, format_study_results
from benchmarks.peer.ours import make_fixed_length_workload
from benchmarks.peer.study import METHODS, RunResult, StudyPlan, read_study_plan
from benchmarks.peer.work import StepWorkload
from benchmarks.results import CsvResultWriter, read_measurements
from benchmarks.study_against_trl import run_with_minrl, run_with_trl, summarize_runs
from minrl.config import ModelConfig

PLAN = StudyPlan("tiny", StepWorkload("model", "task", 4, 4, 8, 1, lr=1e-4), 2, [1.0, 3.0], [0, 1], 1, 2, 1, 4)


def make_runs(method: str, lr_scale: float, *accuracies: float) -> list[RunResult]:
    return [RunResult(method, lr_scale, seed, 0.2, after, 0.5, 100, 104) for seed, after in enumerate(accuracies)]


def test_a_plan_is_read_as_written(tmp_path: Path) -> None:
    assert read_study_plan(PLAN.write(tmp_path / "plan.json")) == PLAN


def test_the_table_has_the_best_rate_among_those_with_all_seeds(tmp_path: Path) -> None:
    common = (
        make_runs("grpo", 1.0, 0.3, 0.5) + make_runs("dr_grpo", 1.0, 0.3, 0.3) + make_runs("dr_grpo", 3.0, 0.2, 0.5)
    )
    writer = CsvResultWriter(tmp_path / "rows.csv", "study")
    writer.add_all("fair", TRL, summarize_runs(PLAN, 90, common + make_runs("grpo", 3.0, 0.9, 0.1)))
    writer.add_all("fair", MINRL, summarize_runs(PLAN, 20, common + make_runs("grpo", 3.0, 0.9)))
    table = format_study_results(read_measurements(tmp_path / "rows.csv"))
    for cells in (
        "| 90 | 20 | 4.50 |",
        "| trials | 8 | 7 |",
        "| 20.0% | 20.0% |",
        "| 50.0% (3.0e-04) | 40.0% (1.0e-04) |",
        "| 35.0% (3.0e-04) | 35.0% (3.0e-04) |",
        "| 100 (104) | 100 (104) |",
    ):
        assert cells in table


@pytest.mark.long
@pytest.mark.release
@pytest.mark.parametrize("run_study", [run_with_minrl, run_with_trl])
def test_a_side_reports_each_run(run_study, tmp_path: Path) -> None:
    shape = ModelConfig(hidden_size=32, intermediate_size=64, num_layers=1, num_heads=2, max_positions=512)
    work = make_fixed_length_workload(shape, prompts=4, length=8, updates=1, folder=tmp_path / "model")
    _, runs = run_study(replace(PLAN, scale="smollm2_135m", work=work, lr_scales=[1.0], seeds=[0]), tmp_path)
    assert {(run.method, run.lr_scale, run.seed) for run in runs} == {(method, 1.0, 0) for method in METHODS}
    assert all(run.length == run.last_length == 8 and run.mixed > 0 for run in runs)
    assert len({run.before for run in runs}) == 1
