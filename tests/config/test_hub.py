"""What the Hugging Face Hub answers about a model, and what the user is told to do. A server of this machine's."""

import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from huggingface_hub import constants

from minrl.config.hub import must_load_from_cache, why_not_on_hub

ANSWERS = {  # owner: status and error code, as the Hub sends them
    "public": (200, ""),
    "without-config": (404, "EntryNotFound"),
    "gated": (401, "GatedRepo"),
    "gated-for-me": (403, "GatedRepo"),
    "missing": (401, "RepoNotFound"),
    "many": (429, ""),
    "down": (503, ""),
    "forbidden": (403, ""),
}


class Hub(BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        status, code = ANSWERS[self.path.removeprefix("/datasets").split("/")[1]]
        self.send_response(status)
        self.send_header("X-Error-Code", code)
        self.end_headers()

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def hub(monkeypatch: pytest.MonkeyPatch) -> Iterator[ThreadingHTTPServer]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Hub) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}/{{repo_id}}/resolve/{{revision}}/{{filename}}"
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", address)
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        monkeypatch.setattr("minrl.config.hub.CHECK_PATIENCE_S", 0.0)
        yield server
        server.shutdown()


@pytest.mark.parametrize("kind", ["models", "datasets"])
@pytest.mark.parametrize(
    ("owner", "told"),
    [
        ("public", None),
        ("without-config", None),
        ("gated", "needs permission: .* set HF_TOKEN"),
        ("gated-for-me", "needs permission: .* set HF_TOKEN"),
        ("missing", "has no such public .*: check the name"),
        ("many", "error 429.*: try again in a few minutes"),
        ("down", "error 503: try again later"),
        ("forbidden", "error 403: check the name, and HF_TOKEN"),
    ],
)
@pytest.mark.usefixtures("hub")
def test_error_names_the_cause_that_the_hub_reports(kind: str, owner: str, told: str | None) -> None:
    found = why_not_on_hub(kind, f"{owner}/x")
    assert (found is None) if told is None else re.search(told, str(found)), found


def test_unreachable_hub_is_not_reported_as_a_missing_model(hub: ThreadingHTTPServer) -> None:
    hub.shutdown()
    hub.server_close()
    assert "does not answer" in str(why_not_on_hub("models", "public/x"))


CACHED_FILES = {
    **dict.fromkeys(("config.json", "generation_config.json", "tokenizer.json", "tokenizer_config.json"), "{}"),
    **dict.fromkeys(("chat_template.jinja", "1.safetensors", "2.safetensors"), ""),
    "model.safetensors.index.json": '{"weight_map": {"a": "1.safetensors", "b": "2.safetensors"}}',
}


@pytest.mark.parametrize("missing", [None, *CACHED_FILES])
def test_only_an_incomplete_copy_needs_the_hub(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, missing: str | None
) -> None:
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path))
    monkeypatch.setattr("minrl.config.hub._is_unavailable", lambda name: False)
    repository = tmp_path / "models--lab--toy"
    files = {f"snapshots/abc/{name}": text for name, text in CACHED_FILES.items() if name != missing}
    for name, text in {**files, "refs/main": "abc"}.items():
        (repository / name).parent.mkdir(parents=True, exist_ok=True)
        (repository / name).write_text(text)
    assert must_load_from_cache("lab/toy") == (missing is None)
    if missing in ("chat_template.jinja", "generation_config.json"):  # the model may have no such file
        (repository / ".no_exist" / "abc").mkdir(parents=True)
        (repository / ".no_exist" / "abc" / missing).touch()
        assert must_load_from_cache("lab/toy")
