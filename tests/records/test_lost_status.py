"""A finished trial stays finished without its status.json, and the loss is named."""

import pytest

from minrl.config.compose import compose
from minrl.records.backup import BACKUP_FILE
from minrl.records.checksums import write_checksums
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.repair import find_record_damage, read_status_despite_loss

DONE = TrialStatus(LifecycleState.done, 2, 2, 10.0, 20.0, 7, "host")


@pytest.fixture
def record(tmp_path):
    found = TrialRecord(tmp_path / "trial")
    found.create(compose(["trainer.steps=2"]), TrialIdentity("s", "grpo", 0, "0" * 16), {})
    for step in range(3):
        found.append_metrics(step, {"reward/accuracy": step / 4})
    write_checksums(found.path, [found.path / "metrics.jsonl"])
    found.write_status(DONE)
    assert not list(find_record_damage(found))
    return found


@pytest.mark.parametrize("content", [None, "{"], ids=["gone", "cut"])
def test_the_copy_stands_in(record, content):
    file = record.path / "status.json"
    file.unlink()
    if content is not None:
        file.write_text(content)
    assert read_status_despite_loss(record) == DONE
    [error] = find_record_damage(record)
    assert "status.json" in str(error)


def test_without_a_copy_the_metrics_show_the_end(record):
    for name in ("status.json", BACKUP_FILE):
        (record.path / name).unlink()
    status = read_status_despite_loss(record)
    assert (status.state, status.step, status.metrics) == (LifecycleState.done, 2, {"reward/accuracy": 0.5})
    assert 1000 * status.started_at == pytest.approx(record.metric_lines()[0].timestamp_ms, abs=1)


def test_a_trial_that_has_trained_needs_its_identity(record):
    (record.path / "trial.json").unlink()
    assert ["trial.json" in str(error) for error in find_record_damage(record)] == [True]
