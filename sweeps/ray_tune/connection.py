"""Starts Ray on this machine and ends all of its processes afterwards, or connects to a running cluster."""

import ipaddress
import logging
import os
import re
import secrets
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import psutil
import ray
from ray._private.node import Node
from ray.job_config import JobConfig

from minrl.core.errors import ConfigError, MachineError, first_error_line
from minrl.core.host import available_cores
from minrl.core.installation import format_install_command
from minrl.core.processes import is_process_alive
from minrl.core.signals import block_scheduler_signals
from minrl.sweeps.ray_tune.process_starts import ProcessStartWatcher
from minrl.sweeps.ray_tune.usage_stats import disable_usage_stats
from minrl.sweeps.storage.stopping import StopRequest

RAY_ENV_VARS = {
    "RAY_AIR_NEW_OUTPUT": "0",
    "RAY_CHDIR_TO_TRIAL_DIR": "0",
    "RAY_USAGE_STATS_ENABLED": "0",
    "TUNE_DISABLE_AUTO_CALLBACK_LOGGERS": "1",
    "TUNE_DISABLE_SIGINT_HANDLER": "1",
    "TUNE_GLOBAL_CHECKPOINT_S": "inf",  # trials have their own checkpoints, so Tune's are never used
    "TUNE_MAX_PENDING_TRIALS_PG": "200",  # with a searcher, Tune would start only one process at a time
    "TUNE_PRINT_ALL_TRIAL_ERRORS": "0",
}
START_TIMEOUT_S = 60  # for Ray's server, which takes longer than Ray's own 20 seconds if all cores are busy
START_ATTEMPTS = 3  # Ray gives its agents a fixed 15 s to load, too little on a busy machine or a cold network disk
SHUTDOWN_TIMEOUT_S = 10.0  # for killed processes, which may have to free much memory
OBJECT_STORE_BYTES = 128 * 2**20  # only the jobs' configurations are stored there
RAY_CONSTANTS_MODULE = "ray._private.ray_constants"
TESTED_RAY = "ray==2.61.0"

_daemons: list[psutil.Process] = []  # Ray's server and its daemon, if this process started them


class _SlowStartError(MachineError):
    """Ray's daemons did not start in time. Another attempt may succeed."""


@contextmanager
def connect_to_ray(address: str | None, stop: StopRequest) -> Iterator[None]:
    """Starts Ray, or connects to the cluster at `address`. After the block, all processes started here have ended.

    A nested block uses the same Ray, and ends it.
    """
    os.environ.update(RAY_ENV_VARS)
    try:
        if not ray.is_initialized():
            _init_ray_with_retries(address, stop)
            if address is None:
                _check_loopback()
        yield
    finally:
        _shut_down_ray()


def _init_ray_with_retries(address: str | None, stop: StopRequest) -> None:
    for attempt in range(1, START_ATTEMPTS + 1):
        try:
            _init_ray(address, stop)
            return
        except _SlowStartError:
            if attempt == START_ATTEMPTS or stop.is_requested():
                raise
            _shut_down_ray()


def _init_ray(address: str | None, stop: StopRequest) -> None:
    earlier_children = psutil.Process().children()
    # After a signal, trials still finish their step. This needs Ray's daemons, so they must not receive SIGTERM. Ray
    # also replaces this process's handler of SIGTERM, so signals are delayed until `stop.install`. SIGINT is delayed
    # too, because a process whose `ray.init` was interrupted crashes when it exits.
    with stop.defer_signals(), block_scheduler_signals():
        _reset_auth_token_cache()
        try:
            if address is None:
                _start_local_ray()
            else:
                _join_cluster(address)
        finally:
            _daemons.extend(child for child in psutil.Process().children() if child not in earlier_children)
            stop.install()


def _shut_down_ray() -> None:
    """Ends Ray with all of its processes.

    `ray.shutdown` ends only the daemons, and workers would run for some seconds longer.
    """
    started = {child for daemon in _daemons for child in _list_process_tree(daemon)}
    _daemons.clear()
    # Ray would first send each daemon a signal that it blocks, and wait a second for it.
    kill_at_once = Node.kill_all_processes
    with patch.object(Node, "kill_all_processes", lambda node, **_: kill_at_once(node, check_alive=False)):
        ray.shutdown()
    for process in started:
        with suppress(psutil.NoSuchProcess):
            process.kill()
    _wait_for_exit(started, SHUTDOWN_TIMEOUT_S)


def _list_process_tree(process: psutil.Process) -> list[psutil.Process]:
    try:
        return [process, *process.children(recursive=True)]
    except psutil.NoSuchProcess:
        return []


def _wait_for_exit(processes: Collection[psutil.Process], seconds: float) -> list[psutil.Process]:
    """Returns the processes that still run after this time. psutil's own function would also wait for zombies."""
    deadline = time.monotonic() + seconds
    while (
        alive := [process for process in processes if is_process_alive(process.pid)]
    ) and time.monotonic() < deadline:
        time.sleep(0.02)
    return alive


def _get_process_name(process: psutil.Process) -> str | None:
    try:
        return str(process.name())
    except psutil.NoSuchProcess:
        return None


# --- the start --------------------------------------------------------------------------------------------------------


def _start_local_ray() -> None:
    """Starts Ray with all available cores."""
    # Otherwise Ray writes a key into the user's home, which may be read-only in a container.
    # Needed until tests/upstream/test_ray.py::test_local_token fails.
    os.environ.setdefault("RAY_AUTH_TOKEN", secrets.token_hex(32))
    os.environ.setdefault("RAY_gcs_server_port_wait_time_s", str(START_TIMEOUT_S))
    os.environ.update(RAY_prestart_worker_first_driver="0")  # Tune starts new processes for its trials in any case
    # Ray lowers the priority of its workers. On a busy machine, trials would then take several times as long.
    os.environ.setdefault("RAY_worker_niceness", "0")
    disable_usage_stats()
    try:
        # With the first, anyone in the network could read Ray's metrics. With the second, `uv run` would make Ray pack
        # the current folder for workers that can already read it.
        # Needed until tests/upstream/test_ray.py::test_loopback fails.
        with (
            _disable_ray_constant("ENABLE_RAY_CLUSTER"),
            _disable_ray_constant("RAY_ENABLE_UV_RUN_RUNTIME_ENV"),
            _quote_commands_for_posix(),
            _skip_unused_daemons(),
        ):
            ray.init(
                address="local",
                num_cpus=available_cores(),
                include_dashboard=False,
                object_store_memory=OBJECT_STORE_BYTES,
                **_prepare_init_options(),
            )
    except Exception as error:  # Ray raises this if its daemons do not start in time
        reason = first_error_line(error)
        if "AF_UNIX path length" in reason:
            raise MachineError(
                f"Ray did not start: the path of the temporary folder, {tempfile.gettempdir()}, is too long for its "
                "sockets. Set a shorter one, e.g. TMPDIR=/tmp"
            ) from error
        raise _SlowStartError(f"Ray did not start ({reason}): run the same command again") from error


def _check_loopback() -> None:
    """Raises `MachineError` if other machines could reach the Ray that was started here.

    Only a private constant keeps Ray on loopback, and another version of Ray could ignore it without an error.
    """
    processes = [process for daemon in _daemons for process in _list_process_tree(daemon)]
    exposed = list_exposed_addresses(processes)
    if exposed:
        raise MachineError(
            f"Ray {ray.__version__} listens on {exposed[0]}, where other machines could run code in it, so minrl has "
            f"stopped it. Run {format_install_command(TESTED_RAY)}, or start Ray yourself and give its --address"
        )


def list_exposed_addresses(processes: Iterable[psutil.Process]) -> list[str]:
    """The addresses other than loopback on which these processes listen, such as ``0.0.0.0:6379``."""
    exposed = []
    for process in processes:
        try:
            connections = process.net_connections("tcp")
        except psutil.NoSuchProcess:
            continue
        for connection in connections:
            host = connection.laddr.ip.removeprefix("::ffff:")  # an IPv4 address of an IPv6 socket
            if connection.status == psutil.CONN_LISTEN and not ipaddress.ip_address(host).is_loopback:
                exposed.append(f"{host}:{connection.laddr.port}")
    return exposed


@contextmanager
def _disable_ray_constant(name: str) -> Iterator[None]:
    """Sets one of Ray's constants to False in the block. Its variable counts only before Ray is imported."""
    constants = vars(sys.modules[RAY_CONSTANTS_MODULE]) if RAY_CONSTANTS_MODULE in sys.modules else {}
    previous = constants.get(name)
    constants[name] = False
    try:
        yield
    finally:
        constants[name] = previous


def _quote_commands_for_posix() -> AbstractContextManager[object]:
    """Ray quotes the commands of its processes by the rules of Windows, which miss an apostrophe in a path."""
    # Needed until tests/upstream/test_ray.py::test_quotes_of_commands fails.
    return patch.object(subprocess, "list2cmdline", shlex.join)


def _skip_unused_daemons() -> AbstractContextManager[object]:
    """Keeps Ray from starting the dashboard's server, the autoscaler, and the process that forwards workers' output.

    They take seconds to load, and `ray.init` has no option against them.
    """
    return patch.multiple(Node, start_api_server=Mock(), start_monitor=Mock(), start_log_monitor=Mock())


def _reset_auth_token_cache() -> None:
    """Clears Ray's cached token, because an earlier Ray of this process may have had another one."""
    with suppress(ImportError, AttributeError):  # private names, which only a process's second Ray needs
        import_module("ray._raylet").AuthenticationTokenLoader.instance().reset_cache()


def _join_cluster(address: str) -> None:
    """Connects to a running cluster."""
    try:
        ray.init(address=address, **_prepare_init_options())
    except (ConnectionError, ValueError) as error:
        reason = first_error_line(error)
        raise ConfigError(f"no Ray cluster at --address {address} ({reason}): start one with `ray start`") from None


def _prepare_init_options() -> dict[str, Any]:
    for name in ("ray", "ray.tune", "ray.train", "ray.data"):
        logging.getLogger(name).setLevel(logging.CRITICAL)
    return {"log_to_driver": False, "logging_level": logging.CRITICAL, "job_config": make_job_config()}


def make_job_config() -> JobConfig:
    """Lets Ray's workers start from any folder, and keeps the current directory off their path."""
    # Ray passes Python's path to bash without quotes.
    # Needed until tests/upstream/test_ray.py::test_path_of_python fails.
    is_plain = re.fullmatch(r"[\w@%+=:,./-]+", sys.executable)  # then each node may have its own path
    runtime_env = None if is_plain else {"py_executable": shlex.quote(sys.executable)}
    try:
        return JobConfig(runtime_env=runtime_env, _py_driver_sys_path=WorkerSysPath())
    except TypeError:  # the second argument is private
        return JobConfig(runtime_env=runtime_env)


def watch_process_starts(address: str | None) -> ProcessStartWatcher:
    """For the Ray that this process is connected to. Ray's client has no node, and so no log."""
    node = import_module("ray._private.worker")._global_node
    raylet_log = Path(os.devnull) if node is None else Path(node.get_logs_dir_path(), "raylet.err")
    raylet_pids = [daemon.pid for daemon in _daemons if _get_process_name(daemon) == "raylet"]
    return ProcessStartWatcher(raylet_log, address is not None, raylet_pids)


class WorkerSysPath(list[str]):
    """The folders that Ray puts first on the path of its workers. Only checkouts of minrl are kept.

    Ray adds the current directory, where a user's module such as `profile.py` would hide Python's own.
    """

    # Needed until tests/upstream/test_ray.py::test_path_of_workers fails.
    def extend(self, folders: Iterable[str]) -> None:
        super().extend(folder for folder in folders if Path(folder, "minrl", "__init__.py").is_file())

    def __bool__(self) -> bool:
        return True  # otherwise `JobConfig` replaces the empty list by one of its own
