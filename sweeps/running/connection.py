"""Starts Ray on this machine and ends all of its processes afterwards, or connects to a running cluster.

On this machine, Ray also starts the processes of the first trials immediately. They load PyTorch while the sweep opens
MLflow's store.
"""

from __future__ import annotations

import logging
import math
import os
import secrets
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil
import ray
from ray._private import services, utils
from ray._private.node import Node
from ray._private.state import GlobalState
from ray._raylet import AuthenticationTokenLoader  # type: ignore[attr-defined]
from ray.job_config import JobConfig

from minrl.core.errors import ConfigError, MachineError
from minrl.core.signals import signals_blocked
from minrl.sweeps.running import idle_agent
from minrl.sweeps.stopping import StopRequest
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.machine import available_cores
from minrl.trainer.record.owner import is_alive

ENVIRONMENT = {
    "RAY_AIR_NEW_OUTPUT": "0",
    "RAY_CHDIR_TO_TRIAL_DIR": "0",
    "RAY_USAGE_STATS_ENABLED": "0",
    "TUNE_DISABLE_AUTO_CALLBACK_LOGGERS": "1",
    "TUNE_DISABLE_SIGINT_HANDLER": "1",
    "TUNE_GLOBAL_CHECKPOINT_S": "inf",  # trials have their own checkpoints, so Tune's are never used
    "TUNE_PRINT_ALL_TRIAL_ERRORS": "0",
}
START_PATIENCE_S = 60  # for Ray's server, which takes longer than Ray's own 20 seconds if all cores are busy
END_PATIENCE_S = 5.0  # for workers, which check every second whether their daemon still runs
OBJECT_STORE_BYTES = 128 * 2**20  # only the jobs' configurations are stored there
# Ray's autoscaler, log collector and dashboard. `ray.init` has no option to leave them out, waits a second for the
# last one, and each takes 80 MB.
UNUSED = ("start_monitor", "start_log_monitor", "start_api_server")
IDLE_AGENTS_TRIED = "2.60."  # other versions of Ray may wait for more ports, so they use Ray's own agents
_rays_agent_command: Callable[..., list[str]] = services._build_python_executable_command_memory_profileable
_rays_agent_check: Callable[[], ImportError | None] = utils.get_dashboard_dependency_error

_daemons: list[psutil.Process] = []  # Ray's server and its daemon, if this process started them


@contextmanager
def connected(
    address: str | None, stop: StopRequest, trials: Sequence[TrialConfig], concurrency: int | None
) -> Iterator[None]:
    """Starts Ray, or connects to the cluster at `address`. After the block, all processes started here have ended.

    `trials` will run, `concurrency` at a time. A nested block uses the same Ray, and ends it.
    """
    os.environ.update(ENVIRONMENT)
    try:
        if not ray.is_initialized():
            _begin(address, stop, trials, concurrency)
        yield
    finally:
        _end()


def _begin(address: str | None, stop: StopRequest, trials: Sequence[TrialConfig], concurrency: int | None) -> None:
    others = psutil.Process().children()
    # After a signal, trials still finish their step. This needs Ray's daemons, so they must not receive SIGTERM. Ray
    # also replaces this process's handler of SIGTERM, so signals are delayed until `stop.install`. SIGINT is delayed
    # too, because a process whose `ray.init` was interrupted crashes when it exits.
    with stop.put_off(), signals_blocked():
        # Ray reads the token only once per process, but an earlier Ray of this process may have had another one.
        AuthenticationTokenLoader.instance().reset_cache()
        try:
            _start(trials, concurrency) if address is None else _join(address)
        finally:
            _daemons.extend(each for each in psutil.Process().children() if each not in others)
            stop.install()


def _end() -> None:
    """Ends Ray with all of its processes.

    `ray.shutdown` waits only for the daemons, and workers may run for some seconds longer on a busy machine.
    """
    started = {each for daemon in _daemons for each in _family(daemon)}
    _daemons.clear()
    threading.Thread(target=_end_with_raylet, args=(started,), daemon=True).start()
    ray.shutdown()
    left = _wait_for(started, END_PATIENCE_S)
    for process in left:
        with suppress(psutil.NoSuchProcess):
            process.kill()
    _wait_for(left, END_PATIENCE_S)


def _family(process: psutil.Process) -> list[psutil.Process]:
    try:
        return [process, *process.children(recursive=True)]
    except psutil.NoSuchProcess:
        return []


def _end_with_raylet(started: Collection[psutil.Process]) -> None:
    """Kills Ray's other daemons as soon as the raylet has ended, because nothing needs them then.

    Ray would send each of them a signal that they block, and wait a second for it.
    """
    raylets = {process for process in started if _name(process) == "raylet"}
    _wait_for(raylets, math.inf)
    for process in set(started) - raylets if raylets else ():
        with suppress(psutil.NoSuchProcess):
            process.kill()


def _wait_for(processes: Collection[psutil.Process], seconds: float) -> list[psutil.Process]:
    """Returns the processes that still run after this time. psutil's own function would also wait for zombies."""
    deadline = time.monotonic() + seconds
    while (left := [process for process in processes if is_alive(process.pid)]) and time.monotonic() < deadline:
        time.sleep(0.02)
    return left


def _name(process: psutil.Process) -> str | None:
    try:
        return str(process.name())
    except psutil.NoSuchProcess:
        return None


# --- the start --------------------------------------------------------------------------------------------------------


def _start(trials: Sequence[TrialConfig], concurrency: int | None) -> None:
    """Starts Ray with the number of CPUs that the trials reserve at the same time."""
    for name in UNUSED:
        setattr(Node, name, lambda *_, **__: None)
    _choose_agents(trials)
    services.get_node = _started_node
    # Otherwise Ray writes a key into the user's home, which may be read-only in a container.
    # Needed until tests/upstream/test_ray.py::test_local_token fails.
    os.environ.setdefault("RAY_AUTH_TOKEN", secrets.token_hex(32))
    os.environ.setdefault("RAY_gcs_server_port_wait_time_s", str(START_PATIENCE_S))
    # Otherwise `ray.init` never returns, and no signal stops it, if the first process needs more than a minute to load
    # PyTorch. Needed until tests/upstream/test_ray.py::test_slow_worker fails.
    os.environ.setdefault("RAY_worker_register_timeout_seconds", "3600")
    os.environ.update(_loading_ahead(trials))
    try:
        ray.init(
            address="local",
            num_cpus=_cpus(trials, concurrency),
            include_dashboard=False,
            object_store_memory=OBJECT_STORE_BYTES,
            **_options(),
        )
    except Exception as error:  # Ray raises this if its daemons do not start in time
        reason = str(error).splitlines()[0] if str(error) else type(error).__name__
        if "AF_UNIX path length" in reason:
            raise MachineError(
                f"Ray did not start: the path of the temporary folder, {tempfile.gettempdir()}, is too long for its "
                "sockets. Set a shorter one, e.g. TMPDIR=/tmp"
            ) from error
        raise MachineError(f"Ray did not start ({reason}): run the same command again") from error


def _choose_agents(trials: Sequence[TrialConfig]) -> None:
    """Makes Ray start idle agents, except for a custom trainer, which may use all of Ray."""
    custom = any(trial.program.command for trial in trials)
    idle = ray.__version__.startswith(IDLE_AGENTS_TRIED) and not custom
    services._build_python_executable_command_memory_profileable = _idle_agent_command if idle else _rays_agent_command
    # Before Ray starts its agents, it imports their packages, to see whether they are installed.
    utils.get_dashboard_dependency_error = (lambda: None) if idle else _rays_agent_check


def _idle_agent_command(*_: object, **__: object) -> list[str]:
    """The beginning of an idle agent's command, without any package (-I and -S). Ray adds its script and arguments."""
    return [sys.executable, "-I", "-S", idle_agent.__file__]


def _started_node(gcs_address: str, node_id: str) -> Any:
    """Returns Ray's description of the node as soon as it has started. Ray's own function looks once per second."""
    # Needed until tests/upstream/test_ray.py::test_waiting_for_the_node fails.
    state = GlobalState()
    state._initialize_global_state(services._get_gcs_client_options(gcs_address))
    deadline = time.monotonic() + START_PATIENCE_S
    while all(node["NodeID"] != node_id for node in state.node_table()) and time.monotonic() < deadline:
        time.sleep(0.01)
    return state.get_node(node_id)  # raises an error if there is none


def _loading_ahead(trials: Sequence[TrialConfig]) -> dict[str, str]:
    """Settings that make Ray start one process per CPU immediately, each of which loads PyTorch.

    With GPUs, a process learns its device only when its trial starts, and PyTorch must not look for devices before
    that. If trials need several CPUs, most of these processes would never be used, so processes start with their
    trials.
    """
    if any(trial.resources.gpus or trial.program.command for trial in trials):
        return {"RAY_prestart_worker_first_driver": "0"}
    return {
        "RAY_prestart_worker_first_driver": str(int(all(trial.resources.cpus <= 1 for trial in trials))),
        "RAY_preload_python_modules": "minrl.sweeps.running.preloaded",
        "RAY_idle_worker_killing_time_threshold_ms": "600000",  # by default an idle process ends after 1 s
    }


def _cpus(trials: Sequence[TrialConfig], concurrency: int | None) -> int:
    each = [trial.resources.cpus * trial.engine.ranks for trial in trials]
    at_a_time = sum(sorted(each, reverse=True)[:concurrency])
    return max(1, min(math.ceil(at_a_time), available_cores()))


def _join(address: str) -> None:
    """Connects to a running cluster."""
    try:
        ray.init(address=address, **_options())
    except (ConnectionError, ValueError) as error:
        reason = str(error).splitlines()[0]
        raise ConfigError(f"no Ray cluster at --address {address} ({reason}): start one with `ray start`") from None


def _options() -> dict[str, Any]:
    for name in ("ray", "ray.tune", "ray.train", "ray.data"):
        logging.getLogger(name).setLevel(logging.CRITICAL)
    job = JobConfig(_py_driver_sys_path=WorkerPath())
    return {"log_to_driver": False, "logging_level": logging.CRITICAL, "job_config": job}


class WorkerPath(list[str]):
    """The folders that Ray puts first on the path of its workers. Only checkouts of minrl are kept.

    Ray adds the current directory, where a user's module such as `profile.py` would hide Python's own.
    """

    # Needed until tests/upstream/test_ray.py::test_path_of_workers fails.
    def extend(self, folders: Iterable[str]) -> None:
        super().extend(folder for folder in folders if Path(folder, "minrl", "__init__.py").is_file())

    def __bool__(self) -> bool:
        return True  # otherwise `JobConfig` replaces the empty list by one of its own
