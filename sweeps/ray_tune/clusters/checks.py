"""Checks a Ray cluster before anything is written: whether it answers, and whether its nodes can run the trials."""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.machine_check import raise_if_fatal
from minrl.core.notes import print_note_once
from minrl.core.processes import child_process
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.ray_tune.clusters.nodes import CONNECTED, NODE_TIMEOUT_S
from minrl.sweeps.storage.interface import Storage
from minrl.trainer.recording.environment import collect_environment
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus
from minrl.trainer.trial.machine_needs import find_gpu_misfits

CONNECT_TIMEOUT_S = 60.0  # a head node that is busy or has just started may need many seconds
SOCKET_TIMEOUT_S = 3.0  # for connecting to the port
# Ray's errors for a token that is wrong, or missing on one side.
AUTH_ERROR_TEXTS = ("InvalidAuthToken", "Token authentication is enabled on this client")
NOT_RAY_ERROR_TEXT = (
    "Failed to connect to GCS"  # Ray's first message, after five seconds, if the port belongs to another program
)
# With other versions, a trial would give other results or not start.
PACKAGES_TO_MATCH = ("torch", "transformers", "numpy", "hydra-core")


@dataclass(frozen=True)
class NodeResources:
    address: str
    cpus: float
    gpus: float


def check_cluster(address: str, runs_dir: Path, trials: Sequence[PlannedTrial], storage: Storage) -> None:
    """Raises `ConfigError` if the cluster at `address` cannot run `trials`. The message names the node."""
    check_reachable(address)
    with storage.temporary_marker(runs_dir) as marker:
        nodes = _inspect_nodes(address, marker)
    local = collect_environment()
    for node in nodes:
        problem = _find_node_problem(node["seen"], local, runs_dir, storage)
        if problem:
            raise ConfigError(f"node {node['address']} of the cluster at {address} {problem}")
    _check_cluster_capacity([NodeResources(node["address"], node["cpus"], node["gpus"]) for node in nodes], trials)
    _check_gpu_memory([node["seen"]["gpu"] for node in nodes if node["gpus"] and node["seen"].get("gpu")], trials)


def _check_gpu_memory(gpus: Sequence[tuple[int, str]], trials: Sequence[PlannedTrial]) -> None:
    """Rejects a trial that is far too large for each of these GPUs, which are given by their MiB and name."""
    if gpus:
        mib, name = max(gpus)
        largest = AvailableGpus(f"the cluster's {name}", mib / 1024)
        for text in raise_if_fatal(find_gpu_misfits([trial.config for trial in trials], largest)):
            print_note_once(text)


def check_reachable(address: str) -> None:
    """Raises `ConfigError` if nothing listens at the address. Ray itself would report this only after two minutes."""
    host, _, port = address.rpartition("://")[2].rpartition(":")
    if not host or not port.isdigit():
        return  # names such as `auto`, which Ray resolves
    try:
        socket.create_connection((host.strip("[]"), int(port)), timeout=SOCKET_TIMEOUT_S).close()
    except (OSError, OverflowError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise ConfigError(
            f"no cluster answers at --address {address} ({reason}): `ray start --head` prints the address of a cluster"
        ) from None


def _inspect_nodes(address: str, marker: str) -> list[dict[str, Any]]:
    """What `sweeps.ray_tune.clusters.nodes` reports about each node."""
    command = [sys.executable, "-P", "-m", "minrl.sweeps.ray_tune.clusters.nodes", address, marker]
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    with tempfile.TemporaryDirectory(prefix="minrl-cluster-") as folder:
        stdout_file = Path(folder, "said")
        stderr_file = Path(folder, "complaints")
        with (
            stdout_file.open("wb") as out,
            stderr_file.open("wb") as err,
            child_process(command, stdin=subprocess.DEVNULL, stdout=out, stderr=err, env=variables) as process,
        ):
            _wait_for_inspection(process, stdout_file, stderr_file, address)
        if process.returncode:
            stderr = stderr_file.read_text(errors="replace")
            _check_token(stderr, address)
            reason = next(reversed(stderr.splitlines()), "it says nothing")
            raise ConfigError(f"no Ray cluster answers at --address {address} ({reason})")
        nodes: list[dict[str, Any]] = json.loads(stdout_file.read_text().splitlines()[-1])
        return nodes


def _check_token(stderr: str, address: str) -> None:
    if any(text in stderr for text in AUTH_ERROR_TEXTS):
        raise ConfigError(
            f"this machine lacks the token of the Ray cluster at --address {address}: set RAY_AUTH_MODE=token, and "
            "RAY_AUTH_TOKEN to what `ray get-auth-token` prints on the cluster. For a cluster without a token, set "
            "RAY_AUTH_MODE=disabled"
        )


def _wait_for_inspection(process: subprocess.Popen[bytes], stdout_file: Path, stderr_file: Path, address: str) -> None:
    started_at = time.monotonic()
    while process.poll() is None:
        stderr = stderr_file.read_text(errors="replace")
        _check_token(stderr, address)
        waited = time.monotonic() - started_at
        connected = CONNECTED in stdout_file.read_text()
        if not connected and (NOT_RAY_ERROR_TEXT in stderr or waited > CONNECT_TIMEOUT_S):
            raise ConfigError(f"no Ray cluster answers at --address {address}, though something listens there")
        if waited > CONNECT_TIMEOUT_S + 2 * NODE_TIMEOUT_S:
            raise ConfigError(
                f"the Ray cluster at --address {address} answers, and runs nothing: see `ray status` there"
            )
        time.sleep(0.1)


def _find_node_problem(
    remote: Mapping[str, Any] | None, local: Mapping[str, Any], runs_dir: Path, storage: Storage
) -> str | None:
    """Why a node cannot run a trial, and how to fix it; None if it can."""
    if remote is None:
        return f"starts no process within {NODE_TIMEOUT_S:g} s: see `ray status`"
    if remote["python"] != local["python"]:
        return f"runs Python {remote['python']}, this machine {local['python']}: use one environment on all"
    if "lacks" in remote:
        return f"cannot import minrl (it lacks {remote['lacks']}): install there what is installed here"
    if not remote["sees"]:
        return storage.describe_unseen_marker(runs_dir, remote.get("why"))
    for package in PACKAGES_TO_MATCH:
        node_version, local_version = (
            _strip_build_suffix(versions["versions"].get(package)) for versions in (remote, local)
        )
        if node_version != local_version:
            return f"has {package} {node_version}, this machine {local_version}: use one environment on all"
    if remote["code_hash"] != local["code_hash"]:
        return "has another version of minrl than this machine: install the same there"
    return None


def _strip_build_suffix(version: str | None) -> str:
    """The version without its build suffix, because a head node without a GPU may have PyTorch's CPU build."""
    return "none" if version is None else version.partition("+")[0]


def _check_cluster_capacity(nodes: Sequence[NodeResources], trials: Sequence[PlannedTrial]) -> None:
    """Raises `ConfigError` if the cluster is too small. Tune would wait forever without a message.

    All resources of a rank must be on one node.
    """
    for trial in trials:
        reserved, ranks = trial.config.resources, trial.config.engine.ranks
        if sum(_count_fitting_ranks(node, reserved.cpus, reserved.gpus) for node in nodes) < ranks:
            per_rank = f" for each of {ranks} ranks" if ranks > 1 else ""
            node_list = ", ".join(f"{node.address} (cpus: {node.cpus:g}, gpus: {node.gpus:g})" for node in nodes)
            advice = "set resources in the sweep file"
            if reserved.gpus and not any(node.gpus for node in nodes):
                advice = "minrl does not wait for an autoscaler to add GPUs, so start the nodes for one trial first"
            raise ConfigError(
                f"{trial.identity.run_name} reserves {{cpus: {reserved.cpus:g}, gpus: {reserved.gpus:g}}}{per_rank}, "
                f"for which the cluster has no room; its nodes are {node_list}: {advice}"
            )


def _count_fitting_ranks(node: NodeResources, cpus: float, gpus: float) -> float:
    return min(
        (available // required for available, required in ((node.cpus, cpus), (node.gpus, gpus)) if required),
        default=float("inf"),
    )
