"""Servers as companies run them: with a private certificate, under a host name, and with slow storage behind them."""

import datetime
import json
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import IPv4Address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.stores.client import ClientStore
from minrl.analysis.runs.stores.open import translate_store_errors
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.records.tracking.store import (
    check_store_reachable,
    connect_to_mlflow,
    explain_store_errors,
    prepare_mlflow_store,
)

EXPERIMENT = {"experiment": {"experiment_id": "7", "name": keys.EXPERIMENT, "lifecycle_stage": "active"}}
Serving = Callable[..., AbstractContextManager[str]]


@contextmanager
def serving(status: int = 200, body: str | None = None, delay_s: float = 0, tls: str = "") -> Iterator[str]:
    """The address of a server on this machine that answers every request alike; `tls` is its certificate, with key.

    Without a body, and with the token `open`, a request gets MLflow's answer.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path != "/":
                time.sleep(delay_s)
            has_token = self.headers.get("Authorization") == "Bearer open"
            self.send_response(200 if has_token else status)
            self.send_header("Location", "/sso")
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            answer = {"experiments": []} if "/search" in self.path else EXPERIMENT
            self.wfile.write((json.dumps(answer) if has_token or body is None else body).encode())

        def log_message(self, *_: object) -> None: ...

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tls)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()


@pytest.fixture
def certificate(tmp_path: Path) -> str:
    """Of 127.0.0.1, signed by itself, in one file with its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "127.0.0.1")])
    now = datetime.datetime.now(datetime.UTC)
    made = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(IPv4Address("127.0.0.1"))]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    plain = (serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    file = tmp_path / "server.pem"
    file.write_bytes(
        made.public_bytes(serialization.Encoding.PEM) + key.private_bytes(serialization.Encoding.PEM, *plain)
    )
    return str(file)


@pytest.mark.parametrize("variable", ["MLFLOW_TRACKING_SERVER_CERT_PATH", "MLFLOW_TRACKING_INSECURE_TLS"])
@pytest.mark.filterwarnings("ignore:Unverified HTTPS request")
def test_private_certificate_follows_mlflow_settings(
    variable: str, certificate: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with serving(tls=certificate) as uri:
        for read in (lambda: check_store_reachable(uri), lambda: ClientStore(uri)):
            with pytest.raises(ConfigError, match="set MLFLOW_TRACKING_SERVER_CERT_PATH"), explain_store_errors(uri):
                read()
        monkeypatch.setenv(variable, certificate if variable.endswith("PATH") else "true")
        check_store_reachable(uri)
        assert ClientStore(uri).identity == uri


def test_a_server_that_rejects_its_host_name_is_reported_with_what_to_do() -> None:
    """MLflow 3 answers so unless it was started for the name."""
    with serving(403, "Invalid Host header - possible DNS rebinding attack detected") as uri:
        with pytest.raises(ConfigError, match="mlflow server --allowed-hosts"), translate_store_errors(uri):
            ClientStore(uri)
        with pytest.raises(ConfigError, match="mlflow server --allowed-hosts"), explain_store_errors(uri):
            connect_to_mlflow(uri).get_experiment_by_name(keys.EXPERIMENT)


@pytest.mark.parametrize(
    ("status", "body", "problem"),
    [
        (200, "<html>Please sign in</html>", "needs a login .*MLFLOW_TRACKING_TOKEN"),
        (302, "", "needs a login"),
        (401, '{"error_code": "UNAUTHENTICATED"}', "needs a login"),
        (200, "<html>Our wiki</html>", "is not an MLflow server"),
        (200, '{"status": "ok"}', "is not an MLflow server"),
        (200, "[]", "is not an MLflow server"),
        (404, "<html>Not found</html>", "is not an MLflow server"),
        (502, "<html>Bad gateway</html>", "does not answer"),
    ],
)
def test_readers_and_writers_report_the_same_cause(
    status: int, body: str, problem: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with serving(status, body) as uri:
        for use in (prepare_mlflow_store, lambda uri: load_sweep_runs(uri, "demo")):
            with pytest.raises(ConfigError, match=f"^the MLflow store {uri} {problem}"):
                use(uri)
        if status != 502:
            monkeypatch.setenv("MLFLOW_TRACKING_TOKEN", "open")
            check_store_reachable(uri)


@pytest.mark.long
def test_a_request_may_take_longer_than_a_probe() -> None:
    """An upload of a model, or the list of a thousand runs."""
    with serving(delay_s=7) as uri:
        check_store_reachable(uri)
        assert connect_to_mlflow(uri).get_experiment_by_name(keys.EXPERIMENT).experiment_id == "7"
