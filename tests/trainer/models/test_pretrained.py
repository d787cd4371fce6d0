"""Models with a short name come from the Hugging Face Hub."""

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from minrl.config.compose import compose, config_from_dict, config_to_dict
from minrl.config.pretrained import HUB_NAMES, fetched_model_folder

NAME = "smollm2_135m"
ORIGINAL = HUB_NAMES[NAME]
COMMIT = "0123456789abcdef0123456789abcdef01234567"
SMALL = {"config.json": b"{}", "tokenizer_config.json": b"{}", "model.safetensors": b"weights"}
FILES = {**SMALL, "onnx/model.onnx": b"for another program"}


def test_the_short_name_means_the_original_also_in_stored_settings() -> None:
    assert compose([f"model={NAME}"]).model.path == ORIGINAL
    stored = config_to_dict(compose([]))
    stored["model"]["fetched"] = NAME
    assert config_from_dict(stored).model.path == ORIGINAL


class Hub(BaseHTTPRequestHandler):
    """Answers like the Hugging Face Hub about one small model."""

    def do_HEAD(self) -> None:  # the name that http.server looks for
        self._answer(with_body=False)

    def do_GET(self) -> None:
        self._answer(with_body=True)

    def _answer(self, with_body: bool) -> None:
        path = self.path.partition("?")[0]
        sizes = [{"type": "file", "path": name, "size": len(held), "oid": name} for name, held in FILES.items()]
        revisions = (COMMIT, "main")
        files = {f"/{ORIGINAL}/resolve/{each}/{name}": held for each in revisions for name, held in FILES.items()}
        about = {"id": ORIGINAL, "sha": COMMIT, "siblings": [{"rfilename": name} for name in FILES]}
        answers = {
            f"/api/models/{ORIGINAL}": json.dumps(about).encode(),
            f"/api/models/{ORIGINAL}/revision/main": json.dumps(about).encode(),
            f"/api/models/{ORIGINAL}/tree/{COMMIT}": json.dumps(sizes).encode(),
            **files,
        }
        body = answers.get(path, b"")
        self.send_response(200 if path in answers else 404)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", f'"{hashlib.sha256(body).hexdigest()}"')
        self.send_header("X-Repo-Commit", COMMIT)
        self.end_headers()
        if with_body:
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Prints nothing."""


@pytest.fixture
def hub() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.long
def test_fetch_downloads_the_original_once_and_links_to_it(hub: str, tmp_path: Path) -> None:
    """In processes, because the client of the Hub reads its variables when it is imported."""

    def fetch(endpoint: str, *options: str) -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "HF_ENDPOINT": endpoint, "HF_HOME": str(tmp_path / "hf"), "NO_PROXY": "127.0.0.1"}
        command = [sys.executable, "-m", "minrl", "model", "fetch", NAME, "--runs-dir", str(tmp_path), *options]
        return subprocess.run(command, env=environment, capture_output=True, text=True)

    nobody = "http://127.0.0.1:9"
    failed = fetch(nobody)
    assert failed.returncode == 2
    assert f"error: {ORIGINAL} cannot be downloaded: the Hugging Face Hub does not answer" in failed.stderr
    assert list(tmp_path.iterdir()) == []
    done, link = fetch(hub), fetched_model_folder(NAME, tmp_path)
    assert done.stdout.splitlines()[-1:] == [str(link)], done.stderr
    assert {file.name for file in link.iterdir()} == {*SMALL}
    assert (link / "model.safetensors").read_bytes() == b"weights"
    again = fetch(nobody)
    assert again.stdout == f"{link}\n"
