"""Draws each variant minus a baseline against the share of groups that are all wrong.

The share is measured, not set: it is the baseline's mean late in training. So tasks and models with different settings
share one axis.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import isnan, nan
from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.ranking import AdjustedDifference, apply_holm_correction
from minrl.analysis.compare.result_table import format_effect_with_unit
from minrl.analysis.figures.canvas import Drawing, FigureHeading, add_legend, make_series_trace, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.findings import (
    PLUS_MINUS_NOTE,
    TOO_FEW_PAIRS_NOTE,
    empty_while_running,
    get_variant_display_names,
)
from minrl.analysis.figures.grid import PlotlyDict, SubplotGrid
from minrl.analysis.figures.needs import NO_VERDICTS_REASON
from minrl.analysis.figures.panels import make_held_out_panel
from minrl.analysis.figures.style import MUTED_COLOUR, TEXT_COLOUR, SeriesStyle, assign_escaped_styles
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import compute_late_means
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import list_best_axes
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.scoring import list_scored_sample_notes
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.runs.tuning import has_tuning_runs
from minrl.core import keys
from minrl.core.escapes import escape_plotly
from minrl.core.values import join_truncated, pluralize

MIN_SHARE_RANGE = 0.05  # an axis must change the share by this much to show anything about difficulty
# These settings change how a model learns. If they move the share, it is their effect, and no property of the problems.
_UPDATE_SETTINGS = ("algorithm.", "engine.", "optim.", "trainer.")
_MAX_LISTED_NAMES = 4  # in a list
_COLUMNS = ["endpoint", "place", "all_wrong", "variant", "against", "mean", "low", "high", "n", "significant"]
# Variants at one share are shifted sideways, so that their intervals do not overlap. In units of the x axis:
_DODGE_STEP = 0.012  # the distance between two variants
_MAX_DODGE_WIDTH = 0.06  # the width of all variants together


@dataclass(frozen=True)
class _DifferenceAtDifficulty:
    """One difference. place: the values of the axes, or the name of another study. share: NaN if not measured."""

    place: str
    share: float
    ranked: AdjustedDifference


def draw_effect_by_difficulty(
    runs: Runs, against: str | None = None, others: Mapping[str, Runs] | None = None
) -> Drawing:
    """One panel for accuracy and one for KL, with a line for each variant.

    others: further studies by name, which may have other tasks and models. Each adds its differences at its own share,
    for the variants of `runs`. Raises `ConfigError` if one lacks the baseline.
    """
    against, others = choose_baseline(runs, against), others or {}
    variants = [str(name) for name in runs.runs["variant"].unique()]
    styles = {name: style for name, style in assign_escaped_styles(variants).items() if name != against}
    baseline, axes = get_variant_display_names(variants)[against], find_difficulty_axes(runs)
    endpoints = _select_endpoints(runs)
    panel_marks = _compute_differences(runs, against, list(styles), _list_axis_combinations(runs, axes), endpoints)
    studies = [
        _compute_differences(other_runs, against, list(styles), {name: {}}, endpoints)
        for name, other_runs in others.items()
    ]
    other_study_marks = [[mark for study in studies for mark in study[panel]] for panel in range(len(endpoints))]
    tables = [
        _differences_to_frame([*first, *second], against)
        for first, second in zip(panel_marks, other_study_marks, strict=True)
    ]
    notes = [
        *_build_caption_notes(runs, axes, panel_marks[0], baseline),
        *_describe_other_studies(others, other_study_marks[0]),
    ]
    text = build_caption(runs, *notes, band=False, paired=True)
    title = f"Does the difference from {baseline} depend on the share of groups that are all wrong?"
    heading = FigureHeading(
        title, _describe_easiest_and_hardest(runs, panel_marks[0], get_variant_display_names(variants))
    )
    endpoint_names = [marks[0].ranked.difference.endpoint for marks in panel_marks]
    titles = [f"{name[0].upper()}{name[1:]}" for name in endpoint_names]
    if endpoints[0] == STEADY_SCORE:
        titles[0] = "Held-out accuracy"
    legend_names = [style.name for style in styles.values()]
    figure = make_subplot_grid(
        titles, len(panel_marks), 380, legend_names, text, heading, shared_x=False, horizontal_spacing=0.1
    )
    for column, (table, marks) in enumerate(zip(tables, panel_marks, strict=True), start=1):
        difference = marks[0].ranked.difference
        unit = choose_display_unit(runs, difference.metric, difference.unit)
        _add_panel(figure, unit.convert_table(table.dropna(subset=["all_wrong", "mean"])), styles, list(others), column)
        y_title = f"Minus {escape_plotly(baseline)}, {unit.difference_name}"
        figure.update_yaxes(
            title_text=y_title, zeroline=True, zerolinecolor=TEXT_COLOUR, zerolinewidth=1.5, row=1, col=column
        )
    figure.update_xaxes(
        title_text=f"All-wrong groups of {escape_plotly(baseline)}, late", range=[-0.04, 1.04], tickformat=".0%"
    )
    add_legend(figure, styles, marks=True)
    return Drawing("difficulty", figure, pd.concat(tables, ignore_index=True))


def difficulty_skip_reason(runs: Runs) -> str | None:
    """Why there is nothing to draw; None if an axis changes the share of all-wrong groups."""
    if not choose_runs_measure(runs).is_share:
        return NO_VERDICTS_REASON
    if runs.runs["variant"].nunique() < 2:
        return "it needs two variants"
    if keys.GROUP_ALL_WRONG not in runs.logged:
        return f"no run has logged {keys.GROUP_ALL_WRONG}"
    if not find_difficulty_axes(runs):
        return (
            f"no axis of the task, model or sampling moves the share of all-wrong groups by {MIN_SHARE_RANGE:.0%} in "
            "finished runs"
        )
    return None


def find_difficulty_axes(runs: Runs) -> list[str]:
    """The axes along which the late share of all-wrong groups changes, except settings of the update."""
    shares = pd.Series(compute_late_means(runs, keys.GROUP_ALL_WRONG).to_numpy(), index=runs.runs.index)
    means = {
        axis: shares.groupby(runs.runs[axis].map(format_setting_value)).mean() for axis in find_averaged_axes(runs)
    }
    relevant_axes = [axis for axis, by_value in means.items() if by_value.max() - by_value.min() >= MIN_SHARE_RANGE]
    return [axis for axis in relevant_axes if not axis.startswith(_UPDATE_SETTINGS)]


def _select_endpoints(runs: Runs) -> list[str]:
    endpoints = [STEADY_SCORE if make_held_out_panel(runs) else "accuracy_late"]
    if keys.ROLLOUT_KL_K1 in runs.logged:
        endpoints.append("kl_late")
    return endpoints


def _list_axis_combinations(runs: Runs, axes: Sequence[str]) -> dict[str, dict[str, Any]]:
    """Each combination of the axes' values, by its name."""
    rows = runs.runs[list(axes)][~runs.runs[list(axes)].map(format_setting_value).duplicated()].to_dict("records")
    combinations = [{str(axis): value for axis, value in row.items()} for row in rows]
    return {
        ", ".join(f"{axis} = {format_setting_value(value)}" for axis, value in axis_values.items()): axis_values
        for axis_values in combinations
    }


def _compute_differences(
    runs: Runs,
    against: str,
    variants: Sequence[str],
    combinations: Mapping[str, Mapping[str, Any]],
    endpoints: list[str],
) -> list[list[_DifferenceAtDifficulty]]:
    """For each endpoint, the differences of `minrl compare --at`, corrected for their number."""
    runs.check_variants([against])
    comparisons = Comparisons([runs], checks=False)
    cells = [
        (condition, variant) for condition in combinations for variant in variants if variant in comparisons.variants
    ]
    late = compute_late_means(runs, keys.GROUP_ALL_WRONG).to_numpy()
    table = runs.runs[list(runs.axes)].map(format_setting_value).assign(share=late)[runs.runs["variant"] == against]
    shares = {}
    for condition, axis_values in combinations.items():
        matches = (table[list(axis_values)] == list(map(format_setting_value, axis_values.values()))).all(axis=1)
        shares[condition] = float(table.loc[matches, "share"].mean())
    marks = []
    for endpoint in endpoints:
        ranked = apply_holm_correction(
            [
                comparisons.try_compare(variant, against, endpoint, combinations[condition])
                for condition, variant in cells
            ]
        )
        marks.append(
            [
                _DifferenceAtDifficulty(condition, shares[condition], result)
                for (condition, _), result in zip(cells, ranked, strict=True)
            ]
        )
    return marks


def _differences_to_frame(marks: Sequence[_DifferenceAtDifficulty], against: str) -> pd.DataFrame:
    """One row for each mark, from the lowest to the highest share."""
    rows = []
    for mark in marks:
        difference = mark.ranked.difference
        low, high = (difference.low, difference.high) if difference.is_tested else (nan, nan)
        numbers = (difference.effect, low, high, difference.n, mark.ranked.is_clear)
        rows.append((difference.endpoint, mark.place, mark.share, difference.of, against, *numbers))
    return pd.DataFrame(rows, columns=_COLUMNS).sort_values("all_wrong", kind="stable", ignore_index=True)


def _add_panel(
    figure: SubplotGrid, table: pd.DataFrame, styles: Mapping[str, SeriesStyle], others: Sequence[str], column: int
) -> None:
    dodge_step = min(_DODGE_STEP, _MAX_DODGE_WIDTH / len(styles)) if table["low"].notna().any() else 0
    is_other = table["place"].isin(others)
    for index, (variant, style) in enumerate(styles.items()):
        shift = (index - (len(styles) - 1) / 2) * dodge_step
        is_variant = table["variant"] == variant
        figure.add_trace(
            _make_error_bar_trace(table[is_variant & ~is_other], shift, variant, style, "lines+markers", 8), 1, column
        )
        if (is_variant & is_other).any():
            figure.add_trace(
                _make_error_bar_trace(table[is_variant & is_other], shift, variant, style, "markers", 13), 1, column
            )
    cell = figure.cells[1, column]
    for name, share in dict(zip(table["place"][is_other], table["all_wrong"][is_other], strict=True)).items():
        axes = {"xref": cell.x, "yref": f"{cell.y} domain"}
        band = {
            "type": "rect",
            "x0": share - _MAX_DODGE_WIDTH / 2,
            "x1": share + _MAX_DODGE_WIDTH / 2,
            "y0": 0,
            "y1": 1,
        }
        fill = {"fillcolor": MUTED_COLOUR, "opacity": 0.13, "line": {"width": 0}, "layer": "below"}
        label = {"text": escape_plotly(name), "x": share, "y": 1, "yanchor": "top", "showarrow": False}
        side = {"xanchor": "left", "xshift": 14} if share < 0.75 else {"xanchor": "right", "xshift": -14}
        figure.layout["shapes"] = [*figure.layout.get("shapes", ()), axes | band | fill]
        figure.layout["annotations"].append(axes | label | side | {"font": {"size": 12, "color": MUTED_COLOUR}})


def _make_error_bar_trace(
    rows: pd.DataFrame, shift: float, variant: str, style: SeriesStyle, mode: str, size: int
) -> PlotlyDict:
    symbols = [style.symbol if is_clear else f"{style.symbol}-open" for is_clear in rows["significant"]]
    return make_series_trace(
        style,
        variant,
        x=rows["all_wrong"] + shift,
        y=rows["mean"],
        error_y={"array": rows["high"] - rows["mean"], "width": 0, "thickness": 1.5, "color": style.colour},
        customdata=rows.assign(place=rows["place"].map(escape_plotly))[["place", "all_wrong", "low", "high", "n"]],
        mode=mode,
        line={"color": style.colour, "dash": style.dash, "width": 1.8},
        marker={"symbol": symbols, "size": size, "color": style.colour, "line": {"width": 1.5, "color": style.colour}},
        hovertemplate=f"{style.name}, %{{customdata[0]}}, %{{customdata[1]:.0%}} all wrong: %{{y:.4g}}  "
        "(%{customdata[2]:.4g} to %{customdata[3]:.4g}, n = %{customdata[4]})<extra></extra>",
    )


def _build_caption_notes(
    runs: Runs, axes: Sequence[str], marks: Sequence[_DifferenceAtDifficulty], baseline: str
) -> list[str]:
    notes = [f"A point for each value of {' and '.join(axes)}"]
    if averaged := [axis for axis in find_averaged_axes(runs) if axis not in (*axes, *list_best_axes(runs))]:
        notes.append(f"Differences are means over {' and '.join(averaged)}")
    if best := [axis for axis in list_best_axes(runs) if axis not in axes]:
        notes.append(f"Each variant is at its best {' and '.join(best)}")
    if any(mark.ranked.difference.is_tested for mark in marks):
        notes.append(
            "Vertical lines are 95% intervals, not corrected, and slightly shifted sideways. Filled: significant after "
            "Holm's correction for all points of a study in the panel"
        )
    if unmeasured := list(dict.fromkeys(mark.place for mark in marks if isnan(mark.share))):
        notes.append(
            f"Not drawn, because no run of {baseline} has its share there: "
            f"{join_truncated(unmeasured, _MAX_LISTED_NAMES)}"
        )
    unpaired = [mark for mark in marks if not isnan(mark.share) and not mark.ranked.difference.n]
    if lacking := [f"{mark.ranked.difference.names[0]} at {mark.place}" for mark in unpaired]:
        notes.append(f"Not drawn for lack of runs: {join_truncated(lacking, _MAX_LISTED_NAMES, '; ')}")
    notes += list_scored_sample_notes(runs)
    return notes


def _describe_other_studies(others: Mapping[str, Runs], marks: Sequence[_DifferenceAtDifficulty]) -> list[str]:
    """A note on each further study. It names the endpoint, because an older study may have no averaged weights."""
    endpoints = {mark.place: mark.ranked.difference.endpoint for mark in marks}
    return [
        f"{name} (large marks): sweep {runs.sweep}, {pluralize(runs.runs['seed'].nunique(), 'seed')}, "
        + endpoints.get(name, "no variant in common")
        for name, runs in others.items()
    ]


@empty_while_running
def _describe_easiest_and_hardest(
    runs: Runs, marks: Sequence[_DifferenceAtDifficulty], names: Mapping[str, str]
) -> str:
    """The significant differences in accuracy at the lowest and the highest share."""
    tested = [mark for mark in marks if mark.ranked.difference.is_tested and not isnan(mark.share)]
    if has_tuning_runs(runs):
        return ""
    if not tested:
        return TOO_FEW_PAIRS_NOTE
    extremes = [choose(tested, key=lambda mark: mark.share) for choose in (min, max)]
    parts = []
    for condition, share in {extreme.place: extreme.share for extreme in extremes}.items():
        significant = [mark.ranked.difference for mark in tested if mark.place == condition and mark.ranked.is_clear]
        listing = (
            join_truncated(
                [f"{names[difference.of]} {format_effect_with_unit(difference)}" for difference in significant],
                _MAX_LISTED_NAMES,
            )
            or "none"
        )
        parts.append(f"at {share:.0%} all wrong: {listing}")
    return f"Significant differences in {tested[0].ranked.difference.label} {'; '.join(parts)} ({PLUS_MINUS_NOTE})"
