"""Directories of trials as the trainer leaves them, and what a store holds of them."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path

import pytest
from mlflow import MlflowClient
from mlflow.entities import Run

from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.trainer.recording.trial_ids import compute_trial_id
from tests.ports import free_port

ENVIRONMENT = {"git_commit": "f" * 40, "git_dirty": True, "code_hash": "c0de", "hardware": "2 cores", "python": "3.11"}
SWEEP = "demo"

EndedTrial = Callable[..., TrialRecord]
Server = Callable[..., AbstractContextManager[str]]


@pytest.fixture
def ended(tmp_path: Path) -> EndedTrial:
    """Makes the directory of a trial of the sweep `demo` that has ended: three metrics a step, samples, evaluations."""

    def make(
        seed: int = 0, steps: int = 4, state: LifecycleState = LifecycleState.done, runs: str = "runs"
    ) -> TrialRecord:
        config = compose(["algorithm=grpo", f"seed={seed}"])
        record = TrialRecord(tmp_path / runs / SWEEP / f"grpo-seed{seed}")
        record.create(config, TrialIdentity(SWEEP, "grpo", seed, compute_trial_id(config)), ENVIRONMENT)
        for step in range(steps):
            record.append_metrics(step, {"reward/mean": step / 3, "actor/pg_loss": float("nan"), "actor/lr": 2e-4})
        (record.path / "samples" / "step_0.parquet").write_bytes(b"rows")
        (record.path / "eval" / "step_0.json").write_text("{}")
        record.write_status(TrialStatus(state, steps - 1, steps, 1000.0, 2000.0, 2**22 + 1, socket.gethostname()))
        return record

    return make


class Seen:
    """What a store holds, asked of MLflow."""

    def live(self, uri: str, kind: str = "trial") -> list[Run]:
        """The runs that figures are drawn of."""
        client = MlflowClient(uri)
        found = client.search_runs([client.get_experiment_by_name(keys.EXPERIMENT).experiment_id])
        mine = [run for run in found if run.data.tags.get(keys.TAG_KIND) == kind]
        return [run for run in mine if run.data.tags.get(keys.TAG_SUPERSEDED) != "true"]

    def points(self, uri: str, run: Run) -> list[tuple[str, int, int]]:
        """(metric, step, timestamp) of every point, a doubled one twice."""
        client = MlflowClient(uri)
        histories = [client.get_metric_history(run.info.run_id, key) for key in run.data.metrics]
        return sorted((point.key, point.step, point.timestamp) for history in histories for point in history)

    def written(self, record: TrialRecord) -> list[tuple[str, int, int]]:
        """The same of a directory."""
        return sorted((key, line.step, line.timestamp_ms) for line in record.metric_lines() for key in line.metrics)


@pytest.fixture
def seen() -> Seen:
    return Seen()


@pytest.fixture(scope="session")
def mlflow_server() -> Server:
    """Starts a real MLflow server on a database, within a block."""
    return _serve


@contextlib.contextmanager
def _serve(
    backend: str, artifacts: Path | str, workers: int = 1, python: str = sys.executable, **environment: str
) -> Iterator[str]:
    """A real MLflow server; leaving the block kills it without warning, as a crash would."""
    port = free_port()
    command = [python, "-m", "mlflow", "server", "--host", "127.0.0.1", "--port", str(port)]
    command += ["--workers", str(workers), "--artifacts-destination", str(artifacts)]
    told = {"MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false", "MLFLOW_DISABLE_TELEMETRY": "true"}
    told |= {"MLFLOW_BACKEND_STORE_URI": backend, **environment}
    server = subprocess.Popen(
        command,
        env={**os.environ, **told},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        _wait_for(f"http://127.0.0.1:{port}/health")
        yield f"http://127.0.0.1:{port}"
    finally:
        os.killpg(server.pid, signal.SIGKILL)
        server.wait()


def _wait_for(address: str) -> None:
    for _ in range(900):
        with contextlib.suppress(urllib.error.URLError, ConnectionError, TimeoutError):
            urllib.request.urlopen(address, timeout=2).close()
            return
        time.sleep(0.2)
    raise AssertionError(f"{address} did not come up")
