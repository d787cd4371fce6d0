"""Draws figures 1 to 4 of arXiv 2504.11343 from the user's runs, next to the paper's numbers.

The paper's curves have their own panels, because they have other steps, another scale and no band.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace

import pandas as pd

from minrl.analysis.figures.appearance import escape_label, get_appearance
from minrl.analysis.figures.canvas import (
    TITLED_ROW_GAP,
    Drawing,
    FigureHeading,
    add_legend,
    configure_shared_x_axis,
    make_subplot_grid,
)
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.dots import (
    PERCENT_BOUNDS,
    add_dots_with_error_bars,
    add_run_markers,
    describe_clipped_intervals,
    set_category_y_axis,
)
from minrl.analysis.figures.evaluations import (
    DOTS_NOTE,
    add_evaluation_dots,
    choose_dots_x_range,
    compute_mean_intervals,
    has_chance_crossing,
)
from minrl.analysis.figures.findings import describe_baseline_differences, describe_late_means, get_legend_names
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid, merge_properties
from minrl.analysis.figures.metrics import REWARD_PANEL
from minrl.analysis.figures.needs import describe_missing_methods, find_figure_methods
from minrl.analysis.figures.overlay import (
    DUAL_AXIS_LAYOUT,
    OVERLAY_TITLES,
    PAPER_PAIR,
    SECONDARY_AXIS_STYLE,
    SECONDARY_DASH,
    add_dual_axis_panels,
)
from minrl.analysis.figures.panels import (
    ACCURACY_PANEL,
    ENTROPY_PANEL,
    KL_K3_PANEL,
    add_curves,
    add_metric_panel,
    build_curves_caption,
    choose_kl_panel,
    choose_smoothing_window,
    describe_measured_responses,
    describe_score_source,
    draw_curve_panels,
    get_metric_descriptions,
    get_series_styles,
    list_unplotted_kl_keys,
    make_held_out_panel,
    make_mean_line_trace,
    split_curves_by_series,
)
from minrl.analysis.figures.paper import ARXIV, LLAMA, QWEN, read_digitised_curves, read_paper_table_1
from minrl.analysis.figures.style import (
    NEUTRAL_COLOUR,
    SeriesStyle,
    assign_absent_styles,
    assign_series_styles,
    get_preset_name,
    normalize_variant_name,
    parse_variant_name,
)
from minrl.analysis.figures.units import PERCENT, choose_display_unit
from minrl.analysis.measures.benchmarks import find_benchmark_metrics, is_mean_of_sets
from minrl.analysis.measures.curves import CURVE_COLUMNS, compute_mean_curves
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    find_end_accuracy_key,
    list_base_seed_per_run,
)
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.methods import MethodMatches
from minrl.analysis.runs.scoring import list_scored_sample_notes
from minrl.analysis.statistics.intervals import t_interval

# The presets that each figure shows. Figure 3 shows `PAPER_PAIR`.
FIGURE_1_VARIANTS = ("raft", "raftpp", "grpo", "ppo", "dpo", "reinforce", "reinforce_rej")
_RATIO_AND_CLIP = ("raft", "raftpp_no_clip", "raftpp")
_CLIP_HIGHER = ("raftpp", "raftpp_clip_higher", "grpo")
FIGURE_2_VARIANTS = tuple(dict.fromkeys((*_RATIO_AND_CLIP, *_CLIP_HIGHER)))
FIGURE_4_VARIANTS = (
    "grpo",
    "reinforce",
    "reinforce_mean_zero",
    "reinforce_remove_all_correct",
    "reinforce_remove_all_wrong",
    "reinforce_rej",
    "reinforce_rej_std",
)
# The panel for each metric of the digitised curves.
_FIGURE_3_PANELS = {"entropy": ENTROPY_PANEL, "kl_loss": KL_K3_PANEL}
_FIGURE_4_PANELS = {"train_accuracy": REWARD_PANEL, "kl_loss": KL_K3_PANEL, "entropy": ENTROPY_PANEL}
_FIGURE_4_LIMITS = (
    "its reward is smoothed over 20 steps; its entropies show the order of methods, not a level in nats; a curve that "
    "ends early stopped, or left the plotted range"
)
_MAX_DOTTED_EVALUATIONS = 5
SHORT_MODEL_NAMES = {QWEN: "Qwen2.5-Math-7B", LLAMA: "LLaMA-3.2-3B"}
_SYMBOLS = {LLAMA: "square", QWEN: "diamond"}
# Values of the column `source` in a drawing's table.
SOURCE_RUNS, SOURCE_FINAL, SOURCE_PAPER, SOURCE_TABLE_1 = "runs", "final", "paper, digitised", "paper, table 1"


def _describe_methods(runs: Runs, matches: MethodMatches, lists_absent: bool = True) -> list[str]:
    """For captions: the paper's name of each variant with another label, and how to get the missing methods."""
    names = [
        f"{escape_label(get_appearance().labels.get(label, label))} is the paper's {get_preset_name(method)}"
        for method, label in matches.labels.items()
        if normalize_variant_name(label) != method
    ]
    return ["; ".join(names), *describe_missing_methods(runs, matches if lists_absent else replace(matches, absent=()))]


def _needs_dots(runs: Runs, key: str, x: XAxis) -> bool:
    """Whether held-out evaluations are drawn without lines. Against tokens or time, the curves are interpolated."""
    return x is XAxis.step and has_chance_crossing(runs, key, x)


def _get_variant_styles(styles: Mapping[str, SeriesStyle]) -> dict[str, SeriesStyle]:
    """The style of each variant's first entry in the legend."""
    by_variant: dict[str, SeriesStyle] = {}
    for series, style in styles.items():
        by_variant.setdefault(parse_variant_name(series), style)
    return by_variant


def draw_paper_figure_1(runs: Runs, x: XAxis) -> Drawing:
    """Held-out accuracy: curves on the left. On the right, the end of each run with a t interval, and table 1."""
    matches = find_figure_methods(runs, FIGURE_1_VARIANTS)
    labels = matches.labels
    all_runs = runs
    runs = runs.select(list(labels.values()))
    styles, panel = get_series_styles(runs), make_held_out_panel(runs)
    assert panel is not None  # figures are drawn only if their requirements are met
    key = find_end_accuracy_key(all_runs, panel.key)
    smoothing_note = "Curves are not smoothed" if get_appearance().window else ""
    table = compute_mean_curves(runs, panel.key, x).assign(source=SOURCE_RUNS)
    titles = [panel.title, "Held-out accuracy", "Paper, table 1: average of three sets"]
    notes = [f"Held-out accuracy: {describe_score_source(key)}, one mark for each run"]
    if runs.runs["point"].duplicated().any():
        notes[0] += ", mean and half width of the 95% t interval over runs"
    values = runs.runs[["point"]].assign(
        value=compute_late_means(runs, key).to_numpy(), base=list_base_seed_per_run(runs)
    )
    final = _compute_final_intervals(values, styles)
    notes += describe_clipped_intervals(final["low"], final["high"])
    num_sets = len(find_benchmark_metrics(runs))
    if num_sets and is_mean_of_sets(runs):
        notes.append(f"Accuracy is the mean over {num_sets} benchmarks, as in the paper")
    elif num_sets:
        notes.append(f"Accuracy pools the problems of {num_sets} benchmarks, whereas the paper averages over them")
    notes.append(
        f"Paper: table 1 of {ARXIV}, average@16, one run a method, {SHORT_MODEL_NAMES[LLAMA]} and "
        f"{SHORT_MODEL_NAMES[QWEN]}"
    )
    notes += _describe_methods(runs, matches, lists_absent=False)
    legend_names = [style.name for style in styles.values()]
    # Many evaluations show their noise by themselves, and their bars would cover each other.
    has_dots = table["x"].nunique() <= _MAX_DOTTED_EVALUATIONS and _needs_dots(runs, panel.key, x)
    if has_dots:
        text = build_caption(runs, DOTS_NOTE, *notes, band=False)
    else:
        text = build_curves_caption(runs, [table], smoothing_note, *notes)
    finding = describe_baseline_differences(all_runs, choose_baseline(runs), labels.values()) if x is XAxis.step else ""
    heading = FigureHeading("Held-out accuracy (the paper's figure 1)", finding)
    grid: PlotlyDict = {"column_widths": [0.62, 0.38], "horizontal_spacing": 0.25, "tall_first": True}
    figure = make_subplot_grid(
        titles, 2, 190, legend_names, text, heading, shared_x=False, row_gap=TITLED_ROW_GAP, **grid
    )
    if has_dots:
        add_evaluation_dots(figure, PERCENT.convert_table(compute_mean_intervals(runs, panel.key, x)), styles, 1, 1)
        x_range = choose_dots_x_range(table["x"].max(), len(styles))
    else:
        add_curves(figure, PERCENT.convert_table(table), styles, 1, 1, panel.markers)
        x_range = [0, 1.01 * table["x"].max()]
    figure.update_xaxes(title_text=x.label, range=x_range, row=1, col=1)
    figure.update_yaxes(title_text=PERCENT.name, nticks=10, row=1, col=1)
    tables = [
        table,
        _add_final_results_panel(figure, values, styles, final).assign(key=key),
        _add_table_1_panel(figure, {method: _get_variant_styles(styles)[label] for method, label in labels.items()}),
    ]
    add_legend(figure, styles, marks=has_dots)
    return Drawing("paper_figure_1", figure, pd.concat(tables, ignore_index=True))


def _compute_final_intervals(values: pd.DataFrame, styles: Mapping[str, SeriesStyle]) -> pd.DataFrame:
    """Computes each grid cell's mean and t interval from its runs. The columns are point, value, low, high and n."""
    parts = {series: values[values["point"] == series] for series in styles}
    rows = [
        (series, *t_interval(part["value"].tolist(), bases=part["base"].tolist())) for series, part in parts.items()
    ]
    return pd.DataFrame(rows, columns=["point", "value", "low", "high", "n"])


def _add_final_results_panel(
    figure: SubplotGrid, values: pd.DataFrame, styles: Mapping[str, SeriesStyle], final: pd.DataFrame
) -> pd.DataFrame:
    """Draws the final results of all runs at the top right, with their numbers. Returns the rows for the table."""
    label = {}
    for series, mean, _, high, _ in final.itertuples(index=False, name=None):
        name = styles[series].name
        label[series] = f"{name}  {100 * mean:.1f}" + ("" if math.isnan(high) else f" ± {100 * (high - mean):.1f}")
    means, run_values = (
        PERCENT.convert_table(table).assign(label=table["point"].map(label)) for table in (final, values)
    )
    add_run_markers(figure, run_values, [styles[series].colour for series in values["point"]], 1, 2)
    add_dots_with_error_bars(figure, means, [style.colour for style in styles.values()], 1, 2, bounds=PERCENT_BOUNDS)
    set_category_y_axis(figure, list(label.values()), 1, 2)
    figure.update_xaxes(title_text=PERCENT.name, nticks=5, row=1, col=2)
    return final.rename(columns={"value": "mean", "n": "seeds"}).assign(source=SOURCE_FINAL)


def _add_table_1_panel(figure: SubplotGrid, method_styles: Mapping[str, SeriesStyle]) -> pd.DataFrame:
    """Draws the averages of table 1 at the bottom right, with their numbers. Returns the rows for the table.

    method_styles: those of the methods that the runs have. The others get no variant's colour.
    """
    table = read_paper_table_1().dropna(subset=["variant"])
    names = {
        variant: get_preset_name(variant).partition(" (")[0] for variant in assign_series_styles(FIGURE_1_VARIANTS)
    }
    method_colours = {method: style.colour for method, style in method_styles.items()}
    average = {(row["variant"], row["model"]): f"{100 * row['average']:.1f}" for row in table.to_dict("records")}
    label = {
        variant: f"{name}  " + " | ".join(average.get((variant, model), "-") for model in _SYMBOLS)
        for variant, name in names.items()
    }
    heading = "<b>LLaMA ■ | Qwen ◆</b>"
    for model, symbol in _SYMBOLS.items():
        part = table[table["model"] == model]
        dots = pd.DataFrame({"label": part["variant"].map(label), "value": 100 * part["average"], "n": 1})
        colours = [method_colours.get(variant, NEUTRAL_COLOUR) for variant in part["variant"]]
        add_dots_with_error_bars(figure, dots.assign(low=float("nan"), high=float("nan")), colours, 2, 2, symbol)
    set_category_y_axis(figure, [heading, *label.values()], 2, 2)
    figure.update_xaxes(title_text="percent (average@16)", nticks=6, row=2, col=2)
    plotted = pd.DataFrame({"point": table["variant"], "key": table["model"] + ": average", "mean": table["average"]})
    return plotted.assign(seeds=1, source=SOURCE_TABLE_1)


def _name_methods(matches: MethodMatches, methods: Sequence[str]) -> str:
    return " and ".join(get_preset_name(method) for method in methods if method in matches.labels)


def draw_paper_figure_2(runs: Runs, x: XAxis) -> Drawing:
    """The effect of ratio and clipping on RAFT's reward, and of clip-higher on RAFT++'s reward and entropy."""
    matches = find_figure_methods(runs, FIGURE_2_VARIANTS)
    runs = runs.select(list(matches.labels.values()))
    left, right = (tuple(filter(None, map(matches.labels.get, group))) for group in (_RATIO_AND_CLIP, _CLIP_HIGHER))
    notes = [describe_measured_responses(runs), *_describe_methods(runs, matches)]
    # A title names a change only if its panel shows that change.
    left_title = "Ratio and clip" if len(left) > 1 else _name_methods(matches, _RATIO_AND_CLIP)
    right_title = "Clip-higher" if "raftpp_clip_higher" in matches.labels else _name_methods(matches, _CLIP_HIGHER)
    panels = [
        replace(ACCURACY_PANEL, title=f"{left_title}: reward", points=left),
        replace(ACCURACY_PANEL, title=f"{right_title}: reward", points=right),
        replace(ENTROPY_PANEL, title=f"{right_title}: entropy", points=right),
    ]
    finding = describe_late_means(runs, {ACCURACY_PANEL.key: "training accuracy", ENTROPY_PANEL.key: "entropy"})
    heading = FigureHeading("What ratio and clip do to RAFT (the paper's figure 2)", finding)
    return draw_curve_panels("paper_figure_2", runs, x, panels, 3, notes, heading, is_smoothed=True)


def draw_paper_figure_3(runs: Runs, x: XAxis) -> Drawing:
    """RAFT++ and GRPO: accuracy, with entropy and KL on a second axis. If x is the step, the paper's models follow."""
    matches = find_figure_methods(runs, PAPER_PAIR)
    labels = matches.labels
    runs = runs.select(list(labels.values()))
    styles, accuracy = get_series_styles(runs), make_held_out_panel(runs) or ACCURACY_PANEL
    models = [QWEN, LLAMA] if x is XAxis.step else []
    titles = [
        f"Paper, {SHORT_MODEL_NAMES[model]}: accuracy and {name}" for model in models for name in ("entropy", "KL loss")
    ]
    is_connected = not (accuracy.markers and _needs_dots(runs, accuracy.key, x))
    notes = [
        f"{'Solid' if is_connected else 'Dots'}: {accuracy.title.lower()}, left axis; dotted: entropy or KL, right axis"
    ]
    if not is_connected:
        notes.append(f"{DOTS_NOTE}. Figure 1 has the final evaluation")
    _, smoothing_note = choose_smoothing_window(runs, panels=[accuracy])
    notes += [smoothing_note, *list_scored_sample_notes(runs), *_describe_methods(runs, matches)]
    if models:
        notes.append(
            f"{_describe_paper_source(3)}; the entropies of {SHORT_MODEL_NAMES[LLAMA]} show the order of methods, not "
            "a level in nats"
        )
    legend_names = [style.name for style in styles.values()]
    text = build_caption(runs, *notes, band=False)
    pair = " and ".join(get_legend_names(runs)[variant] for variant in labels.values())
    heading = FigureHeading(f"{pair} (the paper's figure 3)", describe_late_means(runs, get_metric_descriptions(runs)))
    figure = make_subplot_grid(
        [*OVERLAY_TITLES, *titles], 2, 230, legend_names, text, heading, row_gap=TITLED_ROW_GAP, **DUAL_AXIS_LAYOUT
    )
    tables = [
        add_dual_axis_panels(figure, runs, x, accuracy, choose_kl_panel(runs), is_connected).assign(source=SOURCE_RUNS)
    ]
    configure_shared_x_axis(figure, tables[0], x.label, panels=2)
    if not is_connected:
        figure.update_xaxes(range=choose_dots_x_range(tables[0]["x"].max(), len(styles)), row=1)
    for row, model in enumerate(models, start=2):
        tables.append(_add_paper_overlay(figure, row, model, labels, _get_variant_styles(styles)))
        _configure_paper_x_axes(figure, row, tables[-1])
    add_legend(figure, styles, dash="solid")
    not_shown = tuple(
        compute_mean_curves(runs, key, x).assign(source=SOURCE_RUNS)
        for key in list_unplotted_kl_keys(runs, [choose_kl_panel(runs)])
    )
    return Drawing("paper_figure_3", figure, pd.concat(tables, ignore_index=True), not_shown)


def _add_paper_overlay(
    figure: SubplotGrid, row: int, model: str, labels: Mapping[str, str], styles: Mapping[str, SeriesStyle]
) -> pd.DataFrame:
    accuracy = _read_paper_curves(3, model, "accuracy", labels)
    tables = [accuracy]
    for column, (metric, panel) in enumerate(_FIGURE_3_PANELS.items(), start=1):
        tables.append(_read_paper_curves(3, model, metric, labels))
        _add_paper_curves(figure, PERCENT.convert_table(accuracy), styles, row, column, "solid")
        _add_paper_curves(figure, tables[-1], styles, row, column, SECONDARY_DASH, secondary_y=True)
        figure.update_yaxes(title_text=f"Average@16, {PERCENT.name}", row=row, col=column)
        title = f"{panel.title}, as plotted" if metric == "entropy" else f"KL loss, {panel.unit}"
        figure.update_yaxes(title_text=title, **SECONDARY_AXIS_STYLE, row=row, col=column)
    return pd.concat(tables, ignore_index=True)


def draw_paper_figure_4(runs: Runs, x: XAxis) -> Drawing:
    """Reward, KL and entropy of Reinforce with one change each. If x is the step, the paper's curves follow."""
    matches = find_figure_methods(runs, FIGURE_4_VARIANTS)
    labels = matches.labels
    runs = runs.select(list(labels.values()))
    styles = get_series_styles(runs)
    with_paper = x is XAxis.step
    lacking = [method for method in FIGURE_4_VARIANTS if with_paper and method not in labels]
    only_in_paper = {
        matches.get_label(method): replace(style, name=f"{style.name}, paper only")
        for method, style in assign_absent_styles(lacking, assign_series_styles(runs.points).values()).items()
    }
    panels = _FIGURE_4_PANELS | {"kl_loss": choose_kl_panel(runs)}
    window, smoothing_note = choose_smoothing_window(runs)
    run_curves = {
        metric: compute_mean_curves(runs, panel.key, x, window).assign(source=SOURCE_RUNS)
        for metric, panel in panels.items()
    }
    notes = [smoothing_note, describe_measured_responses(runs), *_describe_methods(runs, matches)]
    titles = [panel.title for panel in panels.values()]
    if with_paper:
        notes.append(f"{_describe_paper_source(4)}; {_FIGURE_4_LIMITS}")
        titles += [f"Paper, {SHORT_MODEL_NAMES[LLAMA]}: {name}" for name in ("reward", "KL loss", "entropy")]
    heading = FigureHeading(
        "Reinforce with one change each (the paper's figure 4)",
        describe_late_means(runs, get_metric_descriptions(runs)),
    )
    legend_names = [style.name for style in (styles | only_in_paper).values()]
    text = build_caption(runs, *notes, band=False)  # bands would hide curves that lie close together
    figure = make_subplot_grid(titles, 3, 250, legend_names, text, heading, row_gap=TITLED_ROW_GAP)
    tables = []
    for column, (metric, panel) in enumerate(panels.items(), start=1):
        tables.append(run_curves[metric])
        add_metric_panel(figure, runs, tables[-1], panel, 1, column, bands=False)
        if with_paper:
            tables.append(
                _read_paper_curves(4, LLAMA, metric, {name: matches.get_label(name) for name in FIGURE_4_VARIANTS})
            )
            unit = choose_display_unit(runs, panel.key, _FIGURE_4_PANELS[metric].unit)
            _add_paper_curves(
                figure, unit.convert_table(tables[-1]), _get_variant_styles(styles) | only_in_paper, 2, column
            )
            y_title = "as plotted" if metric == "entropy" else unit.name
            figure.update_yaxes(title_text=y_title, rangemode=panel.range_mode, row=2, col=column)
    data = pd.concat(tables, ignore_index=True)
    configure_shared_x_axis(figure, data[data["source"] == SOURCE_RUNS], x.label, panels=3)
    if with_paper:
        _configure_paper_x_axes(figure, 2, data[data["source"] != SOURCE_RUNS])
    add_legend(figure, styles | only_in_paper)
    not_shown = tuple(
        compute_mean_curves(runs, key, x, window).assign(source=SOURCE_RUNS)
        for key in list_unplotted_kl_keys(runs, [choose_kl_panel(runs)])
    )
    return Drawing("paper_figure_4", figure, data, not_shown)


def _read_paper_curves(figure: int, model: str, metric: str, labels: Mapping[str, str]) -> pd.DataFrame:
    """Digitised curves in the format of `measures.curves.curves`. The key contains model and metric.

    low and high equal the mean. labels: the user's label for each preset. Only these variants are returned.
    """
    table = read_digitised_curves(figure)
    table = table[(table["model"] == model) & (table["metric"] == metric) & table["variant"].isin(labels)]
    value = table["value"]
    plotted = pd.DataFrame({"point": table["variant"].map(labels), "key": f"{model}: {metric}", "x": table["step"]})
    plotted = plotted.assign(mean=value, low=value, high=value, seeds=1, source=SOURCE_PAPER)
    return plotted[[*CURVE_COLUMNS, "source"]].astype({"x": "float64"}).reset_index(drop=True)


def _describe_paper_source(figure: int) -> str:
    """The note about the paper's panels in a caption."""
    return (
        f'Panels marked "paper": figure {figure} of {ARXIV}, with one run a method and its own steps and scale. A '
        "language model read these curves off the paper's pictures (to about 2% of the axis)"
    )


def _add_paper_curves(
    figure: SubplotGrid,
    data: pd.DataFrame,
    styles: Mapping[str, SeriesStyle],
    row: int,
    column: int,
    dash: str | None = None,
    **axis: bool,
) -> None:
    """Draws thin lines with markers at the digitised points. styles: by variant."""
    for variant, curve in split_curves_by_series(data, styles).items():
        style = styles[variant]
        line = make_mean_line_trace(curve, style, variant, dash or style.dash, markers=True)
        merge_properties(line, {"line_width": 1.4, "marker_size": 3.5, "hovertemplate": "%{y:.4g} (paper)"})
        figure.add_trace(line, row, column, **axis)


def _configure_paper_x_axes(figure: SubplotGrid, row: int, data: pd.DataFrame) -> None:
    """Gives the row's x axes a common range and title, which do not follow those of the user's runs."""
    axis: PlotlyDict = {"range": [0, 1.02 * data["x"].max()], "matches": figure.cells[row, 1].x, "showticklabels": True}
    figure.update_xaxes(title_text="training step (paper)", **axis, row=row)
