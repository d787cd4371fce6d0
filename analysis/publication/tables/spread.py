"""Creates the table of the standard deviation between seeds, by variant and step."""

import numpy as np

from minrl.analysis.figures.panels import make_held_out_panel
from minrl.analysis.figures.spread import MIN_RUNS_FOR_SD, compute_sd_across_seeds
from minrl.analysis.figures.style import assign_series_styles
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.number_format import format_share_in_points
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.tables.final import format_markdown_header
from minrl.analysis.runs import Runs
from minrl.core.run_score import format_score
from minrl.core.text_table import TextTable

MAX_STEP_COLUMNS = 8  # columns; seed_spread.csv has all steps


def render_seed_spread_markdown(runs: Runs) -> str | None:
    """Renders a row per variant and a column per evaluation; None if too few seeds have held-out accuracy."""
    panel = make_held_out_panel(runs)
    if panel is None or (by_step := compute_sd_across_seeds(runs, [panel], XAxis.step)).empty:
        return None
    table = by_step.pivot_table(index="point", columns="x", values="sd")
    column_indices = (
        np.linspace(0, len(table.columns) - 1, min(len(table.columns), MAX_STEP_COLUMNS)).round().astype(int)
    )
    table = table.iloc[:, column_indices]
    seeds = by_step.groupby("point")["seeds"].agg(["min", "max"])
    measure = choose_runs_measure(runs)
    format_sd = format_share_in_points if measure.is_share else format_score
    unit = "In points. " if measure.is_share else ""
    lines = format_markdown_header(runs, f"standard deviation of {measure.name} between seeds")
    rows = []
    for grid_cell, style in assign_series_styles(runs.points).items():
        if grid_cell in table.index:
            cells = [format_sd(float(sd)) or "-" for sd in table.loc[grid_cell].to_numpy()]
            limits = seeds.loc[grid_cell].to_numpy()
            count = "-".join(map(str, dict.fromkeys(limits)))
            rows.append([runs.display_names.name_variant(style.name), *cells, count])
    lines.append(TextTable(["method", *(f"step {step:.0f}" for step in table.columns), "runs"], rows, "lr").markdown())
    lines += [
        "",
        f"{unit}It includes the noise of sampling the responses. "
        f"A dash: fewer than {MIN_RUNS_FOR_SD} runs have this step.",
    ]
    return "\n".join(lines) + "\n"
