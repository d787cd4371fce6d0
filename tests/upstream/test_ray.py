"""What minrl works around in Ray. Each Ray runs in a process of its own."""

import inspect
import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from tests.ports import free_port, wait_for_port
from tests.sweeps.ray_nodes import SIGNED, head

pytestmark = pytest.mark.upstream
ray = pytest.importorskip("ray")

START = """
import ray
from minrl.sweeps.ray_tune.usage_stats import disable_usage_stats

disable_usage_stats()
ray.init(address="local", num_cpus=1, include_dashboard=False, log_to_driver=False, logging_level="ERROR")
"""


def start(script: str, folder: Path, **environment: str) -> subprocess.Popen[str]:
    """Starts a script of the folder `scripts` in `folder`, without the user's settings of Ray."""
    file = folder / "scripts" / "script.py"
    file.parent.mkdir(exist_ok=True)
    file.write_text(script)
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("RAY_", "TUNE_", "PYTHONPATH"))}
    return subprocess.Popen(
        [sys.executable, file],
        cwd=folder,
        env={**kept, "HOME": str(folder), "RAY_USAGE_STATS_ENABLED": "0", **environment},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def last_line(script: str, folder: Path, **environment: str) -> str:
    output, _ = start(script, folder, **environment).communicate()
    return output.splitlines()[-1]


@pytest.fixture(scope="module")
def seen(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """What the script `OBSERVE` has seen of one Ray, which has a token and no usable home folder."""
    folder = tmp_path_factory.mktemp("ray")
    (folder / "home").touch()  # a file, because root can write to a read-only folder
    variables = {"HOME": str(folder / "home"), "RAY_AUTH_TOKEN": "a" * 64, "TUNE_DISABLE_SIGINT_HANDLER": "1"}
    return json.loads(last_line(OBSERVE, folder, **variables))


def test_path_of_workers(seen: dict[str, str]) -> None:
    """Ray puts the driver's current directory first on the path of its workers, where a user's `profile.py` hides
    Python's own. Workarounds: trainer/custom_code/loading.py and sweeps/ray_tune/connection.py.
    """
    assert seen["first on the path"] == seen["current folder"]


@pytest.mark.usefixtures("seen")  # which starts with a token
def test_local_token(tmp_path: Path) -> None:
    """`ray.init` writes a token into the user's home, unless RAY_AUTH_TOKEN is set. Workaround:
    sweeps/ray_tune/connection.py.
    """
    home = tmp_path / "home"
    home.touch()  # a file, because root can write to a read-only folder
    script = f"import sys\nsys.excepthook = lambda kind, error, _: print(repr(error))\n{START}\nprint('started')"
    assert str(home / ".ray") in last_line(script, tmp_path, HOME=str(home))


def test_loopback(tmp_path: Path) -> None:
    """`ray.init` replaces a given address of 127.0.0.1 by the machine's, unless a constant is false, which Ray reads
    from the environment when it is imported. Workaround: sweeps/ray_tune/connection.py.
    """
    script = """
import os
from ray._private import ray_constants, services

services.node_ip_address_from_perspective = lambda _: "the machine's"
os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
before = services.resolve_ip_for_localhost("127.0.0.1")
ray_constants.ENABLE_RAY_CLUSTER = False
print(before, services.get_node_ip_address())
"""
    assert last_line(script, tmp_path) == "the machine's 127.0.0.1"


def test_usage_stats(tmp_path: Path) -> None:
    """Ray asks for cloud metadata although usage statistics are off. Workaround: sweeps/ray_tune/usage_stats.py."""
    script = """
import asyncio
from unittest.mock import AsyncMock
from ray.dashboard.modules.usage_stats import usage_stats_head
import requests

def fail(*arguments, **options):
    print("a request")
    raise requests.ConnectionError

requests.Session.request = fail
asyncio.run(usage_stats_head.UsageStatsHead.run(AsyncMock(usage_stats_enabled=False)))
"""
    assert last_line(script, tmp_path) == "a request"


OBSERVE = f"""
import json
import os
import signal
import sys
import time
{START}
from ray import tune

STEPS = 300
received = []


def count(config):
    for step in range(STEPS):
        time.sleep(0.1)
        tune.report({{"step": step}})


class SendSignal(tune.Callback):
    def on_trial_result(self, iteration, trials, trial, result, **info):
        if result["step"] == 0:
            os.kill(os.getpid(), signal.SIGUSR1)


signal.signal(signal.SIGUSR1, lambda *_: received.append("signal"))
seen = {{"current folder": os.getcwd(), "first on the path": ray.get(ray.remote(lambda: sys.path[0]).remote())}}
config = tune.RunConfig(callbacks=[SendSignal()], verbose=0, storage_path=os.getcwd())
results = tune.Tuner(count, run_config=config).fit()
seen["after the signal"] = f"{{received}} {{results.num_errors}} {{results[0].metrics['step'] < STEPS - 1}}"
print(json.dumps(seen))
"""


def test_sigusr1(seen: dict[str, str]) -> None:
    """`Tuner.fit` does not call the program's handler of SIGUSR1. It stops its trials and returns without an error.
    Workaround: sweeps/ray_tune/tuner.py.
    """
    assert seen["after the signal"] == "[] 0 True"


def test_memory_kill() -> None:
    """Tune raises if Ray's memory monitor kills a trial's process, instead of retrying the trial.
    Workaround: sweeps/ray_tune/tuner.py.
    """
    from ray.air.execution._internal.actor_manager import RayActorManager, TrackedActor, TrackedActorTask

    manager = RayActorManager(resource_manager=None)  # a real one would connect to any Ray on this machine
    killed = ray.exceptions.OutOfMemoryError("killed")
    with pytest.raises(RuntimeError) as raised:
        manager._actor_task_failed(TrackedActorTask(TrackedActor(0)), killed)
    assert raised.value.__cause__ is killed


class JobServer(BaseHTTPRequestHandler):
    """Answers with its version and an empty list of jobs."""

    def do_GET(self) -> None:
        self.server.requests += 1
        version = {"version": "4", "ray_version": ray.__version__, "ray_commit": "", "session_name": ""}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps([] if self.path.startswith("/api/jobs") else version).encode())

    def log_message(self, *arguments: object) -> None:
        pass


def test_job_address(tmp_path: Path) -> None:
    """`JobSubmissionClient(address)` ignores its address if RAY_ADDRESS is set.

    Workaround: sweeps/ray_tune/clusters/jobs.py.
    """
    given, other = servers = [HTTPServer(("127.0.0.1", 0), JobServer) for _ in range(2)]
    for server in servers:
        server.requests = 0
        threading.Thread(target=server.serve_forever, daemon=True).start()
    given_address, other_address = (f"http://127.0.0.1:{server.server_port}" for server in servers)
    script = (
        f"from ray.job_submission import JobSubmissionClient\nprint(JobSubmissionClient({given_address!r}).list_jobs())"
    )
    assert last_line(script, tmp_path, RAY_ADDRESS=other_address, RAY_AUTH_TOKEN="a" * 64) == "[]"
    assert given.requests == 0
    assert other.requests > 0
    for server in servers:
        server.shutdown()
        server.server_close()


SUBMIT = """
import sys
import time

from ray.job_submission import JobSubmissionClient

client = JobSubmissionClient("http://127.0.0.1:PORT")
deadline = time.monotonic() + 60  # a cluster that has just started also rejects jobs
while True:
    try:
        print("accepted", client.submit_job(entrypoint="true"))
        break
    except RuntimeError as error:
        if time.monotonic() > deadline:
            print(" ".join(str(error).split()))
            break
    time.sleep(1)
"""


def test_job_port(tmp_path: Path) -> None:
    """A local Ray keeps port 52365, through which nodes take jobs. A cluster that starts later on the machine rejects
    each job. Workaround: sweeps/ray_tune/clusters/jobs.py recognises the message and names the option that helps.
    """
    port = free_port()
    local = start(f"{START}\nprint('started', flush=True)\ninput()", tmp_path)
    assert local.stdout is not None
    assert local.stdout.readline() == "started\n"
    try:
        with head(tmp_path, f"--dashboard-port={port}", "--dashboard-agent-listen-port=52365"):
            wait_for_port(port)
            assert "No available agent" in last_line(SUBMIT.replace("PORT", str(port)), tmp_path, **SIGNED)
    finally:
        local.communicate("\n")


def test_path_of_python(monkeypatch):
    """`sweeps.ray_tune.connection.make_job_config` quotes it."""
    from ray._private.runtime_env.context import Language, RuntimeEnvContext

    commands = []
    monkeypatch.setattr(os, "execvp", lambda file, args: commands.append(args))
    RuntimeEnvContext(py_executable="/My Projects/python").exec_worker([], Language.PYTHON)
    assert commands == [["bash", "-c", "exec /My Projects/python"]]


def test_quotes_of_commands():
    """`sweeps.ray_tune.connection._quote_commands_for_posix` replaces this function."""
    assert "subprocess.list2cmdline(start_worker_command)" in inspect.getsource(ray._private.services.start_raylet)
