"""Nodes of a real Ray cluster on this host, each with processes of its own."""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.ports import free_port
from tests.sweeps.conftest import ROOT

RAY_START = [sys.executable, "-P", "-m", "minrl.sweeps.ray_tune.clusters.start"]
# A cluster's nodes and whoever talks to them have these in their surroundings.
SIGNED = {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": "0123456789abcdef" * 4}
# What the ports of a node's agents are called.
AGENTS = ("dashboard-agent-listen", "dashboard-agent-grpc", "metrics-export", "runtime-env-agent")
# Ray gives its parts fixed times to start, which a busy machine can exceed. Then `ray start` exits.
ATTEMPTS = 3
PATIENT = {
    "RAY_gcs_server_port_wait_time_s": "120",
    "RAY_worker_niceness": "0",  # these nodes share their cores with other tests
    "RAY_DASHBOARD_STARTUP_TIMEOUT_S": "180",
    "RAY_DASHBOARD_SUBPROCESS_MODULE_WAIT_READY_TIMEOUT": "180",
}


@contextmanager
def node(scratch: Path, *options: str, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    """One with two cores, started in `scratch`, for as long as the block lasts. The block begins when it is ready."""
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder) / "ray.log"
        for _ in range(ATTEMPTS):
            with _started(scratch, options, environment, log) as process:
                while process.poll() is None and "Ray runtime started" not in log.read_text():
                    time.sleep(0.2)  # or pytest ends it
                if process.poll() is None:
                    try:
                        yield process
                    finally:
                        if process.poll() is not None:
                            print(f"the node ended during the test:\n{log.read_text()}")
                    return
        raise AssertionError(f"Ray did not start in {ATTEMPTS} attempts:\n{log.read_text()}")


@contextmanager
def _started(
    scratch: Path, options: Sequence[str], environment: Mapping[str, str], log: Path
) -> Iterator[subprocess.Popen[bytes]]:
    small = ["--num-cpus=2", "--object-store-memory=100000000"]
    # A usual port may be another Ray's, which takes no jobs. If a port is not given, Ray waits until the agent has
    # loaded and chosen one, and gives up after 15 s.
    small += [f"--{name}-port={free_port()}" for name in AGENTS]
    paths = {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}", "PYTHONPATH": str(ROOT)}
    with log.open("wb") as output:
        process = subprocess.Popen(
            [*RAY_START, "--block", *small, *options],
            env={**os.environ, **SIGNED, **PATIENT, **paths, "PYTHONUNBUFFERED": "1", **environment},
            cwd=scratch,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        process.send_signal(signal.SIGTERM)
        with suppress(subprocess.TimeoutExpired):
            process.wait(20)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@contextmanager
def head(scratch: Path, *options: str, **environment: str) -> Iterator[str]:
    """The first node, once it answers, with the address at which others join it."""
    port = free_port()
    with (
        tempfile.TemporaryDirectory(
            prefix="ray-", dir="/tmp", ignore_cleanup_errors=True
        ) as short,  # sockets lie in it
        node(scratch, "--head", f"--port={port}", f"--temp-dir={short}", *options, **environment),
    ):
        yield f"127.0.0.1:{port}"
