"""Draws final accuracy against each setting that a sweep varies, such as the learning rate, with a line per variant."""

from __future__ import annotations

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import TITLED_GAP, Drawing, Heading, add_legend, point_trace, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.grid import Spec
from minrl.analysis.figures.panels import ACCURACY, LATE, SHARE, held_out
from minrl.analysis.figures.style import Look, looks
from minrl.analysis.measures.outcomes import bases_of_runs, end_key, evaluation_of, late_by_run
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import as_written
from minrl.analysis.runs.slices import averaged_axes
from minrl.analysis.statistics.intervals import t_interval
from minrl.core import keys

_APART = 0.012  # distance between the variants' intervals at one value, as a share of the panel
_WIDEST = 0.25  # largest width of the intervals at one value, as a share of the distance between values


def sensitivity(runs: Runs) -> Drawing:
    """One panel per axis. Its values are evenly spaced, so that a grid of learning rates looks as on a log scale."""
    drawn = looks(tuple(dict.fromkeys(map(str, runs.runs["variant"]))))
    axes = averaged_axes(runs)
    table = _table(runs)
    evaluated = held_out(runs)
    key = end_key(runs, evaluated.key) if evaluated else ""
    end = evaluation_of(key) if key.startswith(keys.AFTER_TRAINING) else LATE
    what = f"{'Held-out' if evaluated else 'Training'} accuracy: {end}"
    has_intervals = bool(table["high"].notna().any())
    intervals = "Vertical lines are 95% t intervals of the mean, which include differences between base models"
    note = f"{what}. {intervals if has_intervals else 'There are too few seeds for intervals'}"
    heading = Heading(f"Does the order of the variants depend on {' or '.join(axes)}?")
    entries = [look.name for look in drawn.values()]
    text = caption(runs, note, band=False)
    columns = min(2, len(axes))
    title = "Held-out accuracy" if evaluated else "Training accuracy"
    figure = sheet([title] * len(axes), columns, 300, entries, text, heading, shared_x=False, row_gap=TITLED_GAP)
    for (axis, values), (row, column) in zip(axes.items(), figure.cells, strict=False):
        names = list(map(as_written, values))
        apart = min(_APART * len(names), _WIDEST / len(drawn)) if has_intervals else 0
        for number, (variant, look) in enumerate(drawn.items()):
            part = table[(table["axis"] == axis) & (table["variant"] == variant)]
            shift = (number - (len(drawn) - 1) / 2) * apart
            figure.add_trace(
                _line(variant, part, [names.index(value) + shift for value in part["value"]], look), row, column
            )
        figure.update_xaxes(title_text=axis, tickvals=list(range(len(names))), ticktext=names, row=row, col=column)
        figure.update_yaxes(title_text=SHARE if column == 1 else None, row=row, col=column)
    add_legend(figure, drawn)
    return Drawing("sensitivity", figure, table)


def _line(variant: str, part: pd.DataFrame, x: list[float], look: Look) -> Spec:
    return point_trace(
        look,
        variant,
        x=x,
        y=part["mean"],
        error_y={"array": part["high"] - part["mean"], "width": 0, "thickness": 1.6},
        customdata=part[["value", "low", "high", "n"]],
        mode="lines+markers",
        line={"color": look.colour, "dash": look.dash, "width": 2},
        marker={"symbol": look.symbol, "size": 8, "color": look.colour},
        hovertemplate=f"{look.name}, %{{customdata[0]}}: %{{y:.4f}}  (%{{customdata[1]:.4f}} to "
        "%{customdata[2]:.4f}, n = %{customdata[3]})<extra></extra>",
    )


def _table(runs: Runs) -> pd.DataFrame:
    """Columns axis, value, variant (text), mean, low, high (accuracy), n (seeds)."""
    evaluated = held_out(runs)
    final = late_by_run(runs, end_key(runs, evaluated.key) if evaluated else ACCURACY.key)
    table = runs.runs[["variant", "seed", *runs.axes]].assign(base=bases_of_runs(runs), accuracy=np.asarray(final))
    rows = []
    for axis, values in averaged_axes(runs).items():
        written = table[axis].map(as_written)
        for variant in dict.fromkeys(table["variant"]):
            for value in map(as_written, values):
                part = table[(table["variant"] == variant) & (written == value)].dropna(subset=["accuracy"])
                units = part.groupby(["base", "seed"])["accuracy"].mean()
                if len(units):
                    mean, low, high, n = t_interval(units.tolist(), bases=units.index.get_level_values("base").tolist())
                    place = {"axis": axis, "value": value, "variant": str(variant)}
                    rows.append(place | {"mean": mean, "low": low, "high": high, "n": n})
    return pd.DataFrame(rows)


def no_axis(runs: Runs) -> str | None:
    """Why there is nothing to draw; None if a variant has runs at several values of an axis."""
    if not averaged_axes(runs):
        return "the sweep varies no setting besides its variants: add axes, such as optim.lr"
    if held_out(runs) is None and ACCURACY.key not in runs.logged:
        return f"no run has logged {ACCURACY.key}"
    return None
