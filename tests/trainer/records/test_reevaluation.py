"""An evaluation after training stands beside a trial's own metrics."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pyarrow.parquet as pq
import pytest

from minrl.core.errors import DamagedError
from minrl.trainer.config import TrialConfig
from minrl.trainer.records.directory import MIRROR, MetricLine, TrialIdentity, TrialRecord
from minrl.trainer.records.reevaluation import FILE, all_lines, asked, drop, write
from minrl.trainer.records.repair import faults

if TYPE_CHECKING:
    from tests.trainer.conftest import MakeGroup

ASKED = {"k": 64, "problems": None, "overrides": []}


@pytest.fixture
def record(tmp_path: Path) -> TrialRecord:
    found = TrialRecord(tmp_path / "trial")
    found.create(TrialConfig(), TrialIdentity("s", "grpo", 0, "0" * 16), {})
    found.append_metrics(1, {"reward/accuracy": 0.5})
    return found


def test_it_follows_the_lines_of_training(record: TrialRecord, make_group: MakeGroup) -> None:
    before = all_lines(record)
    assert (len(before), asked(record)) == (1, None)
    line = MetricLine(1, 5, {"final/all/average_at_64": 0.25})
    write(record, line, ASKED, [make_group(3, name="a")])
    assert all_lines(record) == [*before, line]
    (solved,) = pq.read_table(record.path / "final" / "step_1.parquet").to_pylist()
    assert (solved["problem_id"], solved["correct"], solved["responses"]) == ("a", 3, 4)
    assert record.metric_lines() == before
    assert asked(record) == ASKED
    drop(record)
    assert all_lines(record) == before
    assert not (record.path / "final").exists()


def test_another_evaluation_replaces_it_in_mlflow_too(record: TrialRecord) -> None:
    (record.path / MIRROR).touch()
    write(record, MetricLine(1, 5, {"final/all/average_at_64": 0.25}), ASKED, [])
    assert (record.path / MIRROR).exists()
    write(record, MetricLine(1, 6, {"final/all/average_at_64": 0.5}), ASKED, [])
    assert not (record.path / MIRROR).exists()
    assert [line.timestamp_ms for line in all_lines(record)][1:] == [6]


def test_a_damaged_one_is_a_fault(record: TrialRecord) -> None:
    write(record, MetricLine(1, 5, {"final/all/average_at_64": 0.25}), ASKED, [])
    file = record.path / FILE
    file.write_text(file.read_text().replace("0.25", "0.75"))
    with pytest.raises(DamagedError):
        all_lines(record)
    assert [str(fault) for fault in faults(record) if FILE in str(fault)]
