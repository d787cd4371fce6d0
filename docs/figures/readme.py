"""Draws docs/figures/readme.png, the README's figure, from the built-in runs: `python docs/figures/readme.py`.

Needs Chrome or Chromium, as all pictures do.
"""

from pathlib import Path

import plotly.graph_objects as go
from layout import GRID, lay_out

from minrl import open_study

ROOT = Path(__file__).parents[2]
SHOWN = {  # from top to bottom
    "reinforce": "Reinforce",
    "raftpp": "RAFT++",
    "reinforce_remove_all_wrong": "Reinforce, no all-wrong groups",
    "grpo": "GRPO",
    "reinforce_rej": "Reinforce-Rej",
}
SIGNIFICANT, NOT_SIGNIFICANT = "#0072B2", "#7F7F7F"
NUMBERS_AT = 88.4  # percent: where the column of numbers begins


def figure() -> go.Figure:
    """The final held-out accuracy of each run, and each variant's difference from GRPO with its 95% interval."""
    study = open_study(str(ROOT / "analysis" / "shipped" / "word_problems.zip"))
    final = study.metrics[study.metrics["key"] == "final/all/average_at_8"]
    table = study.compare_all("grpo")
    table = table[table["endpoint"] == "final held-out accuracy"].set_index("of")
    drawn = go.Figure()
    for variant, name in SHOWN.items():
        percent = 100 * final.loc[final["variant"] == variant, "value"]
        numbers, colour = "baseline", NOT_SIGNIFICANT
        if variant != "grpo":
            effect, low, high = (100 * table.loc[variant, column] for column in ("effect", "low", "high"))
            numbers = f"<b>{effect:+.1f}</b>  ({low:.1f} to {high:.1f})".replace("-", "\N{MINUS SIGN}")
            colour = SIGNIFICANT if table.loc[variant, "p"] < 0.05 else NOT_SIGNIFICANT  # corrected for all variants
        dot = {"size": 13, "color": colour, "opacity": 0.5}
        drawn.add_scatter(x=percent, y=[name] * len(percent), mode="markers", marker=dot)
        mean = {"symbol": "line-ns", "size": 24, "line": {"width": 3, "color": "#222222"}}
        drawn.add_scatter(x=[percent.mean()], y=[name], mode="markers", marker=mean)
        drawn.add_annotation(x=NUMBERS_AT, y=name, text=numbers, showarrow=False, xanchor="left")
    header = "minus GRPO (95% interval)"
    drawn.add_annotation(x=NUMBERS_AT, y=1.06, yref="paper", text=header, showarrow=False, xanchor="left")
    drawn.update_xaxes(
        title_font_size=16,
        title_text="percent correct; dots: seeds; line: mean; blue: significantly above GRPO (Holm, 5%)",
        range=[73, 95.3],
        tickvals=list(range(74, 89, 2)),
        gridcolor=GRID,
    )
    drawn.update_yaxes(range=[len(SHOWN) - 0.5, -0.7], showgrid=False)
    title = "<b>Final held-out accuracy</b> of SmolLM2-135M-Instruct on word problems, with ten seeds"
    return lay_out(drawn, title, height=340, margins={"l": 275, "b": 55, "t": 60})


if __name__ == "__main__":
    figure().write_image(ROOT / "docs" / "figures" / "readme.png", scale=2)
