"""Servers as companies run them: with a private certificate, under a host name, and with slow storage behind them."""

from __future__ import annotations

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

from minrl.analysis.runs.stores.server import ServerStore
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.trainer.records.tracking.store import check_store_reachable, connect_to_mlflow, explain_store_errors

EXPERIMENT = {"experiment": {"experiment_id": "7", "name": keys.EXPERIMENT, "lifecycle_stage": "active"}}
Serving = Callable[..., AbstractContextManager[str]]


@contextmanager
def serving(status: int = 200, body: str = json.dumps(EXPERIMENT), delay_s: float = 0, tls: str = "") -> Iterator[str]:
    """The address of a server on this machine that answers every request alike; `tls` is its certificate, with key."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path != "/":
                time.sleep(delay_s)
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_: object) -> None: ...

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tls)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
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
        for read in (lambda: check_store_reachable(uri), lambda: ServerStore(uri)):
            with pytest.raises(ConfigError, match="set MLFLOW_TRACKING_SERVER_CERT_PATH"), explain_store_errors(uri):
                read()
        monkeypatch.setenv(variable, certificate if variable.endswith("PATH") else "true")
        check_store_reachable(uri)
        assert ServerStore(uri).identity == uri


def test_a_server_that_rejects_its_host_name_is_reported_with_what_to_do() -> None:
    """MLflow 3 answers so unless it was started for the name."""
    with serving(403, "Invalid Host header - possible DNS rebinding attack detected") as uri:
        with pytest.raises(ConfigError, match="mlflow server --allowed-hosts"):
            ServerStore(uri)
        with pytest.raises(ConfigError, match="mlflow server --allowed-hosts"), explain_store_errors(uri):
            connect_to_mlflow(uri).get_experiment_by_name(keys.EXPERIMENT)


@pytest.mark.long
def test_a_request_may_take_longer_than_a_probe() -> None:
    """An upload of a model, or the list of a thousand runs."""
    with serving(delay_s=7) as uri:
        check_store_reachable(uri)
        assert connect_to_mlflow(uri).get_experiment_by_name(keys.EXPERIMENT).experiment_id == "7"
