"""The page in a real browser: of runs that have ended, as a file, and on a telephone."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from axe_playwright_python.sync_playwright import Axe

from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.plan import write_plan
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.sweeps.progress.history import add_note
from tests.dashboards.browsing import follow, look_at, opened, until
from tests.in_process import run_minrl

if TYPE_CHECKING:
    from playwright.sync_api import Browser, Page

    from tests.dashboards.conftest import Serve

pytestmark = pytest.mark.long

VIEWS = ("result", "differences", "training", "responses", "claims", "runs")
WITHOUT = ("responses",)  # of which an archive has none
PARTS = {  # which were views of their own in earlier versions
    "summary": "Result",
    **dict.fromkeys(("differences", "figures"), "Differences"),
    **dict.fromkeys(("curves", "health"), "Training"),
    **dict.fromkeys(("samples", "solved"), "Responses"),
    **dict.fromkeys(("board", "settings", "history"), "Runs"),
}
IN_POINTS = r"[+-](\d+\.\d|0\.0\d) ± (\d+\.\d|0\.0\d)( unclear)?"
LARGEST = 15_000_000  # bytes of a page of all shipped runs of a sweep


@pytest.fixture(scope="module")
def shown(tmp_path_factory: pytest.TempPathFactory) -> DashboardSession:
    """An archive beside a runs folder, in which a sweep was planned and noted."""
    runs = tmp_path_factory.mktemp("runs")
    spec = SweepSpec(source="", name="earlier", variants={"grpo": ("algorithm=grpo",)}, seeds=(0,), about="Is it so?")
    write_plan(runs / "earlier", build_plan(spec, expand_to_trials(spec), "code"))
    add_note(
        runs / "earlier", "A note that is long enough to need several lines where a page is as narrow as a telephone."
    )
    return DashboardSession([f"{BUILT_IN_ARCHIVE}:paper_ablation"], runs)


@pytest.fixture(scope="module")
def served(shown: DashboardSession, serve: Serve) -> Iterator[str]:
    with serve(shown) as address:
        yield address


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The page that `minrl report` writes, among those of the runs folder."""
    runs = tmp_path_factory.mktemp("exported")
    done = run_minrl(["report", f"{BUILT_IN_ARCHIVE}:paper_ablation", "--runs-dir", str(runs)], runs, os.environ)
    assert done.returncode == 0, done.stderr
    (page,) = (runs / "reports").iterdir()
    assert done.stdout.strip() == str(page)
    return page


def test_an_exported_page_shows_everything_without_a_network(browser: Browser, file: Path) -> None:
    assert file.stat().st_size < LARGEST
    with opened(browser, offline=True) as page:
        asked: list[str] = []
        page.on("request", lambda request: asked.append(request.url))
        for view in VIEWS:
            problem = (look_at if view == VIEWS[0] else follow)(page, file.as_uri(), view)
            assert (problem is not None) == (view in WITHOUT), problem
        options = "x=trained_tokens&window=15&runs=1"
        for link in (f"curves&{options}&metrics=actor/lr", "differences&against=reinforce", f"health&{options}"):
            assert follow(page, file.as_uri(), link) is None
        assert page.get_by_text("(by step, not smoothed)").first.is_visible()
        assert [url for url in asked if not url.startswith(("file:", "data:", "blob:", "about:"))] == []


@pytest.mark.release
def test_every_view_of_a_server_can_be_read(browser: Browser, served: str) -> None:
    """By axe, which knows contrast, names and roles."""
    axe = Axe()
    with opened(browser) as page:
        asked: list[str] = []
        page.on("request", lambda request: asked.append(request.url))
        for view in VIEWS:
            problem = (look_at if view == VIEWS[0] else follow)(page, served, view)
            assert (problem is not None) == (view in WITHOUT), problem
            assert _serious(axe, page) == [], view
        assert [url for url in asked if not url.startswith((served, "data:", "blob:", "about:"))] == []


@pytest.mark.release
def test_the_page_fits_a_phone_and_is_readable_in_dark_mode(browser: Browser, served: str) -> None:
    axe = Axe()
    with opened(browser, color_scheme="dark") as page:
        for view in VIEWS:
            page.set_viewport_size({"width": 390, "height": 800})
            look_at(page, served, view)
            assert page.evaluate("document.documentElement.scrollWidth") <= 390, view
            page.set_viewport_size({"width": 1280, "height": 720})  # with what a telephone leaves out
            assert _serious(axe, page) == [], view


@pytest.mark.release
def test_a_figure_shows_the_names_of_its_variants(browser: Browser, served: str) -> None:
    with opened(browser) as page:
        look_at(page, served, "figures&figure=frontier")
        assert "grpo" in page.locator(".figures .entries span").all_text_contents()


@pytest.mark.release
def test_links_of_earlier_versions_open_their_part(browser: Browser, served: str) -> None:
    with opened(browser, viewport={"width": 1280, "height": 600}) as page:
        look_at(page, served, "curves&metrics=actor/lr")
        assert page.locator("figcaption b:visible").all_text_contents() == ["actor/lr"]
        for part, view in PARTS.items():
            (look_at if part == "differences" else follow)(page, served, part)
            heading = page.locator(f".part.{part} > h2").bounding_box()
            assert heading is not None
            assert -1 <= heading["y"] < 500, part
            assert page.locator("#views [aria-current]").all_text_contents() == [view] * (view != "Responses")


def test_the_page_opens_on_the_picture_and_draws_bands_for_up_to_four_curves(browser: Browser, served: str) -> None:
    with opened(browser, viewport={"width": 1280, "height": 1000}) as page:
        look_at(page, served, "")
        assert page.locator("#view :is(figure, table)").first.get_attribute("class") == "picture"
        dots = (
            page.locator(".picture")
            .first.locator(".variant")
            .evaluate_all("all => all.map(it => it.querySelectorAll('.dot').length)")
        )
        assert dots == [5] * 7
        tops = [_top(page, f".summary {each}") for each in (".finding", ".picture", "table", ".chart")]
        assert tops == sorted(tops)
        assert _top(page, "footer") < 3000  # with a picture for each held-out set
        rows = page.locator(".picture .variant .difference").all_inner_texts()
        differences = [text for text in rows if text != "baseline"]
        assert [bool(re.fullmatch(IN_POINTS, text)) for text in differences] == [True] * 6 * 3  # in three pictures
        assert page.locator("#view table", has_text="late held-out accuracy").count() == 0  # the picture has it
        assert page.locator("#view table", has_text="late training accuracy").count() == 1

        bands = page.locator(".summary .chart").first.locator("[class*='__band']")
        assert bands.count() == 0
        assert page.get_by_text("No bands with more than 4 curves").is_visible()
        assert page.locator("figcaption", has_text="(mean of 5 steps)").count() == 1
        hidden = ["reinforce", "reinforce_rej", "grpo"]
        follow(page, served, f"result&without={'|'.join(hidden[:2])}")
        assert bands.count() == 0
        follow(page, served, f"result&without={'|'.join(hidden)}")
        styles = bands.evaluate_all("all => all.map(it => getComputedStyle(it)).map(it => [it.visibility, it.opacity])")
        assert [(visibility, float(opacity) > 0.05) for visibility, opacity in styles] == [("visible", True)] * 4


def _top(page: Page, selector: str) -> float:
    return float(page.locator(selector).first.evaluate("it => it.getBoundingClientRect().top"))


@pytest.mark.release
def test_effects_fit_a_phone_and_are_dark_in_dark_mode(browser: Browser, served: str) -> None:
    with opened(browser, color_scheme="dark", viewport={"width": 390, "height": 800}) as page:
        for name in ("effects", "frontier", "group_composition"):
            assert (look_at if name == "effects" else follow)(page, served, f"figures&figure={name}") is None
            boxes = page.locator(".figures :is(.main-svg, .ytick)").evaluate_all(
                "all => all.map(it => it.getBoundingClientRect().toJSON())"
            )
            assert 0 <= min(box["left"] for box in boxes) < max(box["right"] for box in boxes) <= 390, name
            chart = page.locator(".figures .chart").first
            assert chart.evaluate("it => it.layout.paper_bgcolor") == "rgba(0,0,0,0)"
            assert chart.evaluate("it => getComputedStyle(it).backgroundColor") == "rgba(0, 0, 0, 0)"
            assert not re.search("#000000|#222222", chart.evaluate("it => JSON.stringify([it.data, it.layout])"))


@pytest.mark.release
def test_the_search_finds_metrics_with_and_without_a_panel(browser: Browser, served: str) -> None:
    with opened(browser) as page:
        look_at(page, served, "training")
        titles = page.locator("figcaption b").all_text_contents()
        assert len(titles) == len(set(titles))
        assert page.locator("figcaption", has_text="(mean of 5 steps)").count() > 0
        follow(page, served, "training&window=1")
        assert page.locator("figcaption", has_text="Training accuracy").inner_text().count("mean of") == 0
        page.get_by_placeholder("kl|entropy").press_sequentially("gradient|actor/lr")
        page.get_by_text("2 metrics match “gradient|actor/lr”.").wait_for()
        until(page, "document.querySelectorAll('.chart').length === 2")
        assert page.locator("figcaption b").all_text_contents() == ["actor/lr", "Gradient norm"]


@pytest.mark.release
def test_a_chart_that_comes_into_view_twice_at_once_is_drawn_without_an_error(browser: Browser, served: str) -> None:
    twice = """window.IntersectionObserver = class extends IntersectionObserver {
        constructor(notify, options) { super((entries) => notify([...entries, ...entries]), options); } }"""
    with opened(browser) as page:
        page.add_init_script(twice)
        look_at(page, served, "training")
        page.locator(".chart").last.scroll_into_view_if_needed()
        page.locator(".chart").last.locator(".trace").first.wait_for(state="attached")
        assert page.locator(".problem").count() == 0


def _serious(axe: Axe, page: Page) -> list[tuple[str, str]]:
    """What keeps somebody from reading the page: the rule, and the first element that breaks it."""
    found = axe.run(page).response["violations"]
    return [(each["id"], each["nodes"][0]["html"][:200]) for each in found if each["impact"] in ("serious", "critical")]


@pytest.mark.release
def test_hiding_a_variant_updates_all_charts_and_the_url(browser: Browser, served: str) -> None:
    with opened(browser) as page:
        look_at(page, served, "curves")
        drawn = "document.querySelector('.chart').querySelectorAll('.trace').length"
        assert page.evaluate(drawn) == 7  # a mean each
        shown = "(each) => getComputedStyle(each).display !== 'none'"
        seen = f"[...document.querySelectorAll('.trace')].filter({shown}).length"
        click = "[...document.querySelectorAll('.legend label')].find((each) => each.textContent === 'grpo').click()"
        charts = "document.querySelectorAll('.scatterlayer').length"
        before, among, at_once = page.evaluate(f"[{seen}, {charts}, ({click}, {seen})]")
        assert at_once <= before - among  # in all of them, though none has been drawn anew
        until(page, f"{drawn} === 6")
        assert "without=grpo" in page.url
        page.get_by_role("link", name="Differences").click()
        page.wait_for_selector(".differences .chart .scatterlayer")
        assert not page.locator(".differences").get_by_label("grpo", exact=True).is_checked()


@pytest.mark.release
def test_a_double_click_shows_a_variant_alone_and_a_button_all_again(browser: Browser, served: str) -> None:
    with opened(browser) as page:
        look_at(page, served, "curves")
        page.locator(".legend").get_by_text("grpo", exact=True).dblclick()
        shown = "[...document.querySelectorAll('.legend input')].filter((each) => each.checked).length"
        until(page, f"{shown} === 1")
        assert page.get_by_label("grpo", exact=True).is_checked()
        page.wait_for_selector("[class*='grpo__band']", state="attached")
        page.get_by_role("button", name="show all").click()
        until(page, f"{shown} === 7")
        assert not page.get_by_role("button", name="show all").is_visible()


@pytest.mark.release
def test_the_keyboard_alone_reaches_a_view_and_its_controls(browser: Browser, served: str) -> None:
    with opened(browser) as page:
        look_at(page, served, "board")
        reached = []
        for _ in range(40):
            page.keyboard.press("Tab")
            name = page.evaluate("document.activeElement.textContent.slice(0, 30)")
            reached.append(name)
            if name == "Training":
                page.keyboard.press("Enter")
                page.wait_for_selector(".curves .chart .scatterlayer")
            if page.evaluate("document.activeElement.tagName") == "SELECT":
                break
        assert reached[:5] == ["Result", "Differences", "Training", "Claims", "Runs"]
        page.keyboard.press("ArrowDown")
        until(page, "location.hash.includes('x=generated_tokens')")
        page.keyboard.press("ArrowDown")  # the control is still the one that keys go to
        until(page, "location.hash.includes('x=trained_tokens')")
