"""Draws panels with curves of one metric each, which most figures use."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice

import numpy as np
import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, finish_x, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.grid import Grid, Spec, scatter
from minrl.analysis.figures.ranges import axis_range, ends_of, mark_beyond
from minrl.analysis.figures.style import Look, looks
from minrl.analysis.measures.benchmarks import MEAN, benchmarks
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.endpoints import HELD_OUT, endpoint_of
from minrl.analysis.measures.headlines import columns as shown_columns
from minrl.analysis.measures.headlines import headlines
from minrl.analysis.measures.metric_words import imported_names
from minrl.analysis.measures.outcomes import held_out_keys
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.statistics.means import Array
from minrl.core import keys
from minrl.core.escapes import for_figure

SHARE = "share correct"
Curve = Mapping[str, Array]  # x, mean, low, high and seeds [steps]


@dataclass(frozen=True)
class Panel:
    """One metric with its title and unit.

    markers: for a metric that is measured only every few steps. points: shows only these points, if set.
    """

    key: str
    title: str
    unit: str
    markers: bool = False
    points: tuple[str, ...] | None = None

    @property
    def range_mode(self) -> str:
        """Entropy and KL start at zero. For accuracy this would only compress the curves."""
        return "normal" if self.unit in (SHARE, "") else "tozero"


ACCURACY = Panel(keys.REWARD_ACCURACY, "Training accuracy", SHARE)
ENTROPY = Panel(keys.ROLLOUT_ENTROPY, "Entropy", "nats per token")
KL = Panel(keys.ROLLOUT_KL_K3, "KL to the base", "nats per token (k3)")
# What all figures of runs show, like claims: a single spike of k3 in one run can dominate a mean over ten. Only figures
# in the form of the paper show k3, because the paper does.
KL_K1 = Panel(keys.ROLLOUT_KL_K1, KL.title, "nats per token (k1)")
# Names of these metrics in findings.
LEVELS = {ACCURACY.key: "training accuracy", ENTROPY.key: "entropy", KL.key: "KL to the base"}
_OF_SEEDS = "  (%{customdata[0]:.4g} to %{customdata[1]:.4g}, seeds: %{customdata[2]})"
MOST_COMPARED = 4  # panels side by side
FEW_STEPS = 20  # so few values of a curve get markers, and are not smoothed
_DENSE = 0.5  # share of the steps; a metric that is logged less often gets markers
BANDED = 8  # maximum number of curves with bands in a panel; more bands would merge into a grey area
SMOOTHING = 5  # steps, for figures whose raw curves would be unreadable
SMOOTHED = f"Every seed's curve is a centred running mean over {SMOOTHING} steps"
LATE = "the mean over the last quarter of the steps"
MEASURED_ON = "Training accuracy, entropy and KL are over all sampled responses, before any filter"


def curve_panels(
    name: str,
    runs: Runs,
    x: XAxis,
    panels: Sequence[Panel],
    columns: int,
    notes: Sequence[str],
    heading: Heading,
    window: int = 1,
) -> Drawing:
    """One line per point in each panel, with a band over seeds, and one legend for all panels."""
    drawn = drawn_looks(runs)
    entries = [look.name for look in drawn.values()]
    text = caption(runs, *notes, band=len(drawn) <= BANDED)
    figure = sheet([for_figure(panel.title) for panel in panels], columns, 270, entries, text, heading)
    tables = []
    for place, panel in enumerate(panels):
        table = curves(runs, panel.key, x, 1 if panel.markers else window)
        if panel.points is not None:
            table = table[table["point"].isin(panel.points)]
        add_panel(figure, runs, table, panel, place // columns + 1, place % columns + 1)
        tables.append(table)
    data = pd.concat(tables, ignore_index=True).drop_duplicates(ignore_index=True)
    finish_x(figure, data, len(panels), columns, x.label)
    add_legend(figure, drawn)
    return Drawing(name, figure, data, tuple(curves(runs, key, x, window) for key in other_kl(runs, panels)))


def add_panel(figure: Grid, runs: Runs, table: pd.DataFrame, panel: Panel, row: int, column: int) -> None:
    """Draws `table`, the curves of the panel's metric. The y axis ignores single runs that are far off."""
    drawn = drawn_looks(runs)
    add_curves(figure, table, drawn, row, column, panel.markers)
    figure.update_yaxes(title_text=panel.unit, rangemode=panel.range_mode, row=row, col=column)
    if table["point"].nunique() > BANDED:
        table = table.assign(low=table["mean"], high=table["mean"])
    if ends := ends_of(runs, panel.key, table):
        shown = axis_range(ends, panel.range_mode == "tozero")
        figure.update_yaxes(range=shown, row=row, col=column)
        mark_beyond(figure, table, drawn, shown, row, column)


def drawn_looks(runs: Runs) -> dict[str, Look]:
    """The looks of the selected points, in the order of the legend. Names are escaped, so that they contain no HTML."""
    drawn = set(runs.drawn)
    return {
        point: replace(look, name=for_figure(look.name)) for point, look in looks(runs.points).items() if point in drawn
    }


def held_out(runs: Runs) -> Panel | None:
    """average@k over all held-out problems, with the largest logged k; None if nothing was evaluated."""
    found = held_out_keys(runs).get(keys.VAL_ALL)
    return Panel(found[0], f"Held-out accuracy (average@{found[1]})", SHARE, markers=True) if found else None


def kl_panel(runs: Runs) -> Panel:
    """KL as in comparisons and claims (k1), unless more variants logged k3: TRL, for example, has no k1."""
    if KL_K1.key not in runs.logged:
        return KL
    with_k1, with_k3 = (runs.metrics["point"][runs.metrics["key"] == each.key].nunique() for each in (KL_K1, KL))
    return KL if with_k3 > with_k1 else KL_K1


def other_kl(runs: Runs, panels: Sequence[Panel]) -> list[str]:
    """The key of k3 if the panels show KL by k1. CSV files hold both, because users' scripts read either."""
    return [KL.key] if KL_K1 in panels and KL.key in runs.logged else []


def names_of_levels(runs: Runs) -> dict[str, str]:
    """The names of accuracy, entropy and KL in findings, by metric."""
    return {kl_panel(runs).key if key == KL.key else key: name for key, name in LEVELS.items()}


def compared(runs: Runs) -> list[Panel]:
    """The logged metrics for comparing variants: held-out accuracy, training accuracy, entropy and KL.

    Imported runs have the first of their `studied_panels`, with the mean in place of the benchmarks. Metrics that only
    one variant has are left out.
    """
    if is_imported(runs):
        parts = benchmarks(runs).values() if MEAN in runs.logged else ()
        found = [panel for panel in studied_panels(runs) if panel.key not in parts]
        keys_of, variants = runs.metrics["key"], runs.metrics["variant"]
        shared = (panel for panel in found if variants[keys_of == panel.key].nunique() > 1)
        return [*islice(shared, MOST_COMPARED)] or found[:MOST_COMPARED]
    return _usual(runs)


def studied_panels(runs: Runs) -> list[Panel]:
    """The metrics of imported runs that their table has, whatever their names. The headline comes first."""
    usual = {panel.key: panel for panel in _usual(runs)}
    first, others = ([endpoint_of(name).key for name in each] for each in (headlines(runs), shown_columns(runs)))
    evaluated = held_out(runs)
    first = [evaluated.key if evaluated and key == HELD_OUT else key for key in first]
    ordered = dict.fromkeys([*first, *benchmarks(runs).values(), *usual, *others])
    return [usual.get(key) or metric_panel(runs, key) for key in ordered if key in runs.logged]


def metric_panel(runs: Runs, key: str) -> Panel:
    """A panel for any metric, with the name that its benchmark or its trainer gives it."""
    sets = benchmarks(runs)
    titles = {ours: name for name, ours in (*imported_names([runs]).items(), *sets.items())}
    titles[MEAN] = f"Mean of {len(sets)} benchmarks"
    steps = runs.metrics["step"]
    own = steps[runs.metrics["key"] == key].nunique()
    return Panel(key, titles.get(key, key), "", markers=bool(own < _DENSE * steps.nunique() or own <= FEW_STEPS))


def measured_on(runs: Runs) -> list[str]:
    """`MEASURED_ON` as a note. Another trainer may measure otherwise."""
    return [] if is_imported(runs) else [MEASURED_ON]


def _usual(runs: Runs) -> list[Panel]:
    evaluated = held_out(runs)
    there = [panel for panel in (ACCURACY, ENTROPY, kl_panel(runs)) if panel.key in runs.logged]
    return [*([evaluated] if evaluated else []), *there]


def add_curves(
    figure: Grid, data: pd.DataFrame, drawn: Mapping[str, Look], row: int, column: int, markers: bool
) -> None:
    """Draws a line for each point of `drawn` in `data`, a table from `curves`, and bands if there are few points.

    Bands are drawn first, so that they do not cover lines.
    """
    found = curves_by_point(data)
    parts = {point: found[point] for point in drawn if point in found}
    for point, part in parts.items() if len(parts) <= BANDED else ():
        banded = {name: values[~np.isnan(part["low"])] for name, values in part.items()}
        if (banded["seeds"] > 1).any():
            figure.add_trace(
                _band(banded, drawn[point].faint(0.16 if len(parts) <= BANDED / 2 else 0.07), point), row, column
            )
    for point, part in parts.items():
        figure.add_trace(curve_line(part, drawn[point], point, drawn[point].dash, markers), row, column)


def curves_by_point(data: pd.DataFrame) -> dict[str, Curve]:
    """The curve of each point in a table from `curves`. Arrays are much faster to select from than a data frame."""
    points = data["point"].to_numpy()
    columns = {name: data[name].to_numpy(dtype=float) for name in ("x", "mean", "low", "high", "seeds")}
    return {str(it): {name: values[points == it] for name, values in columns.items()} for it in dict.fromkeys(points)}


def curve_line(part: Curve, look: Look, point: str, dash: str, markers: bool = False) -> Spec:
    """The mean over seeds of one point. Hovering shows the ends of the band and the number of seeds."""
    return scatter(
        x=part["x"],
        y=part["mean"],
        customdata=np.column_stack([part["low"], part["high"], part["seeds"]]),
        mode="lines+markers" if markers else "lines",
        line={"color": look.colour, "dash": dash, "width": 1.9},
        marker={"size": 6, "symbol": look.symbol},
        cliponaxis=False,
        name=look.name,
        legendgroup=point,
        showlegend=False,
        hovertemplate="%{y:.4g}" + _OF_SEEDS * bool(part["seeds"].max() > 1),
    )


def _band(part: Curve, colour: str, point: str) -> Spec:
    return scatter(
        x=np.concatenate([part["x"], part["x"][::-1]]),
        y=np.concatenate([part["high"], part["low"][::-1]]),
        fill="toself",
        fillcolor=colour,
        mode="lines",
        line={"width": 0},
        hoverinfo="skip",
        showlegend=False,
        legendgroup=point,
    )
