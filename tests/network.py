"""Runs a command in a network namespace that has only loopback, and lists its attempts to reach other hosts.

Every address is routed to loopback, where the packets are read. So no packet leaves, and every process is covered.
"""

import ctypes
import ipaddress
import os
import shutil
import socket
import struct
import subprocess
import sys
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.miniature.scaling import build_python_path

ROOT = Path(__file__).parent.parent
OWN_ADDRESS = "192.0.2.1"  # this range is reserved for documentation
NAME_SERVER = "192.0.2.53"
# Only these are passed on. Libraries turn their telemetry off if they see the variables of pytest or CI.
VARIABLES = ("PATH", "LD_LIBRARY_PATH", "BROWSER_PATH", "OMP_NUM_THREADS", "TORCH_EXTENSIONS_DIR", "CXX")
ETH_P_ALL = 3
SO_ATTACH_FILTER = 26


def record_attempts(command: Sequence[str], folder: Path, **variables: str) -> set[str]:
    """Runs `command` in `folder`. Returns the names that it looked up, and each ``address:port`` that it sent to.

    The command must succeed. Its home is ``folder / "home"``. Skips the test if there can be no such namespace.
    """
    if reason := _why_unavailable():
        pytest.skip(f"cannot watch a network namespace: {reason}")
    done = _run_in_namespace(command, folder, variables)
    assert done.returncode == 0, done.stderr
    return set(done.stdout.split())


@cache
def _why_unavailable() -> str | None:
    for program in ("unshare", "ip", "mount"):
        if shutil.which(program) is None:
            return f"`{program}` is not installed"
    with TemporaryDirectory() as folder:
        done = _run_in_namespace(["true"], Path(folder), {})
    return done.stderr.strip().splitlines()[-1] if done.returncode else None


def _run_in_namespace(
    command: Sequence[str], folder: Path, variables: dict[str, str]
) -> subprocess.CompletedProcess[str]:
    home = folder / "home"
    home.mkdir(exist_ok=True)
    environment = {name: os.environ[name] for name in VARIABLES if name in os.environ}
    environment |= {"HOME": str(home), "PYTHONPATH": build_python_path(ROOT), **variables}
    # With a namespace of processes, too, none of them can outlive the test.
    unshare = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0:
        unshare.append("--map-root-user")
    init = ["bash", "-c", '"$@"; exit $?', "init"]  # collects the exit status of orphans
    watcher = [sys.executable, "-P", __file__]
    return subprocess.run(
        [*unshare, *init, *watcher, *command], cwd=folder, env=environment, capture_output=True, text=True
    )


# --- inside the namespace ---------------------------------------------------------------------------------------------


def _route_to_loopback() -> None:
    addresses = subprocess.check_output(["ip", "-oneline", "address"])
    assert not addresses, "this is not a new network namespace"
    commands = [
        "link set lo up",
        f"address add {OWN_ADDRESS} dev lo",
        f"route add local default dev lo src {OWN_ADDRESS}",
    ]
    if Path("/proc/net/if_inet6").exists():
        commands.append("route add local ::/0 dev lo")
    for command in commands:
        subprocess.run(["ip", *command.split()], check=True)


def _replace_resolver() -> None:
    """Makes each look-up a packet. A daemon of the host could otherwise answer it through a socket file."""
    files = {
        "resolv.conf": f"nameserver {NAME_SERVER}\noptions timeout:1 attempts:1\nsearch .\n",
        "nsswitch.conf": "hosts: files dns\n",
        "hosts": f"127.0.0.1 localhost\n::1 localhost\n{OWN_ADDRESS} {socket.gethostname()}\n",
    }
    with TemporaryDirectory() as folder:
        for name, text in files.items():
            Path(folder, name).write_text(text)
            subprocess.run(["mount", "--bind", f"{folder}/{name}", f"/etc/{name}"], check=True)
    if Path("/run/nscd").is_dir():
        subprocess.run(["mount", "-t", "tmpfs", "none", "/run/nscd"], check=True)


def _open_capture() -> socket.socket:
    """The kernel leaves out IPv4 packets to this machine, so that they cannot fill the buffer."""
    load_word, jump_if_equal, keep_bytes = 0x20, 0x15, 0x06  # instructions of classic BPF
    program = [
        (load_word, 0, 0, 16),  # the destination
        (jump_if_equal, 2, 0, int(ipaddress.ip_address("127.0.0.1"))),
        (jump_if_equal, 1, 0, int(ipaddress.ip_address(OWN_ADDRESS))),
        (keep_bytes, 0, 0, 512),
        (keep_bytes, 0, 0, 0),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    capture = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_ALL))
    capture.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(program), ctypes.addressof(code)))
    capture.settimeout(0.2)
    return capture


def _describe_attempt(packet: bytes) -> str | None:
    """The name or address that an IP packet is for; None if that is this machine."""
    if packet[0] >> 4 == 4:
        protocol, destination, payload = packet[9], packet[16:20], packet[(packet[0] & 15) * 4 :]
    else:
        protocol, destination, payload = packet[6], packet[24:40], packet[40:]
    address = ipaddress.ip_address(destination)
    if address.is_loopback:
        return None
    port = int.from_bytes(payload[2:4])
    if (str(address), protocol, port) != (NAME_SERVER, socket.IPPROTO_UDP, 53):
        return f"{address}:{port}"
    labels = []
    question = payload[20:]  # after the headers of UDP and DNS
    while length := question[0]:
        labels.append(question[1 : 1 + length].decode())
        question = question[1 + length :]
    return ".".join(labels)


def _print_attempts(command: Sequence[str]) -> int:
    _route_to_loopback()
    _replace_resolver()
    with _open_capture() as capture:
        process = subprocess.Popen(command, stdout=sys.stderr)
        while True:
            exit_code = process.poll()
            try:
                attempt = _describe_attempt(capture.recv(512))
            except TimeoutError:
                if exit_code is not None:
                    return exit_code
            else:
                if attempt:
                    print(attempt)


if __name__ == "__main__":
    sys.exit(_print_attempts(sys.argv[1:]))
