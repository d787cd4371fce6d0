"""The picture of the result, and the table of claims, in a real browser."""

from __future__ import annotations

import json
import random
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from minrl import open_study
from minrl.analysis.runs.read_options import ReadOptions
from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.api.sources import resolve_sources
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.server import make_dashboard_app
from minrl.dashboards.token_guard import TokenGuard
from tests.dashboards.browsing import look_at, opened, until
from tests.dashboards.conftest import serve_app
from tests.written_sweep import write_sweep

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
    return DashboardSession(resolve_sources([str(file)], folder, None, ReadOptions(), "report"), folder)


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
        assert re.search(r"Without collapsed runs, method_3 has [+-]\d+\.\d", page.inner_text(".concern"))
        assert fits(page)


def test_single_runs_have_a_picture_for_each_benchmark(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    rows = [f"{name},{','.join(str(10 * at + gain) for at in range(1, 7))}" for name, gain in (("grpo", 0), (NAME, 4))]
    shown = imported(tmp_path, [f"variant,{','.join(BENCHMARKS)}", *rows])
    with serve(shown) as address, opened(browser, viewport=PHONE) as page:
        assert look_at(page, address, "result") is None
        assert page.locator(".picture").count() == 1 + len(BENCHMARKS)
        first = page.locator(".picture").first
        assert first.locator(".name").first.inner_text().startswith("<b id=made>ours</b> &")
        assert float(first.locator(".variant .difference b").first.inner_text()) == 4
        assert "interval" not in first.inner_text()
        assert page.query_selector("#made") is None
        assert page.locator(".summary table").count() == 0  # the pictures have all numbers
        assert "4.0" not in page.inner_text(".finding")
        assert fits(page)


def test_cells_of_claims_are_short_and_each_command_is_shown_once(
    tmp_path: Path, browser: Browser, serve: Serve
) -> None:
    shown = DashboardSession([str(BUILT_IN_ARCHIVE.with_name("hard_word_problems.zip"))], tmp_path)
    with serve(shown) as address, opened(browser, viewport={"width": 1280, "height": 800}) as page:
        assert look_at(page, address, "claims") is None
        heights = page.locator(".claims .verdicts tbody tr").evaluate_all("all => all.map(it => it.offsetHeight)")
        assert len(heights) == page.locator(".claims > div > dl > dd").count() > 3
        assert max(heights) < 75  # three lines
        assert page.locator(".claims td code").count() == 0
        commands = page.locator(".claims code:visible").all_text_contents()
        assert len(commands) == len(set(commands))
        assert any("--confirm 3,14" in each for each in commands)


def test_a_study_with_planned_claims_opens_on_their_answers(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    with serve(DashboardSession(["ablations_asdiv.zip"], tmp_path)) as address, opened(browser) as page:
        assert look_at(page, address, "") is None
        rows = [row.split("\t") for row in page.locator("#view table").first.locator("tbody tr").all_inner_texts()]
        assert (rows[0][::2], rows[5][::2]) == (["yes", "119% (108% to 133%)"], ["unclear", "×0.92 (0.84 to 1.02)"])  # noqa: RUF001
        assert (
            "+0.7 ± 2.2" in page.locator("table", has_text="greedy").locator("tr", has_text="raftpp").first.inner_text()
        )
        assert page.locator(".picture").first.locator(".length ~ .variant .name").all_inner_texts() == [
            "raftpp_long",
            "grpo_long",
        ]


def test_the_page_has_best_values_and_named_evaluations(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    variants = {name: [f"algorithm={name}"] for name in ("grpo", "raft")}
    write_sweep(
        tmp_path, variants, axes={"optim.lr_scale": [1, 3]}, evaluations={"cold": ["evaluation.temperature=0.5"]}
    )
    result = open_study("mine", tmp_path).table().brief
    [cold] = result.select_columns("evaluation")
    with serve(DashboardSession(["mine"], tmp_path)) as address, opened(browser, viewport=PHONE) as page:
        assert look_at(page, address, "result") is None
        assert page.locator("pre.lines").first.inner_text().splitlines() == result.best_values
        assert cold.cells["raft"].text in page.locator("table", has_text="cold").first.inner_text()
        assert result.legend in page.inner_text(".summary")
        assert fits(page)


LONG_NAMES = {
    f"{name}_with_partial_credit_and_the_default_learning_rate": [f"algorithm={name}"] for name in ("grpo", "raft")
}


def test_the_page_marks_a_failed_run_and_reports_a_server_that_is_gone(
    tmp_path: Path, browser: Browser, serve: Serve
) -> None:
    write_sweep(tmp_path, LONG_NAMES, states={(next(iter(LONG_NAMES)), 0): "failed"})
    with opened(browser, viewport=PHONE) as page:
        with serve(DashboardSession(["mine"], tmp_path)) as address:
            assert look_at(page, address, "result") is None
            assert page.locator(".picture :is(.problem-mark, .dot.failed)").count() == 1
            assert fits(page)
            page.get_by_role("link", name="Runs", exact=True).click()
            page.locator(".history a").wait_for()
            shutil.copytree(tmp_path / "mine", tmp_path / "later")
            until(page, "document.querySelectorAll('.history a').length === 2")
            page.go_back()
            page.wait_for_selector(".picture")
            assert not page.locator("#offline").is_visible()
        page.get_by_text("minrl dashboard does not answer").wait_for()


def test_copied_code_prints_the_numbers_of_its_chart(tmp_path, browser, serve, monkeypatch) -> None:
    write_sweep(runs := tmp_path / "other runs", LONG_NAMES)
    monkeypatch.chdir(tmp_path)
    open_study("mine", runs).export("shared.zip")
    lines = [
        f"{name},{seed},{step},{0.1 * step + seed / 50}" for name in "ab" for seed in range(3) for step in range(4)
    ]
    Path("log.csv").write_text("\n".join(["kind,seed,step,accuracy", *lines]))
    cases = [
        (["mine"], ReadOptions(), "training&x=generated_tokens&window=5"),
        (["shared.zip:mine"], ReadOptions(), "differences"),
        (["log.csv"], ReadOptions(variant="kind"), "result"),
    ]
    with opened(browser, permissions=["clipboard-read", "clipboard-write"]) as page:
        for names, options, view in cases:
            shown = DashboardSession(resolve_sources(names, runs, None, options, "dashboard"), runs)
            with serve(shown) as address:
                assert look_at(page, address, view) is None
                figure = (
                    page.locator(".panels figure").last if view == "result" else page.locator(".panels figure").nth(1)
                )
                figure.scroll_into_view_if_needed()
                figure.locator(".trace").first.wait_for(state="attached")
                figure.get_by_role("button", name="Python").click()
                page.get_by_text("copied").wait_for()
                code = page.evaluate("navigator.clipboard.readText()") + "print(curves['mean'].tolist())"
                drawn = figure.locator(".chart").evaluate("it => it.data.filter(t => t.read).flatMap(t => t.y)")
                page.goto("about:blank")
            done = subprocess.run([sys.executable, "-c", code], cwd=runs / "mine", capture_output=True, text=True)
            assert done.returncode == 0, done.stderr
            assert "mean" in done.stdout.splitlines()[0].split()  # next to long names, pandas would hide the numbers
            assert json.loads(done.stdout.splitlines()[-1]) == pytest.approx(drawn, rel=1e-4)


def test_an_open_page_follows_another_server_at_its_address(tmp_path: Path, browser: Browser) -> None:
    """As in a tab in the background, the page never sees that the first server is gone."""
    apps, tokens = [], ["a1" * 24]
    for variants in (("grpo", "raft", "rloo"), ("grpo", "dapo")):
        write_sweep(tmp_path / variants[1], {name: [f"algorithm={name}"] for name in variants})
        apps.append(make_dashboard_app(DashboardSession(["mine"], tmp_path / variants[1])))

    async def route(scope, receive, send) -> None:
        await TokenGuard(apps[0], tokens[0])(scope, receive, send)

    with serve_app(route) as address, opened(browser) as page:
        assert look_at(page, f"{address}?token={tokens[0]}", "differences&against=raft") is None
        apps.pop(0)
        page.get_by_text("dapo is better than grpo").wait_for()  # the selected baseline is gone, too
        assert not page.locator(".problem").count()
        page.get_by_role("link", name="Result", exact=True).click()
        assert page.locator(".finding").inner_text().startswith("dapo is better")
        tokens[0] = "b2" * 24
        page.get_by_text("minrl dashboard has a new token.").wait_for()
