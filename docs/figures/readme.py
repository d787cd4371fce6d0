"""Draws docs/figures/readme.png, the figure `result` of the built-in runs: `python docs/figures/readme.py`.

Needs Chrome or Chromium, as all pictures do.
"""

from dataclasses import replace
from pathlib import Path

from minrl import open_study
from minrl.analysis.figures.canvas import Medium
from minrl.analysis.figures.images import Image, render
from minrl.analysis.figures.result import result_figures
from minrl.analysis.figures.result_data import in_percent, result_of

ROOT = Path(__file__).parents[2]
TITLE = "Final held-out accuracy of SmolLM2-135M-Instruct on word problems"
KEY = "percent correct; dots: ten seeds; line: mean; blue: significantly above GRPO (Holm, 5%)"

if __name__ == "__main__":
    study = open_study(str(ROOT / "analysis" / "shipped" / "word_problems.zip"))
    comparisons, _ = study.comparisons(None, None, accept_differences=False, budget="step")
    found = in_percent(result_of(comparisons, "grpo"))
    panels = (replace(found.panels[0], title=TITLE, unit=""),)
    [figure] = result_figures(replace(found, panels=panels), Medium(1000, font=16))
    layout = figure["layout"]
    layout["xaxis"]["title"] = {"text": KEY, "font": {"size": 15}}
    layout["margin"]["b"] += 20
    layout["height"] += 20
    [picture] = render([Image(figure, "png", scale=2)])
    (ROOT / "docs" / "figures" / "readme.png").write_bytes(picture)
