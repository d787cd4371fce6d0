"""PostgreSQL behind MLflow's server, with as many trials writing at once as a small cluster runs."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from mlflow import MlflowClient

from minrl.api.opening import open_study
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.missing import find_unsynced_data
from minrl.records.tracking.parent import ensure_sweep_run, finish_sweep_run
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.records.tracking.view import prepare_sweep_page
from minrl.sweeps.storage.objects.bucket import Bucket, SyncedFolder
from tests.conftest import ROOT
from tests.in_process import run_minrl
from tests.ports import free_port
from tests.sweeps.conftest import command_environment
from tests.sweeps.object_store import BUCKET, object_store
from tests.written_sweep import write_sweep

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial, Seen, Server

pytestmark = pytest.mark.postgres

WRITERS, STEPS = 16, 25


def _programs() -> Path:
    """Debian keeps them beside each other by version, outside of the path."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[4]))
    if not found and shutil.which("initdb"):
        found = [Path(str(shutil.which("initdb")))]
    if not found:
        pytest.skip("no PostgreSQL server: apt-get install postgresql")
    return found[-1].parent


@pytest.fixture
def postgres() -> Iterator[str]:
    """The address of an empty database, on loopback, of a server that is gone afterwards; it refuses to run as root."""
    driver = next((name for name in ("psycopg", "psycopg2") if find_spec(name)), None)
    if driver is None:
        pytest.skip("no driver for PostgreSQL: pip install psycopg2-binary")
    programs = _programs()
    user = "nobody" if os.geteuid() == 0 else None
    folder = Path(tempfile.mkdtemp(prefix="minrl-postgres-"))
    if user is not None:
        shutil.chown(folder, user)
    data, port = folder / "data", free_port()
    options = f"-p {port} -c listen_addresses=127.0.0.1 -c unix_socket_directories={folder} -c fsync=off"

    def run(program: str, *arguments: str) -> None:
        command = [str(programs / program), "-D", str(data), *arguments]
        subprocess.run(command, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL, timeout=120)

    try:
        run("initdb", "-U", "minrl", "--auth=trust", "-E", "UTF8", "--locale=C")
        run("pg_ctl", "-w", "-l", str(folder / "log"), "-o", options, "start")
        try:
            yield f"postgresql+{driver}://minrl:topsecret@127.0.0.1:{port}/postgres"
        finally:
            run("pg_ctl", "-m", "immediate", "stop")
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def test_sixteen_trials_write_at_once_and_nothing_is_lost_or_doubled(
    postgres: str,
    mlflow_server: Server,
    ended: EndedTrial,
    seen: Seen,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
) -> None:
    records = [ended(seed, steps=1) for seed in range(WRITERS)]
    with mlflow_server(postgres, tmp_path / "files", workers=2) as uri:
        prepare_mlflow_store(uri)
        parent = ensure_sweep_run(uri, "demo", {"trials": []})
        tracking = MlflowTarget(uri, parent)

        def train(record: TrialRecord) -> None:
            mirror = MlflowMirror(tracking, record)
            for step in range(1, STEPS):
                record.append_metrics(step, {f"section/name_{key}": step + key / 7 for key in range(40)})
                mirror.update()
            mirror.finish(LifecycleState.done)

        start = time.monotonic()
        with ThreadPoolExecutor(WRITERS) as trials:
            list(trials.map(train, records))
        print(f"{WRITERS} trials of {STEPS} steps in {time.monotonic() - start:.1f} s")
        finish_sweep_run(uri, parent, {record.path.name: "done" for record in records})
        lacking = [each for each in find_unsynced_data(tracking, "demo", records) if each]
        assert lacking == []
        runs = seen.live(uri)
        assert len(runs) == WRITERS
        by_seed = {run.data.tags["minrl.seed"]: run for run in runs}
        for record in records[:4]:
            assert seen.points(uri, by_seed[str(record.identity().seed)]) == seen.written(record)
    assert "MLflow lacks" not in caplog.text


@pytest.mark.timeout(3600)
def test_sixteen_trials_keep_everything_in_postgres_and_object_storage(
    postgres: str, mlflow_server: Server, ended: EndedTrial, seen: Seen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Steps of a second, for `MINRL_WRITING_S` seconds; prints what a step takes longer than beside files alone."""
    alone = together([ended(seed, steps=1, runs="files") for seed in range(WRITERS)])
    records = [ended(seed, steps=1) for seed in range(WRITERS)]
    with object_store() as store:
        for name, value in store.surroundings.items():
            monkeypatch.setenv(name, value)
        away = {"MLFLOW_S3_ENDPOINT_URL": store.surroundings["AWS_ENDPOINT_URL"]}
        with mlflow_server(postgres, f"{BUCKET}/mlflow", workers=2, **away) as uri:
            prepare_mlflow_store(uri)
            tracking = MlflowTarget(uri, ensure_sweep_run(uri, "demo", {"trials": []}))
            kept = together(records, uri, tracking.parent_run_id, f"{BUCKET}/runs")
            print(f"the slowest trial's mean step: {alone:.3f} s with files, {kept:.3f} s, {kept / alone:.3f}")
            assert [each for each in find_unsynced_data(tracking, "demo", records) if each] == []
            runs = {run.data.tags["minrl.seed"]: run for run in seen.live(uri)}
            for record in records:
                assert seen.points(uri, runs[str(record.identity().seed)]) == seen.written(record)
        SyncedFolder(Bucket(f"{BUCKET}/runs"), "demo", tmp_path / "there").pull()
    for record in records:
        there = tmp_path / "there" / record.path.name
        assert (there / "metrics.jsonl").read_bytes() == (record.path / "metrics.jsonl").read_bytes()


def together(records: list[TrialRecord], *kept: str) -> float:
    """Trains all at once, each in a process of its own; the mean step of the trial whose steps took longest.

    kept: where what they write is kept (`writer.py`).
    """
    seconds, pipe = os.environ.get("MINRL_WRITING_S", "20"), subprocess.PIPE
    with ExitStack() as stack:
        writers = []
        for record in records:
            command = [sys.executable, "-m", "tests.records.tracking.writer", str(record.path), seconds, *kept]
            started = subprocess.Popen(command, cwd=ROOT, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
            writers.append(stack.enter_context(started))
        for writer in writers:
            assert writer.stdout is not None
            assert writer.stdout.readline() == "ready\n", writer.communicate()[1]
        for writer in writers:
            assert writer.stdin is not None
            writer.stdin.write("\n")
            writer.stdin.flush()
        said = [writer.communicate() for writer in writers]
    assert "MLflow lacks" not in "".join(errors for _, errors in said)
    return max(float(took) for took, _ in said)


def test_a_colleague_reads_a_sweep_from_a_teams_server_alone(
    postgres: str, mlflow_server: Server, seen: Seen, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A sweep with an axis and a benchmark. Only the server has the keys of the bucket."""
    variants = {name: [f"algorithm={name}"] for name in ("grpo", "raft")}
    axes, evaluations = {"optim.lr_scale": [1, 3]}, {"cold": ["evaluation.temperature=0.5"]}
    write_sweep(tmp_path / "runs", variants, seeds=3, axes=axes, evaluations=evaluations)
    expected = open_study("mine", tmp_path / "runs").table().brief
    monkeypatch.chdir(tmp_path)
    with object_store() as store:
        access = store.surroundings | {"MLFLOW_S3_ENDPOINT_URL": store.surroundings["AWS_ENDPOINT_URL"]}
        with mlflow_server(postgres, f"{BUCKET}/mlflow", **access) as uri:
            done = run_minrl(["sync", "mine", "--tracking-uri", uri], tmp_path, command_environment(tmp_path))
            assert done.returncode == 0, done.stdout + done.stderr
            assert repr(open_study("mine", tmp_path / "colleague", uri).table().brief) == repr(expected)
            [sweep] = seen.live(uri, "sweep")
            assert sweep.data.tags[keys.TAG_VERDICT] == expected.answer
            assert sweep.data.metrics["held-out accuracy/raft lr_scale 3"] == pytest.approx(40, abs=2)
            page = prepare_sweep_page(uri, "mine")
            assert len(page.trials) == 12
            assert "metrics.`held-out accuracy/cold`" in page.state["selectedColumns"]
            report = MlflowClient(uri).download_artifacts(sweep.info.run_id, "report.html", str(tmp_path))
            assert 'id="documents"' in Path(report).read_text()
        assert any(name.endswith(f"{sweep.info.run_id}/artifacts/report.html") for name in store.names())
