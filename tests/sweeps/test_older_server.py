"""A sweep logs to a real server of MLflow 2.22, which gets an environment of its own.

MINRL_MLFLOW_2_PYTHON may name the Python of one that exists.
"""

import os
import signal
import subprocess
import sys
import time
from urllib.parse import parse_qs

import pytest
from mlflow import MlflowClient
from mlflow.entities import Metric
from mlflow.exceptions import MlflowException

from minrl import open_study
from minrl.analysis.runs.stores.client import ClientStore
from minrl.core import keys
from minrl.sweeps.planning.ledger import read_ledger
from tests.conftest import ROOT
from tests.records.tracking.conftest import mlflow_server  # noqa: F401
from tests.sweeps.conftest import SECOND_LONG, start_minrl
from tests.sweeps.same_trials import assert_mirror_is_whole

pytestmark = [pytest.mark.fetch, pytest.mark.long, pytest.mark.timeout(1800)]

PACKAGES = ("mlflow==2.22.2", "sqlalchemy<2.1", "setuptools<80")
STEPS = 60


@pytest.fixture(scope="module")
def server(mlflow_server, tmp_path_factory):  # noqa: F811
    folder = tmp_path_factory.mktemp("mlflow_2")
    python = os.environ.get("MINRL_MLFLOW_2_PYTHON")
    if python is None:
        python = str(folder / "venv" / "bin" / "python")
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder / "venv"], check=True)
        (folder / "overrides.txt").write_text("pyarrow")  # those that it allows have no build for this Python
        install = [sys.executable, ROOT / "tools" / "run_uv.py", "pip", "install", "--python", python]
        subprocess.run([*install, "--overrides", "overrides.txt", *PACKAGES], cwd=folder, check=True)
    with mlflow_server(f"sqlite:///{folder}/mlflow.db", folder / "files", python=python) as uri:
        yield uri


def test_the_server_rejects_values_that_it_has(server):
    client = MlflowClient(server)
    run_id = client.create_run("0").info.run_id
    metrics = [Metric(f"metric_{index}", 1.0, 1000, 0) for index in range(200)]
    client.log_batch(run_id, metrics)
    with pytest.raises(MlflowException, match="UNIQUE"):
        client.log_batch(run_id, metrics)


@pytest.mark.usefixtures("with_system_metrics")
def test_a_sweep_with_a_resume_logs_every_point_once(server, write_spec, minrl, tmp_path):
    settings = [*SECOND_LONG, f"trainer.steps={STEPS}", "evaluation.every=30", "evaluation.final_k=2"]
    variants = {"raftpp": ["algorithm=raftpp"], "rej": ["algorithm=reinforce_rej"]}
    command = ["sweep", str(write_spec(overrides=settings, variants=variants)), "--tracking-uri", server]
    sweep_dir = tmp_path / "runs" / "small"
    process = start_minrl(command, tmp_path)
    while not (sweep_dir / "plan.json").exists() or max(row.step for row in read_ledger(sweep_dir)) < 20:
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.1)
    process.send_signal(signal.SIGTERM)
    process.communicate()
    assert 20 <= max(row.step for row in read_ledger(sweep_dir)) < STEPS

    code, printed = minrl(*command)
    assert code == 0, printed
    assert_mirror_is_whole(tmp_path / "runs", server)
    assert not any("MLflow lacks" in (row.path / "log.txt").read_text() for row in read_ledger(sweep_dir))
    assert minrl("sync", "--tracking-uri", server)[0] == 0
    from_server = open_study("small", tmp_path / "elsewhere", server)
    from_folders = open_study("small", tmp_path / "runs")
    assert from_server.compare("raftpp", "rej").effect == from_folders.compare("raftpp", "rej").effect

    from_client = ClientStore(server)  # it reads files that are in a bucket
    trial = from_client.runs("small", "trial")[0]
    assert from_client.read_artifact(trial, from_client.list_artifacts(trial, "final")[0])

    search_filter = parse_qs(minrl("ui", "small", "--tracking-uri", server)[1].partition("?")[2])["searchFilter"][0]
    client = MlflowClient(server)
    assert len(client.search_runs([client.get_experiment_by_name(keys.EXPERIMENT).experiment_id], search_filter)) == 2
    code, printed = minrl("sync", "--policy", "raftpp", "--tracking-uri", server)
    assert (code, "MLflow 3" in printed) == (2, True)
