"""The page of a finished sweep with samples, in a real browser."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from benchmarks.copied_store import fill_mlflow_store
from benchmarks.copies import write_copied_sweep
from minrl.dashboards.documents.session import DashboardSession
from tests.dashboards.browsing import look_at, opened, until

if TYPE_CHECKING:
    from playwright.sync_api import Browser

    from tests.dashboards.conftest import Serve

pytestmark = pytest.mark.long


@pytest.mark.release
def test_search_filters_while_typing_and_marks_what_it_finds(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    sweep = write_copied_sweep(tmp_path, runs=2, steps=5).stem
    fill_mlflow_store(tmp_path / "runs", sweep)
    with serve(DashboardSession([sweep], tmp_path / "runs")) as address, opened(browser) as page:
        assert look_at(page, address, "samples") is None
        assert page.get_by_text("Responses to 8 of the 96 held-out problems were recorded.").is_visible()
        field = page.get_by_label("search")
        field.press_sequentially("3 + 17")  # the prompts are "0 + 17 =" to "7 + 17 ="
        page.get_by_text("1 of 8 problems contain “3 + 17”.").wait_for()  # "3 + 1" already leaves one problem
        assert (field.input_value(), page.locator("mark").first.text_content()) == ("3 + 17", "3 + 17")
        assert page.locator(".problems [role=option]").count() == 1
        assert page.locator(".response").count() == 8
        page.get_by_role("combobox", name="responses").select_option("correct")
        until(page, "document.querySelectorAll('.response').length === 2")
        assert page.locator(".response.correct").count() == 2
        page.get_by_role("link", name="Problems").click()
        until(page, "document.querySelectorAll('.solved g.ytick').length === 96")  # a label for every row
        rows = page.locator(".solved g.ytick").evaluate_all("all => all.map(it => it.getBoundingClientRect().toJSON())")
        assert all(upper["bottom"] <= lower["top"] for upper, lower in pairwise(rows))


def test_a_phone_shows_every_seed_and_every_variant(tmp_path: Path, browser: Browser, serve: Serve) -> None:
    sweep = write_copied_sweep(tmp_path, runs=10, steps=5).stem
    fill_mlflow_store(tmp_path / "runs", sweep)
    phone = {"width": 390, "height": 800}
    with serve(DashboardSession([sweep], tmp_path / "runs")) as address, opened(browser, viewport=phone) as page:
        for view, part, number in (("board", ".trial", 10), ("samples", ".columns section", 2)):
            look_at(page, address, view)
            edges = page.locator(part).evaluate_all("all => all.map(each => each.getBoundingClientRect().right)")
            assert len(edges) == number
            assert max(edges) <= phone["width"]
