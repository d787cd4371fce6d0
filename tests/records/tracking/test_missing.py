"""A store is compared by what it holds, whatever the directories note of it."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from mlflow import MlflowClient

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.missing import UnsyncedData, find_unsynced_data
from minrl.records.tracking.parent import ensure_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial, Seen


def _look(uri: str, record: TrialRecord, thorough: bool = True) -> UnsyncedData:
    (found,) = find_unsynced_data(MlflowTarget(uri), "demo", [record], thorough)
    return found


@pytest.mark.long
def test_a_trial_that_was_sent_lacks_nothing(store_uri: str, ended: EndedTrial) -> None:
    records = [
        ended(seed, state=state)
        for seed, state in enumerate((LifecycleState.done, LifecycleState.diverged, LifecycleState.interrupted))
    ]
    tracking = MlflowTarget(store_uri, ensure_sweep_run(store_uri, "demo", {"trials": []}))
    sync_sweep_to_mlflow(tracking, "demo", records)
    for thorough in (True, False):
        assert [bool(found) for found in find_unsynced_data(tracking, "demo", records, thorough)] == [False] * 3


@pytest.mark.long
def test_a_store_put_back_from_a_backup_gets_what_came_after_it(
    store_uri: str, ended: EndedTrial, seen: Seen, tmp_path: Path
) -> None:
    early, late, never = ended(0), ended(1, steps=6), ended(2)
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [early])
    mirror = MlflowMirror(MlflowTarget(store_uri), early)
    whole = late.metric_lines()
    (late.path / "metrics.jsonl").write_bytes(b"".join((late.path / "metrics.jsonl").read_bytes().splitlines(True)[:2]))
    MlflowMirror(MlflowTarget(store_uri), late)  # two of six steps, and the run goes on
    shutil.copy(tmp_path / "mlflow.db", tmp_path / "backup.db")
    for line in whole[2:]:
        late.append_metrics(line.step, line.metrics)
    mirror.finish(LifecycleState.done, None, 2_000_000)
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [early, late, never])
    shutil.copy(tmp_path / "backup.db", tmp_path / "mlflow.db")

    found = find_unsynced_data(MlflowTarget(store_uri), "demo", [early, late, never])
    assert [each.points for each in found] == [0, 3 * 4, 3 * 4]
    assert [each.files for each in found[:2]] == [(), ()]  # the folder of artifacts was not put back
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [early, late, never])
    assert not any(find_unsynced_data(MlflowTarget(store_uri), "demo", [early, late, never]))
    runs = {run.data.tags[keys.TAG_SEED]: run for run in seen.live(store_uri)}
    for record in (early, late, never):
        run = runs[str(record.identity().seed)]
        assert seen.points(store_uri, run) == seen.written(record)
        assert (run.info.status, run.info.end_time) == ("FINISHED", 2_000_000)


@pytest.mark.long
def test_a_hole_and_a_lost_file_are_seen_by_the_thorough_comparison(
    store_uri: str, ended: EndedTrial, seen: Seen, tmp_path: Path
) -> None:
    record = ended()
    lines = record.metric_lines()
    mirror = MlflowMirror(MlflowTarget("http://127.0.0.1:9"), record)
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [record])
    (run,) = seen.live(store_uri)
    client = MlflowClient(store_uri)
    client.delete_run(run.info.run_id)  # another one in its place, which never had the steps in between
    mirror = MlflowMirror(MlflowTarget(store_uri), _with_lines(record, [0, 3]))
    mirror.finish(LifecycleState.done)
    _with_lines(record, range(4), lines)
    shutil.rmtree(tmp_path / "mlartifacts" / seen.live(store_uri)[0].info.run_id / "artifacts" / "samples")
    assert not _look(store_uri, record, thorough=False)
    assert (_look(store_uri, record).points, _look(store_uri, record).files) == (2 * 3, ("samples/step_0.parquet",))


def _with_lines(record: TrialRecord, steps: object, lines: object = None) -> TrialRecord:
    """The directory with these of its steps alone; the whole file is kept beside it."""
    file, kept = record.path / "metrics.jsonl", record.path / "kept"
    if not kept.exists():
        shutil.copy(file, kept)
    whole = kept.read_bytes().splitlines(True)
    file.write_bytes(b"".join(whole[step] for step in steps))  # type: ignore[attr-defined]
    return TrialRecord(record.path)


@pytest.mark.long
def test_conflicting_values_stay_in_the_superseded_run(store_uri: str, ended: EndedTrial, seen: Seen) -> None:
    """A directory put back from a backup, whose trial then went on: its last steps have other times now."""
    record = ended()
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [record])
    (old,) = seen.live(store_uri)
    _with_lines(record, range(2))
    for step in (2, 3):
        record.append_metrics(step, {"reward/mean": 0.5})
    assert _look(store_uri, record, thorough=False).other
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [record])
    (new,) = seen.live(store_uri)
    assert new.info.run_id != old.info.run_id
    assert seen.points(store_uri, new) == seen.written(record)


def test_a_trial_whose_process_was_killed_is_not_shown_as_running(
    store_uri: str, ended: EndedTrial, seen: Seen
) -> None:
    record = ended(state=LifecycleState.running)  # by a process that is no more
    MlflowMirror(MlflowTarget(store_uri), record)
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [record])
    (run,) = seen.live(store_uri)
    assert (run.info.status, run.data.tags[keys.TAG_STATE]) == ("KILLED", "interrupted")


def test_comparison_does_not_create_or_change_a_store(ended: EndedTrial, tmp_path: Path, store_uri: str) -> None:
    record = ended()
    absent = default_tracking_uri(tmp_path / "elsewhere")
    assert _look(absent, record).points == 12
    assert not (tmp_path / "elsewhere").exists()
    before = (tmp_path / "mlflow.db").read_bytes()
    assert _look(store_uri, record).points == 12
    assert (tmp_path / "mlflow.db").read_bytes() == before
    (tmp_path / "mlflow.db").write_bytes(b"")
    with pytest.raises(ConfigError, match="minrl sync"):
        _look(store_uri, record)
    assert (tmp_path / "mlflow.db").read_bytes() == b""
