"""Draws the effect of each setting as a forest plot: paired differences with t intervals, one panel per outcome."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from math import nan
from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.ranking import apply_holm_correction
from minrl.analysis.compare.result_table import format_effect_with_unit
from minrl.analysis.figures.appearance import get_appearance
from minrl.analysis.figures.canvas import Drawing, FigureHeading, make_subplot_grid
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.dots import (
    UNBOUNDED,
    add_dots_with_error_bars,
    add_run_markers,
    estimate_label_margin,
    set_category_y_axis,
)
from minrl.analysis.figures.findings import (
    PLUS_MINUS_NOTE,
    TOO_FEW_PAIRS_NOTE,
    empty_while_running,
    get_variant_display_names,
)
from minrl.analysis.figures.needs import find_preset_labels
from minrl.analysis.figures.panels import (
    ACCURACY_PANEL,
    ENTROPY_PANEL,
    SCORE_PANEL,
    MetricPanel,
    choose_kl_panel,
    choose_training_panel,
    describe_score_source,
    make_held_out_panel,
)
from minrl.analysis.figures.ranges import add_off_axis_arrows, find_inlier_limits, pad_axis_range, tighten_axis_limits
from minrl.analysis.figures.style import (
    TEXT_COLOUR,
    add_spaces_around_equals,
    assign_escaped_styles,
    find_requested_position,
    parse_axis_label,
)
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import find_end_accuracy_key
from minrl.analysis.measures.statuses import CompletionStatus, format_status_counts
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_labels import label_by_axes, varies_only_axes
from minrl.analysis.runs.scoring import list_scored_sample_notes
from minrl.analysis.runs.settings import (
    explain_no_ablation_pair,
    list_ablation_pairs,
    list_differing_settings,
    select_studied_settings,
)
from minrl.analysis.runs.tuning import has_tuning_runs
from minrl.analysis.statistics.factorial import FactorLevels, build_factorial_contrasts
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core.escapes import escape_plotly
from minrl.core.values import join_truncated

_ROW_HEIGHT = 23  # pixels
_MAX_CHANGE_NAME_LENGTH = 50  # letters; a longer list of settings is left out of the finding
_ENDPOINTS = {ACCURACY_PANEL.key: "accuracy_late", SCORE_PANEL.key: "accuracy_late"}
_FILTER_SETTINGS = ("algorithm.keep_all_*", "algorithm.random_removal")
_BASELINE_SETTINGS = ("algorithm.baseline",)
# The settings in which the presets of a known effect differ. The runs' variant may have further settings.
CHANGED_SETTINGS = {
    "Filter": _FILTER_SETTINGS,
    "Baseline": _BASELINE_SETTINGS,
    "Std": ("algorithm.normalize",),
    "Sign": ("algorithm.sign",),
    "Ratio": ("algorithm.ratio",),
    "Clip": ("algorithm.clip_ratio_*",),
    "Control": ("algorithm.advantage", "algorithm.normalize", *_BASELINE_SETTINGS),
    "Factorial: both filters": _FILTER_SETTINGS,
    "Factorial: filter, baseline": (*_FILTER_SETTINGS, *_BASELINE_SETTINGS),
}


@dataclass(frozen=True)
class EffectContrast:
    """A weighted sum of variants' outcomes, with weights that sum to 0. It has the colour of the variant `treated`."""

    switch: str
    label: str
    weights: Mapping[str, float]

    @property
    def treated(self) -> str:
        return max(self.weights, key=lambda variant: self.weights[variant])

    @property
    def display_name(self) -> str:
        """`label`, or the names of the pair if the user has labelled one of them."""
        if len(self.weights) != 2 or not self.weights.keys() & get_appearance().labels.keys():
            return self.label
        names = get_variant_display_names(self.weights)
        return " - ".join(names[variant] for variant in self.weights)


def _make_pair_contrast(switch: str, label: str, treated: str, control: str) -> EffectContrast:
    """The variant with the changed setting minus the one without."""
    return EffectContrast(switch, label, {treated: 1.0, control: -1.0})


def _make_factorial_contrasts(
    switch: str, factors: Sequence[str], cells: Mapping[FactorLevels, str]
) -> list[EffectContrast]:
    """All effects of a two-level design. `cells` contains the preset for each combination of levels."""
    return [
        EffectContrast(switch, label, {cells[levels]: weight for levels, weight in weights.items()})
        for label, weights in build_factorial_contrasts(factors).items()
    ]


KNOWN_EFFECTS = (
    _make_pair_contrast("Filter", "remove all wrong - Reinforce", "reinforce_remove_all_wrong", "reinforce"),
    _make_pair_contrast("Filter", "remove all correct - Reinforce", "reinforce_remove_all_correct", "reinforce"),
    _make_pair_contrast("Filter", "remove both - Reinforce", "reinforce_rej", "reinforce"),
    _make_pair_contrast("Filter", "random removal - Reinforce", "reinforce_random_removal", "reinforce"),
    _make_pair_contrast("Baseline", "group mean - Reinforce", "reinforce_mean_zero", "reinforce"),
    _make_pair_contrast("Baseline", "batch mean - Reinforce", "reinforce_batch_mean", "reinforce"),
    _make_pair_contrast("Std", "Rej with std - Rej", "reinforce_rej_std", "reinforce_rej"),
    _make_pair_contrast("Std", "GRPO - group mean", "grpo", "reinforce_mean_zero"),
    _make_pair_contrast("Sign", "RAFT++ - Reinforce", "raftpp", "reinforce"),
    _make_pair_contrast("Ratio", "RAFT++ without clip - RAFT", "raftpp_no_clip", "raft"),
    _make_pair_contrast("Clip", "RAFT++ - without clip", "raftpp", "raftpp_no_clip"),
    _make_pair_contrast("Clip", "clip-higher - RAFT++", "raftpp_clip_higher", "raftpp"),
    _make_pair_contrast("Control", "shuffled rewards - GRPO", "shuffled_rewards", "grpo"),
    *_make_factorial_contrasts(
        "Factorial: both filters",
        ("all wrong", "all correct"),
        {
            (False, False): "reinforce",
            (True, False): "reinforce_remove_all_wrong",
            (False, True): "reinforce_remove_all_correct",
            (True, True): "reinforce_rej",
        },
    ),
    *_make_factorial_contrasts(
        "Factorial: filter, baseline",
        ("remove both", "batch mean"),
        {
            (False, False): "reinforce",
            (True, False): "reinforce_rej",
            (False, True): "reinforce_batch_mean",
            (True, True): "reinforce_rej_batch_mean",
        },
    ),
)


def _find_effect_contrasts(runs: Runs) -> list[EffectContrast]:
    """The known effects whose presets are all present, then all other pairs of variants that differ in one part.

    The weights use the labels of the runs.
    """
    settings = select_studied_settings(runs)
    labels = find_preset_labels(runs, [preset for effect in KNOWN_EFFECTS for preset in effect.weights])
    present = []
    for effect in KNOWN_EFFECTS:
        if effect.weights.keys() <= labels.keys():
            weights = {labels[preset]: weight for preset, weight in effect.weights.items()}
            first, *others = weights
            keys = [setting.key for other in others for setting in list_differing_settings(settings, first, other)]
            if all(any(fnmatchcase(key, pattern) for pattern in CHANGED_SETTINGS[effect.switch]) for key in keys):
                present.append(replace(effect, weights=weights))
    covered = [set(effect.weights) for effect in present]
    for pair in list_ablation_pairs(runs):
        if {pair.of, pair.against} not in covered:
            present.append(
                EffectContrast(pair.change, f"{pair.of} - {pair.against}", {pair.of: 1.0, pair.against: -1.0})
            )
    return present


@dataclass(frozen=True)
class _ForestPlotRow:
    """An effect at one combination of axis values.

    Attributes:
        place: The axis values as text.
        point: A treated grid cell, which determines the colour.
        differences: By metric key.
    """

    effect: EffectContrast
    place: str
    point: str
    differences: Mapping[str, PairedDifference]

    @property
    def label(self) -> str:
        """The effect, with the number of pairs and the runs that are not complete."""
        counts = [difference.n for difference in self.differences.values()]
        runs = next(iter(self.differences.values())).accounts
        remarks = ["-".join(map(str, dict.fromkeys((min(counts), max(counts)))))]
        remarks.append(format_status_counts(run.condition for run in runs if run.condition != CompletionStatus.not_run))
        if collapsed := sum(run.collapse is not None for run in runs):
            remarks.append(f"{collapsed} collapsed")
        if (cost := next(iter(self.differences.values())).cost) and cost.is_large:
            remarks.append(str(cost))
        axis_label = f", {add_spaces_around_equals(self.place)}" if self.place else ""
        return f"{escape_plotly(self.effect.display_name)}{axis_label}  ({'; '.join(filter(None, remarks))})"


def draw_effects_forest_plot(runs: Runs) -> Drawing:
    """Draws panels for held-out and training accuracy, KL and entropy, with a row per effect and axis values."""
    runs = _use_axes_as_variants(runs)
    measured = sorted(measure_effects(runs), key=lambda row: find_requested_position(row.point))
    table, pair_differences = build_effect_tables(measured)
    outcomes = list(_build_outcome_panels(runs))
    styles = assign_escaped_styles(runs.points)
    notes = [
        f"Differences of runs with the same base model, seed and values of the axes{_describe_markers(table)}; in "
        "brackets the number of pairs",
        "Late: mean over the last quarter of the steps; all over sampled responses, before any filter",
    ]
    if outcomes[0].markers:
        notes.append(f"{outcomes[0].title}: {describe_score_source(outcomes[0].key)}")
    notes += list_scored_sample_notes(runs)
    differences = [difference for row in measured for difference in row.differences.values()]
    if any(
        difference.method is ComparisonMethod.welch or len(set(difference.counts)) > 1 for difference in differences
    ):
        notes.append("Without enough pairs: each run minus the mean of the other variant, with Welch's interval")
    if any(switch.startswith("Factorial") for switch in table["switch"]):
        notes.append("Factorial: main effects over both values of the other setting, and their interaction")
    shown_variants = {variant for row in measured for variant in row.effect.weights}
    if others := [
        get_appearance().labels.get(variant, variant) for variant in runs.variants if variant not in shown_variants
    ]:
        notes.append(f"Not shown, because not one part away from another variant: {join_truncated(others, 8)}")
    rows = _list_row_labels(table)
    titles = [outcome.title for outcome in outcomes]
    text = build_caption(runs, *notes, band=False, paired=True)
    heading = FigureHeading(
        "What one part does: runs that have it minus runs that do not", _describe_significant_effects(runs, measured)
    )
    grid: dict[str, Any] = {"shared_x": False, "shared_yaxes": True, "horizontal_spacing": 0.025}
    figure = make_subplot_grid(
        titles, len(outcomes), _ROW_HEIGHT * len(rows), [], text, heading, left=estimate_label_margin(rows), **grid
    )
    for column, outcome in enumerate(outcomes, start=1):
        unit = choose_display_unit(runs, outcome.key, outcome.unit)
        estimates = unit.convert_table(table[table["outcome"] == outcome.key])
        marks = unit.convert_table(pair_differences[pair_differences["outcome"] == outcome.key])
        add_run_markers(figure, marks, [styles[cell].colour for cell in marks["point"]], 1, column)
        x_range = _x_range_without_outliers(estimates, marks)
        bounds = (x_range[0], x_range[1]) if x_range else UNBOUNDED
        colours = [styles[cell].colour for cell in estimates["point"]]
        add_dots_with_error_bars(
            figure, estimates, colours, 1, column, digits=2 if unit.is_percent else 4, bounds=bounds
        )
        set_category_y_axis(figure, rows, 1, column, shown=column == 1)
        figure.add_vline(x=0, line={"color": TEXT_COLOUR, "width": 1, "dash": "dash"}, row=1, col=column)
        figure.update_xaxes(
            title_text=unit.difference_name, range=x_range, nticks=4, tickangle=0, tickfont_size=11, row=1, col=column
        )
        if x_range:
            row_styles = {
                label: styles[cell] for label, cell in zip(estimates["label"], estimates["point"], strict=True)
            }
            add_off_axis_arrows(figure, _to_curve_columns(estimates), row_styles, x_range, 1, column, across=True)
    figure.update_yaxes(tickfont_size=12.5)
    return Drawing("effects", figure, table.drop(columns="label").rename(columns={"value": "mean", "n": "pairs"}))


def _use_axes_as_variants(runs: Runs) -> Runs:
    return label_by_axes(runs) if varies_only_axes([runs]) else runs


def _x_range_without_outliers(estimates: pd.DataFrame, marks: pd.DataFrame) -> list[float] | None:
    """Returns an x range that contains 0 and leaves out outlying pairs; None if there is no outlier."""
    limits = tighten_axis_limits(
        find_inlier_limits(marks["value"].clip(upper=0), marks["value"].clip(lower=0)), _to_curve_columns(estimates)
    )
    return pad_axis_range((min(0.0, limits[0]), max(0.0, limits[1]))) if limits else None


def _to_curve_columns(estimates: pd.DataFrame) -> pd.DataFrame:
    """Each row as a curve with one value, as the functions in `ranges` expect."""
    return estimates.assign(
        point=estimates["label"], x=estimates["label"], mean=estimates["value"], seeds=estimates["n"]
    )


@empty_while_running
def _describe_significant_effects(runs: Runs, rows: Sequence[_ForestPlotRow]) -> str:
    """How many effects in the first panel are significant when all are tested together, and the largest of them."""
    key = _build_outcome_panels(runs)[0].key
    if _build_outcome_panels(runs)[0].unit != choose_training_panel(runs).unit or has_tuning_runs(runs):
        return ""
    ranked = zip(rows, apply_holm_correction([row.differences[key] for row in rows]), strict=True)
    tested = [(row, result) for row, result in ranked if result.difference.is_tested]
    if not tested:
        return TOO_FEW_PAIRS_NOTE
    significant = [(row, result) for row, result in tested if result.is_clear]
    row, top = max(significant or tested, key=lambda pair: abs(pair[1].difference.effect))
    difference = top.difference
    switch = row.effect.switch if len(row.effect.switch) <= _MAX_CHANGE_NAME_LENGTH else ""
    name = ", ".join(filter(None, (switch, row.effect.display_name, row.place)))
    units = "runs" if difference.method is ComparisonMethod.welch else "pairs"
    largest = f"{name}: {format_effect_with_unit(difference)} ({difference.n} {units}; {PLUS_MINUS_NOTE})"
    doubts = [result.difference.doubt for _, result in tested if result.is_in_doubt]
    doubt = f". Not counted: {len(doubts)} that would depend on {doubts[0]}" if doubts else ""
    if len(tested) == 1:
        verdict = "significant" if significant else "not significant"
        return f"The effect on {difference.label} is {verdict}. {largest}{doubt}"
    number = {0: "None", 1: "One"}.get(len(significant), str(len(significant)))
    verb = "are" if len(significant) > 1 else "is"
    text = f"{number} of {len(tested)} effects on {difference.label} {verb} significant (Holm)"
    text += f". {largest}" if len(significant) == 1 else f". The largest is {largest}"
    return text + doubt


def measure_effects(runs: Runs) -> list[_ForestPlotRow]:
    """Computes each effect that the runs allow, at each combination of axis values."""
    comparisons = Comparisons([runs], checks=False)
    rows = []
    endpoints = {
        outcome.key: STEADY_SCORE if outcome.markers else _ENDPOINTS.get(outcome.key, outcome.key)
        for outcome in _build_outcome_panels(runs)
    }
    axes_by_cell = runs.runs.drop_duplicates("point").set_index("point")[list(runs.axes)]
    for effect, axis_label, cells in _list_measurable_effects(runs):
        treated = tuple(name for name, weight in effect.weights.items() if weight > 0)
        controls = tuple(name for name, weight in effect.weights.items() if weight < 0)
        cell = cells[effect.treated]
        axis_values = {axis: axes_by_cell[axis][cell] for axis in runs.axes}
        differences = {
            key: comparisons.try_compare(treated, controls, name, axis_values) for key, name in endpoints.items()
        }
        rows.append(_ForestPlotRow(effect, axis_label, cell, differences))
    return rows


def build_effect_tables(rows: Sequence[_ForestPlotRow]) -> tuple[pd.DataFrame, pd.DataFrame]:
    """The effects, and the paired differences behind them.

    Both tables have the columns outcome (a metric key), switch, effect, place (values of the axes, "" without axes),
    point (a treated one), label and value. The first also has low, high and n (pairs). The second has one row per pair.
    """
    means, pairs = [], []
    for row in rows:
        for key, difference in row.differences.items():
            names = (key, row.effect.switch, row.effect.label, row.place, row.point)
            low, high = (difference.low, difference.high) if difference.is_tested else (nan, nan)
            means.append((*names, difference.effect, low, high, difference.n, row.label))
            pairs += [(*names, value, row.label) for value in difference.units["difference"]]
    shared = ["outcome", "switch", "effect", "place", "point", "value"]
    table = pd.DataFrame(means, columns=[*shared, "low", "high", "n", "label"])
    return table, pd.DataFrame(pairs, columns=[*shared, "label"])


def _describe_markers(table: pd.DataFrame) -> str:
    """Explains dots and lines. Fewer than `MIN_UNITS` pairs have no interval."""
    if table["n"].max() < MIN_UNITS:
        return f", fewer than {MIN_UNITS} pairs each, so without an interval"
    return " (the thin marks), their mean and its 95% interval"


def effects_skip_reason(runs: Runs) -> str | None:
    """Why these runs show no effect of a setting; None if they do."""
    if not _build_outcome_panels(runs):
        return "no run has logged an accuracy, entropy or KL"
    runs = _use_axes_as_variants(runs)
    if _list_measurable_effects(runs):
        return None
    return (
        explain_no_ablation_pair(runs)
        or "of the variants that differ in one part no two have a value of the axes in common"
    )


def _list_measurable_effects(runs: Runs) -> list[tuple[EffectContrast, str, dict[str, str]]]:
    """Lists the effects that the runs allow, each with its axis values and the grid cell of each variant."""
    drawn = set(runs.selected_cells)
    axis_labels = dict.fromkeys(map(parse_axis_label, runs.selected_cells) if runs.axes else [""])
    possible = []
    for effect in _find_effect_contrasts(runs):
        for axis_label in axis_labels:
            cells = {variant: ", ".join(filter(None, (variant, axis_label))) for variant in effect.weights}
            if drawn.issuperset(cells.values()):
                possible.append((effect, axis_label, cells))
    return possible


def _build_outcome_panels(runs: Runs) -> list[MetricPanel]:
    """The outcomes for comparing variants, as panels whose titles state when they are measured."""
    panels = (choose_training_panel(runs), ENTROPY_PANEL, choose_kl_panel(runs))
    logged = [panel for panel in panels if panel.key in runs.logged]
    logged[1:] = reversed(logged[1:])  # after accuracy, KL comes before entropy
    late = [MetricPanel(panel.key, f"{panel.title}, late", panel.unit) for panel in logged]
    evaluated = make_held_out_panel(runs)
    if evaluated is None:
        return late
    key = find_end_accuracy_key(runs, evaluated.key)
    held_out_outcome = MetricPanel(key, choose_runs_measure(runs).name.capitalize(), evaluated.unit, markers=True)
    return [held_out_outcome, *late]


def _list_row_labels(table: pd.DataFrame) -> list[str]:
    """The rows of the plot from the top: the name of each setting as a heading, then its effects."""
    rows: list[str] = []
    for switch, estimates in table.groupby("switch", sort=False):
        rows += [f"<b>{switch}</b>", *dict.fromkeys(estimates["label"])]
    return rows
