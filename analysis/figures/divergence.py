"""Draws how often each variant fails: the shares of runs that diverged and that collapsed, with Wilson intervals."""

from __future__ import annotations

from typing import Any

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, FigureHeading, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.dots import add_dots_with_error_bars, estimate_label_margin, set_category_y_axis
from minrl.analysis.figures.findings import empty_while_running, get_legend_names
from minrl.analysis.figures.panels import get_series_styles
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.intervals import wilson_interval
from minrl.core import keys

DIVERGED, COLLAPSED = "Diverged", "Collapsed"
COLLAPSE_RATIO = 0.5  # collapsed: late accuracy is below this share of that in the first steps
NUM_EARLY_STEPS = 5
_ROW_HEIGHT = 28  # pixels


def draw_failure_rates(runs: Runs) -> Drawing:
    """Draws the shares of diverged and of collapsed runs in two panels, with one row per grid cell."""
    styles = get_series_styles(runs)
    table = compute_failure_rates(runs)
    notes = [
        "Shares of the runs that ended, 95% Wilson interval; in brackets how many",
        "Diverged: stopped by a value that was not finite. Collapsed: diverged, or training accuracy over the last "
        f"quarter of the steps below {COLLAPSE_RATIO:g} of that over the first {NUM_EARLY_STEPS} steps",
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
    early = _compute_early_accuracy(runs)
    collapsed = diverged | (compute_late_means(runs, keys.REWARD_ACCURACY) < COLLAPSE_RATIO * early).to_numpy()
    rows = []
    for cell in runs.selected_cells:
        in_cell = (runs.runs["point"] == cell).to_numpy() & ended
        for failure_kind, has_failed in ((DIVERGED, diverged), (COLLAPSED, collapsed)):
            num_failed, n = int((has_failed & in_cell).sum()), int(in_cell.sum())
            mean, low, high, _ = wilson_interval(num_failed, n)
            rows.append(
                {
                    "point": cell,
                    "what": failure_kind,
                    "hits": num_failed,
                    "seeds": n,
                    "mean": mean,
                    "low": low,
                    "high": high,
                }
            )
    return pd.DataFrame(rows)


def _compute_early_accuracy(runs: Runs) -> pd.Series[float]:
    metrics = runs.metrics
    first = metrics[(metrics["key"] == keys.REWARD_ACCURACY) & (metrics["step"] <= NUM_EARLY_STEPS)]
    return first.groupby("run_id", observed=True)["value"].mean().reindex(runs.runs["run_id"]).astype("float64")
