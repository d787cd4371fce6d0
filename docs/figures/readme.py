"""Draws docs/figures/readme.png, the README's figure, from the built-in runs: `python docs/figures/readme.py`.

Needs Chrome or Chromium, as all pictures do.
"""

from pathlib import Path

import plotly.graph_objects as go
from layout import GRID, lay_out

from minrl import open_study

ROOT = Path(__file__).parents[2]
SHOWN = {  # from top to bottom
    "dapo": "DAPO",
    "grpo_resampled": "GRPO + dynamic sampling",
    "raftpp": "RAFT++",
    "raft": "RAFT",
    "dr_grpo": "Dr. GRPO",
    "lite_ppo": "Lite PPO",
    "reinforce_rej": "Reinforce-Rej",
    "reinforce": "Reinforce",
}
ABOVE, NOT_SIGNIFICANT, BELOW = "#0072B2", "#7F7F7F", "#D55E00"
NUMBERS_AT = 7.7  # percentage points: where the column of numbers begins


def figure() -> go.Figure:
    """Final held-out accuracy of each variant minus GRPO's, in percentage points, with 95% intervals."""
    table = open_study(str(ROOT / "analysis" / "shipped" / "tuned.zip:ranking_tuned")).beside("grpo")
    table = table[table["endpoint"] == "final held-out accuracy"].set_index("of")
    drawn = go.Figure()
    for variant, name in SHOWN.items():
        effect, low, high = (100 * table.loc[variant, column] for column in ("effect", "low", "high"))
        significant = table.loc[variant, "p"] < 0.05  # corrected over all variants of the sweep, shown or not
        colour = NOT_SIGNIFICANT if not significant else ABOVE if effect > 0 else BELOW
        drawn.add_scatter(
            x=[effect],
            y=[name],
            error_x={"array": [high - effect], "color": colour, "thickness": 3, "width": 6},
            marker={"size": 13, "color": colour},
        )
        numbers = f"<b>{effect:+.1f}</b>  ({low:.1f} to {high:.1f})".replace("-", "\N{MINUS SIGN}")
        drawn.add_annotation(x=NUMBERS_AT, y=name, text=numbers, showarrow=False, xanchor="left")
    drawn.add_vline(0, line={"color": "#222222", "width": 1.5})
    drawn.update_xaxes(
        title_font_size=16,
        title_text="percentage points; grey: not significant after Holm's correction",
        range=[-3.5, 11.2],
        tickvals=list(range(-2, 8, 2)),
        gridcolor=GRID,
        zeroline=False,
    )
    drawn.update_yaxes(autorange="reversed", showgrid=False)
    title = "<b>Held-out accuracy minus GRPO's</b> on a toy task: equal steps, tuned learning rates, 95% intervals"
    return lay_out(drawn, title, height=380, margins={"l": 225, "b": 55})


if __name__ == "__main__":
    figure().write_image(ROOT / "docs" / "figures" / "readme.png", scale=2)
