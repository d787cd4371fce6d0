"""Commands contact no host that the user has not named. Each runs in a network namespace that no packet can leave."""

import sys
from pathlib import Path

import pytest

from minrl.analysis.figures.images import find_browser
from tests.network import record_attempts
from tests.sweeps.conftest import COMMAND, SECOND_LONG, WriteSpec
from tests.vllm_on_cpu import ACTIVE_VARIABLE, FEW_TOKENS, VARIABLES

pytestmark = pytest.mark.long

ONE_VARIANT = {"grpo": ["algorithm=grpo"]}
CONTROL = """
import socket, subprocess
socket.socket().connect_ex(("127.0.0.1", 80))
socket.socket().connect_ex(("192.0.2.7", 80))
for target in ("tcp/control.invalid/80", "tcp/192.0.2.8/443", "udp/192.0.2.9/123"):
    subprocess.run(["bash", "-c", f"echo > /dev/{target}"])
"""
UI = """
import re, subprocess, sys, time, urllib.request
with subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, text=True) as ui:
    try:
        address = next(filter(None, map(re.compile(r"(http://\\S+)/.token=(\\w+)").search, ui.stdout)))
        headers = {"Authorization": f"Bearer {address[2]}"}
        for path in ("", "ajax-api/2.0/mlflow/experiments/search?max_results=1", "ajax-api/3.0/mlflow/ui-telemetry"):
            urllib.request.urlopen(urllib.request.Request(f"{address[1]}/{path}", headers=headers)).read()
        time.sleep(2)  # for threads in the background
    finally:
        ui.terminate()
"""
CLUSTER = """
import pathlib, time
from tests.ports import wait_for_port
from tests.sweeps.ray_nodes import head
with head(pathlib.Path.cwd(), "--dashboard-port=8265"):
    wait_for_port(8265)
    time.sleep(3)  # Ray's modules start after its server
"""


def test_look_ups_and_connections_of_any_process_are_seen(tmp_path: Path) -> None:
    attempts = record_attempts([sys.executable, "-c", CONTROL], tmp_path)
    assert attempts == {"192.0.2.7:80", "control.invalid", "192.0.2.8:443", "192.0.2.9:123"}


@pytest.mark.usefixtures("runs_dir", "store_of_runs")
def test_a_sweep_and_its_ui_contact_no_host(tmp_path: Path, write_spec: WriteSpec) -> None:
    sweep = record_attempts([*COMMAND, "sweep", str(write_spec(variants=ONE_VARIANT))], tmp_path)
    ui = record_attempts([sys.executable, "-c", UI, *COMMAND, "ui"], tmp_path)
    assert (sweep, ui) == (set(), set())
    assert not list((tmp_path / "home").glob("*ray*"))


@pytest.mark.parametrize("proxy", ["", pytest.param("http://192.0.2.3:3128", marks=pytest.mark.release)])
def test_figures_contact_no_host(proxy: str, tmp_path: Path) -> None:
    if find_browser() is None:
        pytest.skip("there is no Chromium")
    command = [*COMMAND, "figures", "real_model.zip", "--out", "figures"]
    assert record_attempts(command, tmp_path, BROWSER_PATH=find_browser(), http_proxy=proxy, https_proxy=proxy) == set()
    assert list((tmp_path / "figures").rglob("*.png"))


@pytest.mark.release
@pytest.mark.vllm
def test_a_trial_with_vllm_contacts_no_host(tmp_path: Path) -> None:
    settings = [*SECOND_LONG, "model.hidden_size=32", "model.num_heads=1", "rollout=vllm", *FEW_TOKENS]
    assert record_attempts([*COMMAND, "train", *settings], tmp_path, **VARIABLES, **{ACTIVE_VARIABLE: "1"}) == set()


@pytest.mark.release
def test_a_trial_with_two_ranks_looks_up_only_its_own_address(tmp_path: Path, write_spec: WriteSpec) -> None:
    """PyTorch's TCPStore asks the name server for the name of 127.0.0.1. SECURITY.md lists this exception."""
    spec = write_spec(variants=ONE_VARIANT, overrides=[*SECOND_LONG, "engine=deepspeed", "engine.ranks=2"])
    assert record_attempts([*COMMAND, "sweep", str(spec)], tmp_path) <= {"1.0.0.127.in-addr.arpa"}


@pytest.mark.release
def test_the_head_of_a_cluster_contacts_no_host(tmp_path: Path) -> None:
    assert record_attempts([sys.executable, "-c", CLUSTER], tmp_path) == set()
