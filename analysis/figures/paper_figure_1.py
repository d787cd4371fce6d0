"""Draws the paper's figure 1: held-out accuracy against steps, final accuracies, and the averages of table 1."""

from __future__ import annotations

import math
from collections.abc import Mapping

import pandas as pd

from minrl.analysis.figures.canvas import TITLED_GAP, Drawing, Heading, add_legend, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.dots import SHARES, add_dots, add_single_runs, cut_off, name_rows
from minrl.analysis.figures.findings import difference_from
from minrl.analysis.figures.grid import Grid
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.panels import BANDED, LATE, add_curves, drawn_looks, held_out
from minrl.analysis.figures.paper import ARXIV, LLAMA, QWEN, table_1
from minrl.analysis.figures.paper_rows import RUNS, SHORT
from minrl.analysis.figures.style import Look, looks
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.outcomes import bases_of_runs, end_key, evaluation_of, is_averaged, late_by_run
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.intervals import t_interval

SHOWN = ("raft", "raftpp", "grpo", "ppo", "dpo", "reinforce", "reinforce_rej")
FINAL, TABLE_1 = "final", "paper, table 1"  # values of the column `source`, in addition to RUNS
_SYMBOLS = {LLAMA: "square", QWEN: "diamond"}


def paper_figure_1(runs: Runs, x: XAxis, paper: bool = True) -> Drawing:
    """Curves on the left. On the right, the final accuracy of each run with a t interval, and the paper's table."""
    labels = labels_of(runs, SHOWN)
    everything, runs = runs, runs.select(list(labels.values()))
    drawn, panel = drawn_looks(runs), held_out(runs)
    assert panel is not None  # figures are drawn only if their requirements are met
    key = end_key(everything, panel.key)
    end = "Late in training" if key == panel.key else "Averaged weights" if is_averaged(key) else "Final evaluation"
    titles = [panel.title, end, *(["Paper, table 1: average of three sets"] if paper else [])]
    notes = [f"{end}: {LATE if key == panel.key else evaluation_of(key)}, a mark a run"]
    if runs.runs["point"].duplicated().any():
        notes[0] += ", mean and half width of the 95% t interval over runs"
    values = runs.runs[["point"]].assign(value=late_by_run(runs, key).to_numpy(), base=bases_of_runs(runs))
    final = _final(values, drawn)
    notes += cut_off(final["low"], final["high"])
    if paper:
        notes.append(f"Paper: table 1 of {ARXIV}, average@16, one run a method, {SHORT[LLAMA]} and {SHORT[QWEN]}")
    entries = [look.name for look in drawn.values()]
    finding = difference_from(everything, reference(runs), labels.values()) if x is XAxis.step else ""
    figure = sheet(
        titles,
        2,
        190 if paper else 300,
        entries,
        caption(runs, *notes, band=len(drawn) <= BANDED),
        Heading("Held-out accuracy (the paper's figure 1)", finding),
        shared_x=False,
        row_gap=TITLED_GAP,
        column_widths=[0.62, 0.38],
        horizontal_spacing=0.25,
        tall_first=True,
    )
    table = curves(runs, panel.key, x).assign(source=RUNS)
    add_curves(figure, table, drawn, 1, 1, panel.markers)
    figure.update_xaxes(title_text=x.label, range=[0, 1.01 * table["x"].max()], row=1, col=1)
    figure.update_yaxes(title_text=panel.unit, nticks=10, row=1, col=1)
    tables = [table, _add_final(figure, values, drawn, final).assign(key=key)]
    if paper:
        tables.append(_add_table_1(figure))
    figure.update_layout(hovermode="closest")
    add_legend(figure, drawn)
    return Drawing("paper_figure_1", figure, pd.concat(tables, ignore_index=True))


def _final(values: pd.DataFrame, drawn: Mapping[str, Look]) -> pd.DataFrame:
    """The final result of each point from its runs' `values`: columns point, value, low, high, n."""
    parts = {point: values[values["point"] == point] for point in drawn}
    rows = [(point, *t_interval(part["value"].tolist(), bases=part["base"].tolist())) for point, part in parts.items()]
    return pd.DataFrame(rows, columns=["point", "value", "low", "high", "n"])


def _add_final(figure: Grid, values: pd.DataFrame, drawn: Mapping[str, Look], final: pd.DataFrame) -> pd.DataFrame:
    """Draws the final results of all runs at the top right, with their numbers. Returns the rows for the table."""
    label = {}
    for point, mean, _, high, _ in final.itertuples(index=False, name=None):
        label[point] = f"{_short(drawn[point])}  {mean:.3f}" + ("" if math.isnan(high) else f" ± {high - mean:.3f}")
    shown, single = (table.assign(label=table["point"].map(label)) for table in (final, values))
    add_single_runs(figure, single, [drawn[point].colour for point in values["point"]], 1, 2)
    add_dots(figure, shown, [look.colour for look in drawn.values()], 1, 2, bounds=SHARES)
    name_rows(figure, list(label.values()), 1, 2)
    figure.update_xaxes(title_text="share correct", nticks=5, row=1, col=2)
    return final.rename(columns={"value": "mean", "n": "seeds"}).assign(source=FINAL)


def _add_table_1(figure: Grid) -> pd.DataFrame:
    """Draws the averages of table 1 at the bottom right, with their numbers. Returns the rows for the table."""
    table = table_1().dropna(subset=["variant"])
    found = looks(SHOWN)
    average = {(row["variant"], row["model"]): f"{row['average']:.3f}" for row in table.to_dict("records")}
    label = {
        variant: f"{_short(look)}  " + " | ".join(average.get((variant, model), "-") for model in _SYMBOLS)
        for variant, look in found.items()
    }
    heading = "<b>LLaMA ■ | Qwen ◆</b>"
    for model, symbol in _SYMBOLS.items():
        part = table[table["model"] == model]
        dots = pd.DataFrame({"label": part["variant"].map(label), "value": part["average"], "n": 1})
        colours = [found[variant].colour for variant in part["variant"]]
        add_dots(figure, dots.assign(low=float("nan"), high=float("nan")), colours, 2, 2, symbol)
    name_rows(figure, [heading, *label.values()], 2, 2)
    figure.update_xaxes(title_text="share correct (average@16)", nticks=6, row=2, col=2)
    shown = pd.DataFrame({"point": table["variant"], "key": table["model"] + ": average", "mean": table["average"]})
    return shown.assign(seeds=1, source=TABLE_1)


def _short(look: Look) -> str:
    return look.name.partition(" (")[0]
