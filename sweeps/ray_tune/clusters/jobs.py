"""Runs sweeps as jobs on a Ray cluster, which can be submitted, followed and stopped from any machine."""

import asyncio
import json
import logging
import math
import os
import shlex
import shutil
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ray.job_submission import JobDetails, JobStatus, JobSubmissionClient
from rich.console import Console

from minrl.core.errors import ConfigError, MachineError, did_you_mean
from minrl.core.package import OWN
from minrl.records.copy_rules import PRIVATE_VARIABLE
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.ray_tune.clusters.checks import check_reachable
from minrl.sweeps.ray_tune.clusters.job_files import copy_sweep_files
from minrl.sweeps.running.submitting import AUTHOR_VARIABLE, describe_author
from minrl.trainer.recording.environment import COMMIT_ENV_VAR, read_git_state

EXCLUDED_FOLDERS = ("shipped", "notebooks")  # not needed by sweeps
SWEEP_KEY, RUNS_DIR_KEY = "minrl.sweep", "minrl.runs_dir"  # metadata of a job
DEFAULT_GRACE_S = 600.0  # used if the sweep sets none; Ray's own limit of three seconds is too short for a checkpoint
SHUTDOWN_S = 60.0  # in addition to the steps: for Ray Tune, and for sending results to MLflow
START_TIMEOUT_S = 60.0  # from a cluster's first answer until it accepts jobs
NO_AGENT_ERROR_TEXT = "No available agent"  # Ray's message if no node accepts jobs, now or at all
PIP_ERROR_PREFIX = "ERROR: "  # prefix of pip's error messages
COMMAND_NOT_FOUND = 127  # a shell's exit code for an unknown command


def connect_to_job_server(address: str) -> JobSubmissionClient:
    """A client for the cluster's job server, such as http://HEAD:8265. Raises `ConfigError` if none answers."""
    check_reachable(address)
    for module in ("dashboard_sdk", "job.sdk"):  # they log every package and connection
        logging.getLogger(f"ray.dashboard.modules.{module}").setLevel(logging.ERROR)
    # Ray prefers these variables to the given address. Needed until tests/upstream/test_ray.py::test_job_address fails.
    for name in ("RAY_API_SERVER_ADDRESS", "RAY_ADDRESS"):
        os.environ.pop(name, None)
    try:
        return JobSubmissionClient(address)
    except Exception as error:  # of many kinds, for ports of other programs and for wrong tokens
        reason = " ".join(str(error).split())
        raise ConfigError(f"no job server of a Ray cluster answers at --address {address} ({reason})") from None


def submit_job(
    client: JobSubmissionClient,
    spec: SweepSpec,
    file: Path | None,
    runs_dir: str,
    options: Sequence[str],
    requirements: Path | None = None,
) -> str:
    """Starts ``minrl sweep`` on the cluster, and returns the job's id.

    file: None for a built-in sweep.
    requirements: a file with packages that Ray installs on the nodes for this job.
    """
    sweep = spec.name if file is None else file.name
    command = ["minrl", "sweep", sweep, "--address", "auto", "--runs-dir", runs_dir, *options]
    grace_s = (DEFAULT_GRACE_S if spec.grace_s is None else spec.grace_s) + SHUTDOWN_S
    commit, dirty = read_git_state()
    variables = {"RAY_JOB_STOP_WAIT_TIME_S": str(round(grace_s)), "COLUMNS": "120"}
    variables[AUTHOR_VARIABLE] = json.dumps(describe_author(Path.cwd() if file is None else file.parent))
    if commit:
        variables[COMMIT_ENV_VAR] = f"{commit} dirty" if dirty else commit
    with _build_job_folder() as folder:
        if file is not None and (private := copy_sweep_files(spec, file, options, Path(folder))):
            variables[PRIVATE_VARIABLE] = json.dumps(private)
        return _submit_with_retries(
            client,
            entrypoint=shlex.join(command),
            submission_id=f"{spec.name}-{time.strftime('%Y%m%d-%H%M%S', time.gmtime())}",
            runtime_env={
                "working_dir": folder,
                "env_vars": variables,
                **({"pip": str(requirements)} if requirements else {}),
            },
            metadata={SWEEP_KEY: spec.name, RUNS_DIR_KEY: runs_dir},
        )


def _submit_with_retries(client: JobSubmissionClient, **job: Any) -> str:
    """Submits a job and returns its id. Waits for a cluster that has just started and does not accept jobs yet.

    If a node's machine also runs another Ray, such as that of a local sweep, the node never accepts jobs unless it uses
    another port.
    """
    deadline = time.monotonic() + START_TIMEOUT_S
    while True:
        try:
            return str(client.submit_job(**job))
        except RuntimeError as error:  # raised for every answer except success
            reason = " ".join(str(error).split())
            if NO_AGENT_ERROR_TEXT not in reason:
                raise MachineError(f"the cluster did not accept the job ({reason})") from error
            if time.monotonic() > deadline:
                # Needed until tests/upstream/test_ray.py::test_job_port fails.
                raise MachineError(
                    "no node of the cluster takes jobs: where another Ray runs on a node's machine, start the node "
                    "with `ray start --dashboard-agent-listen-port=PORT`, a free one"
                ) from error
        time.sleep(1)


@contextmanager
def _build_job_folder() -> Iterator[str]:
    """A folder with this machine's version of minrl, which the nodes use instead of an installed one."""
    with tempfile.TemporaryDirectory(prefix="minrl-job-") as folder:
        shutil.copytree(OWN, Path(folder, "minrl"), ignore=shutil.ignore_patterns("__pycache__", *EXCLUDED_FOLDERS))
        yield folder


def list_newest_jobs(client: JobSubmissionClient) -> dict[str, JobDetails]:
    """The job that runs each sweep, or else the one that has ended last, by the sweep's name.

    A job for a running sweep only hands over its submission, so the oldest running job counts.
    """
    jobs = sorted(client.list_jobs(), key=lambda job: (job.end_time or math.inf, -(job.start_time or 0)))
    return {job.metadata[SWEEP_KEY]: job for job in jobs if SWEEP_KEY in (job.metadata or {})}


def get_newest_job(client: JobSubmissionClient, sweep: str) -> JobDetails:
    """The newest job of a sweep. Raises `ConfigError` with the known sweeps if there is none."""
    jobs = list_newest_jobs(client)
    if sweep not in jobs:
        known = ", ".join(jobs) or "none"
        raise ConfigError(f"no sweep {sweep!r} was submitted there{did_you_mean(sweep, list(jobs))}; there: {known}")
    return jobs[sweep]


def stream_job_logs(client: JobSubmissionClient, job: str, console: Console) -> int | None:
    """Prints the job's output until it ends. Returns its exit code, or None after Ctrl-C, which only stops printing."""

    async def print_logs() -> None:
        async for lines in client.tail_job_logs(job):
            console.print(lines, end="", soft_wrap=True)

    try:
        asyncio.run(print_logs())
    except KeyboardInterrupt:
        return None
    except Exception as error:  # raised by several libraries if the network or the cluster is down
        reason = " ".join(str(error).split()) or type(error).__name__
        raise MachineError(
            f"the connection to the cluster was lost ({reason}): run `minrl logs` to reconnect"
        ) from error
    _wait_for_job(client, job)  # the last output arrives shortly before the job's end
    return _get_job_exit_code(client, job)


def run_status_on_cluster(client: JobSubmissionClient, sweep: str, options: Sequence[str], console: Console) -> int:
    """Runs ``minrl status`` on the cluster (`run_command_on_cluster`)."""
    return run_command_on_cluster(client, "status", sweep, options, console)


def run_command_on_cluster(
    client: JobSubmissionClient, name: str, sweep: str, options: Sequence[str], console: Console
) -> int:
    """Runs ``minrl NAME SWEEP`` on the cluster, prints its output, and returns its exit code.

    Only the cluster needs access to the runs folder.
    """
    job = get_newest_job(client, sweep)
    command = ["minrl", name, sweep, "--runs-dir", job.metadata[RUNS_DIR_KEY], *options]
    runtime_env = {"env_vars": {"COLUMNS": str(console.width)}}
    job_id = _submit_with_retries(client, entrypoint=shlex.join(command), runtime_env=runtime_env)
    with console.status("asking the cluster"):
        _wait_for_job(client, job_id)
    _, _, output = client.get_job_logs(job_id).partition(shlex.join(command) + "\n")  # Ray prints the command first
    console.print(output, end="", soft_wrap=True)
    return _get_job_exit_code(client, job_id)


def stop_job(client: JobSubmissionClient, job: str, console: Console) -> None:
    """Asks the sweep to stop, like Ctrl-C, and waits until it has stopped."""
    client.stop_job(job)
    with console.status("running trials finish their step and write a checkpoint"):
        _wait_for_job(client, job)


def _wait_for_job(client: JobSubmissionClient, job: str) -> None:
    while not client.get_job_status(job).is_terminal():
        time.sleep(0.5)


def _get_job_exit_code(client: JobSubmissionClient, job: str) -> int:
    info = client.get_job_info(job)
    if info.status is JobStatus.STOPPED:
        return 143
    if info.driver_exit_code == COMMAND_NOT_FOUND:
        raise ConfigError("the cluster's head has no `minrl` on its PATH: start Ray there in minrl's environment")
    if info.driver_exit_code is None:
        raise MachineError(f"the job {job} has ended without its sweep: {_extract_failure_reason(str(info.message))}")
    return int(info.driver_exit_code)


def _extract_failure_reason(message: str) -> str:
    """Why a job did not start: the last line of Ray's message, or of pip's errors."""
    lines = [line.strip() for line in message.splitlines() if line.strip()] or ["Ray does not say why"]
    return next((line for line in reversed(lines) if line.startswith(PIP_ERROR_PREFIX)), lines[-1])
