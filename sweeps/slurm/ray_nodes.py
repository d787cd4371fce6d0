"""Starts a Ray cluster on the nodes of a Slurm job, and ends it."""

import os
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from minrl.core.errors import MachineError

START_TIMEOUT_S = 600.0
START_ATTEMPTS = 3  # Ray gives its agents a fixed 15 s to load, too little on a busy node or a cold network disk
STOP_TIMEOUT_S = 20.0
READY_TEXT = "Ray runtime started"
MAX_TEMP_DIR_LENGTH = 30  # Ray's sockets are in it, and their paths have at most 107 bytes
MAX_SHOWN_LINES = 15  # of Ray's output after a failure
_SHIELD = (sys.executable, "-P", "-m", "minrl.sweeps.ray_tune.clusters.shielded")
_RAY_START = (sys.executable, "-P", "-m", "minrl.sweeps.ray_tune.clusters.start")


@contextmanager
def start_ray_in_job(is_interrupted: Callable[[], bool]) -> Iterator[str]:
    """Yields the head's address once all nodes have joined, or once `is_interrupted`. Raises `MachineError`.

    This process and its children get a new token, so other users of the nodes cannot run code in the cluster.
    """
    os.environ.update(RAY_AUTH_MODE="token", RAY_AUTH_TOKEN=secrets.token_hex(32))
    if len(tempfile.gettempdir()) > MAX_TEMP_DIR_LENGTH:
        os.environ.setdefault("RAY_TMPDIR", f"/tmp/minrl-{os.getuid()}")
    for attempt in range(1, START_ATTEMPTS + 1):
        with ExitStack() as stack:
            try:
                address = _start_nodes(stack, is_interrupted)
            except MachineError as error:
                if attempt == START_ATTEMPTS:
                    raise
                print(f"warning: {error}\nstarting Ray again", flush=True)
            else:
                yield address
                return


def _start_nodes(stack: ExitStack, is_interrupted: Callable[[], bool]) -> str:
    port = _find_free_port()
    address = f"{socket.gethostname()}:{port}"
    cpus = os.environ.get("SLURM_CPUS_PER_TASK")
    start = [*_SHIELD, *_RAY_START, "--block", *([f"--num-cpus={cpus}"] if cpus else [])]
    head = [*start, "--head", f"--port={port}", "--include-dashboard=false"]
    stack.enter_context(_run_nodes(head, 1, is_interrupted))
    if others := int(os.environ.get("SLURM_JOB_NUM_NODES", 1)) - 1:
        step = ["srun", "--export=ALL", f"--nodes={others}", f"--ntasks={others}", "--relative=1"]
        if cpus:  # some versions of `srun` do not inherit it
            step.append(f"--cpus-per-task={cpus}")
        stack.enter_context(_run_nodes([*step, *start, f"--address={address}"], others, is_interrupted))
    return address


@contextmanager
def _run_nodes(command: Sequence[str], count: int, is_interrupted: Callable[[], bool]) -> Iterator[None]:
    """Runs a command that starts so many nodes. The block begins when they are ready."""
    with tempfile.NamedTemporaryFile(prefix="minrl-ray-") as log:
        environment = {**os.environ, "PYTHONUNBUFFERED": "1"}
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        try:
            deadline = time.monotonic() + START_TIMEOUT_S
            while (output := Path(log.name).read_text(errors="replace")).count(READY_TEXT) < count:
                if is_interrupted():
                    break
                if process.poll() is not None or time.monotonic() > deadline:
                    last_lines = output.splitlines()[-MAX_SHOWN_LINES:]
                    raise MachineError("\n".join(["Ray did not start on all nodes. Its last output:", *last_lines]))
                time.sleep(0.2)
            yield
        finally:
            process.send_signal(signal.SIGUSR2)  # see `sweeps.ray_tune.clusters.shielded`
            with suppress(subprocess.TimeoutExpired):  # Slurm ends what is left
                process.wait(STOP_TIMEOUT_S)


def _find_free_port() -> int:
    """One above the ports that Ray gives its workers."""
    with socket.socket() as probe:
        probe.bind((socket.gethostname(), 0))
        return int(probe.getsockname()[1])
