"""Subtracts paired runs: each run minus the baseline's run with the same base model, seed and values of the axes.

Both runs of a pair see the same prompts in the same order, and start from the same base model. This removes the effect
of the seed, so a difference can be visible where the bands of absolute values overlap.

A variant with too few pairs is compared with the mean of the baseline's runs instead, as in `minrl compare`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd
from scipy.special import stdtrit

from minrl.analysis.compare.selection import Selection, select
from minrl.analysis.measures.curves import COLUMNS, run_tables
from minrl.analysis.measures.outcomes import bases_of_runs
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import MARK, Runs
from minrl.analysis.statistics.intervals import paired_intervals
from minrl.analysis.statistics.looks import Looks
from minrl.analysis.statistics.means import LEVEL, About, Array, estimate
from minrl.analysis.statistics.unpaired import are_confounded, pooled_error, subject_of_both

PAIRS = ["point", "base", "seed", "run_id", "against"]
SINGLE = ["point", "key", "base", "seed", "x", "value"]


def pairs_of_runs(runs: Runs, reference: str, unpaired: bool = False) -> pd.DataFrame:
    """One row per pair, with columns `PAIRS`: a run of another variant, and the run of the variant `reference`.

    If a point is compared without pairs, each of its runs has a row, with a tuple of all runs of `reference`.
    Runs without any logged value are left out.
    """
    pairs = runs.cached((pairs_of_runs, reference, unpaired), lambda: _pairs(runs, reference, unpaired))
    return pairs.copy(deep=False)


def _pairs(runs: Runs, reference: str, unpaired: bool) -> pd.DataFrame:
    logged, rows = set(runs.metrics["run_id"].unique()), []
    for variant in (name for name in dict.fromkeys(runs.runs["variant"]) if name != reference):
        # Curves are also drawn while they grow, so every run with a value counts as ended.
        chosen = [
            run._replace(has_ended=True) for run in select(runs, [variant], [reference]).runs if run.run_id in logged
        ]
        for axes in dict.fromkeys(run.place.axes for run in chosen if run.variant == variant):
            at_point = tuple(run for run in chosen if run.place.axes == axes)
            rows += _rows(Selection((variant,), (reference,), at_point), unpaired)
    table = pd.DataFrame(rows, columns=PAIRS)
    return table.astype({"point": "string", "run_id": "string", "base": "int64", "seed": "int64"})


def _rows(selection: Selection, unpaired: bool) -> list[tuple[object, ...]]:
    """The rows of `PAIRS` for one point. If every run has a partner, they are pairs even if too few for a test."""
    of_runs = [run for run in selection.runs if run.variant in selection.of]
    baseline_runs = [run for run in selection.runs if run.variant in selection.against]
    pairs, may_pair = selection.pairs, selection.may_pair(unpaired)
    all_paired = len(pairs) == len(of_runs) == len(baseline_runs) and (may_pair or len(of_runs) == 1)
    has_untrained = any(run.endswith(MARK) for run in selection.run_ids)
    if selection.is_paired(pairs, unpaired) or all_paired or has_untrained or not baseline_runs:
        return [(of_runs[0].point, *at.unit, *row) for at, row in pairs.items()]
    if are_confounded(*([str(run.place.base) for run in side] for side in (of_runs, baseline_runs))):
        return []
    return [(run.point, *run.place.unit, run.run_id, tuple(each.run_id for each in baseline_runs)) for run in of_runs]


def without_pairs(pairs: pd.DataFrame) -> dict[str, int]:
    """The points of `pairs_of_runs` that are compared with a mean, each with the number of runs in it."""
    rows = zip(pairs["point"], pairs["against"], strict=True)
    return {str(point): len(against) for point, against in rows if isinstance(against, tuple)}


def single_differences(
    runs: Runs, pairs: pd.DataFrame, key: str, x: XAxis = XAxis.step, window: int = 1
) -> pd.DataFrame:
    """The metric `key` of the first run of each pair minus that of the second, where both have it: columns `SINGLE`.

    Differences from a mean also have its standard error (se, df), and what it applies to (about).
    """
    tables, unpaired = [], without_pairs(pairs)
    parts = {str(point): part for point, part in pairs.groupby("point", sort=False)}
    others = {
        point: list(part["against"].iloc[0] if point in unpaired else part["against"]) for point, part in parts.items()
    }
    groups = ({*part["run_id"], *others[point]} for point, part in parts.items())
    base_of = dict(zip(runs.runs["run_id"], map(str, bases_of_runs(runs)), strict=True)) if unpaired else {}
    for (point, part), values in zip(parts.items(), run_tables(runs, key, groups, x, window), strict=True):
        of, against = (values.reindex(columns=side).to_numpy(dtype=float) for side in (part["run_id"], others[point]))
        if point in unpaired:
            bases = [base_of[run] for run in others[point]]
            about = subject_of_both([base_of[run] for run in part["run_id"]], bases)
            mean, se, df = _mean_by_row(against, bases, about)
            against = mean[:, None]
        differences = (of - against).T  # [pairs, x]
        pair, at = np.nonzero(np.isfinite(differences))
        columns = {name: part[name].array[pair] for name in ("point", "base", "seed")}
        data = {**columns, "key": key, "x": values.index.to_numpy(dtype=float)[at], "value": differences[pair, at]}
        errors = {"se": se[at], "df": df[at], "about": about} if point in unpaired else {}
        tables.append(pd.DataFrame({name: data[name] for name in SINGLE} | errors))
    return pd.concat(tables, ignore_index=True) if tables else pd.DataFrame(columns=SINGLE)


def _patterns(values: Array) -> Iterator[tuple[npt.NDArray[np.bool_], npt.NDArray[np.bool_]]]:
    """Groups the rows of values [x, runs] by which runs have a value. Yields masks of the rows and of the runs."""
    has_value = np.isfinite(values)
    patterns = {row.tobytes(): row for row in has_value}.values()
    return (((has_value == pattern).all(axis=1), pattern) for pattern in patterns if pattern.any())


def _mean_by_row(values: Array, bases: Sequence[str], about: About) -> Array:
    """Mean, standard error and degrees of freedom [3, x] of values [x, runs]. Too few runs have no error."""
    estimates = np.full((3, len(values)), np.nan)
    for rows, pattern in _patterns(values):
        each = estimate(values[np.ix_(rows, pattern)], list(np.array(bases)[pattern]), about)
        estimates[0, rows] = each.mean
        if each.is_shown:
            estimates[1, rows], estimates[2, rows] = each.se, each.df
    return estimates


def mean_differences(single: pd.DataFrame, looks: tuple[int, ...] = ()) -> pd.DataFrame:
    """The mean over the pairs of each point at each x, in the columns of `curves`; `seeds` is the number of pairs.

    low and high are the 95% interval at this x alone (`paired_intervals`), corrected for the planned `looks`
    (`Runs.looks`).
    """
    parts = {names: _means(part, Looks(looks)) for names, part in single.groupby(["point", "key"], sort=False)}
    if not parts:
        return pd.DataFrame(columns=COLUMNS)
    sizes = [len(each["x"]) for each in parts.values()]
    points, keys = (pd.array(list(map(str, names)), dtype="str").repeat(sizes) for names in zip(*parts, strict=True))
    columns = {name: np.concatenate([each[name] for each in parts.values()]) for name in COLUMNS[2:]}
    return pd.DataFrame({"point": points, "key": keys, **columns}, copy=False)


def _means(part: pd.DataFrame, looks: Looks) -> dict[str, Any]:
    """The means of one point and metric, sorted by x. Values of x with the same pairs are calculated together."""
    units: dict[tuple[str, int], int] = {}
    names = zip(map(str, part["base"].tolist()), part["seed"].tolist(), strict=True)
    columns = [units.setdefault(unit, len(units)) for unit in names]
    bases = np.array([base for base, _ in units], dtype=object)
    x, rows_of = np.unique(part["x"].to_numpy(), return_inverse=True)
    values, intervals = np.full((len(x), len(units)), np.nan), np.empty((3, len(x)))
    values[rows_of, columns] = part["value"].to_numpy(dtype=float)
    if "about" in part and part["about"].notna().all():
        baseline_errors = part.groupby("x")[["se", "df"]].first().to_numpy(dtype=float).T
        mean, *errors = _mean_by_row(values, list(map(str, bases)), About(part["about"].iloc[0]))
        se, df = pooled_error([errors[0], baseline_errors[0]], [errors[1], baseline_errors[1]])
        half = se * stdtrit(df, (1 + looks.level(LEVEL)) / 2)
        intervals[:] = mean, mean - half, mean + half
    else:
        for rows, pattern in _patterns(values):
            intervals[:, rows] = paired_intervals(values[np.ix_(rows, pattern)], list(bases[pattern]), looks=looks)
    mean, low, high = intervals
    return {"x": x, "mean": mean, "low": low, "high": high, "seeds": (~np.isnan(values)).sum(axis=1)}
