"""Draws figures in the browser, and finds texts that overlap or are cut off."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import combinations
from typing import Any

import plotly.graph_objects as go
import pytest
from plotly.offline import get_plotlyjs

from minrl.analysis.figures.images import OFFLINE_OPTIONS, find_browser

TOLERANCE = 1.5  # pixels; the box of a text is larger than its letters
MEASURE = """async (json) => {
    const plot = document.querySelector("#plot");
    await Plotly.newPlot(plot, { ...JSON.parse(json), config: { displayModeBar: false } });
    const texts = [...plot.querySelectorAll("text")].filter((text) => text.textContent.trim());
    return texts.map((text) => ({ text: text.textContent, ...text.getBoundingClientRect().toJSON() }));
}"""


@contextmanager
def open_plot_page() -> Iterator[Any]:
    playwright = pytest.importorskip("playwright.sync_api")
    if find_browser() is None:
        pytest.skip("needs Chrome or Chromium")
    with playwright.sync_playwright() as driver:
        page = driver.chromium.launch(executable_path=find_browser(), args=OFFLINE_OPTIONS).new_page()
        page.set_content("<body style='margin: 0'><div id=plot style='position: absolute'></div>")
        page.add_script_tag(content=get_plotlyjs())
        yield page


def find_text_faults(page: Any, figure: go.Figure) -> list[str]:
    boxes = page.evaluate(MEASURE, figure.to_json())
    assert len(boxes) > 5
    width, height = figure.layout.width, figure.layout.height
    faults = [
        f"{box['text']} is cut off"
        for box in boxes
        if max(-box["left"], -box["top"], box["right"] - width, box["bottom"] - height) > TOLERANCE
    ]
    for one, other in combinations(boxes, 2):
        across = min(one["right"], other["right"]) - max(one["left"], other["left"])
        down = min(one["bottom"], other["bottom"]) - max(one["top"], other["top"])
        if min(across, down) > TOLERANCE:
            faults.append(f"{one['text']} overlaps {other['text']}")
    return faults
