"""The final evaluation: more responses at the end of a trial, the same that a named evaluation samples later."""

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.run_score import choose_measure, find_scored_weights
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines, read_final_eval_settings
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.run import run_trial
from tests.trainer.trial.evaluated_again import evaluate_again, read_scores


def final(record: TrialRecord) -> dict[str, float]:
    line = read_all_metric_lines(record)[-1]
    assert line.step == 3
    return {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)}


@pytest.mark.long
def test_final_evaluation_samples_the_same_as_a_named_one(
    tmp_path: Path, tiny_config: Callable[..., TrialConfig], bases_dir: Path
) -> None:
    config = tiny_config("evaluation.final_k=8", "evaluation.final_problems=10", "evaluation.average_power=1")
    path = tmp_path / "runs" / "sweep" / "trial"
    *_, status = run_trial(
        config, TrialIdentity("sweep", "grpo", 0, compute_trial_id(config)), path, bases_dir, tracking=None
    )
    record, size = TrialRecord(path), EvaluationSize(8, 10)
    assert (status.state, status.step) == ("done", 3)
    assert read_final_eval_settings(record) == size.to_dict()
    at_once = final(record)
    assert at_once["final/all/problems"] == 10
    assert 0 < at_once["final/all/average_at_8"] < 1
    assert len(record.metric_lines()) == 4, "the metrics of training stay apart"
    solved = [file.read_bytes() for file in record.final_files()]
    assert at_once["averaged/all/problems"] == 10
    assert len(set(solved[:2])) == 2, "the averaged weights give other responses"
    assert find_scored_weights(path, choose_measure(at_once).find_key(at_once)) == path / "policies" / "averaged"

    (tmp_path / "runs" / ".bases").symlink_to(bases_dir)
    again = evaluate_again(record, tmp_path / "runs" / ".bases")
    assert read_scores(again) == read_scores(record) == at_once
    assert [file.read_bytes() for file in again.final_files()] == solved
