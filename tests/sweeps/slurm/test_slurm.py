"""`minrl submit --slurm` and users' own job scripts, on a real Slurm and with a custom trainer."""

import json
import shutil

import pytest

from minrl.records.plan import list_submission_files
from minrl.sweeps.planning.ledger import TrialState
from tests.sweeps.conftest import ROOT
from tests.sweeps.slurm.cluster import REQUEUED, start_cluster
from tests.sweeps.slurm.conftest import read_starts, write_sweep

pytestmark = [pytest.mark.long, pytest.mark.timeout(1500)]

SUBMIT = ("submit", "my sweep.yaml", "--slurm", "--allow-command", "--offline")
FORMER_SCRIPT = """#!/bin/bash
#SBATCH --gpus=1
#SBATCH --signal=USR1@600
srun minrl work "$1" --runs-dir "$2" --allow-command --offline
"""


def wait_for_starts(cluster, count):
    cluster.wait_until(lambda: len(read_starts(cluster.folder)) >= count)


def warn_of_time_limit(cluster):
    cluster.run("scancel", "--batch", "--signal=USR1", *cluster.list_jobs("RUNNING"))


def finish(cluster):
    (cluster.folder / "release").touch()
    cluster.wait_for_empty_queue()
    assert {row.state for row in cluster.read_rows()} == {TrialState.done}


def count_submissions(cluster):
    return len(list_submission_files(cluster.folder / "runs" / "small"))


def test_one_command_runs_a_sweep_to_its_end(cluster):
    cluster.minrl(*SUBMIT, "--", "--hold")
    [job] = cluster.list_jobs("PENDING")
    assert f"{job}: waiting (JobHeldUser)" in cluster.minrl("status", "small")
    (cluster.folder / "my sweep.yaml").write_text("seeds: [half edited")
    (cluster.folder / "train.sh").write_text("exit 1")

    cluster.run("scontrol", "release", job)
    wait_for_starts(cluster, 1)
    assert f"{job}: running on n" in cluster.minrl("status", "small")
    warn_of_time_limit(cluster)
    wait_for_starts(cluster, 2)
    finish(cluster)
    assert cluster.list_endings() == [REQUEUED, "COMPLETED"]
    assert count_submissions(cluster) == 1
    assert "restart 1" in cluster.minrl("logs", "small")


def test_submitting_again_adds_only_the_missing_jobs(cluster):
    cluster.minrl(*SUBMIT, "--", "--hold")
    [first] = cluster.list_jobs()
    cluster.minrl(*SUBMIT)
    assert cluster.list_jobs() == [first]
    cluster.minrl(*SUBMIT, "--add-seeds", "1-2", "--", "--hold")
    assert first in cluster.list_jobs()
    assert len(cluster.list_jobs()) == 3
    cluster.minrl("sweep", "my sweep.yaml", "--offline", "--add-seeds", "3")  # this node has no GPU
    assert len(cluster.list_jobs()) == 3
    assert len(cluster.read_rows()) == 4
    assert not read_starts(cluster.folder)

    cluster.minrl(*SUBMIT, "--concurrency=2", "--", "--hold", "--time=30")
    assert first not in cluster.list_jobs()
    assert len(cluster.list_jobs()) == 2
    cluster.minrl(*SUBMIT)
    assert len(cluster.list_jobs()) == 2
    (cluster.folder / "release").touch()
    cluster.run("scontrol", "release", cluster.list_jobs()[0])
    finish(cluster)  # the other job is needless by then
    assert sorted(read_starts(cluster.folder)) == ["0", "1", "2", "3"]
    cluster.minrl(*SUBMIT)
    assert not cluster.list_jobs()


def test_a_lower_concurrency_ends_running_jobs(cluster):
    write_sweep(cluster.folder, seeds=[0, 1])
    cluster.minrl(*SUBMIT)
    wait_for_starts(cluster, 2)
    cluster.minrl(*SUBMIT, "--concurrency=1")
    cluster.wait_until(lambda: len(cluster.list_jobs()) == 1)
    finish(cluster)
    assert len(read_starts(cluster.folder)) == 3  # the job that stayed has resumed the other one's trial


def test_waiting_has_the_sweeps_exit_code_and_ignores_a_colleagues_needless_jobs(cluster):
    if cluster.user == "root":
        pytest.skip("other users cannot read this Python")
    cluster.run("sh", "-c", "chmod 2775 . && umask 002 && mkdir runs && touch starts release")

    def minrl_as(user, *arguments):
        return cluster.run("sh", "-c", 'umask 002 && exec minrl "$@"', "sh", *arguments, user=user, check=False)

    assert minrl_as("user1", *SUBMIT, "--", "--hold").returncode == 0
    assert "submitted by user1" in minrl_as("user2", "status", "small").stdout
    assert minrl_as("user2", *SUBMIT, "--wait").returncode == 0
    assert read_starts(cluster.folder) == ["0"]
    assert len(cluster.list_jobs()) == 1
    assert minrl_as("user1", "stop", "small").returncode == 0
    assert not cluster.list_jobs()

    (cluster.folder / "train.sh").write_text("exit 3")
    assert minrl_as("user1", *SUBMIT, "--wait").returncode == 1


def test_python_submits_and_waits_for_the_results(cluster):
    (cluster.folder / "release").touch()
    call = "minrl.sweep('my sweep.yaml', slurm='--time=30', allow_command=True, offline=True)"
    assert cluster.run("python", "-c", f"import minrl; print(len({call}.runs))").stdout.split()[-1] == "1"
    assert cluster.list_endings() == ["COMPLETED"]


def test_a_rejected_job_and_a_dry_run_leave_nothing(cluster):
    assert cluster.run("minrl", *SUBMIT, "--", "--partition=none", check=False).returncode == 2
    assert "#SBATCH --gres=gpu:1" in cluster.minrl(*SUBMIT, "--dry-run")
    write_sweep(cluster.folder, resources={"gpus": 3})
    assert cluster.run("minrl", *SUBMIT, check=False).returncode == 2
    assert not cluster.list_jobs()
    assert not (cluster.folder / "runs" / "small").exists()


def test_stop_lasts_until_the_next_submission_and_scancel_ends_a_job(cluster):
    write_sweep(cluster.folder, seeds=[0, 1])
    cluster.minrl(*SUBMIT, "--", "--nodelist=n1", "--exclusive")
    wait_for_starts(cluster, 1)
    cluster.minrl("stop", "small")
    cluster.wait_for_empty_queue()
    assert read_starts(cluster.folder) == ["0"]

    cluster.minrl(*SUBMIT, "--concurrency=1")
    wait_for_starts(cluster, 2)
    cluster.run("scancel", *cluster.list_jobs())
    cluster.wait_for_empty_queue()
    assert read_starts(cluster.folder) == ["0", "0"]
    assert "minrl submit small --slurm" in cluster.minrl("status", "small")
    cluster.minrl("submit", "small", "--slurm", "--offline")
    finish(cluster)


@pytest.mark.parametrize("mode", ["PreemptMode=REQUEUE", "PreemptMode=CANCEL", "PreemptMode=CANCEL GraceTime=30"])
def test_a_preempted_job_continues(mode):
    with start_cluster(MORE_CONF=f"PartitionName=spare Nodes=n[1-2] PriorityTier=1 {mode}") as cluster:
        write_sweep(cluster.folder)
        cluster.minrl(*SUBMIT, "--", "--partition=spare")
        wait_for_starts(cluster, 1)
        cluster.preempt_all()
        wait_for_starts(cluster, 2)
        finish(cluster)
        assert "PREEMPTED" in cluster.list_endings()
        assert read_starts(cluster.folder) == ["0", "0"]


def test_a_job_without_progress_is_not_requeued_for_ever(cluster):
    cluster.minrl(*SUBMIT)
    for count in range(1, 5):  # only the first attempt takes steps
        wait_for_starts(cluster, count)
        cluster.wait_until(lambda: cluster.read_rows()[0].step >= 1)
        warn_of_time_limit(cluster)
    cluster.wait_for_empty_queue()
    assert cluster.list_endings() == [REQUEUED] * 3 + ["FAILED"]
    assert "higher --time" in cluster.minrl("logs", "small")


@pytest.mark.release
def test_four_quarter_trials_share_one_job_and_resume_together_despite_sbatch_variables(cluster):
    write_sweep(cluster.folder, seeds=[0, 1, 2, 3], resources={"gpus": 0.25, "cpus": 1})
    cluster.environment |= {"SBATCH_NO_REQUEUE": "1", "SBATCH_ARRAY_INX": "1-5", "SBATCH_WAIT": "1"}
    cluster.minrl(*SUBMIT)
    wait_for_starts(cluster, 4)  # none of them can end yet
    assert cluster.run("squeue", "--noheader", "--array", "--format=%C %b").stdout.split() == ["4", "gres:gpu:1"]
    cluster.wait_until(lambda: {row.state for row in cluster.read_rows()} == {TrialState.running})
    assert len({(row.place.slurm_job, row.place.gpu_ids) for row in cluster.read_rows()}) == 1
    warn_of_time_limit(cluster)
    wait_for_starts(cluster, 8)
    finish(cluster)
    assert cluster.list_endings() == [REQUEUED, "COMPLETED"]


@pytest.mark.release
def test_a_job_returns_a_filled_gpu_and_comes_back(cluster):
    (cluster.root / "used").write_text("23000")
    cluster.minrl(*SUBMIT)
    cluster.wait_until(lambda: cluster.list_endings() == [REQUEUED])
    assert not read_starts(cluster.folder)
    (cluster.root / "used").unlink()
    finish(cluster)


@pytest.mark.release
@pytest.mark.parametrize("nodes", [1, 2])
def test_status_shows_that_a_killed_job_runs_nothing(cluster, nodes):
    cluster.minrl(*SUBMIT, "--", f"--nodes={nodes}")
    cluster.wait_until(lambda: cluster.read_rows()[0].step)
    [row] = json.loads(cluster.minrl("status", "small", "--json"))
    assert (row["standing"], [job["state"] for job in row["slurm_jobs"]]) == ("running", ["RUNNING"])
    assert "run by" in cluster.minrl("status", "small")
    cluster.kill_jobs()
    cluster.wait_for_empty_queue()
    assert cluster.read_rows()[0].state is TrialState.running  # by its heartbeat
    [row] = json.loads(cluster.minrl("status", "small", "--json"))
    assert (row["standing"], row["slurm_jobs"]) == ("interrupted", [])
    assert "nothing runs this sweep" in cluster.minrl("status", "small")


def test_a_script_of_an_earlier_release_neither_submits_an_edit_nor_undoes_a_stop(cluster):
    write_sweep(cluster.folder, seeds=[0, 1])
    (cluster.folder / "former.slurm").write_text(FORMER_SCRIPT)
    sbatch = ("sbatch", "--array=1-2%1", "former.slurm", "my sweep.yaml", "runs")
    cluster.run(*sbatch)
    wait_for_starts(cluster, 1)
    cluster.minrl("stop", "small")
    cluster.wait_for_empty_queue()
    assert read_starts(cluster.folder) == ["0"]
    assert count_submissions(cluster) == 1

    cluster.run(sbatch[0], "--begin=now+1hour", *sbatch[1:])  # a new `sbatch` ends the stop
    cluster.run("sleep", "2")  # Slurm counts whole seconds
    write_sweep(cluster.folder, seeds=[0, 1, 2])
    cluster.run("sleep", "2")
    finish(cluster)
    assert read_starts(cluster.folder) == ["0", "0", "1"]


def test_the_login_node_submits_to_the_waiting_jobs_of_a_users_script(cluster):
    (cluster.folder / "former.slurm").write_text(FORMER_SCRIPT)
    (cluster.folder / "release").touch()
    cluster.run("sbatch", "--hold", "--array=1-2", "former.slurm", "my sweep.yaml", "runs")
    first, second = cluster.list_jobs()
    cluster.run("scontrol", "release", first)
    cluster.wait_until(lambda: cluster.list_jobs() == [second])
    cluster.minrl("sweep", "my sweep.yaml", "--allow-command", "--offline", "--add-seeds=1")
    assert read_starts(cluster.folder) == ["0"]
    cluster.run("scontrol", "release", second)
    finish(cluster)
    assert read_starts(cluster.folder) == ["0", "1"]


@pytest.mark.parametrize(("script", "option"), [("workers.slurm", "--array=1-2"), ("sweep.slurm", "--gpus-per-node=1")])
def test_the_example_scripts_continue_after_their_time_limit(cluster, script, option):
    write_sweep(cluster.folder, seeds=[0, 1])
    shutil.copy(ROOT / "examples" / "cluster" / script, cluster.folder)
    cluster.run("sbatch", option, script, "my sweep.yaml", "runs", "--allow-command", "--offline")
    wait_for_starts(cluster, 2)
    write_sweep(cluster.folder, seeds=[0, 1, 2])
    warn_of_time_limit(cluster)
    wait_for_starts(cluster, 4)
    finish(cluster)
    assert sorted(read_starts(cluster.folder)) == ["0", "0", "1", "1"]
    assert "error: scontrol" not in cluster.read_logs()
    assert count_submissions(cluster) == 1
