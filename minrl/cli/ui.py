"""The command `minrl ui`, which opens MLflow's own interface."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Annotated

import typer
from rich.console import Console

from minrl.cli.options import RunsDir, TrackingUri
from minrl.core.addresses import default_tracking_uri, parse_sqlite_path, redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.terminal import open_console
from minrl.dashboards.ports import HOST, find_free_port
from minrl.sweeps.planning.ledger import find_newest_sweep, list_sweep_names, reject_archive
from minrl.trainer.records.plan import read_sweep_id

DEFAULT_PORT = 5000
START_TIMEOUT_S = 120.0
STOP_TIMEOUT_S = 10.0
# Without job execution, the server has two processes and needs 0.5 GB instead of ten and 1.5 GB.
SERVER_ENV = {
    "PYTHONWARNINGS": "ignore",
    "MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false",
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "MLFLOW_MODEL_CATALOG_URI": "",  # otherwise its pages on model providers download a catalog
}
# Not passed as an argument, because all users of the machine can see arguments, including passwords.
STORE_URI_ENV_VAR = "MLFLOW_BACKEND_STORE_URI"


def ui_command(
    sweep: Annotated[str | None, typer.Argument(help="Name of a sweep; default: the newest.")] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    port: Annotated[
        int | None, typer.Option(min=1, max=65535, help="Port; default: 5000 or the next free one.")
    ] = None,
) -> None:
    """Open a sweep in MLflow's own interface.

    [bold]minrl ui[/]               the newest sweep
    [bold]minrl ui demo[/]          another one
    [bold]minrl ui --port 8000[/]

    Prints the address. Only this machine can open it. Ctrl-C stops the server.
    """
    reject_archive(sweep or "")
    console = open_console()
    uri = tracking_uri or default_tracking_uri(runs_dir)
    if uri.startswith(("http://", "https://")):
        page = _find_sweep_url_path(uri, sweep, runs_dir, console)
        _print_unwrapped(
            console, f"The store is a server with its own pages: {redact_credentials(uri).rstrip('/')}/{page}"
        )
        return
    _check_store(uri)
    server_port = find_free_port(port, DEFAULT_PORT)
    with _run_mlflow_server(uri, server_port) as server:
        page = _find_sweep_url_path(uri, sweep, runs_dir, console)  # while the server starts
        address = f"http://{HOST}:{server_port}"
        _wait_until_up(server, address)
        _print_unwrapped(console, f"MLflow's pages: {address}/{page}")
        _print_unwrapped(console, f"They show {redact_credentials(uri)} until Ctrl-C.")
        server.wait()
    if server.returncode not in (0, -signal.SIGTERM, -signal.SIGKILL):
        raise ConfigError(f"MLflow's server stopped with exit code {server.returncode}: see its output above")


def _find_sweep_url_path(uri: str, sweep: str | None, runs_dir: Path, console: Console) -> str:
    """The path after the server's address that opens the sweep; "" if the store is not readable.

    Raises `ConfigError` if the store lacks a sweep that the user named.
    """
    from minrl.trainer.records.tracking.store import (  # only here, because `--help` should not wait for MLflow
        format_store_error,
        store_error_types,
    )
    from minrl.trainer.records.tracking.view import RUNS_PER_PAGE, prepare_sweep_page

    sweep_name = sweep or (find_newest_sweep(runs_dir) if list_sweep_names(runs_dir) else None)
    try:
        page, num_trials = prepare_sweep_page(
            uri, sweep_name, read_sweep_id(runs_dir / sweep_name) if sweep_name else None
        )
    except store_error_types() as error:
        _print_unwrapped(console, f"MLflow cannot show the sweep: {format_store_error(error, uri)}")
        return ""
    if sweep and not num_trials:
        raise ConfigError(
            f"the MLflow store {redact_credentials(uri)} has no trial of a sweep {sweep!r}: `minrl sync` sends it"
        )
    if num_trials > RUNS_PER_PAGE:
        _print_unwrapped(
            console,
            f"MLflow draws {RUNS_PER_PAGE} of the {num_trials} trials until you click `Load more` below their list.",
        )
    return page


def _print_unwrapped(console: Console, text: str) -> None:
    """Prints on one line, even on a narrow terminal, so that addresses can be copied."""
    console.print(text, soft_wrap=True)


def _check_store(uri: str) -> None:
    """Raises `ConfigError` if there is no store, because MLflow would silently create an empty one.

    Also updates the paths of artifacts if the store was moved.
    """
    file = parse_sqlite_path(uri)
    if file is None:
        return
    if not file.is_file():
        raise ConfigError(
            f"there is no MLflow store at {file}: run `minrl sweep demo` first, "
            "or name another with --runs-dir or --tracking-uri"
        )
    if os.access(file, os.W_OK) and os.access(file.parent, os.W_OK):
        from minrl.trainer.records.tracking.store import (  # only here, because `--help` should not wait for it
            explain_store_errors,
            prepare_sqlite_store,
        )

        with explain_store_errors(uri):
            prepare_sqlite_store(uri)


@contextmanager
def _run_mlflow_server(uri: str, port: int) -> Iterator[subprocess.Popen[bytes]]:
    """Runs MLflow's server in its own process group, which is ended after Ctrl-C or SIGTERM."""
    command = [sys.executable, "-m", "mlflow", "server", "--host", HOST, "--port", str(port)]
    command += ["--workers", "1", "--uvicorn-opts", "--log-level warning"]
    server = subprocess.Popen(
        command,
        env={**os.environ, **SERVER_ENV, STORE_URI_ENV_VAR: uri},
        stdout=subprocess.DEVNULL,
        start_new_session=True,
    )
    previous_handler = signal.signal(signal.SIGTERM, _raise_keyboard_interrupt)
    try:
        yield server
    except KeyboardInterrupt:
        pass  # the usual way to end it
    finally:
        _terminate_process_group(server)
        signal.signal(signal.SIGTERM, previous_handler)


def _raise_keyboard_interrupt(_signal: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def _terminate_process_group(server: subprocess.Popen[bytes]) -> None:
    """Ends all processes of the server's group: first with SIGTERM, then with SIGKILL."""
    for signal_number, timeout in ((signal.SIGTERM, STOP_TIMEOUT_S), (signal.SIGKILL, STOP_TIMEOUT_S)):
        deadline = time.monotonic() + timeout
        try:
            os.killpg(server.pid, signal_number)
            while time.monotonic() < deadline:
                server.poll()  # collects the leader's exit status, because otherwise the group would never be empty
                os.killpg(server.pid, 0)
                time.sleep(0.05)
        except ProcessLookupError:
            break
    server.wait()


def _wait_until_up(server: subprocess.Popen[bytes], address: str) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # http_proxy is only for other machines
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline and server.poll() is None:
        try:
            with opener.open(f"{address}/health", timeout=2):
                return
        except (urllib.error.URLError, TimeoutError, ConnectionError):
            time.sleep(0.2)
    if server.poll() is None:
        raise ConfigError(f"MLflow's server did not answer at {address} within {START_TIMEOUT_S:.0f} seconds")
