"""Draws the difference of each variant from a baseline, paired by run. This separates curves that overlap."""

import re
import textwrap
from collections import Counter
from collections.abc import Mapping
from itertools import pairwise
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.comparisons import select_best_runs
from minrl.analysis.compare.curves import (
    PAIR_CURVE_COLUMNS,
    average_difference_curves,
    find_unpaired_cells,
    pair_runs_with_baseline,
    subtract_paired_curves,
)
from minrl.analysis.figures.appearance import Appearance, get_appearance, use_appearance
from minrl.analysis.figures.canvas import (
    ROW_LABEL_MARGIN,
    Drawing,
    FigureHeading,
    add_row_labels,
    configure_shared_x_axis,
    make_series_trace,
    make_subplot_grid,
    set_axis_defaults,
)
from minrl.analysis.figures.caption import build_caption, describe_best_values
from minrl.analysis.figures.findings import describe_baseline_differences, get_legend_names
from minrl.analysis.figures.grid import SubplotGrid
from minrl.analysis.figures.panels import (
    MetricPanel,
    add_curves,
    choose_smoothing_window,
    describe_measured_responses,
    get_series_styles,
    select_comparison_panels,
)
from minrl.analysis.figures.ranges import (
    add_off_axis_arrows,
    find_inlier_limits,
    pad_axis_range,
    split_by_grid_cell,
    tighten_axis_limits,
)
from minrl.analysis.figures.style import (
    TEXT_COLOUR,
    SeriesStyle,
    assign_series_styles,
    is_built_in_variant,
    normalize_variant_name,
    parse_variant_name,
)
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_benchmark_metrics, find_untrained_variant
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_table_endpoints, is_measured_by
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.outcomes import has_single_runs
from minrl.analysis.measures.statuses import describe_incomplete_cells
from minrl.analysis.measures.variant_names import list_variants_named
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import list_base_seeds
from minrl.analysis.runs.settings import list_control_variants
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core.escapes import safe_figure_label
from minrl.core.values import pluralize
from minrl.records.plan import EMPTY_PLAN

DEFAULT_BASELINE = "grpo"  # most methods are changes of GRPO
_CONTROL_WORDS = {"baseline", "control", "vanilla"}
# After these words, "baseline" describes the advantage and marks no control: ``no_baseline``.
_METHOD_WORDS = {"no", "with", "without", "wo", "value", "mean"}
# Pixels: minimum and maximum height of a row, and the total height of a few rows.
_MIN_ROW_HEIGHT, _MAX_ROW_HEIGHT, _TOTAL_HEIGHT = 104, 250, 480
_TITLE_CHARS = 88  # in one line of the titles of all columns together
_ROW_GAP = 18  # pixels between rows


def draw_difference_curves(runs: Runs, x: XAxis, against: str | None = None, unpaired: bool = False) -> Drawing:
    """Draws the differences from the baseline `against`, with a row per grid cell and a column per metric."""
    against = choose_baseline(runs, against)
    pairs = pair_runs_with_baseline(runs, against, unpaired)
    pair_counts = Counter(map(str, pairs["point"]))
    unmatched = find_unpaired_cells(pairs)
    styles = {series: style for series, style in get_series_styles(runs).items() if series in pair_counts}
    panels = _select_comparable_panels(runs, pairs)
    units = {panel: choose_display_unit(runs, panel.key, panel.unit) for panel in panels}
    titles = [f"{_wrap_column_title(panel, len(panels))}</b><br>{units[panel].difference_name}<b>" for panel in panels]
    titles += [""] * (len(panels) * (len(styles) - 1))
    text = build_caption(runs, *_build_caption_notes(runs, pair_counts, unmatched, against, x), band=False, paired=True)
    height = min(_MAX_ROW_HEIGHT, max(_MIN_ROW_HEIGHT, _TOTAL_HEIGHT // len(styles)))
    grid: dict[str, Any] = {"left": ROW_LABEL_MARGIN, "row_gap": _ROW_GAP, "horizontal_spacing": 0.065}
    finding = describe_baseline_differences(runs, against, unpaired=unpaired) if x is XAxis.step else ""
    heading = FigureHeading(_format_figure_title(runs, against, bool(unmatched)), finding)
    figure = make_subplot_grid(titles, len(panels), height, [], text, heading, **grid)
    tables = []
    for column, panel in enumerate(panels, start=1):
        table, y_range = _compute_curves_and_y_range(runs, pairs, pair_counts, panel, x)
        y_range = units[panel].convert_range(y_range)
        series_tables = split_by_grid_cell(units[panel].convert_table(table))
        for row, (series, style) in enumerate(styles.items(), start=1):
            if series in series_tables:
                curve = series_tables[series].assign(seed=np.nan) if has_single_runs(runs) else series_tables[series]
                _add_difference_traces(figure, curve, series, style, panel.markers, row, column)
                add_off_axis_arrows(figure, series_tables[series], {series: style}, y_range, row, column)
        figure.update_yaxes(range=y_range, col=column)
        tables.append(table)
    zero = {"zeroline": True, "zerolinecolor": TEXT_COLOUR, "zerolinewidth": 1.5}
    set_axis_defaults(figure, "y", nticks=5, tickfont_size=11.5, **zero)
    status_notes, row_names = describe_incomplete_cells(runs), {}
    for series, style in styles.items():
        noun = "run" if series in unmatched else "pair"
        count = "" if has_single_runs(runs) else pluralize(pair_counts[series], noun)
        lines = [count]
        if series in status_notes:
            lines += status_notes[series].split(", ")
        row_names[style.name] = "<br>".join(lines)
    add_row_labels(figure, row_names)
    data = pd.concat(tables, ignore_index=True).assign(against=against)
    configure_shared_x_axis(figure, data, x.label)
    return Drawing("differences", figure, data)


def choose_baseline(runs: Runs, requested: str | None = None) -> str:
    """The baseline: `requested`, or else GRPO, the first variant of the sweep file, or the first in the legend.

    Without a sweep file, a variant that is called baseline, control or vanilla comes before GRPO, and the untrained
    model comes after it. Variants without the headline metric are skipped, and so are minrl's controls.

    Raises `ConfigError` if the runs lack the variant `requested`.
    """
    if requested is not None:
        runs.check_variants([requested])
        return requested
    present = set(runs.runs["variant"])
    if runs.baseline in present:
        return str(runs.baseline)
    if runs.declared.chosen_baseline in present:
        return runs.declared.chosen_baseline
    planned = [entry["variant"] for entry in (runs.plan or EMPTY_PLAN).get("trials", ()) if entry["variant"] in present]
    controls, grpo = [], [name for name in runs.variants if normalize_variant_name(name) == DEFAULT_BASELINE]
    if not runs.are_trials:
        controls = sorted(filter(_has_control_name, present), key=lambda name: (len(_split_into_words(name)), name))
        trained = [name for name in runs.variants if name != find_untrained_variant(runs)]
        grpo += list_variants_named(DEFAULT_BASELINE, trained)
    preferred = [*controls, *grpo, find_untrained_variant(runs), runs.declared.baseline, *planned]
    with use_appearance(Appearance()):  # the user's order must not change the baseline
        ordered = [str(name) for name in (*preferred, *map(parse_variant_name, get_series_styles(runs))) if name]
    measured = present - set(list_control_variants(runs)) if runs.are_trials else _variants_with_main_metric(runs)
    return next((name for name in ordered if name in measured), ordered[0])


def _variants_with_main_metric(runs: Runs) -> set[str]:
    """The variants with a complete run that has the headline, or every benchmark."""
    headline = (choose_headline_endpoints(runs) or choose_table_endpoints(runs))[:1]
    if headline == [BENCHMARK_MEAN]:
        required = list(find_benchmark_metrics(runs).values())
    else:
        required = [key for key in runs.logged if is_measured_by(key, headline)]
    histories = RunHistories(runs)
    is_usable = (runs.runs["state"] == "done").to_numpy(dtype=bool)
    for key in required:
        is_usable = is_usable & histories.curve(key).notna().any(axis=1).to_numpy()
    return set(runs.runs["variant"][is_usable])


def _has_control_name(variant: str) -> bool:
    words = _split_into_words(variant)
    is_named = any(word in _CONTROL_WORDS and before not in _METHOD_WORDS for before, word in pairwise(["", *words]))
    return is_named and not is_built_in_variant(variant)


def _split_into_words(variant: str) -> list[str]:
    return re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", variant).lower())


def difference_skip_reason(runs: Runs, against: str | None = None) -> str | None:
    """Why there is no difference from `against` to draw; None if there is one."""
    against = choose_baseline(runs, against)
    if runs.runs["variant"].nunique() < 2:
        return f"it compares variants, and all runs are of {against}"
    if pair_runs_with_baseline(runs, against).empty:
        return f"no run of another variant shares base model and values of axes with a run of {against}"
    if not select_comparison_panels(runs):
        return "no run has logged an accuracy, entropy or KL"
    return (
        None
        if _select_comparable_panels(runs, pair_runs_with_baseline(runs, against))
        else f"no variant has values at the steps of {against}"
    )


def _select_comparable_panels(runs: Runs, pairs: pd.DataFrame) -> list[MetricPanel]:
    """Selects the panels that have differences. Other trainers may log other metrics or steps than the baseline."""
    if runs.has_standard_metrics:
        return select_comparison_panels(runs)
    return [
        panel for panel in select_comparison_panels(runs) if not subtract_paired_curves(runs, pairs, panel.key).empty
    ]


def _wrap_column_title(panel: MetricPanel, columns: int) -> str:
    """Wraps a title that is wider than a panel."""
    return "<br>".join(map(safe_figure_label, textwrap.wrap(panel.title, _TITLE_CHARS // columns)))


def _format_figure_title(runs: Runs, against: str, is_unpaired: bool) -> str:
    if runs.seedless_ids or is_unpaired:
        return f"Difference from {_get_display_name(against)}"
    name = _get_display_name(against)
    same = "seed and base model" if len(list_base_seeds(runs)) > 1 else "seed"
    return f"Difference from {name}: each run minus the {name} run of the same {same}"


def _get_display_name(variant: str) -> str:
    return assign_series_styles([variant])[variant].name


def _build_caption_notes(
    runs: Runs, pair_counts: Mapping[str, int], unmatched: Mapping[str, int], against: str, x: XAxis
) -> list[str]:
    """Explains the figure's lines and bands, and lists the grid cells that are missing."""
    notes = [f"Above 0: higher than {_get_display_name(against)}"]
    units = "pairs or runs" if unmatched else "pairs"
    if unmatched:
        notes.append(
            f'Rows with "runs": minus the mean of all runs of {_get_display_name(against)}, with Welch\'s interval'
        )
    if max(pair_counts.values()) >= MIN_UNITS:
        notes.append(f"Line: mean over {units}; band: its 95% interval, at each step by itself")
    if min(pair_counts.values()) < MIN_UNITS and not has_single_runs(runs):
        notes.append(f"Thin lines: single {units}, where there are fewer than {MIN_UNITS}, which have no interval")
    window, smoothing_note = choose_smoothing_window(runs, panels=select_comparison_panels(runs))
    if window == 1 or get_appearance().window:
        notes.append(smoothing_note)
    elif not all(panel.markers for panel in select_comparison_panels(runs)):
        notes.append(f"Curves without markers are centred running means over {window} values")
    if x is not XAxis.step:
        notes.append(
            "Between evaluations, curves and bands are interpolated, so they can show a difference that is none"
        )
    names, best = get_legend_names(runs), select_best_runs(runs)
    if best is not runs:
        notes.append(f"{describe_best_values(best)}. The curves include the luck in this choice")
    cells = runs.runs.loc[runs.runs["run_id"].isin(best.runs["run_id"]), "point"].tolist()
    without_baseline = [
        names[series]
        for series in runs.selected_cells
        if series in cells and series not in pair_counts and parse_variant_name(series) != against
    ]
    if without_baseline:
        notes.append(
            f"Without a run of {_get_display_name(against)} to compare with, and so not shown: "
            f"{', '.join(without_baseline)}"
        )
    if runs.has_standard_metrics:  # another trainer may measure differently
        notes.append(describe_measured_responses(runs))
    return notes


def _compute_curves_and_y_range(
    runs: Runs, pairs: pd.DataFrame, pair_counts: Mapping[str, int], panel: MetricPanel, x: XAxis
) -> tuple[pd.DataFrame, list[float]]:
    """The data for one metric, and the range of y for all of its rows.

    The table has means and intervals as from `average_difference_curves`. For points with few pairs, it has each pair
    with its base model and seed instead. The range contains 0, and ignores single pairs that are far off.
    """
    window, _ = choose_smoothing_window(runs)
    pair_differences = subtract_paired_curves(runs, pairs, panel.key, x, 1 if panel.markers else window)
    has_few_pairs = pair_differences["point"].map(pair_counts) < MIN_UNITS
    single_rows = (
        pair_differences.loc[has_few_pairs, PAIR_CURVE_COLUMNS].rename(columns={"value": "mean"}).assign(seeds=1)
    )
    table = pd.concat(
        [average_difference_curves(pair_differences[~has_few_pairs], runs.looks), single_rows], ignore_index=True
    )
    by_pair = pair_differences.groupby(["point", "base", "seed"])["value"].agg(["min", "max"])
    limits = tighten_axis_limits(find_inlier_limits(by_pair["min"], by_pair["max"]), table)
    if limits is None:
        values = table[["mean", "low", "high"]].to_numpy(dtype=float)
        values = values[~np.isnan(values)]  # empty if a variant diverged before it logged the metric
        limits = (float(values.min()), float(values.max())) if len(values) else (0.0, 0.0)
    return table, pad_axis_range((min(0.0, limits[0]), max(0.0, limits[1])))


def _add_difference_traces(
    figure: SubplotGrid, table: pd.DataFrame, series: str, style: SeriesStyle, markers: bool, row: int, column: int
) -> None:
    """Draws the mean with its band, or single pairs."""
    is_mean = table["seed"].isna()
    add_curves(figure, table[is_mean], {series: style}, row, column, markers)
    if is_mean.all():
        return
    for (base, seed), pair in table.groupby(["base", "seed"]):
        line_options = {"mode": "lines", "line": {"color": style.colour, "width": 1.1}}
        hover = f"%{{y:.4g}}  (base {base:g}, seed {seed:g})"
        trace = make_series_trace(style, None, x=pair["x"], y=pair["mean"], hovertemplate=hover, **line_options)
        figure.add_trace(trace, row, column)
