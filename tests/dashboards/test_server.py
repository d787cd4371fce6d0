"""The server speaks to this machine alone, and loads nothing from elsewhere."""

import re
import signal
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from urllib.request import urlopen

import pytest
from starlette.testclient import TestClient

from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.server import make_dashboard_app
from minrl.records.plan import write_plan
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from tests.ports import free_port
from tests.sweeps.conftest import start_python

HERE = "http://127.0.0.1:8800"


@pytest.fixture(scope="module")
def client() -> TestClient:
    shown = DashboardSession([str(BUILT_IN_ARCHIVE.with_name("real_model.zip"))], Path("nowhere"))
    return TestClient(make_dashboard_app(shown), HERE, raise_server_exceptions=False)


def test_a_document_is_json(client: TestClient) -> None:
    found = client.get("/documents/overview")
    assert found.status_code == 200
    assert "SmolLM2-135M-Instruct" in found.json()["of"]


def test_an_invalid_request_returns_its_problem(client: TestClient) -> None:
    found = client.get("/documents/curves", params={"metric": "<b>x</b>"})
    assert found.status_code == 422
    assert found.headers["content-type"] == "application/json"
    assert "no run has logged '<b>x</b>'" in found.json()["problem"]


def test_the_page_may_load_nothing_from_elsewhere(client: TestClient) -> None:
    for path in ("/", "/page/main.js", "/plotly.js", "/documents/overview"):
        policy = client.get(path).headers["content-security-policy"]
        assert "default-src 'none'" in policy
        assert "script-src 'self';" in policy


def test_other_host_names_are_rejected(client: TestClient) -> None:
    """A page from elsewhere whose name leads to this machine."""
    assert client.get("/documents/overview", headers={"host": "example.org"}).status_code == 400


@pytest.mark.parametrize("path", ["/page/../server.py", "/page/%2e%2e/server.py", "/page//etc/passwd"])
def test_files_outside_the_page_folder_are_not_served(client: TestClient, path: str) -> None:
    assert client.get(path).status_code == 404


def test_other_sweeps_of_the_runs_folder_are_served(client: TestClient, tmp_path: Path) -> None:
    spec = SweepSpec(source="", name="other", variants={"grpo": ("algorithm=grpo",)}, seeds=(0,), about="Is it so?")
    write_plan(tmp_path / "other", build_plan(spec, expand_to_trials(spec), "code"))
    shown = DashboardSession([str(BUILT_IN_ARCHIVE.with_name("real_model.zip"))], tmp_path)
    client = TestClient(make_dashboard_app(shown), HERE, raise_server_exceptions=False)
    (past,) = client.get("/documents/history").json()["sweeps"]
    assert (past["name"], past["about"], past["states"], past["shown"]) == ("other", "Is it so?", {"planned": 1}, False)
    assert "minrl" in client.get("/sweeps/other/").text
    (told,) = client.get("/sweeps/other/documents/board").json()["sweeps"]
    assert told["name"] == "other"


@pytest.mark.parametrize("name", ["none", "%2e%2e", "x.zip", "%2Fetc"])
def test_only_sweeps_of_the_runs_folder_can_be_opened(client: TestClient, name: str) -> None:
    found = client.get(f"/sweeps/{name}/documents/board")
    assert found.status_code in (404, 422)
    assert "sweeps" not in found.text or "no sweep" in found.text


def interrupt_requests(folder: Path, count: int) -> int:
    """Sends Ctrl-C after the first of `count` answers. Checks for a silent end, and counts the unanswered."""
    port = free_port()
    server = start_python(["dashboard", f"{BUILT_IN_ARCHIVE}:paper_ablation", "--port", str(port)], folder)
    assert server.stdout is not None
    (address,) = re.findall(r"http://\S+", server.stdout.readline())
    curves = address.replace("/?", "/documents/curves?metric=actor/lr&")
    urls = [f"{curves}&window={index + 1}" for index in range(count)]
    with ThreadPoolExecutor(count) as pool:
        answers = [pool.submit(urlopen, url, timeout=180) for url in urls]
        next(as_completed(answers))
        server.send_signal(signal.SIGINT)
        said = server.communicate()[0]
    assert (server.returncode, said) == (0, ""), said[:2000]
    return sum(answer.exception() is not None for answer in answers)


@pytest.mark.long
def test_ctrl_c_stops_the_server_silently_during_requests(tmp_path: Path) -> None:
    """A fast machine answers hundreds of requests in the second that the server waits, so it gets more."""
    assert any(interrupt_requests(tmp_path, count) for count in (400, 900, 2000)), "all were answered in time"
