"""The built-in trainer on a real Slurm: disturbed jobs give the weights of an undisturbed run."""

import signal
import sqlite3
import subprocess
import time
from contextlib import closing, contextmanager

import psutil
import pytest
import yaml

from minrl.sweeps.planning.ledger import TrialState
from tests.sweeps.conftest import SECOND_LONG
from tests.sweeps.slurm.cluster import REQUEUED, start_cluster

pytestmark = [pytest.mark.long, pytest.mark.timeout(3000)]

QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
SERVER = "http://127.0.0.1:5000"  # the cluster has its own loopback
# Grades in another process, and takes its death for a wrong answer. A step takes seconds until "hurry" exists.
REWARD = """
import os, subprocess

def reward(completions):
    is_alive = subprocess.run(["sleep", "0" if os.path.exists("hurry") else "4"]).returncode == 0
    return [float(is_alive and sum(map(ord, text)) % 2) for text in completions]
"""
OVERRIDES = [*SECOND_LONG, "algorithm=grpo", "trainer.steps=120", "evaluation.every=60", "task.reward=slow.py:reward"]


def write_sweep(cluster, *overrides):
    (cluster.folder / "slow.py").write_text(REWARD)
    content = {"name": "small", "overrides": [*OVERRIDES, *overrides], "variants": {"grpo": []}, "seeds": [0]}
    (cluster.folder / "small.yaml").write_text(yaml.safe_dump(content))


def wait_for_further_steps(cluster):
    """Returns the node of the job."""
    steps = sum(row.step for row in cluster.read_rows())
    cluster.wait_until(lambda: sum(row.step for row in cluster.read_rows()) > steps + 1)
    return cluster.run("squeue", "--noheader", "--states=RUNNING", "--format=%N").stdout.strip()


def read_weights(sweep_dir):
    return {file.parts[-3]: file.read_bytes() for file in sweep_dir.glob("*/policy/model.safetensors")}


@contextmanager
def serve_mlflow(cluster):
    """Leaving the block kills the server."""
    settings = ["MLFLOW_SERVER_ENABLE_JOB_EXECUTION=false", "MLFLOW_DISABLE_TELEMETRY=true"]
    command = ["python", "-m", "mlflow", "server", "--workers=1", "--backend-store-uri=sqlite:///server.db"]
    folder = cluster.root / "login"
    server = cluster.start("env", f"--chdir={folder}", *settings, *command, **QUIET)
    try:
        check = f"import urllib.request; urllib.request.urlopen('{SERVER}/health')"
        while cluster.run("python", "-c", check, check=False).returncode:
            assert server.poll() is None
            cluster.run("sleep", "2")
        yield folder / "server.db"
    finally:
        for process in psutil.Process(server.pid).children(recursive=True):
            process.kill()
        server.wait()


def test_a_sweep_survives_all_that_a_cluster_does_to_it():
    with start_cluster(MORE_CONF="SlurmdTimeout=60") as cluster:
        write_sweep(cluster)
        cluster.environment["MLFLOW_TRACKING_URI"] = SERVER
        submit = ("submit", "small.yaml", "--slurm", "--concurrency=1")
        assert cluster.run("minrl", *submit, check=False).returncode == 2  # MLflow is checked at submission
        with serve_mlflow(cluster):
            cluster.minrl(*submit, "--", "--time=3")
            wait_for_further_steps(cluster)
            cluster.minrl(*submit, "--add-seeds=1")
        (cluster.folder / "slow.py").write_text("def reward(response): return 0.0")
        cluster.wait_until(lambda: cluster.list_endings().count(REQUEUED) == 2)  # the second job starts without MLflow
        wait_for_further_steps(cluster)
        cluster.preempt_all()
        cluster.wait_until(lambda: "PREEMPTED" in cluster.list_endings())
        cluster.kill_node(wait_for_further_steps(cluster))
        with serve_mlflow(cluster) as store:
            (cluster.folder / "hurry").touch()
            cluster.wait_for_empty_queue()
            with closing(sqlite3.connect(store)) as database:
                runs = database.execute("SELECT name, status FROM runs ORDER BY name").fetchall()
                query = "SELECT COUNT(*), COUNT(DISTINCT step) FROM metrics WHERE key = 'reward/mean' GROUP BY run_uuid"
                points = database.execute(query).fetchall()
        print(cluster.user, cluster.list_endings(), runs, points)
        assert "NODE_FAIL" in cluster.list_endings()
        assert [row.state for row in cluster.read_rows()] == [TrialState.done] * 2
        assert [status for _, status in runs] == ["FINISHED"] * 3  # with the sweep's own
        assert points == [(120, 120)] * 2

        write_sweep(cluster)
        cluster.minrl("sweep", "small.yaml", "--add-seeds=1", "--offline", "--runs-dir=calm")
        calm = read_weights(cluster.folder / "calm" / "small")
        assert len(set(calm.values())) == 2
        assert read_weights(cluster.folder / "runs" / "small") == calm


def read_attempts(cluster):
    """When each running job has started, and how often it was requeued."""
    lines = cluster.run("squeue", "-h", "--array", "-t", "RUNNING", "-O", "JobArrayID,StartTime,RestartCnt").stdout
    return {label: attempt for label, *attempt in map(str.split, lines.splitlines())}


def reach_time_limit(cluster, job, pauses_controller):
    """Returns once the job runs again."""
    before = read_attempts(cluster)[job]
    if pauses_controller:
        with cluster.pause_controller():
            cluster.find_job_process(job).send_signal(signal.SIGUSR1)  # the controller's last act
            time.sleep(30)
    else:  # the warning is then due
        cluster.run("scontrol", "update", f"job={job}", "EndTime=now+2minutes", user="root")
        cluster.wait_until(lambda: job not in read_attempts(cluster))
        cluster.run("scontrol", "update", f"job={job}", "TimeLimit=60", user="root")
    cluster.wait_until(lambda: read_attempts(cluster).get(job, before) != before)


@pytest.mark.release
@pytest.mark.parametrize("pauses_controller", [False, True])
def test_the_end_of_one_job_disturbs_no_other(pauses_controller):
    with start_cluster(MESSAGE_TIMEOUT="5") as cluster:
        write_sweep(cluster, "trainer.steps=80")
        cluster.minrl("submit", "small.yaml", "--slurm", "--offline", "--add-seeds=1-2", "--", "--time=60")
        cluster.wait_until(lambda: [row.step > 0 for row in cluster.read_rows()] == [True] * 3)
        *others, last = jobs = sorted(read_attempts(cluster))  # the last has the array's own id
        assert len(jobs) == 3
        for job in (*others, last):
            if job == last:
                cluster.run("scancel", others[0])
            undisturbed = {label: attempt for label, attempt in read_attempts(cluster).items() if label != job}
            reach_time_limit(cluster, job, pauses_controller)
            assert {label: attempt for label, attempt in read_attempts(cluster).items() if label != job} == undisturbed
        assert sorted(cluster.list_jobs()) == jobs[1:]
        (cluster.folder / "hurry").touch()
        cluster.wait_for_empty_queue()
        assert sorted(cluster.list_endings()) == ["CANCELLED", "COMPLETED", "COMPLETED", *[REQUEUED] * 3]

        cluster.minrl("sweep", "small.yaml", "--add-seeds=1-2", "--offline", "--runs-dir=calm")
        calm = read_weights(cluster.folder / "calm" / "small")
        assert len(set(calm.values())) == 3
        assert read_weights(cluster.folder / "runs" / "small") == calm


@pytest.mark.deepspeed
def test_a_trial_with_deepspeed_runs_on_both_nodes_and_resumes():
    pytest.importorskip("deepspeed")
    with start_cluster() as cluster:
        cluster.environment["TORCH_EXTENSIONS_DIR"] = str(cluster.root / "login" / "operators")
        write_sweep(cluster, "trainer.steps=30", "engine=deepspeed", "engine.zero_stage=2", "engine.ranks=2")
        cluster.minrl("submit", "small.yaml", "--slurm", "--", "--nodes=2")
        assert wait_for_further_steps(cluster) == "n[1-2]"
        assert cluster.list_hosts_with("libtorch") == {"n1", "n2"}
        cluster.run("scancel", "--batch", "--signal=USR1", *cluster.list_jobs())
        cluster.wait_until(lambda: REQUEUED in cluster.list_endings())
        [stopped] = cluster.read_rows()
        assert (stopped.path / "checkpoints" / f"step_{stopped.step}").is_dir()
        (cluster.folder / "hurry").touch()
        cluster.wait_for_empty_queue()
        assert cluster.list_endings() == [REQUEUED, "COMPLETED"]

        cluster.minrl("sweep", "small.yaml", "--offline", "--runs-dir=calm")
        calm = read_weights(cluster.folder / "calm" / "small")
        assert len(calm) == 1
        assert read_weights(cluster.folder / "runs" / "small") == calm
