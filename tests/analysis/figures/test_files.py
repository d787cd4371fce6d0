"""Files: an HTML that needs no network, the CSV of what it shows, a PNG where there is a browser."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.figures import METRIC_KEYS
from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.files import find_browser, write_drawings
from minrl.analysis.figures.metrics import draw_ablation_curves
from minrl.analysis.figures.page import read_heading_and_height, write_index_page
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.load import load_sweep_runs

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


@pytest.fixture
def drawing(store: Store) -> Drawing:
    return draw_ablation_curves(load_sweep_runs(store.uri, "pair", METRIC_KEYS), XAxis.step)


def test_the_csv_is_the_table_of_the_drawing(drawing: Drawing, tmp_path: Path) -> None:
    page, table = write_drawings([drawing], tmp_path, pictures=[])
    assert (page.name, table.name) == ("ablation.html", "ablation.csv")
    pd.testing.assert_frame_equal(pd.read_csv(table), drawing.data, check_dtype=False)


def test_the_html_opens_without_a_network(drawing: Drawing, tmp_path: Path) -> None:
    page, _ = write_drawings([drawing], tmp_path, "_by_wall_time", pictures=[])
    assert page.name == "ablation_by_wall_time.html"
    scripts = re.findall(r'<script[^>]*src="([^"]*)"', page.read_text())
    assert scripts == ["plotly.min.js"]
    assert (tmp_path / "plotly.min.js").stat().st_size > 1_000_000


def test_a_page_has_the_heading_of_its_figure(drawing: Drawing, tmp_path: Path) -> None:
    page, _ = write_drawings([drawing], tmp_path, pictures=[])
    assert drawing.heading.title
    assert drawing.heading.finding
    assert read_heading_and_height(page) == (drawing.heading, drawing.figure.layout.height)
    index = write_index_page(tmp_path, "<i>mine</i>", []).read_text()
    assert drawing.heading.finding in index
    assert f"height={drawing.figure.layout.height + 40} " in index, "the frame shows the whole figure"
    assert "<i>" not in index


def test_writing_leaves_no_extra_files(drawing: Drawing, tmp_path: Path) -> None:
    paths = write_drawings([drawing], tmp_path, pictures=[])
    assert set(tmp_path.iterdir()) == {*paths, tmp_path / "plotly.min.js"}


@pytest.mark.long
def test_a_browser_paints_the_png_at_twice_the_figures_size(drawing: Drawing, tmp_path: Path) -> None:
    if find_browser() is None:
        pytest.skip("no Chrome or Chromium on this machine")

    async def notebook() -> Path:
        return write_drawings([drawing], tmp_path)[-1]

    picture = asyncio.run(notebook()).read_bytes()  # where an event loop runs already
    assert picture.startswith(b"\x89PNG")
    size = int.from_bytes(picture[16:20]), int.from_bytes(picture[20:24])
    assert size == (2 * drawing.figure.layout.width, 2 * drawing.figure.layout.height)


@pytest.mark.long
def test_pictures_for_a_paper_are_as_wide_as_asked(drawing: Drawing, tmp_path: Path) -> None:
    if find_browser() is None:
        pytest.skip("no Chrome or Chromium on this machine")
    *_, svg, pdf = write_drawings([drawing], tmp_path, pictures=["svg", "pdf"], width=700)
    assert 'width="700"' in svg.read_text()[:300]
    assert pdf.read_bytes().startswith(b"%PDF")


def test_a_browser_that_is_not_executable_is_ignored(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("BROWSER_PATH", str(tmp_path / "chromium"))
    assert find_browser() is None
