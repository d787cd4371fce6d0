"""Draws the effect of each setting as a forest plot: paired differences with t intervals, one panel per outcome."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from math import nan
from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import Method
from minrl.analysis.compare.ranking import corrected, size
from minrl.analysis.figures.canvas import Drawing, Heading, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.dots import UNBOUNDED, add_dots, add_single_runs, labels_width, name_rows
from minrl.analysis.figures.findings import SIGNS, TOO_FEW, when_ended
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.panels import ACCURACY, ENTROPY, Panel, held_out, kl_panel
from minrl.analysis.figures.ranges import axis_range, mark_beyond, usual_ends, within
from minrl.analysis.figures.style import INK, looks, place_of, spaced
from minrl.analysis.measures.ends import STEADY
from minrl.analysis.measures.outcomes import end_key, is_averaged
from minrl.analysis.measures.statuses import Status, counted
from minrl.analysis.runs import Runs
from minrl.analysis.runs.settings import differing, no_switch, studied_settings, switches
from minrl.analysis.runs.tuning import is_tuning
from minrl.analysis.statistics.factorial import Levels, contrasts
from minrl.analysis.statistics.means import LEAST

# --- switches ---------------------------------------------------------------------------------------------------------
# Defines the effects of settings as weighted sums of variants: pairs with one difference, and factorial designs.


_FILTER, _BASELINE = ("algorithm.keep_all_*", "algorithm.random_removal"), ("algorithm.baseline",)
# The settings in which the presets of a known effect differ. The runs' variant may have further settings.
SWITCHED = {
    "Filter": _FILTER,
    "Baseline": _BASELINE,
    "Std": ("algorithm.normalize",),
    "Sign": ("algorithm.sign",),
    "Ratio": ("algorithm.ratio",),
    "Clip": ("algorithm.clip_ratio_*",),
    "Factorial: both filters": _FILTER,
    "Factorial: filter, baseline": (*_FILTER, *_BASELINE),
}


@dataclass(frozen=True)
class Effect:
    """A weighted sum of variants' outcomes, with weights that sum to 0. It has the colour of the variant `point_of`."""

    switch: str
    label: str
    weights: Mapping[str, float]

    @property
    def point_of(self) -> str:
        return max(self.weights, key=lambda variant: self.weights[variant])


def _pair(switch: str, label: str, treated: str, control: str) -> Effect:
    """The variant with the changed setting minus the one without."""
    return Effect(switch, label, {treated: 1.0, control: -1.0})


def _design(switch: str, factors: Sequence[str], cells: Mapping[Levels, str]) -> list[Effect]:
    """All effects of a two-level design. `cells` contains the preset for each combination of levels."""
    return [
        Effect(switch, label, {cells[levels]: weight for levels, weight in weights.items()})
        for label, weights in contrasts(factors).items()
    ]


EFFECTS = (
    _pair("Filter", "remove all wrong - Reinforce", "reinforce_remove_all_wrong", "reinforce"),
    _pair("Filter", "remove all correct - Reinforce", "reinforce_remove_all_correct", "reinforce"),
    _pair("Filter", "remove both - Reinforce", "reinforce_rej", "reinforce"),
    _pair("Filter", "random removal - Reinforce", "reinforce_random_removal", "reinforce"),
    _pair("Baseline", "group mean - Reinforce", "reinforce_mean_zero", "reinforce"),
    _pair("Baseline", "batch mean - Reinforce", "reinforce_batch_mean", "reinforce"),
    _pair("Std", "Rej with std - Rej", "reinforce_rej_std", "reinforce_rej"),
    _pair("Std", "GRPO - group mean", "grpo", "reinforce_mean_zero"),
    _pair("Sign", "RAFT++ - Reinforce", "raftpp", "reinforce"),
    _pair("Ratio", "RAFT++ without clip - RAFT", "raftpp_no_clip", "raft"),
    _pair("Clip", "RAFT++ - without clip", "raftpp", "raftpp_no_clip"),
    _pair("Clip", "clip-higher - RAFT++", "raftpp_clip_higher", "raftpp"),
    *_design(
        "Factorial: both filters",
        ("all wrong", "all correct"),
        {
            (False, False): "reinforce",
            (True, False): "reinforce_remove_all_wrong",
            (False, True): "reinforce_remove_all_correct",
            (True, True): "reinforce_rej",
        },
    ),
    *_design(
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


def effects_of(runs: Runs) -> list[Effect]:
    """The known effects whose presets are all present, then all other pairs of variants that differ in one setting.

    The weights use the labels of the runs.
    """
    settings = studied_settings(runs)
    labels = labels_of(runs, [preset for effect in EFFECTS for preset in effect.weights])
    found = []
    for effect in EFFECTS:
        if effect.weights.keys() <= labels.keys():
            weights = {labels[preset]: weight for preset, weight in effect.weights.items()}
            first, *others = weights
            keys = [each.key for other in others for each in differing(settings, first, other)]
            if all(any(fnmatchcase(key, pattern) for pattern in SWITCHED[effect.switch]) for key in keys):
                found.append(replace(effect, weights=weights))
    named = [set(effect.weights) for effect in found]
    for pair in switches(runs):
        if {pair.of, pair.against} not in named:
            changed = f"{pair.key}: {pair.usual} \N{RIGHTWARDS ARROW} {pair.value}"
            found.append(Effect(changed, f"{pair.of} - {pair.against}", {pair.of: 1.0, pair.against: -1.0}))
    return found


# --- effects ----------------------------------------------------------------------------------------------------------

_ROW = 23  # pixels
_ENDPOINTS = {ACCURACY.key: "accuracy_late"}


@dataclass(frozen=True)
class _Row:
    """An effect at one place on the axes, with a treated point, and its difference for each outcome's metric."""

    effect: Effect
    place: str
    point: str
    found: Mapping[str, PairedDifference]

    @property
    def label(self) -> str:
        """The effect, with the number of pairs and the runs that are not complete."""
        counts = [each.n for each in self.found.values()]
        runs = next(iter(self.found.values())).accounts
        told = [_span(min(counts), max(counts)), counted(e.condition for e in runs if e.condition != Status.not_run)]
        told.append(f"{fallen} collapsed" if (fallen := sum(each.collapse is not None for each in runs)) else "")
        place = f", {spaced(self.place)}" if self.place else ""
        return f"{self.effect.label}{place}  ({'; '.join(filter(None, told))})"


def effects(runs: Runs) -> Drawing:
    """Panels for held-out accuracy, training accuracy, KL and entropy. One row per effect and place on the axes."""
    measured = _measured(runs)
    table, single = _tables(measured)
    outcomes = list(_outcomes(runs))
    found = looks(runs.points)
    notes = [
        f"Differences of runs with the same base model, seed and values of the axes{_shown(table)}; in brackets the "
        "number of pairs",
        "Late: mean over the last quarter of the steps; final: the evaluation after training; all over sampled "
        "responses, before any filter",
    ]
    if any(each.method is Method.welch or len({*each.counts}) > 1 for row in measured for each in row.found.values()):
        notes.append("Without enough pairs: each run minus the mean of the other variant, with Welch's interval")
    if any(switch.startswith("Factorial") for switch in table["switch"]):
        notes.append("Factorial: main effects over both values of the other setting, and their interaction")
    rows = _rows(table)
    titles = [outcome.title for outcome in outcomes]
    text = caption(runs, *notes, band=False, paired=True)
    heading = Heading("What one setting does: runs that have it minus runs that do not", _finding(runs, measured))
    grid: dict[str, Any] = {"shared_x": False, "shared_yaxes": True, "horizontal_spacing": 0.025}
    figure = sheet(titles, len(outcomes), _ROW * len(rows), [], text, heading, left=labels_width(rows), **grid)
    for column, outcome in enumerate(outcomes, start=1):
        part = table[table["outcome"] == outcome.key]
        marks = single[single["outcome"] == outcome.key]
        colour = {point: found[point].colour for point in found}
        add_single_runs(figure, marks, [colour[point] for point in marks["point"]], 1, column)
        shown = _range(part, marks)
        bounds = (shown[0], shown[1]) if shown else UNBOUNDED
        add_dots(figure, part, [colour[point] for point in part["point"]], 1, column, digits=4, bounds=bounds)
        name_rows(figure, rows, 1, column, shown=column == 1)
        figure.add_vline(x=0, line={"color": INK, "width": 1, "dash": "dash"}, row=1, col=column)
        figure.update_xaxes(
            title_text=outcome.unit, range=shown, nticks=4, tickangle=0, tickfont_size=11, row=1, col=column
        )
        if shown:
            rows_of = {label: found[point] for label, point in zip(part["label"], part["point"], strict=True)}
            mark_beyond(figure, _along(part), rows_of, shown, 1, column, across=True)
    figure.update_layout(hovermode="closest")
    figure.update_yaxes(tickfont_size=12.5)
    return Drawing("effects", figure, table.drop(columns="label").rename(columns={"value": "mean", "n": "pairs"}))


def _range(part: pd.DataFrame, marks: pd.DataFrame) -> list[float] | None:
    """The range of an axis that a single pair far off would stretch; None if there is no such pair."""
    ends = within(usual_ends(marks["value"].clip(upper=0), marks["value"].clip(lower=0)), _along(part))
    return axis_range((min(0.0, ends[0]), max(0.0, ends[1]))) if ends else None


def _along(part: pd.DataFrame) -> pd.DataFrame:
    """Each row as a curve with one value, as the functions in `ranges` expect."""
    return part.assign(point=part["label"], x=part["label"], mean=part["value"], seeds=part["n"])


@when_ended
def _finding(runs: Runs, rows: Sequence[_Row]) -> str:
    """How many effects in the first panel are significant when all are tested together, and the largest of them."""
    key = _outcomes(runs)[0].key
    if _outcomes(runs)[0].unit != ACCURACY.unit or is_tuning(runs):
        return ""
    ranked = zip(rows, corrected([row.found[key] for row in rows]), strict=True)
    tested = [(row, each) for row, each in ranked if each.difference.is_tested]
    if not tested:
        return TOO_FEW
    clear = [(row, each) for row, each in tested if each.is_clear]
    row, most = max(clear or tested, key=lambda pair: abs(pair[1].difference.effect))
    found, name = most.difference, ", ".join(filter(None, (row.effect.switch, row.effect.label, row.place)))
    largest = f"{name}: {size(found)} ({found.n} {'runs' if found.method is Method.welch else 'pairs'}; {SIGNS})"
    doubts = [each.difference.doubt for _, each in tested if each.is_in_doubt]
    doubt = f". Not counted: {len(doubts)} that would depend on {doubts[0]}" if doubts else ""
    if len(tested) == 1:
        return f"The effect on {found.endpoint} is {'' if clear else 'not '}significant. {largest}{doubt}"
    number = {0: "None", 1: "One"}.get(len(clear), str(len(clear)))
    text = (
        f"{number} of {len(tested)} effects on {found.endpoint} {'are' if len(clear) > 1 else 'is'} significant (Holm)"
    )
    return text + (f". {'The largest is ' * (len(clear) > 1)}{largest}" if clear else "") + doubt


def effect_table(runs: Runs) -> tuple[pd.DataFrame, pd.DataFrame]:
    """The effects that these runs can show, and the paired differences behind them.

    Both tables have the columns outcome (a metric key), switch, effect, place (values of the axes, "" without axes),
    point (a treated one), label and value. The first also has low, high and n (pairs). The second has one row per pair.
    """
    return _tables(_measured(runs))


def _measured(runs: Runs) -> list[_Row]:
    comparisons, rows = Comparisons([runs], checks=False), []
    endpoints = {each.key: STEADY if each.markers else _ENDPOINTS.get(each.key, each.key) for each in _outcomes(runs)}
    of_point = runs.runs.drop_duplicates("point").set_index("point")[[*runs.axes]]
    for effect, place, points in _possible(runs):
        of, against = (tuple(name for name, weight in effect.weights.items() if weight * sign > 0) for sign in (1, -1))
        point = points[effect.point_of]
        at = {axis: of_point[axis][point] for axis in runs.axes}
        found = {key: comparisons.attempt(of, against, name, at) for key, name in endpoints.items()}
        rows.append(_Row(effect, place, point, found))
    return rows


def _tables(rows: Sequence[_Row]) -> tuple[pd.DataFrame, pd.DataFrame]:
    means, pairs = [], []
    for row in rows:
        told = {"switch": row.effect.switch, "effect": row.effect.label, "place": row.place, "point": row.point}
        for key, found in row.found.items():
            ends = {"low": found.low, "high": found.high} if found.is_tested else {"low": nan, "high": nan}
            means.append({"outcome": key, **told, "value": found.effect, **ends, "n": found.n, "label": row.label})
            pairs += [{"outcome": key, **told, "value": each, "label": row.label} for each in found.units["difference"]]
    # Keeps the columns even if there is no pair.
    single = pd.DataFrame(pairs, columns=["outcome", "switch", "effect", "place", "point", "value", "label"])
    return pd.DataFrame(means), single


def _shown(table: pd.DataFrame) -> str:
    """Explains dots and lines. Fewer than `LEAST` pairs have no interval."""
    if table["n"].max() < LEAST:
        return f", fewer than {LEAST} pairs each, so without an interval"
    return " (the thin marks), their mean and its 95% interval"


def no_effect(runs: Runs) -> str | None:
    """Why these runs show no effect of a setting; None if they do."""
    if not _outcomes(runs):
        return "no run has logged an accuracy, entropy or KL"
    if any(True for _ in _possible(runs)):
        return None
    return no_switch(runs) or "of the variants that differ in one setting no two have a value of the axes in common"


def _span(low: int, high: int) -> str:
    return str(low) if low == high else f"{low}-{high}"


def _possible(runs: Runs) -> list[tuple[Effect, str, dict[str, str]]]:
    """The effects that these runs can show: the effect, the place on the axes, and the point of each variant there."""
    drawn, places = set(runs.drawn), dict.fromkeys(map(place_of, runs.drawn))
    found = []
    for effect in effects_of(runs):
        for place in places:
            points = {variant: ", ".join(filter(None, (variant, place))) for variant in effect.weights}
            if drawn.issuperset(points.values()):
                found.append((effect, place, points))
    return found


def _outcomes(runs: Runs) -> list[Panel]:
    """The outcomes for comparing variants, as panels whose titles say when they are measured."""
    there = [panel for panel in (ACCURACY, ENTROPY, kl_panel(runs)) if panel.key in runs.logged]
    late = [Panel(panel.key, f"{panel.title}, late", panel.unit) for panel in there]
    evaluated = held_out(runs)
    if evaluated is None:
        return [*late[:1], *late[:0:-1]]
    key = end_key(runs, evaluated.key)
    when = "late" if key == evaluated.key else "averaged weights" if is_averaged(key) else "final"
    end = Panel(key, f"Held-out, {when}", evaluated.unit, markers=True)
    return [end, *late[:1], *late[:0:-1]]


def _rows(table: pd.DataFrame) -> list[str]:
    """The rows of the plot from the top: the name of each setting as a heading, then its effects."""
    rows: list[str] = []
    for switch, part in table.groupby("switch", sort=False):
        rows += [f"<b>{switch}</b>", *dict.fromkeys(part["label"])]
    return rows
