"""Draws pass@k against k before and after training: does training improve what the base model can do, or narrow it?"""

from __future__ import annotations

import math
import re

import pandas as pd

from minrl.analysis.figures.canvas import Drawing, Heading, add_legend, point_trace, sheet
from minrl.analysis.figures.caption import caption
from minrl.analysis.figures.dots import SHARES, cut_off, reaches
from minrl.analysis.figures.findings import by_variant, means_of, when_ended, written
from minrl.analysis.figures.grid import Spec
from minrl.analysis.figures.panels import LATE, drawn_looks
from minrl.analysis.figures.style import GREY, Look
from minrl.analysis.measures.outcomes import base_values, bases_of_runs, held_out_keys, is_all, late_by_run
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.intervals import t_interval
from minrl.core import keys

BASE = Look("base model (step 0)", GREY, "dot")
_MARGIN = 0.05  # margin beyond the first and the last k, in decades
_PASS = re.compile(r"val/(?P<set>[^/]+)/pass_at_(?P<k>\d+)")


def pass_at_k(runs: Runs) -> Drawing:
    """One panel per held-out set with pass@k: k on a logarithmic axis, and a t interval over runs at each point."""
    drawn = drawn_looks(runs)
    sets = _pass_keys(runs)
    data = pd.concat([_points(runs, name, by_k) for name, by_k in sets.items()], ignore_index=True)
    several = data["seeds"].max() > 1
    method = f"For each run {LATE}" + ("; their mean with its 95% t interval" if several else "")
    notes = [
        f"{method}; dotted: the base model, before training",
        "pass@1 is average@k, its unbiased estimate",
        *cut_off(data["low"], data["high"]),
    ]
    titles = [{keys.VAL_ALL: "All held-out problems"}.get(name, name.replace("_", " ").capitalize()) for name in sets]
    entries = [BASE.name, *(look.name for look in drawn.values())]
    columns = min(3, len(sets))
    heading = Heading("Problems solved in k tries", _finding(runs, data))
    figure = sheet(titles, columns, 330, entries, caption(runs, *notes, band=False), heading, shared_x=False)
    for name, (row, column) in zip(sets, figure.cells, strict=False):
        part = data[data["set"] == name]
        for point, look in {"": BASE, **drawn}.items():
            figure.add_trace(_line(part[part["point"] == point], look, point), row, column)
        ks = sorted(set(part["k"]))
        limits = [math.log10(ks[0]) - _MARGIN, math.log10(ks[-1]) + _MARGIN]
        figure.update_xaxes(title_text="k", type="log", tickvals=ks, ticktext=ks, range=limits, row=row, col=column)
        y_title = "pass@k, share of problems" if column == 1 else None
        figure.update_yaxes(title_text=y_title, rangemode="nonnegative", row=row, col=column)
    add_legend(figure, {"": BASE, **drawn})
    return Drawing("pass_at_k", figure, data)


@when_ended
def _finding(runs: Runs, data: pd.DataFrame) -> str:
    """How much training has improved pass@k over all problems, for the largest k."""
    first = data[data["set"] == data["set"].iloc[0]]
    most = first[first["k"] == first["k"].max()].dropna(subset=["mean"])
    means = most.set_index("point")["mean"]
    before, after = means[means.index == ""], means[means.index != ""]
    if before.empty or after.empty:
        return ""
    where = "" if first["set"].iloc[0] == keys.VAL_ALL else f" on {first['set'].iloc[0]}"
    base, tries = written(before.iloc[0])[0], most["k"].iloc[0]
    return f"pass@{tries}{where}: {base} before training, late in training {by_variant(runs, after)} ({means_of(runs)})"


def unsolved(runs: Runs) -> str | None:
    """Why there is no curve: only one response per problem was sampled, or none was ever solved. Otherwise None."""
    if not any(_PASS.fullmatch(key) for key in runs.logged):
        return "no run has logged val/*/pass_at_*"
    return None if _pass_keys(runs) else "no run has ever solved a held-out problem"


def _pass_keys(runs: Runs) -> dict[str, dict[int, str]]:
    """For each held-out set, the metric for each k. Sets in which no run ever solved a problem are left out.

    So is a set that has the same problems as the set of all.
    """
    sets: dict[str, dict[int, str]] = {}
    solved = runs.metrics.loc[runs.metrics["value"] > 0, "key"].unique()
    for key in sorted(map(str, solved)):
        if match := _PASS.fullmatch(key):
            sets.setdefault(match["set"], {})[int(match["k"])] = key
    sets = {name: by_k for name, by_k in sets.items() if not is_all(runs, name, sets)}
    averages = held_out_keys(runs)
    with_one = {name: {1: averages[name][0], **by_k} if name in averages else by_k for name, by_k in sets.items()}
    return {
        name: dict(sorted(with_one[name].items())) for name in sorted(with_one, key=lambda name: (name != "all", name))
    }


def _points(runs: Runs, name: str, by_k: dict[int, str]) -> pd.DataFrame:
    """Columns set, point ("" for the base model), k, key, mean, low, high, seeds."""
    rows, of_points = [], runs.runs.groupby("point").indices
    for k, key in by_k.items():
        values = {"": base_values(runs, key).droplevel("seed")}
        final = late_by_run(runs, key).set_axis(pd.Index(bases_of_runs(runs)))
        values |= {point: final.iloc[of_points[point]] for point in runs.drawn}
        for point, each in values.items():
            mean, low, high, n = t_interval(each.tolist(), bases=each.index.tolist())
            row = {"set": name, "point": point, "k": k, "key": key, "mean": mean, "low": low, "high": high, "seeds": n}
            rows.append(row if point else row | {"low": float("nan"), "high": float("nan")})
    return pd.DataFrame(rows)


def _line(part: pd.DataFrame, look: Look, point: str) -> Spec:
    upper, lower = reaches(part["mean"], part["low"], part["high"], SHARES)
    return point_trace(
        look,
        point,
        x=part["k"],
        y=part["mean"],
        # No caps: those of many variants at the same k would hide the points.
        error_y={"array": upper, "arrayminus": lower, "thickness": 1, "width": 0, "color": look.faint(0.45)},
        customdata=part[["k", "low", "high", "seeds"]],
        mode="lines+markers",
        line={"color": look.colour, "dash": look.dash, "width": 1.6},
        marker={"size": 6},
        cliponaxis=False,
        hovertemplate=f"{look.name}, k = %{{customdata[0]}}: %{{y:.4f}}  (%{{customdata[1]:.4f}} to "
        "%{customdata[2]:.4f}, n = %{customdata[3]})<extra></extra>",
    )
