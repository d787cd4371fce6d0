"""What the Hugging Face Hub answers about a model, and what the user is told to do. A server of this machine's."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from huggingface_hub import constants

from minrl.trainer.config.hub import why_not_on_hub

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
