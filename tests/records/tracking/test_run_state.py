"""Retired and replaced runs, as MLflow's table shows them."""

import pytest
from mlflow import MlflowClient

from minrl.core import keys
from minrl.records.directory import MIRROR_FILE, LifecycleState
from minrl.records.earlier_ends import save_earlier_end
from minrl.records.plan import write_plan
from minrl.records.tracking import mirror as module
from minrl.records.tracking.annotations import escape_markup
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.parent import ensure_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget


def submit(uri, *records):
    plan = {"id": "5" * 32, "trials": [{"trial_id": record.identity().trial_id} for record in records]}
    return MlflowTarget(uri, ensure_sweep_run(uri, "demo", plan))


def get_run(uri, record):
    return MlflowClient(uri).get_run(read_mirror_file(record.path)["run_id"])


def read_row(run):
    return run.info.run_name, run.info.status, run.info.end_time, run.data.tags[keys.TAG_NOTE]


def test_a_retired_run_says_so_until_its_trial_returns(store_uri, ended):
    kept, retired = ended(0), ended(1)
    tracking = submit(store_uri, kept, retired)
    sync_sweep_to_mlflow(tracking, "demo", [kept, retired])
    before = [read_row(get_run(store_uri, record)) for record in (kept, retired)]
    for _ in range(2):
        submit(store_uri, kept)
    assert read_row(get_run(store_uri, kept)) == before[0]
    name, status, end_time, description = read_row(get_run(store_uri, retired))
    assert (name, status, end_time) == ("[retired] grpo-seed1", "KILLED", 2_000_000)
    assert description.startswith("Retired")
    assert description.partition("\n\n")[2] == before[1][3]
    assert not any(find_unsynced_data(tracking, "demo", [retired]))
    submit(store_uri, kept, retired)
    assert [read_row(get_run(store_uri, record)) for record in (kept, retired)] == before


def test_a_killed_run_ends_when_it_retires_and_runs_again_after_its_return(store_uri, ended, monkeypatch):
    monkeypatch.setattr(module, "PAGE_SECONDS", 0)
    record = ended(state=LifecycleState.running)
    mirror = MlflowMirror(submit(store_uri, record), record)
    submit(store_uri)
    mirror.update()
    run = get_run(store_uri, record)
    assert (run.info.status, run.data.tags[keys.TAG_STATE]) == ("KILLED", "interrupted")
    assert run.info.end_time == record.metric_lines()[-1].timestamp_ms
    submit(store_uri, record)
    mirror.update()
    assert read_row(get_run(store_uri, record))[:2] == ("grpo-seed0", "RUNNING")


@pytest.mark.parametrize("has_run_before", [True, False])
def test_a_trial_that_ends_after_its_retirement_stays_retired(store_uri, ended, has_run_before):
    record = ended()
    tracking = submit(store_uri, record)
    if has_run_before:
        MlflowMirror(tracking, record)
    else:
        write_plan(record.path.parent, {"trials": []})
    submit(store_uri)
    MlflowMirror(tracking, record).finish(LifecycleState.done)
    run = get_run(store_uri, record)
    assert read_row(run)[:2] == ("[retired] grpo-seed0", "KILLED")
    assert (run.data.tags[keys.TAG_NOTE].count("Retired"), run.data.tags[keys.TAG_STATE]) == (1, "done")


@pytest.mark.parametrize("own_text", [None, "the good one"])
def test_a_replaced_run_says_so_and_passes_on_no_mark(store_uri, ended, own_text):
    record, client = ended(), MlflowClient(store_uri)
    tracking = submit(store_uri, record)
    MlflowMirror(tracking, record).finish(LifecycleState.done)
    old_id = get_run(store_uri, record).info.run_id
    if own_text:
        client.set_tag(old_id, keys.TAG_NOTE, own_text)
    (record.path / MIRROR_FILE).unlink()
    MlflowMirror(tracking, record).finish(LifecycleState.done)
    submit(store_uri)
    submit(store_uri, record)
    old, new = read_row(client.get_run(old_id)), read_row(get_run(store_uri, record))
    assert (old[:2], new[:2]) == (("[replaced] grpo-seed0", "KILLED"), ("grpo-seed0", "FINISHED"))
    if own_text:
        assert old[3] == new[3] == own_text
    else:
        assert (old[3].count("Replaced"), new[3].count("Replaced"), old[3].count("Retired")) == (1, 0, 0)


def test_a_run_that_an_earlier_release_has_replaced_gets_its_marks(store_uri, ended):
    record = ended()
    MlflowMirror(submit(store_uri, record), record)
    MlflowClient(store_uri).set_tag(get_run(store_uri, record).info.run_id, keys.TAG_SUPERSEDED, "true")
    submit(store_uri, record)
    assert read_row(get_run(store_uri, record))[:2] == ("[replaced] grpo-seed0", "KILLED")


@pytest.mark.parametrize("is_kept", [True, False])
def test_a_replaced_run_names_only_its_own_weights(store_uri, ended, is_kept):
    record = ended()
    (record.path / "policy").mkdir()
    tracking = submit(store_uri, record)
    MlflowMirror(tracking, record).finish(LifecycleState.done)
    old_id, newest = get_run(store_uri, record).info.run_id, escape_markup(f"{record.path}/policy ")
    assert newest in read_row(get_run(store_uri, record))[3]
    save_earlier_end(record, 3, keep_models=is_kept)
    (record.path / MIRROR_FILE).unlink()
    MlflowMirror(tracking, record).finish(LifecycleState.done)
    old = read_row(MlflowClient(store_uri).get_run(old_id))[3]
    assert (newest in old, newest in read_row(get_run(store_uri, record))[3]) == (False, True)
    assert (escape_markup(f"{record.path}/ends/step_3/policy ") in old) == is_kept
