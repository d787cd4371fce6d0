"""The view that MLflow's pages have of a sweep: which runs it shows, and which charts come first."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest
from mlflow import MlflowClient
from mlflow.exceptions import MlflowException
from mlflow.protos.databricks_pb2 import BAD_REQUEST

from minrl.core import keys
from minrl.records.plan import write_plan
from minrl.records.tracking.annotations import has_own_description
from minrl.records.tracking.earlier_runs import upgrade_earlier_runs
from minrl.records.tracking.parent import ensure_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget
from minrl.records.tracking.view import SweepPage, prepare_sweep_page

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial


def _view(uri: str, sweep: str = "demo") -> dict[str, Any]:
    tags = MlflowClient(uri).get_experiment_by_name(keys.EXPERIMENT).tags
    kept: dict[str, Any] = json.loads(tags[f"mlflow.sharedViewState.{sweep}"])
    return {**kept, "state": json.loads(kept["state"])}


def test_a_sweeps_page_shows_its_runs_by_variant_and_begins_with_what_is_measured_alike(
    store_uri: str, ended: EndedTrial
) -> None:
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [ended(seed=0), ended(seed=1)])
    page = prepare_sweep_page(store_uri, "demo")
    assert (page.path, len(page.trials)) == (
        "#/experiments/1/runs?viewStateShareKey=demo&compareRunsMode=CHART&workflowType=machine_learning",
        2,
    )
    state = _view(store_uri)["state"]
    assert state["groupBy"]["groupByKeys"] == [{"mode": "tag", "groupByData": "variant"}]
    charts = [chart["metricKey"] for chart in state["compareRunCharts"]]
    assert charts == ["reward/accuracy", "rollout/entropy", "rollout/kl_k1", "val/all/average_at_4"]
    sections = {section["name"]: section["columns"] for section in state["compareRunSections"]}
    assert (sections["by variant"], sections["reward"], state["runListHidden"]) == (3, 2, True)
    found = MlflowClient(store_uri).search_runs(["1"], state["searchFilter"], order_by=[f"{state['orderByKey']} ASC"])
    assert [run.data.tags[keys.TAG_SEED] for run in found] == ["0", "1"]
    assert {run.data.tags[keys.TAG_POINT] for run in found} == {"grpo"}


def test_a_sweep_starts_although_another_creates_a_view_of_its_name_at_once(store_uri, monkeypatch) -> None:
    set_tag = MlflowClient.set_experiment_tag

    def come_second(client, experiment, key, value):
        monkeypatch.setattr(MlflowClient, "set_experiment_tag", set_tag)
        set_tag(client, experiment, key, json.dumps({**json.loads(value), "sweepId": "b" * 32}))
        raise MlflowException("UNIQUE constraint failed: experiment_tags.key", BAD_REQUEST)

    monkeypatch.setattr(MlflowClient, "set_experiment_tag", come_second)
    ensure_sweep_run(store_uri, "demo", {"id": "a" * 32})
    assert (_view(store_uri)["sweepId"], _view(store_uri, "demo-aaaaaaaa")["sweepId"]) == ("b" * 32, "a" * 32)


def test_an_older_view_is_replaced_and_kl_falls_back_to_k3(store_uri: str, ended: EndedTrial) -> None:
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [ended()])
    client = MlflowClient(store_uri)
    (run,) = client.search_runs(["1"], f"tags.`{keys.TAG_KIND}` = 'trial'")
    older = {"name": "demo", "createdAt": 1, "state": json.dumps({"compareRunSections": [{"columns": 1}]})}
    client.set_experiment_tag("1", f"{keys.TAG_VIEW}demo", json.dumps(older))
    for metric in (keys.ROLLOUT_KL_K3, keys.ROLLOUT_KL_K1):
        client.log_metric(run.info.run_id, metric, 0.1)
        prepare_sweep_page(store_uri, "demo")
        view = _view(store_uri)
        assert view["state"]["compareRunCharts"][2]["metricKey"] == metric
        assert (view["createdAt"], view["state"]["compareRunSections"][0]["columns"]) == (1, 3)


@pytest.mark.long
def test_runs_of_an_earlier_version_are_shown_and_those_that_no_longer_count_are_not(
    store_uri: str, ended: EndedTrial
) -> None:
    records = [ended(seed=seed) for seed in range(3)]
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", records)
    client = MlflowClient(store_uri)
    for run in client.search_runs(["1"]):
        client.delete_tag(run.info.run_id, keys.TAG_POINT)
        client.set_tag(run.info.run_id, keys.TAG_PLANNED, "true")
        client.delete_tag(run.info.run_id, keys.TAG_NOTED)
        client.set_tag(run.info.run_id, keys.TAG_NOTE, str(records[0].names()))
    plan = {"trials": [{"trial_id": records[0].identity().trial_id}]}
    write_plan(records[0].path.parent, plan)
    upgrade_earlier_runs(store_uri, records[0].path.parent)
    ensure_sweep_run(store_uri, "demo", plan)
    assert len(prepare_sweep_page(store_uri, "demo").trials) == 1
    (shown,) = client.search_runs(["1"], _view(store_uri)["state"]["searchFilter"])
    assert (shown.data.tags[keys.TAG_SEED], shown.data.tags[keys.TAG_POINT]) == ("0", "grpo")
    assert not has_own_description(shown.data.tags)


def test_a_view_is_written_once_and_none_for_what_the_store_does_not_have(store_uri: str, ended: EndedTrial) -> None:
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "demo", [ended()])
    all_runs = SweepPage("#/experiments/1/runs?compareRunsMode=CHART&workflowType=machine_learning")
    assert prepare_sweep_page(store_uri, "other") == prepare_sweep_page(store_uri, None) == all_runs
    prepare_sweep_page(store_uri, "demo")
    before = _view(store_uri)
    prepare_sweep_page(store_uri, "demo")
    assert _view(store_uri) == before
    assert list(MlflowClient(store_uri).get_experiment("1").tags) == [
        "minrl.artifacts",
        keys.TAG_EXPERIMENT,
        "mlflow.sharedViewState.demo",
    ]
