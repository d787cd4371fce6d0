"""A page that is open while Ray runs a whole sweep."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from minrl.api.opening import open_study
from minrl.dashboards.documents.session import DashboardSession
from tests.dashboards.browsing import opened, until
from tests.sweeps.conftest import start_python

if TYPE_CHECKING:
    from playwright.sync_api import Browser

    from tests.dashboards.conftest import Serve

pytestmark = pytest.mark.long

# Each trial logs its last step when the test has written the file `go`. Until then, only the first one is complete.
SWEEP_FILE = """
name: followed
command: sh train.sh {gain} {seed} {dir}
metrics: {jsonl: log.jsonl}
variants: {old: {gain: 3}, new: {gain: 5}}
seeds: [0]
concurrency: 1
"""
TRAINER = """
echo '{"step": 1, "eval/accuracy": 0.1}' >> "$3/log.jsonl"
echo '{"step": 2, "eval/accuracy": 0.2}' >> "$3/log.jsonl"
while [ ! -e go ]; do sleep 0.1; done
echo "{\\"step\\": 3, \\"eval/accuracy\\": 0.$1$2}" >> "$3/log.jsonl"
"""


def test_an_open_page_follows_a_sweep_under_ray_to_its_result(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    (tmp_path / "followed.yaml").write_text(SWEEP_FILE)
    (tmp_path / "train.sh").write_text(TRAINER)
    with start_python(["sweep", "followed.yaml", "--offline", "--allow-command"], tmp_path) as sweep:
        try:
            with serve(DashboardSession(["followed"], tmp_path / "runs")) as address, opened(browser) as page:
                page.goto(address)  # before the sweep has a folder
                page.locator(".board").get_by_text("1 running, 1 planned").wait_for()
                page.locator(".trial.running").get_by_text("(10.0%)").wait_for()
                (tmp_path / "go").touch()
                page.locator(".board").get_by_text("2 done").wait_for()
                page.get_by_role("link", name="Result", exact=True).click()
                page.get_by_text(open_study("followed", tmp_path / "runs").table().brief.answer).wait_for()
                until(page, "!document.querySelector('p.running')")
                assert page.locator(".picture .variant .mean").all_inner_texts() == ["50.0%", "30.0%"]
                assert not page.locator(".problem").count()
        finally:
            (tmp_path / "go").touch()
            output = sweep.communicate()[0]
    assert sweep.returncode == 0, output
