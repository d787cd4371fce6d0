"""Machines of a test's own: a network namespace and a host name each, on one bridge, with a node of a Ray cluster.

What a machine has in common with the others is the file system alone, which stands for a shared folder; trials that are
kept in object storage work on a disk of its own. Needs root.
"""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.ports import wait_for_port
from tests.sweeps.conftest import COMMAND, ROOT
from tests.sweeps.ray_nodes import RAY_START, SIGNED

PORT = 6379  # each machine has all ports to itself
OUTSIDE = "10.77.0.254"  # where they reach this host


@dataclass(frozen=True)
class Machine:
    name: str
    ip: str

    def start(self, command: Sequence[str], folder: Path) -> subprocess.Popen[str]:
        """A command on this machine, in `folder`."""
        tools = Path(sys.executable).parent
        environment = {
            **os.environ,
            **SIGNED,
            "PATH": f"{tools}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": f"{ROOT}{os.pathsep}{folder}",
            "COLUMNS": "200",
            "MINRL_SCRATCH": str(folder / "disks" / self.name),
        }
        named = ["unshare", "--uts", "sh", "-c", f'hostname {self.name} && exec "$@"', "sh"]
        return subprocess.Popen(
            ["ip", "netns", "exec", self.name, *named, *command],
            cwd=folder,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def minrl(self, *arguments: str, folder: Path) -> subprocess.Popen[str]:
        return self.start([*COMMAND, *arguments], folder)

    def cut_off(self) -> None:
        """It loses its network and its power: nobody is told."""
        _ip("-n", self.name, "link", "set", "eth0", "down")
        for pid in _ip("netns", "pids", self.name).split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)


@contextmanager
def cluster(count: int, scratch: Path) -> Iterator[list[Machine]]:
    """So many machines, each a node with two cores; the first is the head, at `PORT`."""
    bridge = f"mr{os.getpid()}"
    machines = [Machine(f"{bridge}-{number}", f"10.77.0.{number}") for number in range(1, count + 1)]
    with ExitStack() as stack:
        _ip("link", "add", bridge, "type", "bridge")
        stack.callback(_ip, "link", "del", bridge)
        _ip("addr", "add", f"{OUTSIDE}/24", "dev", bridge)
        _ip("link", "set", bridge, "up")
        for number, machine in enumerate(machines):
            _ip("netns", "add", machine.name)
            stack.callback(_ip, "netns", "del", machine.name)
            plug = f"{bridge}v{number}"
            _plug_in(machine, bridge, plug)
            stack.callback(_ip, "link", "del", plug)  # at once: a name space goes when the kernel finds the time
            stack.callback(machine.cut_off)
            short = stack.enter_context(
                tempfile.TemporaryDirectory(prefix="ray-", dir="/tmp", ignore_cleanup_errors=True)
            )
            joins = (
                ["--head", f"--port={PORT}", "--include-dashboard=false"]
                if number == 0
                else [f"--address={machines[0].ip}:{PORT}"]
            )
            small = ["--num-cpus=2", "--object-store-memory=100000000"]
            where = [f"--node-ip-address={machine.ip}", f"--temp-dir={short}"]
            machine.start([*RAY_START, "--block", *joins, *small, *where], scratch)
            _wait_for(machines[: number + 1], scratch)
        yield machines


def _plug_in(machine: Machine, bridge: str, plug: str) -> None:
    _ip("link", "add", plug, "type", "veth", "peer", "name", "eth0", "netns", machine.name)
    _ip("link", "set", plug, "master", bridge, "up")
    _ip("-n", machine.name, "addr", "add", f"{machine.ip}/24", "dev", "eth0")
    for device in ("eth0", "lo"):
        _ip("-n", machine.name, "link", "set", device, "up")
    _ip("-n", machine.name, "route", "add", "default", "via", OUTSIDE)


def _ip(*arguments: str) -> str:
    return subprocess.run(["ip", *arguments], check=True, capture_output=True, text=True).stdout


def _wait_for(machines: Sequence[Machine], scratch: Path) -> None:
    wait_for_port(PORT, machines[0].ip)  # `ray status` gives up late where it comes too early
    deadline = time.monotonic() + 180
    while True:
        process = machines[0].start(["ray", "status", f"--address={machines[0].ip}:{PORT}"], scratch)
        said, _ = process.communicate()
        if said.count("\n 1 node_") == len(machines):
            return
        assert time.monotonic() < deadline, said
        time.sleep(1)
