"""Draws the mean score of every variant on each benchmark, or in each metric of a table of final scores."""

from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.canvas import TITLED_ROW_GAP, Drawing, FigureHeading, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.dots import estimate_label_margin, set_category_y_axis
from minrl.analysis.figures.findings import describe_baseline_differences
from minrl.analysis.figures.grid import make_bar_trace
from minrl.analysis.figures.style import TEXT_COLOUR, assign_series_styles, find_requested_position
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.benchmarks import find_benchmark_metrics, find_untrained_variant
from minrl.analysis.measures.headlines import choose_primary_endpoints, choose_table_endpoints
from minrl.analysis.measures.number_format import format_metric_value
from minrl.analysis.runs import Runs
from minrl.core.escapes import escape_plotly, safe_figure_label

_ROW_HEIGHT = 26  # pixels
_MAX_COLUMNS = 3


def scores_skip_reason(runs: Runs) -> str | None:
    """Why there is no such figure; None if there is one."""
    if not runs.has_standard_metrics and (runs.has_one_step or find_benchmark_metrics(runs)):
        return None
    return "it is for final scores and benchmarks of other trainers"


def draw_score_bars(runs: Runs, against: str | None = None) -> Drawing:
    """One panel per benchmark or metric, with a bar for each variant and a line at the baseline."""
    comparisons, against = Comparisons([runs], checks=False), choose_baseline(runs, against)
    endpoints = list(
        dict.fromkeys(
            map(
                comparisons.endpoints.resolve,
                choose_primary_endpoints(runs) if find_benchmark_metrics(runs) else choose_table_endpoints(runs),
            )
        )
    )
    styles = dict(
        sorted(
            assign_series_styles(comparisons.variants).items(),
            key=lambda item: (find_requested_position(item[0]), item[0] != find_untrained_variant(runs)),
        )
    )
    labels = [escape_plotly(style.name) for style in styles.values()]
    text = build_caption(runs, f"Dashed line: {styles[against].name}", band=False)
    num_columns = min(_MAX_COLUMNS, len(endpoints)) if len(endpoints) != _MAX_COLUMNS + 1 else 2
    grid: dict[str, Any] = {"shared_x": False, "horizontal_spacing": 0.04, "left": estimate_label_margin(labels)}
    titles = [safe_figure_label(comparisons.endpoints.define(name).words) for name in endpoints]
    heading = FigureHeading("Scores of every variant", describe_baseline_differences(runs, against))
    figure = make_subplot_grid(
        titles, num_columns, _ROW_HEIGHT * max(3, len(styles)), [], text, heading, row_gap=TITLED_ROW_GAP, **grid
    )
    tables = []
    for name, (row, column) in zip(endpoints, figure.cells, strict=False):
        means = pd.Series({variant: comparisons.variant_mean(variant, name) for variant in styles})
        endpoint = comparisons.endpoints.define(name)
        unit = choose_display_unit(runs, endpoint.key, endpoint.unit)
        shown = unit.factor * means
        if unit.is_percent:
            bar_labels = [format_metric_value(mean, 1, 1) for mean in shown]
            figure.update_xaxes(title_text=unit.name, row=row, col=column)
        else:
            bar_labels = [format_metric_value(mean, comparisons.endpoints.find_scale(name), 3) for mean in shown]
        bars = {
            "x": shown,
            "y": labels,
            "text": bar_labels,
            "marker_color": [style.colour for style in styles.values()],
        }
        bar_options = {"orientation": "h", "textposition": "auto", "insidetextanchor": "start", "hoverinfo": "x+y"}
        figure.add_trace(make_bar_trace(**bars, **bar_options, showlegend=False), row, column)
        set_category_y_axis(figure, labels, row, column, shown=column == 1)
        if pd.notna(means[against]):
            figure.add_vline(
                x=shown[against], line={"color": TEXT_COLOUR, "width": 1, "dash": "dash"}, row=row, col=column
            )
        tables.append(pd.DataFrame({"variant": means.index, "key": endpoint.key, "mean": means.to_numpy()}))
    figure.update_yaxes(showgrid=False)
    return Drawing("scores", figure, pd.concat(tables, ignore_index=True))
