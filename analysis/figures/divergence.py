"""Draws how often each variant fails: the shares of runs that diverged and that collapsed, with Wilson intervals."""

from typing import Any

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, FigureHeading, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.dots import add_dots_with_error_bars, estimate_label_margin, set_category_y_axis
from minrl.analysis.figures.findings import empty_while_running, get_legend_names
from minrl.analysis.figures.panels import get_series_styles
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.intervals import wilson_interval

DIVERGED, COLLAPSED = "Diverged", "Collapsed"
_ROW_HEIGHT = 28  # pixels


def draw_failure_rates(runs: Runs) -> Drawing:
    """Draws the shares of diverged and of collapsed runs in two panels, with one row per grid cell."""
    styles = get_series_styles(runs)
    table = compute_failure_rates(runs)
    notes = [
        "Shares of the runs that ended, 95% Wilson interval; in brackets how many",
        "Diverged: stopped by a value that was not finite. Collapsed: diverged, or ended far below its own peak or "
        "the other runs of its variant",
    ]
    labels = {
        cell: f"{style.name}  ({int(table.loc[table['point'] == cell, 'seeds'].iloc[0])})"
        for cell, style in styles.items()
    }
    heading = FigureHeading("Runs that came to nothing", _describe_failure_counts(runs, table))
    grid: dict[str, Any] = {
        "shared_yaxes": True,
        "horizontal_spacing": 0.06,
        "left": estimate_label_margin(labels.values()),
    }
    text = build_caption(runs, *notes, band=False)
    figure = make_subplot_grid([DIVERGED, COLLAPSED], 2, max(120, _ROW_HEIGHT * len(styles)), [], text, heading, **grid)
    for column, failure_kind in enumerate((DIVERGED, COLLAPSED), start=1):
        rates = table[table["what"] == failure_kind]
        dots = rates.assign(label=rates["point"].map(labels), value=rates["mean"], n=rates["seeds"])
        add_dots_with_error_bars(figure, dots, [styles[cell].colour for cell in rates["point"]], 1, column)
        set_category_y_axis(figure, list(labels.values()), 1, column, shown=column == 1)
        figure.update_xaxes(title_text="share of runs", range=[-0.02, 1.02], row=1, col=column)
    return Drawing("divergence", figure, table)


@empty_while_running
def _describe_failure_counts(runs: Runs, table: pd.DataFrame) -> str:
    num_ended = int(table.loc[table["what"] == DIVERGED, "seeds"].sum())
    if not num_ended:
        return ""
    names = get_legend_names(runs)
    counts = []
    for failure_kind in (DIVERGED, COLLAPSED):
        failed = table[(table["what"] == failure_kind) & (table["hits"] > 0)]
        by_variant = ", ".join(
            f"{names[cell]} {num_failed}" for cell, num_failed in zip(failed["point"], failed["hits"], strict=True)
        )
        counts.append(
            f"{failed['hits'].sum() or 'none'} {failure_kind.lower()}" + (f" ({by_variant})" if by_variant else "")
        )
    return f"Of {num_ended} runs that ended {' and '.join(counts)}"


def compute_failure_rates(runs: Runs) -> pd.DataFrame:
    """Columns point, what (`DIVERGED` or `COLLAPSED`), hits, seeds (ended runs), mean (a share), low, high."""
    diverged = (runs.runs["state"] == "diverged").to_numpy()
    ended = diverged | (runs.runs["state"] == "done").to_numpy()
    collapsed = diverged | runs.runs["run_id"].isin(CollapseDetector(RunHistories(runs)).by_run).to_numpy()
    rows = []
    for cell in runs.selected_cells:
        in_cell = (runs.runs["point"] == cell).to_numpy() & ended
        for failure_kind, has_failed in ((DIVERGED, diverged), (COLLAPSED, collapsed)):
            num_failed, n = int((has_failed & in_cell).sum()), int(in_cell.sum())
            rows.append((cell, failure_kind, num_failed, n, *wilson_interval(num_failed, n)[:3]))
    return pd.DataFrame(rows, columns=["point", "what", "hits", "seeds", "mean", "low", "high"])
