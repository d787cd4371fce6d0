"""A server that does the work and loses the answer is asked again: what it then has twice must count once."""

from __future__ import annotations

import shutil
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import requests
from mlflow import MlflowClient

from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys
from minrl.records.directory import LifecycleState
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.parent import ensure_sweep_run, finish_sweep_run, sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial, Seen, Server

PLAN = {"name": "demo", "trials": []}
pytestmark = pytest.mark.long


class Losing(BaseHTTPRequestHandler):
    """Hands requests on; of the first ones to create something, each kind once, it loses the answer."""

    protocol_version = "HTTP/1.1"
    behind = ""
    lost: list[str]

    def _pass_on(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kept = {name: value for name, value in self.headers.items() if name.lower() not in ("host", "connection")}
        answer = requests.request(self.command, self.behind + self.path, data=body, headers=kept, timeout=60)
        if self.path.endswith("/create") and self.path not in self.lost:
            self.lost.append(self.path)
            self.close_connection = True
            self.connection.close()
            return
        self.send_response(answer.status_code)
        self.send_header("Content-Type", answer.headers.get("Content-Type", "text/plain"))
        self.send_header("Content-Length", str(len(answer.content)))
        self.end_headers()
        self.wfile.write(answer.content)

    do_GET = do_POST = do_PUT = do_PATCH = _pass_on  # noqa: N815

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def losing(initialised_database: Path, tmp_path: Path, mlflow_server: Server) -> Iterator[type[Losing]]:
    """A lossy way to a real server; `behind` is the straight one."""
    shutil.copy(initialised_database, tmp_path / "server.db")
    with mlflow_server(f"sqlite:///{tmp_path}/server.db", tmp_path / "files") as behind:
        yield type("Way", (Losing,), {"behind": behind, "lost": []})


@pytest.fixture
def lossy(losing: type[Losing]) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), losing) as way:
        threading.Thread(target=way.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{way.server_port}"
        way.shutdown()


def test_runs_that_were_made_twice_count_once(lossy: str, losing: type[Losing], ended: EndedTrial, seen: Seen) -> None:
    record = ended()
    prepare_mlflow_store(lossy)
    parent = ensure_sweep_run(lossy, "demo", PLAN)
    losing.lost.remove("/api/2.0/mlflow/runs/create")  # once more, for the trial
    mirror = MlflowMirror(MlflowTarget(lossy, parent), record)
    mirror.finish(LifecycleState.done)
    finish_sweep_run(lossy, parent, {record.path.name: "done"})
    assert sorted(path.rpartition("mlflow/")[2] for path in losing.lost) == ["experiments/create", "runs/create"]

    client = MlflowClient(losing.behind)
    experiment = client.get_experiment_by_name(keys.EXPERIMENT).experiment_id
    assert len(client.search_runs([experiment])) == 4
    assert [run.info.run_id for run in seen.live(losing.behind, "sweep")] == [parent]
    (run,) = seen.live(losing.behind)
    assert seen.points(losing.behind, run) == seen.written(record)
    assert {run.info.status for run in client.search_runs([experiment])} == {"FINISHED", "KILLED"}
    read = load_sweep_runs(losing.behind, "demo")
    assert len(read.runs) == 1
    assert read.plan == PLAN

    # One that comes to light when all has ended: the server was still at work on the first request.
    tags = {key: run.data.tags[key] for key in (keys.TAG_KIND, keys.TAG_SWEEP, keys.TAG_TRIAL_ID, keys.TAG_RECORD)}
    client.create_run(experiment, tags=tags)
    parent_tags = client.get_run(parent).data.tags
    identity = {key: parent_tags[key] for key in (keys.TAG_KIND, keys.TAG_SWEEP, keys.TAG_SWEEP_ID)}
    client.create_run(experiment, tags=identity)
    tracking = MlflowTarget(losing.behind, parent)
    assert [each.twins for each in find_unsynced_data(tracking, "demo", [record], thorough=False)] == [1]
    assert ensure_sweep_run(losing.behind, "demo", PLAN) == parent
    sync_sweep_to_mlflow(tracking, "demo", [record])
    assert [each.info.run_id for each in seen.live(losing.behind)] == [run.info.run_id]
    assert [each.info.run_id for each in seen.live(losing.behind, "sweep")] == [parent]
    assert not any(find_unsynced_data(tracking, "demo", [record]))
