"""Draws figures 1 to 4 of arXiv 2504.11343 from the user's runs, next to the paper's numbers.

The paper's curves have their own panels, because they have other steps, another scale and no band.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace

import pandas as pd

from minrl.analysis.figures.canvas import TITLED_GAP, Drawing, Heading, add_legend, finish_x, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.dots import SHARES, add_dots, add_single_runs, cut_off, name_rows
from minrl.analysis.figures.findings import difference_from, levels
from minrl.analysis.figures.grid import Grid, Spec, update
from minrl.analysis.figures.metrics import REWARD
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.overlay import PAPER_PAIR, SECOND_AXIS, SECOND_DASH, TITLES, TWO_AXES, overlay_panels
from minrl.analysis.figures.panels import (
    ACCURACY,
    ENTROPY,
    KL,
    LATE,
    SHARE,
    add_curves,
    add_panel,
    curve_line,
    curve_panels,
    curves_by_point,
    curves_caption,
    describe_measured,
    drawn_looks,
    held_out,
    kl_panel,
    names_of_levels,
    other_kl,
    smoothing,
)
from minrl.analysis.figures.paper import ARXIV, LLAMA, QWEN, digitised_curves, table_1
from minrl.analysis.figures.style import Look, looks, variant_of
from minrl.analysis.measures.benchmarks import find_benchmark_metrics, is_mean_of_sets
from minrl.analysis.measures.curves import CURVE_COLUMNS, compute_mean_curves
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    describe_final_evaluation,
    find_end_accuracy_key,
    is_averaged_weights_key,
    list_base_seed_per_run,
)
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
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
_FIGURE_3_PANELS = {"entropy": ENTROPY, "kl_loss": KL}
_FIGURE_4_PANELS = {"train_accuracy": REWARD, "kl_loss": KL, "entropy": ENTROPY}
_FIGURE_4_LIMITS = (
    "its reward is smoothed over 20 steps; its entropies show the order of methods, not a level in nats; a curve that "
    "ends early left the plotted range"
)
SHORT = {QWEN: "Qwen2.5-Math-7B", LLAMA: "LLaMA-3.2-3B"}
_SYMBOLS = {LLAMA: "square", QWEN: "diamond"}
# Values of the column `source` in a drawing's table.
RUNS, FINAL, PAPER, TABLE_1 = "runs", "final", "paper, digitised", "paper, table 1"


def paper_figure_1(runs: Runs, x: XAxis) -> Drawing:
    """Held-out accuracy: curves on the left. On the right, the end of each run with a t interval, and table 1."""
    labels = labels_of(runs, FIGURE_1_VARIANTS)
    all_runs = runs
    runs = runs.select(list(labels.values()))
    styles, panel = drawn_looks(runs), held_out(runs)
    assert panel is not None  # figures are drawn only if their requirements are met
    key = find_end_accuracy_key(all_runs, panel.key)
    table = compute_mean_curves(runs, panel.key, x).assign(source=RUNS)
    if key == panel.key:
        final_title = "Late in training"
    elif is_averaged_weights_key(key):
        final_title = "Averaged weights"
    else:
        final_title = "Final evaluation"
    titles = [panel.title, final_title, "Paper, table 1: average of three sets"]
    notes = [f"{final_title}: {LATE if key == panel.key else describe_final_evaluation(key)}, one mark for each run"]
    if runs.runs["point"].duplicated().any():
        notes[0] += ", mean and half width of the 95% t interval over runs"
    values = runs.runs[["point"]].assign(
        value=compute_late_means(runs, key).to_numpy(), base=list_base_seed_per_run(runs)
    )
    final = _final(values, styles)
    notes += cut_off(final["low"], final["high"])
    num_sets = len(find_benchmark_metrics(runs))
    if num_sets and is_mean_of_sets(runs):
        notes.append(f"Accuracy is the mean over {num_sets} held-out sets, as in the paper")
    elif num_sets:
        notes.append(f"Accuracy pools the problems of {num_sets} held-out sets, whereas the paper averages over sets")
    notes.append(f"Paper: table 1 of {ARXIV}, average@16, one run a method, {SHORT[LLAMA]} and {SHORT[QWEN]}")
    legend_names = [style.name for style in styles.values()]
    text = curves_caption(runs, [table], *notes)
    finding = difference_from(all_runs, reference(runs), labels.values()) if x is XAxis.step else ""
    heading = Heading("Held-out accuracy (the paper's figure 1)", finding)
    grid: Spec = {"column_widths": [0.62, 0.38], "horizontal_spacing": 0.25, "tall_first": True}
    figure = sheet(titles, 2, 190, legend_names, text, heading, shared_x=False, row_gap=TITLED_GAP, **grid)
    add_curves(figure, table, styles, 1, 1, panel.markers)
    figure.update_xaxes(title_text=x.label, range=[0, 1.01 * table["x"].max()], row=1, col=1)
    figure.update_yaxes(title_text=panel.unit, nticks=10, row=1, col=1)
    tables = [table, _add_final(figure, values, styles, final).assign(key=key), _add_table_1(figure)]
    add_legend(figure, styles)
    return Drawing("paper_figure_1", figure, pd.concat(tables, ignore_index=True))


def _final(values: pd.DataFrame, styles: Mapping[str, Look]) -> pd.DataFrame:
    """Computes each grid cell's mean and t interval from its runs. The columns are point, value, low, high and n."""
    parts = {series: values[values["point"] == series] for series in styles}
    rows = [
        (series, *t_interval(part["value"].tolist(), bases=part["base"].tolist())) for series, part in parts.items()
    ]
    return pd.DataFrame(rows, columns=["point", "value", "low", "high", "n"])


def _add_final(figure: Grid, values: pd.DataFrame, styles: Mapping[str, Look], final: pd.DataFrame) -> pd.DataFrame:
    """Draws the final results of all runs at the top right, with their numbers. Returns the rows for the table."""
    label = {}
    for series, mean, _, high, _ in final.itertuples(index=False, name=None):
        label[series] = f"{_short_name(styles[series])}  {mean:.3f}" + (
            "" if math.isnan(high) else f" ± {high - mean:.3f}"
        )
    means, run_values = (table.assign(label=table["point"].map(label)) for table in (final, values))
    add_single_runs(figure, run_values, [styles[series].colour for series in values["point"]], 1, 2)
    add_dots(figure, means, [style.colour for style in styles.values()], 1, 2, bounds=SHARES)
    name_rows(figure, list(label.values()), 1, 2)
    figure.update_xaxes(title_text="share correct", nticks=5, row=1, col=2)
    return final.rename(columns={"value": "mean", "n": "seeds"}).assign(source=FINAL)


def _add_table_1(figure: Grid) -> pd.DataFrame:
    """Draws the averages of table 1 at the bottom right, with their numbers. Returns the rows for the table."""
    table = table_1().dropna(subset=["variant"])
    variant_styles = looks(FIGURE_1_VARIANTS)
    average = {(row["variant"], row["model"]): f"{row['average']:.3f}" for row in table.to_dict("records")}
    label = {
        variant: f"{_short_name(style)}  " + " | ".join(average.get((variant, model), "-") for model in _SYMBOLS)
        for variant, style in variant_styles.items()
    }
    heading = "<b>LLaMA ■ | Qwen ◆</b>"
    for model, symbol in _SYMBOLS.items():
        part = table[table["model"] == model]
        dots = pd.DataFrame({"label": part["variant"].map(label), "value": part["average"], "n": 1})
        colours = [variant_styles[variant].colour for variant in part["variant"]]
        add_dots(figure, dots.assign(low=float("nan"), high=float("nan")), colours, 2, 2, symbol)
    name_rows(figure, [heading, *label.values()], 2, 2)
    figure.update_xaxes(title_text="share correct (average@16)", nticks=6, row=2, col=2)
    plotted = pd.DataFrame({"point": table["variant"], "key": table["model"] + ": average", "mean": table["average"]})
    return plotted.assign(seeds=1, source=TABLE_1)


def _short_name(style: Look) -> str:
    return style.name.partition(" (")[0]


def paper_figure_2(runs: Runs, x: XAxis) -> Drawing:
    """The effect of ratio and clipping on RAFT's reward, and of clip-higher on RAFT++'s reward and entropy."""
    runs = runs.select(list(labels_of(runs, FIGURE_2_VARIANTS).values()))
    left, right = (tuple(labels_of(runs, group).values()) for group in (_RATIO_AND_CLIP, _CLIP_HIGHER))
    panels = [
        replace(ACCURACY, title="Ratio and clip: reward", points=left),
        replace(ACCURACY, title="Clip-higher: reward", points=right),
        replace(ENTROPY, title="Clip-higher: entropy", points=right),
    ]
    finding = levels(runs, {ACCURACY.key: "training accuracy", ENTROPY.key: "entropy"})
    heading = Heading("What ratio and clip do to RAFT (the paper's figure 2)", finding)
    window, smoothing_note = smoothing(runs)
    return curve_panels(
        "paper_figure_2", runs, x, panels, 3, [smoothing_note, describe_measured(runs)], heading, window
    )


def paper_figure_3(runs: Runs, x: XAxis) -> Drawing:
    """RAFT++ and GRPO: accuracy, with entropy and KL on a second axis. If x is the step, the paper's models follow."""
    labels = labels_of(runs, PAPER_PAIR)
    runs = runs.select(list(labels.values()))
    styles, accuracy = drawn_looks(runs), held_out(runs) or ACCURACY
    models = [QWEN, LLAMA] if x is XAxis.step else []
    titles = [f"Paper, {SHORT[model]}: accuracy and {name}" for model in models for name in ("entropy", "KL loss")]
    notes = [f"Solid: {accuracy.title.lower()}, left axis; dotted: entropy or KL, right axis"]
    notes += list_scored_sample_notes(runs)
    if models:
        notes.append(f"{_source(3)}; the entropies of {SHORT[LLAMA]} show the order of methods, not a level in nats")
    legend_names = [style.name for style in styles.values()]
    text = caption(runs, *notes, band=False)
    heading = Heading("RAFT++ and GRPO (the paper's figure 3)", levels(runs, names_of_levels(runs)))
    figure = sheet([*TITLES, *titles], 2, 230, legend_names, text, heading, row_gap=TITLED_GAP, **TWO_AXES)
    tables = [overlay_panels(figure, runs, x, accuracy, kl_panel(runs)).assign(source=RUNS)]
    finish_x(figure, tables[0], x.label, panels=2)
    for row, model in enumerate(models, start=2):
        tables.append(_add_paper_overlay(figure, row, model, labels, styles))
        _finish_paper_row(figure, row, tables[-1])
    add_legend(figure, styles, dash="solid")
    not_shown = tuple(compute_mean_curves(runs, key, x).assign(source=RUNS) for key in other_kl(runs, [kl_panel(runs)]))
    return Drawing("paper_figure_3", figure, pd.concat(tables, ignore_index=True), not_shown)


def _add_paper_overlay(
    figure: Grid, row: int, model: str, labels: Mapping[str, str], styles: Mapping[str, Look]
) -> pd.DataFrame:
    accuracy = _paper_curves(3, model, "accuracy", labels)
    tables = [accuracy]
    for column, (metric, panel) in enumerate(_FIGURE_3_PANELS.items(), start=1):
        tables.append(_paper_curves(3, model, metric, labels))
        _add_paper_curves(figure, accuracy, styles, row, column, "solid")
        _add_paper_curves(figure, tables[-1], styles, row, column, SECOND_DASH, secondary_y=True)
        figure.update_yaxes(title_text=f"Average@16, {SHARE}", row=row, col=column)
        title = f"{panel.title}, as plotted" if metric == "entropy" else f"KL loss, {panel.unit}"
        figure.update_yaxes(title_text=title, **SECOND_AXIS, row=row, col=column)
    return pd.concat(tables, ignore_index=True)


def paper_figure_4(runs: Runs, x: XAxis) -> Drawing:
    """Reward, KL and entropy of Reinforce with one change each. If x is the step, the paper's curves follow."""
    labels = labels_of(runs, FIGURE_4_VARIANTS)
    runs = runs.select(list(labels.values()))
    styles = drawn_looks(runs)
    with_paper = x is XAxis.step
    panels = _FIGURE_4_PANELS | {"kl_loss": kl_panel(runs)}
    window, smoothing_note = smoothing(runs)
    run_curves = {
        metric: compute_mean_curves(runs, panel.key, x, window).assign(source=RUNS) for metric, panel in panels.items()
    }
    notes = [smoothing_note, describe_measured(runs)]
    titles = [panel.title for panel in panels.values()]
    if with_paper:
        notes.append(f"{_source(4)}; {_FIGURE_4_LIMITS}")
        titles += [f"Paper, {SHORT[LLAMA]}: {name}" for name in ("reward", "KL loss", "entropy")]
    heading = Heading("Reinforce with one change each (the paper's figure 4)", levels(runs, names_of_levels(runs)))
    legend_names = [style.name for style in styles.values()]
    text = curves_caption(runs, list(run_curves.values()), *notes)
    figure = sheet(titles, 3, 250, legend_names, text, heading, row_gap=TITLED_GAP)
    tables = []
    for column, (metric, panel) in enumerate(panels.items(), start=1):
        tables.append(run_curves[metric])
        add_panel(figure, runs, tables[-1], panel, 1, column)
        if with_paper:
            tables.append(_paper_curves(4, LLAMA, metric, labels))
            _add_paper_curves(figure, tables[-1], styles, 2, column)
            unit = "as plotted" if metric == "entropy" else _FIGURE_4_PANELS[metric].unit
            figure.update_yaxes(title_text=unit, rangemode=panel.range_mode, row=2, col=column)
    data = pd.concat(tables, ignore_index=True)
    finish_x(figure, data[data["source"] == RUNS], x.label, panels=3)
    if with_paper:
        _finish_paper_row(figure, 2, data[data["source"] != RUNS])
    add_legend(figure, styles)
    not_shown = tuple(
        compute_mean_curves(runs, key, x, window).assign(source=RUNS) for key in other_kl(runs, [kl_panel(runs)])
    )
    return Drawing("paper_figure_4", figure, data, not_shown)


def _paper_curves(figure: int, model: str, metric: str, labels: Mapping[str, str]) -> pd.DataFrame:
    """Digitised curves in the format of `measures.curves.curves`. The key contains model and metric.

    low and high equal the mean. labels: the user's label for each preset. Only these variants are returned.
    """
    table = digitised_curves(figure)
    table = table[(table["model"] == model) & (table["metric"] == metric) & table["variant"].isin(labels)]
    value = table["value"]
    plotted = pd.DataFrame({"point": table["variant"].map(labels), "key": f"{model}: {metric}", "x": table["step"]})
    plotted = plotted.assign(mean=value, low=value, high=value, seeds=1, source=PAPER)
    return plotted[[*CURVE_COLUMNS, "source"]].astype({"x": "float64"}).reset_index(drop=True)


def _source(figure: int) -> str:
    """The note about the paper's panels in a caption."""
    return (
        f'Panels marked "paper": figure {figure} of {ARXIV}, with one run a method and its own steps and scale. A '
        "language model read these curves off the paper's pictures (to about 2% of the axis)"
    )


def _add_paper_curves(
    figure: Grid,
    data: pd.DataFrame,
    styles: Mapping[str, Look],
    row: int,
    column: int,
    dash: str | None = None,
    **axis: bool,
) -> None:
    """Draws thin lines with markers at the digitised points. Each variant looks like its first entry in the legend."""
    by_variant: dict[str, Look] = {}
    for series, style in styles.items():
        by_variant.setdefault(variant_of(series), style)
    for variant, curve in curves_by_point(data, by_variant).items():
        style = by_variant[variant]
        line = curve_line(curve, style, variant, dash or style.dash, markers=True)
        update(line, {"line_width": 1.4, "marker_size": 3.5, "hovertemplate": "%{y:.4g} (paper)"})
        figure.add_trace(line, row, column, **axis)


def _finish_paper_row(figure: Grid, row: int, data: pd.DataFrame) -> None:
    """Gives the row's x axes a common range and title, which do not follow those of the user's runs."""
    axis: Spec = {"range": [0, 1.02 * data["x"].max()], "matches": figure.cells[row, 1].x, "showticklabels": True}
    figure.update_xaxes(title_text="training step (paper)", **axis, row=row)
