"""Ray starts, and ends with everything that it has started, also where a container gives it little."""

import inspect
import math
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from minrl.core.processes import is_process_alive
from minrl.sweeps.ray_tune.connection import _wait_for_exit, list_exposed_addresses

pytestmark = pytest.mark.long

# The sweep's parent takes in what the sweep leaves behind, as a container's first process does, and reaps the sweep
# alone. 36 is PR_SET_CHILD_SUBREAPER.
FIRST_PROCESS = """
import ctypes, subprocess, sys
assert ctypes.CDLL(None).prctl(36, 1, 0, 0, 0) == 0
sys.exit(subprocess.run([sys.executable, "-c", sys.argv[1]]).returncode)
"""
RAY = """
import ipaddress, os, psutil, ray, time
from minrl.sweeps.storage.stopping import StopRequest
from minrl.sweeps.ray_tune.connection import connect_to_ray
from minrl.core.processes import is_process_alive
from pathlib import Path
with connect_to_ray(None, StopRequest(Path("stop"), None)):
    started = psutil.Process().children(recursive=True)
    sockets = [each for process in (psutil.Process(), *started) for each in process.net_connections()]
    hosts = {each.laddr.ip.removeprefix("::ffff:") for each in sockets if each.status == "LISTEN"}
    assert ray.get(ray.remote(lambda: os.nice(0)).remote()) == os.nice(0), "Ray has lowered its worker's priority"
    begun = time.monotonic()
assert hosts and all(ipaddress.ip_address(host).is_loopback for host in hosts), hosts
assert started and not [process for process in started if is_process_alive(process.pid)]
print("ended in", time.monotonic() - begun)
"""


@pytest.fixture
def zombie() -> Iterator[int]:
    process = subprocess.Popen([sys.executable, "-c", ""])
    os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
    yield process.pid
    process.wait()


def test_an_exited_process_does_not_count_as_running(zombie: int) -> None:
    assert psutil.pid_exists(zombie)
    assert not is_process_alive(zombie)
    assert is_process_alive(os.getpid())
    gone = subprocess.Popen([sys.executable, "-c", ""])
    gone.wait()
    assert not is_process_alive(gone.pid)


def test_waiting_ends_on_exit_or_timeout(zombie: int) -> None:
    sleeper = subprocess.Popen(["sleep", "60"])
    both = [psutil.Process(zombie), psutil.Process(sleeper.pid)]
    assert _wait_for_exit(both[:1], math.inf) == []  # or pytest ends it
    assert _wait_for_exit(both, 0.1) == both[1:]
    sleeper.kill()
    assert _wait_for_exit(both, math.inf) == []
    sleeper.wait()


@pytest.mark.skipif(sys.platform != "linux", reason="only there can a process take in orphans")
@pytest.mark.timeout(300)
def test_ray_starts_and_ends_in_a_bare_container() -> None:
    """Where nobody reaps what it leaves, and the home cannot be written to. It listens only on loopback."""
    bare = {name: value for name, value in os.environ.items() if name != "RAY_AUTH_TOKEN"} | {"HOME": "/proc/none"}
    done = subprocess.run(
        [sys.executable, "-c", FIRST_PROCESS, RAY], env=bare, capture_output=True, text=True, timeout=240
    )
    assert done.returncode == 0, done.stderr
    assert float(done.stdout.split()[-1]) < 60


def test_only_addresses_that_other_machines_can_reach_count_as_exposed():
    def listening(host, status=psutil.CONN_LISTEN):
        return SimpleNamespace(laddr=SimpleNamespace(ip=host, port=6379), status=status)

    sockets = [listening(host) for host in ("127.0.0.1", "::1", "::ffff:127.0.0.1", "0.0.0.0", "::", "10.0.0.7")]
    sockets.append(listening("10.0.0.8", psutil.CONN_ESTABLISHED))
    process = SimpleNamespace(net_connections=lambda kind: sockets)
    assert list_exposed_addresses([process]) == ["0.0.0.0:6379", ":::6379", "10.0.0.7:6379"]
    of_earlier_tests = set(list_exposed_addresses([psutil.Process()]))
    with socket.create_server(("127.0.0.1", 0)):
        assert set(list_exposed_addresses([psutil.Process()])) - of_earlier_tests == set()


def test_a_ray_that_others_can_reach_is_ended():
    script = """
import psutil
from pathlib import Path
from minrl.core.errors import MachineError
from minrl.sweeps.ray_tune import connection
from minrl.sweeps.storage.stopping import StopRequest
from minrl.core.processes import is_process_alive
seen = []
connection.list_exposed_addresses = lambda processes: seen.extend(processes) or ["0.0.0.0:6379"]
try:
    with connection.connect_to_ray(None, StopRequest(Path("stop"), None)):
        print("trials would run")
except MachineError as error:
    print(error)
assert seen and not [process for process in seen if is_process_alive(process.pid)]
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stderr
    assert "0.0.0.0:6379" in done.stdout


def test_ray_starts_after_one_that_had_another_token() -> None:
    """As in a notebook that has used Ray before."""
    earlier = """
import os, ray
from minrl.sweeps.ray_tune.usage_stats import disable_usage_stats
disable_usage_stats()
ray.init(address="local", num_cpus=1, include_dashboard=False)
ray.shutdown()
del os.environ["RAY_AUTH_TOKEN"]
"""
    done = subprocess.run(
        [sys.executable, "-c", earlier + RAY],
        env={**os.environ, "RAY_AUTH_TOKEN": "a" * 64, "RAY_gcs_server_port_wait_time_s": "20"},
        capture_output=True,
        text=True,
        timeout=240,
    )
    assert done.returncode == 0, done.stderr


def test_ray_starts_again_if_its_agent_was_too_slow(tmp_path: Path, environment: dict[str, str]) -> None:
    """The first agent never reports its ports. Nothing of the first attempt may stay."""
    (tmp_path / "sitecustomize.py").write_text(f"""
import os, sys
if any(each.endswith("dashboard/agent.py") for each in sys.orig_argv) and not os.path.exists("{tmp_path}/slow"):
    open("{tmp_path}/slow", "w").close()
    os._exit(1)
""")
    path = os.pathsep.join([environment["PYTHONPATH"], str(tmp_path)])
    script = RAY + "assert [child.name() for child in psutil.Process().children() if is_process_alive(child.pid)] == []"
    variables = {**environment, "PYTHONPATH": path, "RAY_raylet_start_wait_time_s": "15"}
    done = subprocess.run([sys.executable, "-c", script], env=variables, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "slow").exists()


def test_a_trial_replaces_no_attribute_of_tune() -> None:
    """Its first attempt would fail, and the second one, which retries allow, would hide that."""
    from ray.tune import Trainable  # here, because the fast tests collect this file, too

    from minrl.sweeps.ray_tune.trial import SweepTrainable

    of_tune = set(re.findall(r"self\.(\w+)", inspect.getsource(Trainable)))
    assert "_storage" in of_tune
    assert SweepTrainable.__annotations__.keys() & of_tune == set()


def test_tune_takes_a_kill_for_lack_of_memory_as_the_death_of_one_process(monkeypatch):
    from ray.air.execution._internal.actor_manager import RayActorManager, TrackedActor, TrackedActorTask
    from ray.exceptions import OutOfMemoryError, RayActorError

    from minrl.sweeps.ray_tune.tuner import _treat_oom_as_actor_death

    errors = []
    actor = TrackedActor(0, on_error=lambda actor, error: errors.append(type(error)))
    manager = RayActorManager(resource_manager=None)  # a real one would connect to any Ray on this machine
    monkeypatch.setattr(manager, "_cleanup_actor", lambda tracked_actor: None)  # the actor was never started
    with _treat_oom_as_actor_death():
        manager._actor_task_failed(tracked_actor_task=TrackedActorTask(actor), exception=OutOfMemoryError("killed"))
    assert errors == [RayActorError]
