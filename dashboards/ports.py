"""Finds free ports that only this machine can reach."""

from __future__ import annotations

import socket

from minrl.core.errors import ConfigError

HOST = "127.0.0.1"
NUM_PORTS_TO_TRY = 50


def find_free_port(port: int | None, first: int) -> int:
    """The requested port, or the first free one starting at `first`. Raises `ConfigError` if none is free."""
    candidates = [port] if port is not None else range(first, first + NUM_PORTS_TO_TRY)
    for candidate in candidates:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((HOST, candidate))
            except OSError:
                continue
            return candidate
    if port is not None:
        raise ConfigError(f"port {port} is taken: leave --port out to get the next free one")
    raise ConfigError(f"ports {first} to {first + NUM_PORTS_TO_TRY - 1} are taken: choose one with --port")
