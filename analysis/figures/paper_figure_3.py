"""Draws the paper's figure 3: held-out accuracy of RAFT++ and GRPO, with entropy and KL on a second axis."""

from __future__ import annotations

import pandas as pd

from minrl.analysis.figures.canvas import TITLED_GAP, Drawing, Heading, add_legend, finish_x, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.findings import levels
from minrl.analysis.figures.grid import Grid, Spec
from minrl.analysis.figures.needs import labels_of
from minrl.analysis.figures.overlay import PAPER_PAIR, SECOND_DASH, overlay_panels, second_axes
from minrl.analysis.figures.panels import ACCURACY, ENTROPY, KL, LEVELS, SHARE, drawn_looks, held_out
from minrl.analysis.figures.paper import LLAMA, QWEN
from minrl.analysis.figures.paper_rows import RUNS, SHORT, add_paper_curves, finish_paper_row, paper_curves, paper_note
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs

_METRICS = {"entropy": ENTROPY, "kl_loss": KL}


def paper_figure_3(runs: Runs, x: XAxis, paper: bool = True) -> Drawing:
    """The user's runs, and below them the paper's two models, if `paper` is set and x is the step."""
    labels = labels_of(runs, PAPER_PAIR)
    runs = runs.select(list(labels.values()))
    drawn = drawn_looks(runs)
    accuracy = held_out(runs) or ACCURACY
    models = [QWEN, LLAMA] if paper and x is XAxis.step else []
    titles = ["Accuracy and entropy", "Accuracy and KL to the base"]
    titles += [
        f"Paper, {SHORT[model]}: {name}"
        for model in models
        for name in ("accuracy and entropy", "accuracy and KL loss")
    ]
    notes = [f"Solid: {_lower(accuracy.title)}, left axis; dotted: entropy or KL, right axis"]
    if models:
        notes.append(f"{paper_note(3)}; the entropies of {SHORT[LLAMA]} show the order of methods, not a level in nats")
    entries = [look.name for look in drawn.values()]
    grid = second_axes() | {"row_gap": TITLED_GAP}
    heading = Heading("RAFT++ and GRPO (the paper's figure 3)", levels(runs, LEVELS))
    figure = sheet(titles, 2, 230, entries, caption(runs, *notes, band=False), heading, **grid)
    tables = [overlay_panels(figure, runs, x, accuracy, KL).assign(source=RUNS)]
    finish_x(figure, tables[0], 2, 2, x.label)
    for row, model in enumerate(models, start=2):
        tables.append(_paper_row(figure, row, model, labels))
        finish_paper_row(figure, row, 2, tables[-1], f"x{2 * row - 1}")
    add_legend(figure, drawn, dash="solid")
    return Drawing("paper_figure_3", figure, pd.concat(tables, ignore_index=True))


def _paper_row(figure: Grid, row: int, model: str, labels: dict[str, str]) -> pd.DataFrame:
    accuracy = paper_curves(3, model, "accuracy", labels)
    tables = [accuracy]
    for column, (metric, panel) in enumerate(_METRICS.items(), start=1):
        table = paper_curves(3, model, metric, labels)
        add_paper_curves(figure, accuracy, row, column, "solid", secondary_y=False)
        add_paper_curves(figure, table, row, column, SECOND_DASH, secondary_y=True)
        figure.update_yaxes(title_text=f"Average@16, {SHARE}", secondary_y=False, row=row, col=column)
        unit = "as plotted" if metric == "entropy" else panel.unit
        title: Spec = {"title_text": f"{panel.title if metric == 'entropy' else 'KL loss'}, {unit}"}
        second: Spec = {"secondary_y": True, "showgrid": False, "rangemode": "tozero", "tickmode": "auto"}
        figure.update_yaxes(**title, **second, row=row, col=column)
        tables.append(table)
    return pd.concat(tables, ignore_index=True)


def _lower(title: str) -> str:
    return title[0].lower() + title[1:]
