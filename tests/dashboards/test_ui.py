"""`minrl ui` for real: MLflow's server is started, asked and interrupted."""

from __future__ import annotations

import re
import shutil
import signal
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import psutil
import pytest
import typer
from mlflow import MlflowClient
from mlflow.exceptions import MlflowException
from typer.testing import CliRunner

from minrl.analysis.figures.style import assign_series_styles
from minrl.api.dashboard import find_default_sweep
from minrl.cli.ui import ui_command
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.dashboards.serving import listen_on_free_port
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.records.tracking.parent import sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.trainer.recording.trial_ids import compute_trial_id
from tests.dashboards.browsing import until
from tests.ports import free_port
from tests.sweeps.conftest import start_python

if TYPE_CHECKING:
    from playwright.sync_api import Browser

FIRST_ROW = (keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K1)


@pytest.fixture(autouse=True)
def _no_store_from_outside(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)


def _app() -> typer.Typer:
    app = typer.Typer()
    app.command()(ui_command)
    return app


@contextmanager
def _served(runs: Path, ending: signal.Signals) -> Iterator[str]:
    """The address that `minrl ui` prints. Sent `ending` after the block, it must end silently."""
    process = start_python(["ui", "--runs-dir", str(runs)], runs.parent)
    try:
        assert process.stdout is not None
        (address,) = re.findall(r"http://127\.0\.0\.1:\d+/\?token=\S+", process.stdout.readline())
        assert process.stdout.readline().startswith("They show")
        yield address
        server = psutil.Process(process.pid)
        ports = [each.laddr.port for each in server.net_connections() if each.status == psutil.CONN_LISTEN]
        assert (ports, server.children()) == ([urlsplit(address).port], [])
    finally:
        process.send_signal(ending)
        said = process.communicate(timeout=120)[0]
    assert (process.returncode, said) == (0, "")


@pytest.mark.long
def test_only_a_client_with_the_token_reads_the_store_until_the_terminal_closes(
    initialised_database: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    runs = tmp_path / "which? 100%20"
    runs.mkdir()
    shutil.copy(initialised_database, runs / "mlflow.db")
    prepare_mlflow_store(default_tracking_uri(runs))
    with _served(runs, signal.SIGHUP) as address:
        with urllib.request.urlopen(address, timeout=60) as page:
            assert b"<title>MLflow" in page.read()
        server, _, token = address.partition("#")[0].partition("/?token=")
        with pytest.raises(MlflowException, match="MLFLOW_TRACKING_TOKEN"):
            MlflowClient(server).get_experiment_by_name(keys.EXPERIMENT)
        monkeypatch.setenv("MLFLOW_TRACKING_TOKEN", token)
        assert MlflowClient(server).get_experiment_by_name(keys.EXPERIMENT) is not None
    assert [path.name for path in tmp_path.iterdir()] == [runs.name]


def _record(path: Path, variant: str, seed: int, steps: int = 4) -> TrialRecord:
    """A trial that has ended, of which a KL over trained samples would be first by name."""
    config = compose([f"algorithm={variant}", f"seed={seed}", f"trainer.steps={steps}"])
    record = TrialRecord(path / f"{variant}-{seed}")
    record.create(config, TrialIdentity("pair", variant, seed, compute_trial_id(config)), {"code_hash": "c0de"})
    for step in range(steps + 1):
        record.append_metrics(step, dict.fromkeys((keys.ACTOR_KL_LOSS, *FIRST_ROW), step / 4 + seed))
    record.write_status(TrialStatus(LifecycleState.done, steps, steps, 1000.0, 2000.0, 1, "host"))
    return record


@pytest.mark.long
def test_a_browser_opens_at_the_sweeps_curves_by_variant(store_uri: str, tmp_path: Path, browser: Browser) -> None:
    records = [_record(tmp_path / "pair", variant, seed) for variant in ("grpo", "raft") for seed in (0, 1)]
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "pair", records)
    write_plan(tmp_path / "pair", {"name": "pair", "trials": []})
    with _served(tmp_path, signal.SIGINT) as address:
        page = browser.new_page(viewport={"width": 1440, "height": 900})
        page.set_default_timeout(300_000)  # MLflow's page is three megabytes, and another test may have the cores
        requests = []
        page.on("request", lambda request: requests.append(request.url))
        page.goto(address)
        page.wait_for_selector("text=by variant")
        until(page, "document.querySelectorAll('.js-plotly-plot').length >= 3")
        text = page.inner_text("body")
        cut = page.locator("h4").evaluate_all("all => all.filter(it => it.scrollWidth > it.clientWidth).length")
        cards = page.get_by_test_id("experiment-view-compare-runs-card").evaluate_all(
            "all => all.slice(0, 3).map(it => ({ ...it.getBoundingClientRect().toJSON(), text: it.innerText }))"
        )
        page.reload()
        until(page, "document.querySelectorAll('.js-plotly-plot .trace').length >= 6")
        reloaded = page.inner_text("body")
        strokes = page.locator(".js-plotly-plot .js-line").evaluate_all("all => all.map(it => it.style.stroke)")
        page.close()
    assert reloaded.index("by variant\n") < reloaded.index(f"grpo ({FIRST_ROW[0]})") < reloaded.index("\nactor\n")
    colour = assign_series_styles(["grpo", "raft"])["grpo"].colour
    assert f"rgb{tuple(bytes.fromhex(colour[1:]))}" in strokes
    assert {urlsplit(url).hostname for url in requests} - {None} == {"127.0.0.1"}
    assert "Models\n" in text  # only in the side bar of the mode for model training
    assert (cut, len({card["top"] for card in cards})) == (0, 1)
    for card, metric in zip(cards, FIRST_ROW, strict=True):
        assert (card["bottom"] <= 900, card["right"] <= 1440, card["width"] > 360) == (
            True,
            True,
            True,
        )  # the assistant is closed
        assert f"grpo ({metric})" in card["text"]
        assert f"raft ({metric})" in card["text"]
    assert "Group: grpo\n2\n" in text
    assert text.index("by variant\n") < text.index(f"grpo ({FIRST_ROW[0]})") < text.index("\nactor\n")


@pytest.mark.usefixtures("store_uri")
def test_an_unknown_sweep_is_rejected_with_a_similar_name(tmp_path: Path) -> None:
    (tmp_path / "week.yaml").write_text("name: week")
    for name, advice in (("ablations_asdiv", "ablations_asdiv.zip"), (f"{tmp_path}/week.yaml", "`minrl sweep ")):
        result = CliRunner().invoke(_app(), [name, "--runs-dir", str(tmp_path)])
        assert isinstance(result.exception, ConfigError)
        assert advice in str(result.exception)


def test_a_missing_store_is_named_with_what_to_run_first(tmp_path: Path) -> None:
    result = CliRunner().invoke(_app(), ["--runs-dir", str(tmp_path / "none")])
    assert isinstance(result.exception, ConfigError)
    assert "minrl sweep demo" in str(result.exception)
    assert not (tmp_path / "none").exists()


@pytest.mark.usefixtures("store_uri")
def test_a_requested_port_in_use_is_rejected(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        result = CliRunner().invoke(_app(), ["--runs-dir", str(tmp_path), "--port", str(port)])
    assert isinstance(result.exception, ConfigError)
    assert f"port {port} is taken" in str(result.exception)


def test_the_default_is_the_next_free_port() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with listen_on_free_port(None, port) as listener:
            assert listener.getsockname()[1] > port


def test_ui_prints_the_address_of_a_remote_store() -> None:
    uri = f"http://127.0.0.1:{free_port()}"
    result = CliRunner().invoke(_app(), ["--tracking-uri", uri])
    assert result.exit_code == 0
    assert f"its own pages: {uri}" in result.output


def test_trials_of_minrl_train_are_shown_if_there_is_no_sweep(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="no sweep in"):
        find_default_sweep(tmp_path)
    (tmp_path / "single").mkdir()
    assert find_default_sweep(tmp_path) == "single"
    write_plan(tmp_path / "later", {"trials": []})
    assert find_default_sweep(tmp_path) == "later"


@pytest.mark.long
@pytest.mark.release
def test_many_variants_are_readable_and_a_reload_brings_a_new_evaluation(
    store_uri: str, tmp_path: Path, browser: Browser
) -> None:
    variants = ["grpo", "raft", "reinforce", "rloo", "dapo"]
    records = [_record(tmp_path / "pair", name, 0, steps=12 if name == "dapo" else 4) for name in variants]
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "pair", records)
    write_plan(tmp_path / "pair", {"name": "pair", "trials": []})
    with _served(tmp_path, signal.SIGINT) as address:
        page = browser.new_page(viewport={"width": 1440, "height": 1200}, color_scheme="dark")
        page.set_default_timeout(300_000)
        page.goto(address)
        page.wait_for_selector("text=by variant, up to step 4")
        until(page, "document.querySelectorAll('.minrl-name').length >= 5 && !!document.querySelector('.js-line')")
        assert sorted(page.locator(".minrl-name").all_text_contents()[:5]) == sorted(variants)
        assert page.locator(".js-plotly-plot:has(.js-line)").first.evaluate("it => it.layout.xaxis.range") == [0, 4]
        assert page.locator(".js-fill").first.evaluate("it => getComputedStyle(it).display") == "none"
        client = MlflowClient(store_uri)
        client.log_metric(client.search_runs(["1"])[0].info.run_id, "held-out accuracy/svamp", 25)
        page.evaluate("location.hash = location.hash.replace('CHART', 'TABLE')")
        page.reload()
        page.get_by_role("columnheader").filter(has_text="held-out accuracy/svamp").first.wait_for()
        page.close()


# For each bar: its name, the colours of the letters and of their outline, and whether the name covers the number.
READ_BARS = """[...document.querySelectorAll(".barlayer .point")].map((bar) => {
  const name = bar.querySelector(".minrl-name");
  const [own, number] = [name, bar.querySelector(".bartext")].map((text) => text.getBoundingClientRect());
  const { fill, stroke } = getComputedStyle(name);
  return [name.textContent, fill, stroke.slice(0, 12), own.left < number.right && number.left < own.right];
})"""


@pytest.mark.long
@pytest.mark.release
def test_the_names_of_bars_are_readable_in_both_modes_after_a_resize(
    store_uri: str, tmp_path: Path, browser: Browser
) -> None:
    names = {"grpo": "GRPO", "raft": "RAFT <b>with</b> a name that is longer than its bar", "rloo": "RLOO"}
    records = [_record(tmp_path / "pair", name, seed) for name, seed in (("grpo", 30), ("raft", 2), ("rloo", 0))]
    sync_sweep_to_mlflow(MlflowTarget(store_uri), "pair", records)
    write_plan(tmp_path / "pair", {"name": "pair", "trials": [], "display_names": {"variants": names}})
    expected = [[name, "rgb(255, 255, 255)", "rgba(0, 0, 0", False] for name in names.values()]
    with _served(tmp_path, signal.SIGINT) as address:
        for mode in ("light", "dark"):
            page = browser.new_page(viewport={"width": 1280, "height": 800}, color_scheme=mode)
            page.goto(address)
            until(page, "document.querySelectorAll('.minrl-name').length === 3")
            read_width = "document.querySelector('.js-plotly-plot:has(.barlayer .point) svg').clientWidth"
            width = page.evaluate(read_width)
            page.set_viewport_size({"width": 1000, "height": 800})
            until(page, f"{read_width} < {width}")
            until(page, f"!{READ_BARS}.some((bar) => bar[3])", 30)
            assert sorted(page.evaluate(READ_BARS)) == expected
            page.screenshot(path=tmp_path / f"{mode}.png")
            page.close()
