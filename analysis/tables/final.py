"""Creates result tables in the format of the paper's table 1, with intervals, and the paper's own table."""

from __future__ import annotations

import math
from collections.abc import Hashable, Mapping
from dataclasses import replace
from typing import Any

import pandas as pd

from analysis.figures.style import looks
from analysis.measures.conditions import marks
from analysis.measures.endpoints import endpoint_of
from analysis.measures.outcomes import base_values, bases_of_runs, end_keys, held_out_keys, late_by_run
from analysis.paper import ARXIV, TABLE_1_SETS, table_1
from analysis.runs import Runs
from analysis.runs.names import columns_of, describe, kinds_of
from analysis.runs.replicates import bases, own_bases
from analysis.statistics.intervals import t_interval
from analysis.statistics.means import MANY_BASES
from trainer.escapes import for_markdown

BASE = "Base"
ARCHITECTURE = "model.architecture"
COLUMNS = ["method", "point", "set", "k", "mean", "low", "high", "runs", "not_complete"]


def final_table(runs: Runs) -> pd.DataFrame:
    """The accuracy of each method on each held-out set: one row per method and set, with columns `COLUMNS`.

    mean: average@k (share correct) over runs. It comes from the evaluation after training if all runs have one,
    otherwise from those in the last quarter of the steps, as in comparisons. A diverged run keeps its last value.
    not_complete: such as ``2 diverged``, or "".
    low, high: the 95% t interval of the mean; NaN for fewer than three units. Units are those of claims, because runs
    on one base model are not independent (`analysis.statistics.means`).

    The base model, at step 0, comes first. Base models of different architectures have separate rows.
    """
    rows = []
    during, of_points = held_out_keys(runs), runs.runs.groupby("point").indices
    for name, (key, after) in end_keys(runs).items():
        final = late_by_run(runs, key).set_axis(pd.Index(bases_of_runs(runs)))
        values, marked = _bases(runs, during[name][0]), marks(runs, endpoint_of(key))
        for point, look in looks(runs.points).items():
            if point in of_points:
                values[look.name, point] = final.iloc[of_points[point]]
        for (method, point), each in values.items():
            mean, low, high, n = t_interval(each.tolist(), bases=each.index.tolist())
            k = after if point else during[name][1]
            rows.append(
                dict(zip(COLUMNS, (method, point, name, k, mean, low, high, n, marked.get(point, "")), strict=True))
            )
    return pd.DataFrame(rows, columns=COLUMNS)


def with_names(table: pd.DataFrame, runs: Runs) -> pd.DataFrame:
    """`final_table` with the columns model, task and heldout_problems. The base model had no final evaluation."""
    during, after = (columns_of(kinds_of(runs), final) for final in (False, end_keys(runs) != held_out_keys(runs)))
    problems = [(after if point else during)["heldout_problems"] for point in table["point"]]
    return table.assign(**during).assign(heldout_problems=problems)


def _bases(runs: Runs, key: str) -> dict[tuple[str, str], pd.Series[Any]]:
    """The values of the metric `key` for each base model, by (method, point)."""
    families = runs.runs.get(ARCHITECTURE)
    if families is None or families.nunique() < 2:
        return {(BASE, ""): base_values(runs, key).droplevel("seed")}
    parts = {family: replace(runs, runs=runs.runs[families == family]) for family in families.dropna().unique()}
    name = ARCHITECTURE.rpartition(".")[2]
    return {
        (f"{BASE}, {name} = {family}", ""): base_values(part, key).droplevel("seed") for family, part in parts.items()
    }


def final_markdown(runs: Runs, paper: bool = True) -> str:
    """`final_table` as GitHub-flavoured Markdown, with mean ± half of the interval. The paper's table 1 follows."""
    table = final_table(runs)
    if table.empty:
        return f"# {runs.sweep}: no run was evaluated on held-out problems\n"
    # The last row of a set belongs to a variant. The base model may have another k, that of evaluations during
    # training.
    sets = {name: f"{name.replace('_', ' ')}, average@{k}" for name, k in table[["set", "k"]].itertuples(index=False)}
    lines = [*heading_lines(runs, "held-out accuracy at the end"), markdown_row(["method", *sets.values(), "runs"])]
    lines.append("|---" * (len(sets) + 2) + "|")
    for method, part in table.groupby("method", sort=False):
        cells = part.set_index("set").to_dict("index")
        lines.append(
            markdown_row([for_markdown(str(method)), *(with_interval(cells[name]) for name in sets), runs_of(part)])
        )
    lines += ["", f"Share correct: {what_is_shown(table)}. Base: before the first step."]
    if end_keys(runs) != held_out_keys(runs):
        lines.append("Trained models had the final evaluation. The base model may have had fewer problems.")
    else:
        lines.append("Trained models: mean of the evaluations in the last quarter of the steps.")
    several = bases(runs)
    if len(several) > 1:
        many = own_bases(runs) or len(several) >= MANY_BASES
        scope = "any base model trained the same way" if many else "these base models"
        lines.append(f"The runs start from {len(several)} base models. The intervals apply to {scope}.")
    return "\n".join(lines) + "\n" + (f"\n{paper_markdown()}" if paper else "")


def heading_lines(runs: Runs, title: str) -> list[str]:
    """The lines of Markdown above a table: its title, and the model and task of the runs."""
    of = describe(runs)
    return [f"# {runs.sweep}: {title}", "", *([f"Runs of {of}.", ""] if of else [])]


def paper_markdown() -> str:
    """The paper's table 1 as shares. It has one run per method, so no intervals."""
    lines = [f"## The paper's table 1 ({ARXIV}): average@16, one run a method", ""]
    lines += [markdown_row(["model", "method", *TABLE_1_SETS.values()]), "|---" * (len(TABLE_1_SETS) + 2) + "|"]
    for row in table_1().to_dict("records"):
        lines.append(markdown_row([row["model"], row["method"], *(f"{row[name]:.3f}" for name in TABLE_1_SETS)]))
    return "\n".join(lines) + "\n"


def runs_of(part: pd.DataFrame) -> str:
    """``10``, or ``10 (2 diverged)``, for the rows of one method in `final_table`."""
    marked = "; ".join(filter(None, dict.fromkeys(part["not_complete"])))
    return f"{part['runs'].max()}{f' ({marked})' if marked else ''}"


def what_is_shown(table: pd.DataFrame) -> str:
    """Describes the cells of `final_table`. A single run has no interval."""
    return "mean over runs ± half of the 95% t interval" if table["runs"].max() > 1 else "one run, so no interval"


def with_interval(row: Mapping[Hashable, Any]) -> str:
    """``0.500 ± 0.248``: the mean and half of the interval from a row of `final_table`; a dash if there is none."""
    if math.isnan(row["mean"]):
        return "-"
    return f"{row['mean']:.3f}" + ("" if math.isnan(row["high"]) else f" ± {row['high'] - row['mean']:.3f}")


def markdown_row(cells: list[str]) -> str:
    return "| " + " | ".join(cells) + " |"
