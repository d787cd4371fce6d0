"""Reading a real tracking server, open and behind a password."""

from __future__ import annotations

import base64
import os
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING

import pandas as pd
import pytest
import requests
from mlflow import MlflowClient

from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.client import ClientStore
from minrl.core.errors import ConfigError
from tests.ports import free_port

if TYPE_CHECKING:
    from pathlib import Path

    from tests.analysis.conftest import Store

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def server(store: Store, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """MLflow's own server over the shared store."""
    address = f"http://127.0.0.1:{free_port()}"
    command = [sys.executable, "-m", "mlflow", "server", "--backend-store-uri", store.uri, "--workers", "1"]
    environment = {**os.environ, "MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false", "MLFLOW_DISABLE_TELEMETRY": "true"}
    command += ["--artifacts-destination", str(tmp_path_factory.mktemp("artifacts"))]
    process = subprocess.Popen(
        [*command, "--port", address.rpartition(":")[2]],
        env=environment,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        _wait(address)
        yield address
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def _wait(address: str) -> None:
    deadline = time.monotonic() + 200
    while time.monotonic() < deadline:
        try:
            urllib.request.urlopen(f"{address}/health", timeout=2).close()
            return
        except OSError:
            time.sleep(0.2)
    raise AssertionError(f"{address} did not come up")


@pytest.fixture
def guarded(server: str) -> Iterator[str]:
    """The same server behind a door that wants a password."""
    wanted = "Basic " + base64.b64encode(b"ada:lovelace").decode()

    class Door(BaseHTTPRequestHandler):
        def _pass(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if self.headers.get("Authorization") != wanted:
                self.send_error(401)
                return
            answer = requests.request(
                self.command, server + self.path, data=body, headers={"Content-Type": "application/json"}, timeout=60
            )
            self.send_response(answer.status_code)
            self.send_header("Content-Type", answer.headers["Content-Type"])
            self.end_headers()
            self.wfile.write(answer.content)

        do_GET = do_POST = _pass  # noqa: N815  # names that http.server looks for

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Door) as door:
        threading.Thread(target=door.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{door.server_port}"
        door.shutdown()


def test_server_matches_its_database(server: str, store: Store) -> None:
    progress: list[tuple[int, int]] = []
    served = load_sweep_runs(server, "pair", progress=lambda done, total: progress.append((done, total)))
    direct = load_sweep_runs(store.uri, "pair")
    pd.testing.assert_frame_equal(served.runs, direct.runs)
    pd.testing.assert_frame_equal(served.metrics, direct.metrics)
    assert progress[-1] == (4, 4)


def test_server_login_uses_mlflow_credentials(guarded: str, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ConfigError, match="needs a login"):
        load_sweep_runs(guarded, "pair")
    monkeypatch.setenv("MLFLOW_TRACKING_USERNAME", "ada")
    monkeypatch.setenv("MLFLOW_TRACKING_PASSWORD", "lovelace")
    pd.testing.assert_frame_equal(load_sweep_runs(guarded, "pair").metrics, load_sweep_runs(store.uri, "pair").metrics)


def test_the_plan_comes_with_the_runs(server: str, store: Store) -> None:
    store.plan("pair", [("grpo", 0)])
    plan = load_sweep_runs(server, "pair").plan
    assert plan is not None
    assert plan == load_sweep_runs(store.uri, "pair").plan


def test_artifacts_that_the_server_keeps_are_listed_and_read(server: str, tmp_path: Path) -> None:
    client = MlflowClient(server)
    run = client.create_run(client.create_experiment("kept by the server"))
    for name in ("b 1.txt", "a.txt"):
        (tmp_path / name).write_text(name)
        client.log_artifact(run.info.run_id, str(tmp_path / name), "some/folder")
    assert run.info.artifact_uri.startswith("mlflow-artifacts:")
    stored = StoredRun(run.info.run_id, {}, {}, None, run.info.artifact_uri)
    store = ClientStore(server)
    assert store.list_artifacts(stored, "some/folder") == ["some/folder/a.txt", "some/folder/b 1.txt"]
    assert store.list_artifacts(stored, "some") == store.list_artifacts(stored, "nothing") == []
    assert store.read_artifact(stored, "some/folder/b 1.txt") == b"b 1.txt"
    assert store.read_artifact(stored, "some/none.txt") is None
