"""An experiment on a tracking server, by the answers that MLflow's server gives."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlparse

import pytest

from minrl.core.errors import ConfigError
from tests.analysis.imports.reading import logged_runs

RUNS = [
    {
        "info": {"run_id": name, "status": "FINISHED", "start_time": 1, "end_time": 2, "artifact_uri": ""},
        "data": {
            "tags": [{"key": "mlflow.runName", "value": name}],
            "params": [{"key": "lr", "value": "1e-6"}],
            "metrics": [{"key": "reward", "value": 0.5, "step": 2, "timestamp": 1}],
        },
    }
    for name in ("grpo-s0", "grpo-s1")
]


class Tracking(BaseHTTPRequestHandler):
    """Two experiments, one of them empty."""

    def do_GET(self) -> None:
        url = urlparse(self.path)
        if url.path.endswith("experiments/search"):
            self.answer({"experiments": [{"experiment_id": "0", "name": "Default"}]})
        elif url.path.endswith("metrics/get-history"):
            self.answer({"metrics": [{"step": step, "value": step / 4, "timestamp": step} for step in (1, 2)]})
        else:
            self.answer({}, 404)

    def do_POST(self) -> None:
        query = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path.endswith("experiments/search"):
            names = {"0": "Default", "1": "gsm8k"}
            self.answer({"experiments": [{"experiment_id": key, "name": name} for key, name in names.items()]})
        else:
            self.answer({"runs": RUNS if query["experiment_ids"] == ["1"] else []})

    def answer(self, content: dict[str, Any], status: int = 200) -> None:
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())

    def log_message(self, *_: object) -> None:
        """Nothing: the test's output stays readable."""


@pytest.fixture
def address() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Tracking) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_the_runs_of_the_one_experiment_are_read(address: str) -> None:
    runs = logged_runs(
        address,
    )
    assert [run.name for run in runs] == ["grpo-s0", "grpo-s1"]
    assert runs[0].settings == {"lr": "1e-6"}
    steps, values = runs[1].metrics["reward"]
    assert (steps.tolist(), values.tolist()) == ([1, 2], [0.25, 0.5])


def test_an_unknown_experiment_is_named(address: str) -> None:
    with pytest.raises(ConfigError, match=r"no experiment 'gsm8' \(did you mean 'gsm8k'\?\); it has gsm8k"):
        logged_runs(address, experiment="gsm8")
