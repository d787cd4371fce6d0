"""An evaluation after training stands beside a trial's own metrics."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pyarrow.parquet as pq
import pytest

from minrl.config import TrialConfig
from minrl.core.errors import DamagedError
from minrl.records.backup import read_intact_backup
from minrl.records.directory import MIRROR_FILE, MetricLine, TrialIdentity, TrialRecord
from minrl.records.reevaluation import (
    FINAL_EVAL_FILE,
    delete_final_evaluation,
    read_all_metric_lines,
    read_final_eval_settings,
    read_final_metric_lines,
    read_replacing_eval_settings,
    write_final_evaluation,
    write_final_metrics,
)
from minrl.records.repair import find_record_damage

if TYPE_CHECKING:
    from tests.trainer.conftest import MakeGroup

ASKED = {"k": 64, "problems": None, "overrides": []}


@pytest.fixture
def record(tmp_path: Path) -> TrialRecord:
    found = TrialRecord(tmp_path / "trial")
    found.create(TrialConfig(), TrialIdentity("s", "grpo", 0, "0" * 16), {})
    found.append_metrics(1, {"reward/accuracy": 0.5})
    return found


def test_final_metrics_follow_the_training_metrics(record: TrialRecord, make_group: MakeGroup) -> None:
    before = read_all_metric_lines(record)
    assert (len(before), read_final_eval_settings(record)) == (1, None)
    line = MetricLine(1, 5, {"final/all/average_at_64": 0.25})
    write_final_evaluation(record, line, ASKED, [make_group(3, name="a")])
    assert read_all_metric_lines(record) == [*before, line]
    (solved,) = pq.read_table(record.path / "final" / "step_1.parquet").to_pylist()
    assert (solved["problem_id"], solved["correct"], solved["responses"]) == ("a", 3, 4)
    assert record.metric_lines() == before
    assert read_final_eval_settings(record) == ASKED
    delete_final_evaluation(record)
    assert read_all_metric_lines(record) == before
    assert not (record.path / "final").exists()


def test_new_final_evaluation_replaces_the_old_one_in_mlflow(record: TrialRecord) -> None:
    (record.path / MIRROR_FILE).touch()
    write_final_evaluation(record, MetricLine(1, 5, {"final/all/average_at_64": 0.25}), ASKED, [])
    assert (record.path / MIRROR_FILE).exists()
    write_final_evaluation(record, MetricLine(1, 6, {"final/all/average_at_64": 0.5}), ASKED, [])
    assert not (record.path / MIRROR_FILE).exists()
    assert [line.timestamp_ms for line in read_all_metric_lines(record)][1:] == [6]


def test_damaged_final_evaluation_is_reported(record: TrialRecord) -> None:
    write_final_evaluation(record, MetricLine(1, 5, {"final/all/average_at_64": 0.25}), ASKED, [])
    file = record.path / FINAL_EVAL_FILE
    file.write_text(file.read_text().replace("0.25", "0.75"))
    with pytest.raises(DamagedError):
        read_all_metric_lines(record)
    assert [str(fault) for fault in find_record_damage(record) if FINAL_EVAL_FILE in str(fault)]


def test_the_headline_keeps_the_names_of_its_metrics(record: TrialRecord) -> None:
    line = MetricLine(1, 5, {"final/all/average_at_64": 0.25, "timing_s/final": 2.0})
    write_final_metrics(record, line, ASKED)
    assert read_final_metric_lines(record) == [line]


def test_a_deleted_evaluation_takes_only_its_own_copies_along(record: TrialRecord, make_group: MakeGroup) -> None:
    before = read_intact_backup(record.path).keys()
    write_final_evaluation(record, MetricLine(1, 5, {"final/all/average_at_64": 0.25}), ASKED, [make_group(3)])
    assert read_intact_backup(record.path).keys() > before
    delete_final_evaluation(record)
    assert before
    assert read_intact_backup(record.path).keys() == before


@pytest.mark.parametrize("overrides", [[], ["evaluation.temperature=0.5"]])
def test_only_a_replaced_evaluation_has_replacing_settings(record: TrialRecord, overrides: list[str]) -> None:
    asked = ASKED | {"overrides": overrides}
    write_final_metrics(record, MetricLine(1, 5, {"final/all/average_at_64": 0.25}), asked)
    assert read_replacing_eval_settings(record) == (asked if overrides else None)


def test_an_evaluation_without_its_metrics_is_damaged(record: TrialRecord) -> None:
    record.write_json(FINAL_EVAL_FILE, {"step": 1, "timestamp_ms": 5, "asked": ASKED})
    with pytest.raises(DamagedError, match="an entry is missing"):
        read_final_eval_settings(record)
