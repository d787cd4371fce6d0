"""Runs the servers of `minrl dashboard` and `minrl ui`: on this machine only, and behind the user's token."""

import os
import signal
import socket
import stat
from collections.abc import Callable
from contextlib import suppress

import uvicorn
from starlette.types import ASGIApp

from minrl.core.errors import ConfigError
from minrl.dashboards.token_guard import TokenGuard, read_or_create_token

HOST = "127.0.0.1"
NUM_PORTS_TO_TRY = 50


def listen_on_free_port(port: int | None, first: int) -> socket.socket:
    """Listens on the requested port, or on the first free one from `first` on. Raises `ConfigError` if none is free."""
    for candidate in [port] if port is not None else range(first, first + NUM_PORTS_TO_TRY):
        try:
            listener = socket.create_server((HOST, candidate))
        except OSError:
            continue
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return listener
    if port is not None:
        raise ConfigError(f"port {port} is taken: leave --port out to get the next free one")
    raise ConfigError(f"ports {first} to {first + NUM_PORTS_TO_TRY - 1} are taken: choose one with --port")


def serve_with_token(app: ASGIApp, listener: socket.socket, announce: Callable[[str], None]) -> None:
    """Serves `app` until Ctrl-C, SIGTERM or the end of the terminal. `announce` prints the address with the token."""
    token = read_or_create_token()
    # Its log of requests would have the token. For a request that Ctrl-C interrupts, it would print forty lines.
    config = uvicorn.Config(
        TokenGuard(app, token),
        log_level="critical",
        access_log=False,
        proxy_headers=False,
        timeout_graceful_shutdown=1,
    )
    server = uvicorn.Server(config)

    def stop(*_: object) -> None:
        server.should_exit = True

    stop_signals = [signal.SIGINT, signal.SIGTERM]
    if hasattr(signal, "SIGHUP"):  # not on Windows
        _make_output_file_private()
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # `nohup` asks it to stay
            stop_signals.append(signal.SIGHUP)
    for number in stop_signals:
        signal.signal(number, stop)
    announce(f"http://{HOST}:{listener.getsockname()[1]}/?token={token}")
    server.run([listener])


def _make_output_file_private() -> None:
    """The output has the token, and may go to a file such as the log of a Slurm job."""
    mode = os.fstat(1).st_mode
    if stat.S_ISREG(mode):
        with suppress(PermissionError):  # the file system has no permissions
            os.fchmod(1, mode & stat.S_IRWXU)
