"""The picture of the result, and the table of claims, in a real browser."""

from __future__ import annotations

import random
import re
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.imports.opening import ReadOptions
from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.cli.sources import find_and_report_sources
from minrl.dashboards.documents.session import DashboardSession
from tests.dashboards.browsing import look_at, opened

if TYPE_CHECKING:
    from playwright.sync_api import Browser, Page

    from tests.dashboards.conftest import Serve

pytestmark = pytest.mark.long

PHONE = {"width": 390, "height": 800}
NAME = "<b id=made>ours</b> & " + "a_very_long_name_" * 4
BENCHMARKS = ("aime24", "amc23", "math500", "minerva_math", "olympiadbench", "gsm8k")


def imported(folder: Path, lines: list[str]) -> DashboardSession:
    file = folder / "scores.csv"
    file.write_text("\n".join(lines))
    return DashboardSession(find_and_report_sources("report", [str(file)], ReadOptions(), folder, None), folder)


def fits(page: Page) -> bool:
    """Whether the page and everything in its pictures are within the window."""
    boxes = page.locator(".picture *").evaluate_all("all => all.map(it => it.getBoundingClientRect().toJSON())")
    inside = all(0 <= box["left"] <= box["right"] <= PHONE["width"] for box in boxes)
    return inside and page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]


def test_25_variants_fit_a_phone_and_a_collapsed_run_is_marked(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    noise, lines = random.Random(0), ["variant,seed,step,accuracy"]
    for variant in ("grpo", *(f"method_{number}" for number in range(24))):
        for seed in range(3):
            values = [0.3 + 0.4 * min(step / 8, 1) + noise.gauss(0, 0.01) for step in range(21)]
            if (variant, seed) == ("method_3", 1):
                values[12:] = [0.01] * 9
            lines += [f"{variant},{seed},{step},{value:.4f}" for step, value in enumerate(values)]
    with serve(imported(tmp_path, lines)) as address, opened(browser, viewport=PHONE) as page:
        assert look_at(page, address, "result") is None
        assert (page.locator(".picture .variant").count(), page.locator(".picture .dot").count()) == (25, 75)
        row = page.locator(".picture .variant", has=page.locator(".dot.collapsed"))
        assert row.locator(".name").inner_text().startswith("method_3")
        assert "collapsed" in row.locator(".name").inner_text()
        assert str(row.locator(".dot").first.get_attribute("title")).startswith("seed 1")  # the one furthest left
        assert re.search(r"method_3 -\d+\.\d ± \d+\.\d points with them", page.inner_text(".concern"))
        assert fits(page)


def test_single_runs_have_a_picture_for_each_benchmark(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    rows = [f"{name},{','.join(str(10 * at + gain) for at in range(1, 7))}" for name, gain in (("grpo", 0), (NAME, 4))]
    shown = imported(tmp_path, [f"variant,{','.join(BENCHMARKS)}", *rows])
    with serve(shown) as address, opened(browser, viewport=PHONE) as page:
        assert look_at(page, address, "result") is None
        assert page.locator(".picture").count() == 1 + len(BENCHMARKS)
        first = page.locator(".picture").first
        assert first.locator(".name").first.inner_text().startswith("<b id=made>ours</b> &")
        assert float(first.locator(".variant .difference").first.inner_text()) == 4
        assert "interval" not in first.inner_text()
        assert page.query_selector("#made") is None
        assert page.locator(".summary table").count() == 1
        assert "minus" not in page.inner_text(".summary table")  # the first picture has this difference
        assert "4.0" not in page.inner_text(".finding")
        assert fits(page)


def test_cells_of_claims_are_short_and_each_command_is_shown_once(
    tmp_path: Path, browser: Browser, serve: Serve
) -> None:
    shown = DashboardSession([str(BUILT_IN_ARCHIVE.with_name("hard_word_problems.zip"))], tmp_path)
    with serve(shown) as address, opened(browser, viewport={"width": 1280, "height": 800}) as page:
        assert look_at(page, address, "claims") is None
        heights = page.locator(".claims tbody tr").evaluate_all("all => all.map(it => it.offsetHeight)")
        assert len(heights) == page.locator(".claims > div > dl > dd").count() > 3
        assert max(heights) < 75  # three lines
        assert page.locator(".claims td code").count() == 0
        commands = page.locator(".claims code:visible").all_text_contents()
        assert len(commands) == len(set(commands))
        assert any("--confirm 3,14" in each for each in commands)
