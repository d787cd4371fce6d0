"""The job script and the options of `minrl submit --slurm`, without a running Slurm."""

import json
import subprocess
import sys
from dataclasses import replace

import pytest

from minrl.api.sweeping import SweepRequest
from minrl.core.errors import ConfigError
from minrl.core.slurm import parse_slurm_duration
from minrl.sweeps.running.submission import plan_sweep
from minrl.sweeps.slurm.script import (
    JobSize,
    SbatchOptions,
    build_job_script,
    choose_warning_seconds,
    compute_job_size,
    estimate_node_bytes,
)
from tests.sweeps.slurm.conftest import write_sweep

ONE_GPU = JobSize(nodes=1, cpus=4, gpus=1)


def build_submission(folder, **options):
    write_sweep(folder)
    return SweepRequest(file=str(folder / "my sweep.yaml"), runs_dir=folder / "runs", **options).build_submission()


def list_directives(script):
    return [line.removeprefix("#SBATCH ") for line in script.text.splitlines() if line.startswith("#SBATCH")]


@pytest.mark.parametrize("name", ["plain", "two words", 'it\'s "so"', "$HOME `touch x` $(touch x); *", "größe 5%j"])
def test_paths_stay_text(tmp_path, monkeypatch, name):
    folder = tmp_path / name
    folder.mkdir()
    monkeypatch.chdir(folder)
    python = folder / "python"
    python.write_text(f"#!{sys.executable}\nimport json, os, sys; print(json.dumps([os.getcwd(), *sys.argv[4:]]))")
    python.chmod(0o755)
    submission = build_submission(folder, offline=True)
    monkeypatch.setattr(sys, "executable", str(python))
    script = build_job_script(submission, ONE_GPU, None, SbatchOptions())
    printed = subprocess.run(["bash"], input=script.text, cwd=tmp_path, capture_output=True, text=True, check=True)
    file, runs = folder / "my sweep.yaml", folder / "runs"
    assert json.loads(printed.stdout) == [
        str(folder),
        "work",
        str(file),
        "--follow=small",
        f"--runs-dir={runs}",
        "--offline",
    ]
    assert not list(tmp_path.rglob("x"))
    assert not any(name in directive for directive in list_directives(script))


def test_secrets_are_in_no_script(tmp_path):
    secrets = {"tracking_uri": "https://me:secret@mlflow.example.org", "notify": "https://example.org/secret"}
    script = build_job_script(build_submission(tmp_path, **secrets), ONE_GPU, None, SbatchOptions())
    assert "secret@" not in script.text
    assert "/secret" not in script.text
    assert set(script.environment.values()) == set(secrets.values())
    public = build_submission(tmp_path, tracking_uri="https://mlflow.example.org")
    assert "--tracking-uri=https://mlflow.example.org" in build_job_script(public, ONE_GPU, None, SbatchOptions()).text


@pytest.mark.parametrize(
    ("options", "replaced"),
    [
        ([], None),
        (["--gpus=a100:1"], "--gres=gpu:1"),
        (["-G", "1"], "--gres=gpu:1"),
        (["-c8"], "--cpus-per-task=4"),
        (["--mem-per-cpu", "2G"], "--mem=5G"),
        (["--mem-bind=local", "--gres-flags=enforce-binding"], None),
    ],
)
def test_a_users_option_replaces_the_one_that_slurm_would_reject_next_to_it(tmp_path, options, replaced):
    script = build_job_script(build_submission(tmp_path), ONE_GPU, 4.5 * 2**30, SbatchOptions(options))
    resources = {"--gres=gpu:1", "--cpus-per-task=4", "--mem=5G"}
    assert resources - set(list_directives(script)) == {replaced} - {None}
    assert script.build_command(2)[-1 - len(options) : -1] == options


@pytest.mark.parametrize(("nodes", "size"), [(1, JobSize(1, 16, 8)), (2, JobSize(2, 8, 4)), (8, JobSize(8, 2, 1))])
def test_a_job_fits_the_largest_trial(write_spec, tmp_path, nodes, size):
    large = ["engine=deepspeed", "engine.ranks=8", "resources.gpus=1", "resources.cpus=2", "algorithm=grpo"]
    file = write_spec(variants={"small": ["algorithm=raft"], "large": large})
    trials = plan_sweep(SweepRequest(file=str(file), runs_dir=tmp_path / "runs").build_submission()).trials
    assert compute_job_size(trials, nodes) == size
    assert estimate_node_bytes(trials, nodes) > 3 * 2**30
    assert JobSize.from_script_name(f"/runs/{size}-0123abcd.sh") == size
    assert size.can_replace(size)
    assert not size.can_replace(replace(size, gpus=size.gpus + 1))


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("5", 300), ("5:30", 330), ("2:00:30", 7230), ("1-2", 93600), ("1-0:05", 86700), ("UNLIMITED", None)],
)
def test_durations_are_read_as_slurm_reads_them(text, seconds):
    assert parse_slurm_duration(text) == seconds


@pytest.mark.parametrize(
    ("grace_s", "options", "seconds"),
    [(None, [], 600), (None, ["--time=8"], 120), (None, ["-t", "1-0"], 600), (1800, ["--time=8:00:00"], 1860)],
)
def test_the_warning_leaves_time_to_train_and_to_save(grace_s, options, seconds):
    assert choose_warning_seconds(grace_s, SbatchOptions(options)) == seconds


def test_conditions_for_the_start_are_not_remembered():
    options = SbatchOptions(
        ["-H", "-p", "gpu", "--dependency", "afterok:7", "--time=5", "-bnow+60", "--distribution=block"]
    )
    assert options.without_start_conditions() == ("-p", "gpu", "--time=5", "--distribution=block")


def test_a_grace_beyond_the_time_limit_is_rejected():
    with pytest.raises(ConfigError, match="--time=10"):
        choose_warning_seconds(600, SbatchOptions(["--time=10"]))


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ([], "--slurm"),
        (["--address", "http://head:8265"], "--runs-dir"),
        (["--slurm", "--partition=gpu"], "--partition"),
        (["--slurm", "--add-seed", "3"], "--add-seeds"),
        (["--slurm", "--concurrency", "0"], "--concurrency"),
        (["--slurm", "--address", "http://head:8265"], "--address"),
        (["--slurm", "--storage", "s3://bucket"], "--storage"),
        (["--slurm", "--", "--array=1-3"], "--concurrency"),
        (["--slurm", "--", "--time=5", "trainer.steps=3"], "trainer.steps=3"),
        (["--slurm", "--", "--signal=USR1@60"], "B:USR1"),
        (["--slurm", "--", "--signal=B:USR1@60"], "sbatch not found"),
        (["--slrum"], "--slrum"),
        (["--slurm", "--", "--dry-run"], "before the --"),
        (["--slurm", "--", "--nodes=2-4"], "--nodes=2-4"),
        (["--slurm"], "sbatch not found"),
    ],
)
def test_a_mistake_is_named_and_leaves_nothing(minrl, tmp_path, monkeypatch, arguments, cause):
    monkeypatch.setenv("PATH", "/nowhere")
    write_sweep(tmp_path)
    exit_code, output = minrl("submit", "my sweep.yaml", *arguments)
    assert exit_code == 2
    assert cause in output
    assert not (tmp_path / "runs" / "small").exists()


@pytest.mark.parametrize(
    ("gpus", "options", "jobs", "workers"),
    [(0.25, [], 3, 4), (0.25, ["--concurrency=6"], 2, 3), (0.25, ["--concurrency=5"], 1, 4), (0.6, [], 8, 1)],
)
def test_trials_that_share_a_gpu_share_a_job(minrl, tmp_path, monkeypatch, gpus, options, jobs, workers):
    monkeypatch.setenv("PATH", "/nowhere")
    write_sweep(tmp_path, seeds=list(range(10)), resources={"gpus": gpus, "cpus": 2})
    words = minrl("submit", "my sweep.yaml", "--slurm", "--dry-run", *options)[1].split()
    assert {f"--array=1-{jobs}", "--gres=gpu:1", f"--cpus-per-task={2 * workers}"} <= set(words)
    assert (f"--workers={workers}" in words) is (workers > 1)


def test_a_job_has_cores_and_memory_for_the_trials_that_run_together(write_spec, tmp_path):
    variants = {"small": ["resources.gpus=0.25", "resources.cpus=1"], "large": ["resources.gpus=1", "resources.cpus=3"]}
    file = write_spec(variants=variants)
    trials = plan_sweep(SweepRequest(file=str(file), runs_dir=tmp_path / "runs").build_submission()).trials
    assert (size := compute_job_size(trials, 1, workers=4)) == JobSize(1, 4, 1, 4)
    assert JobSize.from_script_name(f"{size}-0123abcd.sh") == size
    assert estimate_node_bytes(trials, 1, workers=4) > estimate_node_bytes(trials, 1) + 4 * 2**30


def test_a_dry_run_prints_the_script_without_slurm(minrl, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.setenv("RAY_ADDRESS", "http://head:8265")
    write_sweep(tmp_path, seeds=list(range(20)))
    exit_code, output = minrl("submit", "my sweep.yaml", "--slurm", "--dry-run", "--", "--partition=gpu")
    assert exit_code == 0, output
    for expected in ("sbatch not found", "--array=1-8", "--partition=gpu", "#SBATCH --gres=gpu:1"):
        assert expected in output
    assert not (tmp_path / "runs").exists()
