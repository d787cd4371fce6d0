"""Draws docs/figures/readme.png, the figure `result` of the built-in runs: `python docs/figures/readme.py`.

Needs Chrome or Chromium, as all pictures do.
"""

from pathlib import Path

from minrl import open_study
from minrl.analysis.figures.canvas import Medium
from minrl.analysis.figures.images import Image, render
from minrl.analysis.figures.result import result_figures
from minrl.analysis.figures.result_data import result_of

ROOT = Path(__file__).parents[2]

if __name__ == "__main__":
    study = open_study(str(ROOT / "analysis" / "shipped" / "word_problems.zip"))
    comparisons, _ = study.comparisons(None, None, accept_differences=False, budget="step")
    [figure] = result_figures(result_of(comparisons, "grpo"), Medium(1000, font=16))  # the README has the caption
    [picture] = render([Image(figure, "png", scale=2)])
    (ROOT / "docs" / "figures" / "readme.png").write_bytes(picture)
