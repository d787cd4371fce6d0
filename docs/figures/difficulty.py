"""Draws docs/figures/difficulty.png, the figure `draw_effect_by_difficulty` of the toy task with the studies on SmolLM2
as points.

Run `python docs/figures/difficulty.py`. Needs Chrome or Chromium, as all pictures do.
"""

from pathlib import Path

from minrl.analysis.figures.difficulty import draw_effect_by_difficulty
from minrl.analysis.figures.images import ImageRequest, render_images
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive

TOY = Path(__file__).parents[2] / "benchmarks" / "measured" / "out_of_reach.zip"
OTHERS = {"SmolLM2, easy": "word_problems.zip", "SmolLM2, hard": "hard_word_problems.zip"}

if __name__ == "__main__":
    [toy] = read_archive(TOY)
    others = {name: read_archive(BUILT_IN_ARCHIVES_DIR / file)[0] for name, file in OTHERS.items()}
    [picture] = render_images([ImageRequest(draw_effect_by_difficulty(toy, others=others).grid.spec, "png", scale=1.6)])
    Path(__file__).with_suffix(".png").write_bytes(picture)
