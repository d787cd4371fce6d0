"""Draws docs/figures/readme.png, the figure `result` of both studies on SmolLM2: `python docs/figures/readme.py`.

Needs Chrome or Chromium, as all pictures do.
"""

import io
from dataclasses import replace
from pathlib import Path

import PIL.Image

from minrl import open_study
from minrl.analysis.figures.canvas import Medium
from minrl.analysis.figures.grid import Spec
from minrl.analysis.figures.images import Image, render
from minrl.analysis.figures.result import result_figures
from minrl.analysis.figures.result_data import in_percent, result_of
from minrl.analysis.runs.archive import BUILT_IN

TITLES = {
    "word_problems.zip": "SmolLM2 on easy problems: 11% of groups all wrong (last policy)",
    "hard_word_problems.zip": "SmolLM2 on hard problems: 60% of groups all wrong (averaged weights)",
}
KEY = "held-out accuracy in %; dots: seeds; line: mean; blue: significantly above GRPO (Holm, 5%)"


def result(archive: str, title: str) -> Spec:
    comparisons, _ = open_study(BUILT_IN / archive).comparisons(None, None, accept_differences=False, budget="step")
    found = in_percent(result_of(comparisons, "grpo"))
    panels = (replace(found.panels[0], title=title, unit=""),)
    [figure] = result_figures(replace(found, panels=panels), Medium(1100, font=16))
    return figure


if __name__ == "__main__":
    figures = [result(archive, title) for archive, title in TITLES.items()]
    layout = figures[-1]["layout"]
    layout["xaxis"]["title"] = {"text": KEY, "font": {"size": 15}}
    layout["margin"]["b"] += 20
    layout["height"] += 20
    top, bottom = (PIL.Image.open(io.BytesIO(it)) for it in render([Image(each, "png", scale=2) for each in figures]))
    both = PIL.Image.new("RGB", (top.width, top.height + bottom.height))
    both.paste(top)
    both.paste(bottom, (0, top.height))
    both.save(Path(__file__).with_suffix(".png"), optimize=True)
