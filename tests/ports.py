"""Ports of servers that a test starts."""

import random
import socket
import time
from contextlib import suppress


def free_port() -> int:
    """One that stays free until the test uses it.

    It lies above those of Ray's workers, and below those that the system gives to programs that ask for any.
    """
    while True:
        port = random.SystemRandom().randrange(20_000, 32_768)
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port


def wait_for_port(port: int, host: str = "127.0.0.1") -> None:
    """Until a program listens there."""
    deadline = time.monotonic() + 120
    while True:
        with suppress(OSError), socket.create_connection((host, port), timeout=1):
            return
        assert time.monotonic() < deadline, f"nobody listens at {host}:{port}"
        time.sleep(0.2)
