"""Evaluations on several held-out sets, and a final evaluation that fails."""

import pyarrow.parquet as pq
import pytest

from minrl import open_study
from minrl.analysis.measures.problems import ProblemResults
from minrl.core.rollout import Verdict
from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_final_metrics
from minrl.trainer.tasks.math import MathTask
from tests.small_model import small_settings, sums, write_model, write_rows


@pytest.fixture
def settings(tmp_path, monkeypatch):
    """The one problem of the set `few` is always solved, and the three of `many` never are."""

    def by_set(task, pairs):
        return [Verdict.correct if problem.split_set == "few" else Verdict.wrong for problem, _ in pairs]

    monkeypatch.setattr(MathTask, "verify_all", by_set)
    write_rows(tmp_path / "few.jsonl", sums([20]))
    write_rows(tmp_path / "many.jsonl", sums([21, 22, 23]))
    small = small_settings(write_model(tmp_path / "model"), write_rows(tmp_path / "mine.jsonl", sums(range(9))))
    return [*small, "task.params.eval={few: few.jsonl, many: many.jsonl}", "evaluation.problems=4", "--offline"]


@pytest.mark.parametrize(("by_set", "accuracy"), [("true", 1 / 2), ("false", 1 / 4)])
def test_the_overall_accuracy_weighs_sets_or_problems(minrl, settings, tmp_path, by_set, accuracy):
    done = minrl("train", *settings, f"evaluation.mean_of_sets={by_set}", "evaluation.score_problems=1")
    assert done.returncode == 0, done.stderr
    [record] = map(TrialRecord, (tmp_path / "runs" / "single").glob("*-seed0-*"))
    assert record.metric_lines()[0].metrics["val/all/average_at_4"] == accuracy
    assert (
        read_final_metrics(record)["final/all/average_at_2"]
        == read_final_metrics(record)["averaged/all/pass_at_2"]
        == accuracy
    )
    [runs] = open_study("single", tmp_path / "runs")._sources
    assert ProblemResults([runs]).read_by_step(runs.runs["run_id"][0], "final/all/average_at_2")[2].mean() == accuracy
    assert pq.read_table(record.path / "samples" / "step_0.parquet").num_rows == 4 * 4


def test_the_model_is_saved_although_the_final_evaluation_fails(minrl, settings, tmp_path, monkeypatch):
    def fail(*arguments):
        raise MemoryError

    monkeypatch.setattr("minrl.trainer.trial.finish.evaluate_trial_models", fail)
    assert minrl("train", *settings).returncode == 1
    assert len(list(tmp_path.glob("runs/single/*/policy/model.safetensors"))) == 1
