"""Draws the effect of each setting as a forest plot: paired differences with t intervals, one panel per outcome."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pandas as pd

from analysis.figures.canvas import Drawing, Heading, sheet
from analysis.figures.caption import caption
from analysis.figures.dots import UNBOUNDED, add_dots, add_single_runs, labels_width, name_rows
from analysis.figures.findings import TOO_FEW, difference, when_ended, written
from analysis.figures.panels import ACCURACY, ENTROPY, Panel, held_out, kl_panel
from analysis.figures.ranges import axis_range, mark_beyond, usual_ends, within
from analysis.figures.style import INK, looks, place_of, spaced
from analysis.figures.switches import Effect, effects_of
from analysis.measures.outcomes import end_key, final_by_run, late_by_run
from analysis.runs import Runs
from analysis.runs.replicates import BASE_SEED
from analysis.runs.settings import no_switch
from analysis.statistics.intervals import paired_interval
from analysis.statistics.looks import Looks
from analysis.statistics.means import LEAST

_ROW = 23  # pixels


def effects(runs: Runs) -> Drawing:
    """Panels for training accuracy, held-out accuracy, KL and entropy. One row per effect and place on the axes."""
    table, single = effect_table(runs)
    outcomes = list(_outcomes(runs))
    found = looks(runs.points)
    notes = [
        f"Differences of runs with the same base model, seed and values of the axes{_shown(table)}; in brackets the "
        "number of pairs",
        "Late: mean over the last quarter of the steps; final: last evaluation; all over sampled responses, before any "
        "filter",
    ]
    if any(switch.startswith("Factorial") for switch in table["switch"]):
        notes.append("Factorial: main effects over both values of the other setting, and their interaction")
    rows = _rows(table)
    titles = [outcome.title for outcome in outcomes]
    text = caption(runs, *notes, band=False, paired=True)
    heading = Heading("What one setting does: runs that have it minus runs that do not", _finding(runs))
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
def _finding(runs: Runs) -> str:
    """How many effects in the first panel are significant when all are tested together, and the largest of them."""
    outcome, possible = _outcomes(runs)[0], _possible(runs)
    if outcome.key != ACCURACY.key:
        return ""
    values, planned = _by_pair(runs, outcome), Looks(runs.looks)
    found = []
    for effect, place, points in possible:
        pairs = _differences(effect, points, values)
        name = f"{effect.switch}, {effect.label}{', ' * bool(place)}{place}"
        on = pairs.index.get_level_values("base").tolist()
        found.append(difference(name, pairs.tolist(), on, len(possible), planned))
    told = [each for each in found if each is not None]
    if not told:
        return TOO_FEW
    clear = [each for each in told if each.clear]
    of = f"of {len(told)} effects on late training accuracy"
    corrected = f"95% intervals corrected for {len(told)} effects"
    if not clear and len(told) > 1:
        return f"None {of} is significant ({corrected})"
    most = max(clear or told, key=lambda each: abs(each.mean))
    mean, low, high = written(most.mean, most.low, most.high)
    largest = f"{most.name}: {mean} ({low} to {high}, {most.n} pairs)"
    if len(told) == 1:
        return f"The effect on late training accuracy is {'' if clear else 'not '}significant. {largest}"
    if len(clear) == 1:
        return f"One {of} is significant ({corrected}). {largest}"
    return f"{len(clear)} {of} are significant ({corrected}). The largest is {largest}"


def effect_table(runs: Runs) -> tuple[pd.DataFrame, pd.DataFrame]:
    """The effects that these runs can show, and the paired differences behind them.

    Both tables have the columns outcome (a metric key), switch, effect, place (values of the axes, "" without axes),
    point (a treated one), label and value. The first also has low, high and n (pairs). The second has one row per pair.
    """
    wide = {panel.key: _by_pair(runs, panel) for panel in _outcomes(runs)}
    rows, pairs = [], []
    for effect, place, points in _possible(runs):
        told = {"switch": effect.switch, "effect": effect.label, "place": place, "point": points[effect.point_of]}
        for key, values in wide.items():
            found = _differences(effect, points, values)
            on = found.index.get_level_values("base").tolist()
            mean, low, high, n = paired_interval(found.tolist(), on, looks=Looks(runs.looks))
            rows.append({"outcome": key, **told, "value": mean, "low": low, "high": high, "n": n})
            pairs += [{"outcome": key, **told, "value": value} for value in found]
    table = pd.DataFrame(rows)
    row = ["switch", "effect", "place"]
    counts = table.groupby(row, sort=False)["n"].agg(["min", "max"])
    label = {
        (switch, effect, place): f"{effect}{', ' + spaced(place) if place else ''}  ({_span(low, high)})"
        for (switch, effect, place), low, high in counts.itertuples()
    }
    # Keeps the columns even if there is no pair.
    single = pd.DataFrame(pairs, columns=["outcome", *row, "point", "value"])
    return _labelled(table, label), _labelled(single, label)


def _differences(effect: Effect, points: Mapping[str, str], values: pd.DataFrame) -> pd.Series[float]:
    """The effect for each pair in `values` (from `_by_pair`) that has all variants."""
    parts = [weight * values[points[variant]] for variant, weight in effect.weights.items()]
    return pd.Series(sum(parts)).dropna()


def _shown(table: pd.DataFrame) -> str:
    """Explains dots and lines. Fewer than `LEAST` pairs have no interval."""
    if table["n"].max() < LEAST:
        return f", fewer than {LEAST} pairs each, so without an interval"
    return " (the thin marks), their mean and its 95% interval, not corrected for the number of comparisons"


def _labelled(table: pd.DataFrame, label: Mapping[tuple[str, str, str], str]) -> pd.DataFrame:
    rows = zip(table["switch"], table["effect"], table["place"], strict=True)
    return table.assign(label=[label[row] for row in rows])


def no_effect(runs: Runs) -> str | None:
    """Why these runs show no effect of a setting; None if they do."""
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
    final = [Panel(end_key(runs, evaluated.key), "Held-out, final", evaluated.unit, markers=True)] if evaluated else []
    return [*late[:1], *final, *late[:0:-1]]


def _by_pair(runs: Runs, panel: Panel) -> pd.DataFrame:
    """The outcome for each point (columns) and each pair of base model and seed (index)."""
    values = final_by_run(runs, panel.key) if panel.markers else late_by_run(runs, panel.key)
    table = runs.runs[["point", "seed"]].assign(base=runs.runs.get(BASE_SEED, 0))
    table["value"] = values.to_numpy()
    wide: pd.DataFrame = table.groupby(["base", "seed", "point"])["value"].mean().unstack("point")
    return wide.reindex(columns=runs.drawn)


def _rows(table: pd.DataFrame) -> list[str]:
    """The rows of the plot from the top: the name of each setting as a heading, then its effects."""
    rows: list[str] = []
    for switch, part in table.groupby("switch", sort=False):
        rows += [f"<b>{switch}</b>", *dict.fromkeys(part["label"])]
    return rows
