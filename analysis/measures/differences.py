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

from minrl.analysis.measures.curves import COLUMNS, run_tables
from minrl.analysis.measures.outcomes import bases_of_runs
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, without_seed
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.untrained import is_untrained
from minrl.analysis.statistics.intervals import paired_intervals
from minrl.analysis.statistics.looks import Looks
from minrl.analysis.statistics.means import LEAST, LEVEL, About, Array, estimate
from minrl.analysis.statistics.unpaired import are_confounded, pooled_error, subject_of_both

PAIRS = ["point", "base", "seed", "run_id", "against"]
SINGLE = ["point", "key", "base", "seed", "x", "value"]


def pairs_of_runs(runs: Runs, reference: str, unpaired: bool = False) -> pd.DataFrame:
    """One row per pair, with columns `PAIRS`: a run of another variant, and the run of the variant `reference`.

    If a point is compared without pairs, each of its runs has a row, with a tuple of all runs of `reference`.
    Runs without any logged value are left out.
    """
    found = runs.cached((pairs_of_runs, reference, unpaired), lambda: _pairs(runs, reference, unpaired))
    return found.copy(deep=False)


def _pairs(runs: Runs, reference: str, unpaired: bool) -> pd.DataFrame:
    logged = runs.runs["run_id"].isin(runs.metrics["run_id"].unique())
    table = runs.runs.loc[logged, [*dict.fromkeys(["run_id", "variant", "point", "seed", *runs.axes])]]
    table = table.assign(base=runs.runs.get(BASE_SEED, 0))
    unit = list(dict.fromkeys(["base", "seed", *runs.axes]))
    mine = table["variant"] == reference
    theirs = table.loc[mine, [*unit, "run_id"]].rename(columns={"run_id": "against"})
    pairs = table.loc[~mine, ["point", "run_id", *unit]].merge(theirs, on=unit, validate="many_to_one")[PAIRS]
    made_up, by_point, apart = without_seed(runs), dict(list(pairs.groupby("point"))), []
    for point, own in table[~mine].groupby("point", sort=False):
        place = [axis for axis in runs.axes if axis != BASE_SEED]
        there = theirs.merge(own[place].iloc[:1], on=place) if place else theirs
        others = there["against"]
        if are_confounded([*map(str, own["base"])], [*map(str, there["base"])]):
            continue
        paired = by_point.get(point, pairs.iloc[:0])
        is_real = not (unpaired or made_up & {*own["run_id"], *others})
        is_whole = len(paired) == len(own) == len(others) and (is_real or len(own) == 1)
        has_untrained = is_untrained(pd.Index([*own["run_id"], *others])).any()
        if len(others) and not (is_whole or has_untrained or (is_real and len(paired) >= LEAST)):
            apart.append(own.assign(against=pd.Series([tuple(others)] * len(own), own.index))[PAIRS])
    if not apart:
        return pairs
    return pd.concat(
        [pairs[~pairs["point"].isin([each["point"].iloc[0] for each in apart])], *apart], ignore_index=True
    )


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
    tables, apart = [], without_pairs(pairs)
    parts = {str(point): part for point, part in pairs.groupby("point", sort=False)}
    others = {
        point: [*(part["against"].iloc[0] if point in apart else part["against"])] for point, part in parts.items()
    }
    groups = ({*part["run_id"], *others[point]} for point, part in parts.items())
    base_of = dict(zip(runs.runs["run_id"], map(str, bases_of_runs(runs)), strict=True)) if apart else {}
    for (point, part), values in zip(parts.items(), run_tables(runs, key, groups, x, window), strict=True):
        of, against = (values.reindex(columns=side).to_numpy(dtype=float) for side in (part["run_id"], others[point]))
        if point in apart:
            bases = [base_of[run] for run in others[point]]
            about = subject_of_both([base_of[run] for run in part["run_id"]], bases)
            mean, se, df = _by_row(against, bases, about)
            against = mean[:, None]
        found = (of - against).T  # [pairs, x]
        pair, at = np.nonzero(np.isfinite(found))
        columns = {name: part[name].array[pair] for name in ("point", "base", "seed")}
        told = {**columns, "key": key, "x": values.index.to_numpy(dtype=float)[at], "value": found[pair, at]}
        errors = {"se": se[at], "df": df[at], "about": about} if point in apart else {}
        tables.append(pd.DataFrame({name: told[name] for name in SINGLE} | errors))
    return pd.concat(tables, ignore_index=True) if tables else pd.DataFrame(columns=SINGLE)


def _patterns(values: Array) -> Iterator[tuple[npt.NDArray[np.bool_], npt.NDArray[np.bool_]]]:
    """Masks of the rows [x] that have values in the same columns, and of these columns [runs]."""
    there = np.isfinite(values)
    patterns = {row.tobytes(): row for row in there}.values()
    return (((there == pattern).all(axis=1), pattern) for pattern in patterns if pattern.any())


def _by_row(values: Array, bases: Sequence[str], about: About) -> Array:
    """Mean, standard error and degrees of freedom [3, x] of values [x, runs]. Too few runs have no error."""
    found = np.full((3, len(values)), np.nan)
    for rows, pattern in _patterns(values):
        each = estimate(values[np.ix_(rows, pattern)], [*np.array(bases)[pattern]], about)
        found[0, rows] = each.mean
        if each.is_shown:
            found[1, rows], found[2, rows] = each.se, each.df
    return found


def mean_differences(single: pd.DataFrame, looks: tuple[int, ...] = ()) -> pd.DataFrame:
    """The mean over the pairs of each point at each x, in the columns of `curves`; `seeds` is the number of pairs.

    low and high are the 95% interval at this x alone (`paired_interval`), corrected for the planned `looks`
    (`Runs.looks`).
    """
    parts = {names: _means(part, Looks(looks)) for names, part in single.groupby(["point", "key"], sort=False)}
    if not parts:
        return pd.DataFrame(columns=COLUMNS)
    sizes = [len(each["x"]) for each in parts.values()]
    points, keys = (pd.array([*map(str, names)], dtype="str").repeat(sizes) for names in zip(*parts, strict=True))
    columns = {name: np.concatenate([each[name] for each in parts.values()]) for name in COLUMNS[2:]}
    return pd.DataFrame({"point": points, "key": keys, **columns}, copy=False)


def _means(part: pd.DataFrame, looks: Looks) -> dict[str, Any]:
    """The means of one point and metric, sorted by x. Values of x with the same pairs are calculated together."""
    units: dict[tuple[str, int], int] = {}
    names = zip(map(str, part["base"].tolist()), part["seed"].tolist(), strict=True)
    columns = [units.setdefault(unit, len(units)) for unit in names]
    bases = np.array([base for base, _ in units], dtype=object)
    x, rows_of = np.unique(part["x"].to_numpy(), return_inverse=True)
    values, found = np.full((len(x), len(units)), np.nan), np.empty((3, len(x)))
    values[rows_of, columns] = part["value"].to_numpy(dtype=float)
    if "about" in part and part["about"].notna().all():
        theirs = part.groupby("x")[["se", "df"]].first().to_numpy(dtype=float).T
        mean, *own = _by_row(values, list(map(str, bases)), About(part["about"].iloc[0]))
        se, df = pooled_error([own[0], theirs[0]], [own[1], theirs[1]])
        half = se * stdtrit(df, (1 + looks.level(LEVEL)) / 2)
        found[:] = mean, mean - half, mean + half
    else:
        for rows, pattern in _patterns(values):
            found[:, rows] = paired_intervals(values[np.ix_(rows, pattern)], [*bases[pattern]], looks=looks)
    mean, low, high = found
    return {"x": x, "mean": mean, "low": low, "high": high, "seeds": (~np.isnan(values)).sum(axis=1)}
