"""The real uv chooses a build of PyTorch. A proxy on this machine answers for all hosts, and forwards nothing."""

import datetime
import os
import ssl
import subprocess
import sys
import threading
import venv
import zipfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tools import install_torch, run_uv

pytestmark = pytest.mark.long
ROOT = Path(__file__).parents[1]
KEY = ec.generate_private_key(ec.SECP256R1())
PEM = serialization.Encoding.PEM
VERSIONS = {"whl": "2.13.0+cpu", "simple": "2.13.0", "mine": "2.13.0+mine"}  # by the first folder of an address


def write_wheel(folder, version):
    folder.mkdir(exist_ok=True)
    file = folder / f"torch-{version}-py3-none-any.whl"
    with zipfile.ZipFile(file, "w") as wheel:
        info = f"torch-{version}.dist-info"
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: torch\nVersion: {version}\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{info}/RECORD", "")
    return file


def certify(name, extension):
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    issuer, subject = (x509.Name.from_rfc4514_string(f"CN={text}") for text in ("mock", name))
    builder = x509.CertificateBuilder(issuer, subject, KEY.public_key(), 1, now - day, now + day)
    return builder.add_extension(extension, critical=False).sign(KEY, hashes.SHA256()).public_bytes(PEM)


class MockIndexes(BaseHTTPRequestHandler):
    def do_CONNECT(self):
        host, file = self.path.partition(":")[0], self.server.folder / f"{threading.get_ident()}.pem"
        key = KEY.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        file.write_bytes(key + certify(host, x509.SubjectAlternativeName([x509.DNSName(host)])))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(file)
        self.send_response(200)
        self.end_headers()
        with context.wrap_socket(self.connection, server_side=True) as connection:
            MockIndexes(connection, self.client_address, self.server)

    def do_GET(self):
        index = self.path.split("/")[1]
        self.server.asked.add(index)
        if index == "whl" and self.server.fault == "silent":
            self.server.ended.wait()
            return
        if index not in VERSIONS or (index == "whl" and self.server.fault == "blocked"):
            self.send_error(403 if index == "whl" else 404)
            return
        [wheel] = (self.server.folder / index).iterdir()
        body = wheel.read_bytes() if self.path.endswith(".whl") else f'<a href="{wheel.name}">torch</a>'.encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def do_HEAD(self):
        self.do_GET()


@pytest.fixture
def indexes(tmp_path, monkeypatch):
    server = ThreadingHTTPServer(("127.0.0.1", 0), MockIndexes)
    server.folder, server.fault, server.asked, server.ended = tmp_path, None, set(), threading.Event()
    for index, version in VERSIONS.items():
        write_wheel(tmp_path / index, version)
    (tmp_path / "ca.pem").write_bytes(certify("mock", x509.BasicConstraints(ca=True, path_length=None)))
    for name in list(os.environ):
        if name.startswith(("PIP_", "UV_", "SSL_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("ALL_PROXY", f"http://127.0.0.1:{server.server_port}")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setenv("UV_CONFIG_FILE", str(tmp_path / "uv.toml"))
    (tmp_path / "uv.toml").touch()
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    yield server
    server.ended.set()
    server.shutdown()
    server.server_close()


@pytest.fixture
def install(indexes, tmp_path, monkeypatch):
    """Returns the version that a new environment gets."""
    folder = tmp_path / "My Projects" / "venv (1)"
    venv.create(folder, symlinks=True)
    monkeypatch.chdir(ROOT)
    monkeypatch.setattr(sys, "executable", str(folder / "bin" / "python"))
    monkeypatch.setattr(install_torch, "read_driver_version", lambda: None)

    def run(spec="torch==2.13.0"):
        assert install_torch.TorchInstaller(spec).install("uv") == 0
        [info] = folder.glob("lib/*/site-packages/torch-*")
        return info.stem.removeprefix("torch-")

    return run


def test_a_machine_without_a_gpu_gets_the_cpu_build_and_keeps_it(install):
    assert install() == "2.13.0+cpu"
    for later in (["torch==2.13.0"], ["--upgrade", "torch==2.13.0+cpu"]):
        command = [install_torch.find_uv_bin(), "pip", "install", "--python", sys.executable, *later]
        subprocess.run(command, env=run_uv.environment(), check=True)
    assert install() == "2.13.0+cpu"


def test_a_machine_with_a_gpu_gets_the_default_build(install, monkeypatch):
    monkeypatch.setattr(install_torch, "read_driver_version", lambda: "580.65.06")
    assert install() == "2.13.0"


@pytest.mark.parametrize("fault", ["silent", "blocked"])
@pytest.mark.timeout(60)
def test_the_default_index_replaces_one_that_cannot_be_reached(install, indexes, fault):
    indexes.fault = fault
    assert install() == "2.13.0"
    assert indexes.asked == {"whl", "simple"}


@pytest.mark.parametrize("variable", ["PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX"])
def test_the_users_index_comes_first(install, indexes, monkeypatch, variable):
    monkeypatch.setenv(variable, "https://lab.example/mine")
    assert install() == "2.13.0+mine"
    assert "whl" not in indexes.asked


@pytest.mark.parametrize("default", ["true", "false"])
def test_an_index_in_the_file_of_uv_comes_first(install, tmp_path, default):
    (tmp_path / "uv.toml").write_text(f'[[index]]\nurl = "https://lab.example/mine"\ndefault = {default}\n')
    assert install() == "2.13.0+mine"


def test_the_users_folder_of_wheels_comes_first(install, tmp_path, monkeypatch):
    monkeypatch.setenv("PIP_FIND_LINKS", str(tmp_path / "mine"))
    assert install() == "2.13.0+mine"


def test_the_users_wheel_needs_no_index(install, indexes, tmp_path):
    assert install(str(write_wheel(tmp_path / "my wheels", "2.13.0+mine"))) == "2.13.0+mine"
    assert not indexes.asked


def test_a_further_index_without_pytorch_changes_nothing(install, monkeypatch):
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", "https://lab.example/other")
    assert install() == "2.13.0+cpu"
