"""Sweeps of one name stay apart in a store."""

from dataclasses import replace

import pytest
from mlflow import MlflowClient

from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys
from minrl.records.plan import write_plan
from minrl.records.tracking.earlier_runs import upgrade_earlier_runs
from minrl.records.tracking.parent import ensure_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, search_runs_by_tags
from minrl.records.tracking.sweep_choice import EXPERIMENT_VARIABLE, NO_ID, AmbiguousSweepError, choose_sweep_id
from minrl.records.tracking.view import prepare_sweep_page


def parent(sweep_id, experiment):
    tags = {keys.TAG_KIND: "sweep", keys.TAG_SWEEP_ID: sweep_id, keys.TAG_EXPERIMENT: experiment}
    return tags | {keys.TAG_USER: f"user-{sweep_id}"}, 86_400_000


SUMS, CODE, EARLIER = parent("aa11", "sums"), parent("aa22", "code"), ({keys.TAG_KIND: "sweep"}, 0)


@pytest.mark.parametrize(
    ("reference", "runs", "experiment", "own_id", "expected"),
    [
        ("demo", [SUMS], "", None, "aa11"),
        ("demo", [SUMS, CODE, EARLIER], "code", None, "aa22"),
        ("demo", [SUMS, EARLIER], "code", None, NO_ID),
        ("demo", [SUMS, CODE], "code", "aa11", "aa11"),
        ("demo@aa1", [SUMS, CODE], "code", "aa22", "aa11"),
    ],
)
def test_which_sweep_a_name_means(reference, runs, experiment, own_id, expected, monkeypatch):
    monkeypatch.setenv(EXPERIMENT_VARIABLE, experiment)
    assert choose_sweep_id(reference, runs, own_id) == expected


@pytest.mark.parametrize(
    ("reference", "runs", "experiment"),
    [("demo", [SUMS, EARLIER], ""), ("demo@aa", [SUMS, CODE], ""), ("demo@b", [SUMS], ""), ("demo", [SUMS], "code")],
)
def test_candidates_are_listed_with_owner_and_date(reference, runs, experiment, monkeypatch):
    monkeypatch.setenv(EXPERIMENT_VARIABLE, experiment)
    with pytest.raises(AmbiguousSweepError, match=r"demo@aa11.*user-aa11.*1970-01-02"):
        choose_sweep_id(reference, runs)


def send(uri, record, sweep_id):
    trial = {"trial_id": record.identity().trial_id, "variant": "grpo", "seed": 0, "axes": {}, "steps": 3}
    plan = {"id": sweep_id, "trials": [trial]}
    write_plan(record.path.parent, plan)
    upgrade_earlier_runs(uri, record.path.parent)
    parent_id = ensure_sweep_run(uri, "demo", plan)
    sync_sweep_to_mlflow(MlflowTarget(uri, parent_id), "demo", [record])


def test_a_sweep_stays_in_the_experiment_in_which_it_began(store_uri, ended, monkeypatch):
    record, client = ended(), MlflowClient(store_uri)
    for experiment in ("sums", "", "code"):
        monkeypatch.setenv(EXPERIMENT_VARIABLE, experiment)
        send(store_uri, record, "aa11")
    runs = search_runs_by_tags(client, None, {keys.TAG_SWEEP: "demo"})
    assert [client.get_experiment(run.info.experiment_id).name for run in runs] == ["sums", "sums"]
    assert len(load_sweep_runs(store_uri, "demo@aa11").runs) == 1


def test_runs_without_an_id_go_only_to_the_sweep_that_made_them(store_uri, ended, seen):
    earlier, other = ended(runs="first"), ended(runs="second")  # the same trial id
    other.write_status(replace(other.status(), started_at=1500.0))
    send(store_uri, earlier, "aa11")
    client = MlflowClient(store_uri)
    for run in client.search_runs(["1"]):
        client.delete_tag(run.info.run_id, keys.TAG_SWEEP_ID)
    client.set_tag(seen.live(store_uri)[0].info.run_id, keys.TAG_SUPERSEDED, "true")  # by a third sweep
    before = {run.info.run_id: run.data.tags for run in client.search_runs(["1"])}

    send(store_uri, other, "aa22")
    assert {run_id: client.get_run(run_id).data.tags for run_id in before} == before
    send(store_uri, earlier, "aa11")
    assert {client.get_run(run_id).data.tags[keys.TAG_SWEEP_ID] for run_id in before} == {"aa11"}
    assert (len(seen.live(store_uri)), len(seen.live(store_uri, "sweep"))) == (2, 2)
    pages = [prepare_sweep_page(store_uri, "demo", sweep_id) for sweep_id in ("aa11", "aa22")]
    assert list({page.path: len(page.trials) for page in pages}.values()) == [1, 1]
