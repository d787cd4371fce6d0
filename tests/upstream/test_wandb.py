"""`minrl import wandb:ENTITY/PROJECT` with W&B's client and a simulated server. Needs `pip install wandb`."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from minrl.core.errors import ConfigError
from tests.analysis.imports.reading import logged_runs

pytestmark = pytest.mark.upstream
pytest.importorskip("wandb")

STEPS = 3
RUNS = {f"id-{variant}-{seed}": (variant, seed) for variant in ("grpo", "raftpp") for seed in (0, 1)}
VIEWER = {"id": "1", "entity": "me", "username": "me", "email": "", "flags": "{}", "teams": {"edges": []}}


class Server(BaseHTTPRequestHandler):
    """Answers the queries that the client sends for a project's runs and for their histories."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        answer = json.dumps({"data": answered(asked["query"], asked.get("variables") or {})}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


def answered(query: str, variables: dict[str, Any]) -> dict[str, Any]:
    if "viewer" in query:
        return {"viewer": VIEWER}
    if variables.get("project") != "gsm8k":
        return {"project": None}
    if "query Runs(" in query:
        edges = [{"node": run(name), "cursor": name} for name in RUNS]
        listed = {"edges": edges, "pageInfo": {"endCursor": "", "hasNextPage": False}}
        return {"project": {"internalId": "1", "runCount": len(RUNS), "readOnly": True, "runs": listed}}
    return {"project": {"internalId": "1", "run": run(variables.get("name") or variables.get("run") or "id-grpo-0")}}


def run(name: str) -> dict[str, Any]:
    variant, seed = RUNS[name]
    texts = dict.fromkeys(("sweepName", "jobType", "commit", "description", "notes"))
    rows = [{"_step": step, "_runtime": 1, "accuracy": 0.1 * step + 0.01 * seed} for step in range(STEPS)]
    return {
        **texts,
        "id": name,
        "name": name,
        "displayName": f"{variant}-s{seed}",
        "tags": [],
        "state": "finished",
        "group": variant,
        "readOnly": True,
        "createdAt": "2026-01-01T00:00:00Z",
        "heartbeatAt": "2026-01-01T00:00:00Z",
        "historyLineCount": STEPS,
        "user": {"name": "me", "username": "me"},
        "projectId": "1",
        "config": json.dumps({"seed": {"value": seed}, "optim": {"value": {"lr": 1e-6}}}),
        "summaryMetrics": "{}",
        "systemMetrics": "{}",
        "historyKeys": {"lastStep": STEPS - 1, "sets": [], "keys": {}},
        "parquetHistory": {"parquetUrls": [], "liveData": []},
        "history": [json.dumps(row) for row in rows],
    }


@pytest.fixture(autouse=True)
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Server) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        monkeypatch.setenv("WANDB_BASE_URL", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("WANDB_API_KEY", "a" * 40)
        monkeypatch.setenv("WANDB_ERROR_REPORTING", "false")
        yield
        server.shutdown()


def test_a_project_is_read_with_every_step() -> None:
    runs = logged_runs("wandb:me/gsm8k")
    assert [run.name for run in runs] == ["grpo-s0", "grpo-s1", "raftpp-s0", "raftpp-s1"]
    assert runs[1].settings == {"seed": "1", "optim.lr": "1e-06"}
    steps, values = runs[1].metrics["accuracy"]
    assert steps.tolist() == [0, 1, 2]
    assert values.tolist() == pytest.approx([0.01, 0.11, 0.21])


def test_a_project_that_is_not_there_is_named() -> None:
    with pytest.raises(ConfigError, match="no runs of me/other from W&B's server: Could not find project other"):
        logged_runs("wandb:me/other")
