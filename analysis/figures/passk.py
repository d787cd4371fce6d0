"""Draws pass@k against k before and after training: does training improve what the base model can do, or narrow it?"""

import math
import re

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, FigureHeading, add_legend, make_series_trace, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.dots import PERCENT_BOUNDS, compute_error_bar_lengths, describe_clipped_intervals
from minrl.analysis.figures.findings import (
    PERCENT_FORMAT,
    describe_averaging,
    empty_while_running,
    format_values_or_range,
)
from minrl.analysis.figures.grid import PlotlyDict
from minrl.analysis.figures.needs import NO_VERDICTS_REASON
from minrl.analysis.figures.panels import LATE_MEAN_TEXT, get_series_styles
from minrl.analysis.figures.style import GREY, SeriesStyle
from minrl.analysis.figures.units import PERCENT
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import (
    compute_late_means,
    covers_all_problems,
    find_held_out_keys,
    list_base_seed_per_run,
    read_step_0_values,
)
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.intervals import t_interval
from minrl.core import keys
from minrl.core.escapes import safe_figure_label
from minrl.records.display_names import HELD_OUT

BASE_MODEL_STYLE = SeriesStyle("base model (step 0)", GREY, "dot")
_MARGIN = 0.05  # margin beyond the first and the last k, in decades
_PASS_AT_K_KEY = re.compile(r"val/(?P<set>[^/]+)/pass_at_(?P<k>\d+)")


def draw_pass_at_k(runs: Runs) -> Drawing:
    """One panel per held-out set with pass@k: k on a logarithmic axis, and a t interval over runs at each point."""
    styles = get_series_styles(runs)
    sets = _find_pass_at_k_keys(runs)
    data = pd.concat([_compute_pass_at_k_intervals(runs, name, by_k) for name, by_k in sets.items()], ignore_index=True)
    has_several_seeds = data["seeds"].max() > 1
    method = f"For each run {LATE_MEAN_TEXT}" + ("; their mean with its 95% t interval" if has_several_seeds else "")
    notes = [
        f"{method}; dotted: the base model, before training",
        "pass@1 is average@k, its unbiased estimate",
        *describe_clipped_intervals(data["low"], data["high"]),
    ]
    given = {name: safe_figure_label(text) for name, text in runs.display_names.benchmarks.items()}
    given[keys.VAL_ALL] = given.get(HELD_OUT, "All held-out problems")
    titles = [given.get(name, name.replace("_", " ").capitalize()) for name in sets]
    legend_names = [BASE_MODEL_STYLE.name, *(style.name for style in styles.values())]
    columns = min(3, len(sets))
    heading = FigureHeading("Problems solved in k tries", _describe_pass_at_k_change(runs, data))
    figure = make_subplot_grid(
        titles, columns, 330, legend_names, build_caption(runs, *notes, band=False), heading, shared_x=False
    )
    for name, (row, column) in zip(sets, figure.cells, strict=False):
        rows = PERCENT.convert_table(data[data["set"] == name])
        for series, style in {"": BASE_MODEL_STYLE, **styles}.items():
            figure.add_trace(_make_error_bar_trace(rows[rows["point"] == series], style, series), row, column)
        ks = sorted(set(rows["k"]))
        limits = [math.log10(ks[0]) - _MARGIN, math.log10(ks[-1]) + _MARGIN]
        figure.update_xaxes(title_text="k", type="log", tickvals=ks, ticktext=ks, range=limits, row=row, col=column)
        y_title = "pass@k, percent of problems" if column == 1 else None
        figure.update_yaxes(title_text=y_title, rangemode="nonnegative", row=row, col=column)
    add_legend(figure, {"": BASE_MODEL_STYLE, **styles})
    return Drawing("pass_at_k", figure, data)


@empty_while_running
def _describe_pass_at_k_change(runs: Runs, data: pd.DataFrame) -> str:
    """How much training has improved pass@k over all problems, for the largest k."""
    first_set = data[data["set"] == data["set"].iloc[0]]
    at_max_k = first_set[first_set["k"] == first_set["k"].max()].dropna(subset=["mean"])
    means = at_max_k.set_index("point")["mean"]
    before, after = means[means.index == ""], means[means.index != ""]
    if before.empty or after.empty:
        return ""
    set_suffix = "" if first_set["set"].iloc[0] == keys.VAL_ALL else f" on {first_set['set'].iloc[0]}"
    base, max_k = f"{before.iloc[0]:.1%}", at_max_k["k"].iloc[0]
    late = format_values_or_range(runs, 100 * after, PERCENT_FORMAT)
    return f"pass@{max_k}{set_suffix}: {base} before training, late in training {late} ({describe_averaging(runs)})"


def pass_at_k_skip_reason(runs: Runs) -> str | None:
    """Why there is no curve: only one response per problem was sampled, or none was ever solved. Otherwise None."""
    if not choose_runs_measure(runs).is_share:
        return NO_VERDICTS_REASON
    if not any(_PASS_AT_K_KEY.fullmatch(key) for key in runs.logged):
        return "no run has logged val/*/pass_at_*"
    return None if _find_pass_at_k_keys(runs) else "no run has ever solved a held-out problem"


def _find_pass_at_k_keys(runs: Runs) -> dict[str, dict[int, str]]:
    """For each held-out set, the metric for each k. Sets in which no run ever solved a problem are left out.

    So is a set that has the same problems as the set of all.
    """
    sets: dict[str, dict[int, str]] = {}
    solved = runs.metrics.loc[runs.metrics["value"] > 0, "key"].unique()
    for key in sorted(map(str, solved)):
        if match := _PASS_AT_K_KEY.fullmatch(key):
            sets.setdefault(match["set"], {})[int(match["k"])] = key
    sets = {name: by_k for name, by_k in sets.items() if not covers_all_problems(runs, name, sets)}
    averages = find_held_out_keys(runs)
    with_pass_at_1 = {name: {1: averages[name][0], **by_k} if name in averages else by_k for name, by_k in sets.items()}
    return {
        name: dict(sorted(with_pass_at_1[name].items()))
        for name in sorted(with_pass_at_1, key=lambda name: (name != "all", name))
    }


def _compute_pass_at_k_intervals(runs: Runs, name: str, by_k: dict[int, str]) -> pd.DataFrame:
    """Columns set, point ("" for the base model), k, key, mean, low, high, seeds."""
    rows, indices_by_cell = [], runs.runs.groupby("point").indices
    for k, key in by_k.items():
        values = {"": read_step_0_values(runs, key).droplevel("seed")}
        final = compute_late_means(runs, key).set_axis(pd.Index(list_base_seed_per_run(runs)))
        values |= {series: final.iloc[indices_by_cell[series]] for series in runs.selected_cells}
        for series, scores in values.items():
            mean, low, high, n = t_interval(scores.tolist(), bases=scores.index.tolist())
            row = {"set": name, "point": series, "k": k, "key": key, "mean": mean, "low": low, "high": high, "seeds": n}
            rows.append(row if series else row | {"low": float("nan"), "high": float("nan")})
    return pd.DataFrame(rows)


def _make_error_bar_trace(rows: pd.DataFrame, style: SeriesStyle, series: str) -> PlotlyDict:
    upper, lower = compute_error_bar_lengths(rows["mean"], rows["low"], rows["high"], PERCENT_BOUNDS)
    return make_series_trace(
        style,
        series,
        x=rows["k"],
        y=rows["mean"],
        # No caps: those of many variants at the same k would hide the points.
        error_y={"array": upper, "arrayminus": lower, "thickness": 1, "width": 0, "color": style.to_rgba(0.45)},
        customdata=rows[["k", "low", "high", "seeds"]],
        mode="lines+markers",
        line={"color": style.colour, "dash": style.dash, "width": 1.6},
        marker={"size": 6},
        cliponaxis=False,
        hovertemplate=f"{style.name}, k = %{{customdata[0]}}: %{{y:.2f}}  (%{{customdata[1]:.2f}} to "
        "%{customdata[2]:.2f}, n = %{customdata[3]})<extra></extra>",
    )
