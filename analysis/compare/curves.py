"""Subtracts paired runs: each run minus the baseline's run with the same base model, seed and values of the axes.

Both runs of a pair see the same prompts in the same order, and start from the same base model. This removes the effect
of the seed, so a difference can be visible where the bands of absolute values overlap.

A variant with too few pairs is compared with the mean of the baseline's runs instead, as in `minrl compare`.
"""

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd
from scipy.special import stdtrit

from minrl.analysis.compare.comparisons import select_best_runs
from minrl.analysis.compare.selection import RunSelection, select_compared_runs
from minrl.analysis.measures.curves import CURVE_COLUMNS, iter_curves_by_group
from minrl.analysis.measures.outcomes import list_base_seed_per_run
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.statistics.intervals import paired_intervals
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import CONFIDENCE_LEVEL, Array, InferenceScope, estimate_mean
from minrl.analysis.statistics.unpaired import choose_unpaired_scope, combine_standard_errors, is_confounded_by_base

PAIR_COLUMNS = ["point", "base", "seed", "run_id", "against"]
PAIR_CURVE_COLUMNS = ["point", "key", "base", "seed", "x", "value"]


def pair_runs_with_baseline(runs: Runs, reference: str, unpaired: bool = False) -> pd.DataFrame:
    """One row per pair, with columns `PAIR_COLUMNS`: a run of another variant, and the run of the variant `reference`.

    If a grid cell is compared without pairs, each of its runs has a row, with a tuple of all runs of `reference`.
    Runs without any logged value are left out. Along an axis with best values, each variant has only its best.
    """
    pairs = runs.cached(
        (pair_runs_with_baseline, reference, unpaired), lambda: _build_pair_table(runs, reference, unpaired)
    )
    return pairs.copy(deep=False)


def _build_pair_table(runs: Runs, reference: str, unpaired: bool) -> pd.DataFrame:
    logged = set(runs.metrics["run_id"].unique())
    cells = dict(zip(runs.read_column("run_id"), runs.read_column("point"), strict=True))
    runs = select_best_runs(runs)
    rows = []
    for variant in (name for name in dict.fromkeys(runs.runs["variant"]) if name != reference):
        # Curves are also drawn while they grow, so every run with a value counts as ended.
        logged_runs = [
            run._replace(has_ended=True, point=cells[run.run_id])
            for run in select_compared_runs(runs, [variant], [reference]).placed_runs
            if run.run_id in logged
        ]
        for axes in dict.fromkeys(run.place.axes for run in logged_runs if run.variant == variant):
            cell_runs = tuple(run for run in logged_runs if run.place.axes == axes)
            rows += _build_pair_rows(RunSelection((variant,), (reference,), cell_runs), unpaired)
    table = pd.DataFrame(rows, columns=PAIR_COLUMNS)
    return table.astype({"point": "string", "run_id": "string", "base": "int64", "seed": "int64"})


def _build_pair_rows(selection: RunSelection, unpaired: bool) -> list[tuple[object, ...]]:
    """The pairs of one grid cell. If every run has a partner, they are pairs even if too few for a test."""
    variant_runs = [run for run in selection.runs if run.variant in selection.of]
    baseline_runs = [run for run in selection.runs if run.variant in selection.against]
    pairs, may_pair = selection.pairs, selection.may_pair(unpaired)
    all_paired = len(pairs) == len(variant_runs) == len(baseline_runs) and (may_pair or len(variant_runs) == 1)
    has_untrained = any(run.endswith(UNTRAINED_SUFFIX) for run in selection.run_ids)
    if selection.is_paired(pairs, unpaired) or all_paired or has_untrained or not baseline_runs:
        return [(variant_runs[0].point, *pair_key.unit, *row) for pair_key, row in pairs.items()]
    if is_confounded_by_base(*([str(run.place.base) for run in side] for side in (variant_runs, baseline_runs))):
        return []
    return [
        (run.point, *run.place.unit, run.run_id, tuple(baseline.run_id for baseline in baseline_runs))
        for run in variant_runs
    ]


def find_unpaired_cells(pairs: pd.DataFrame) -> dict[str, int]:
    """The grid cells that are compared with the baseline's mean, each with the number of runs in that mean."""
    rows = zip(pairs["point"], pairs["against"], strict=True)
    return {str(cell): len(against) for cell, against in rows if isinstance(against, tuple)}


def subtract_paired_curves(
    runs: Runs, pairs: pd.DataFrame, key: str, x: XAxis = XAxis.step, window: int = 1
) -> pd.DataFrame:
    """The metric `key` of the first run of each pair minus that of the second, where both have it: columns
    `PAIR_CURVE_COLUMNS`.

    Differences from a mean also have its standard error (se, df), and what it applies to (about).
    """
    tables = []
    unpaired = find_unpaired_cells(pairs)
    pairs_by_cell = {str(cell): cell_pairs for cell, cell_pairs in pairs.groupby("point", sort=False)}
    baseline_ids = {
        cell: list(cell_pairs["against"].iloc[0] if cell in unpaired else cell_pairs["against"])
        for cell, cell_pairs in pairs_by_cell.items()
    }
    groups = ({*cell_pairs["run_id"], *baseline_ids[cell]} for cell, cell_pairs in pairs_by_cell.items())
    base_by_run = (
        dict(zip(runs.runs["run_id"], map(str, list_base_seed_per_run(runs)), strict=True)) if unpaired else {}
    )
    for (cell, cell_pairs), values in zip(
        pairs_by_cell.items(), iter_curves_by_group(runs, key, groups, x, window), strict=True
    ):
        of, against = (
            values.reindex(columns=side).to_numpy(dtype=float) for side in (cell_pairs["run_id"], baseline_ids[cell])
        )
        if cell in unpaired:
            bases = [base_by_run[run] for run in baseline_ids[cell]]
            scope = choose_unpaired_scope([base_by_run[run] for run in cell_pairs["run_id"]], bases)
            mean, se, df = _estimate_row_means(against, bases, scope)
            against = mean[:, None]
        differences = (of - against).T  # [pairs, x]
        pair_index, x_index = np.nonzero(np.isfinite(differences))
        columns = {name: cell_pairs[name].array[pair_index] for name in ("point", "base", "seed")}
        data = {
            **columns,
            "key": key,
            "x": values.index.to_numpy(dtype=float)[x_index],
            "value": differences[pair_index, x_index],
        }
        errors = {"se": se[x_index], "df": df[x_index], "about": scope} if cell in unpaired else {}
        tables.append(pd.DataFrame({name: data[name] for name in PAIR_CURVE_COLUMNS} | errors))
    return pd.concat(tables, ignore_index=True) if tables else pd.DataFrame(columns=PAIR_CURVE_COLUMNS)


def _group_by_missing_pattern(values: Array) -> Iterator[tuple[npt.NDArray[np.bool_], npt.NDArray[np.bool_]]]:
    """Groups the rows of values [x, runs] by which runs have a value. Yields masks of the rows and of the runs."""
    has_value = np.isfinite(values)
    patterns = {row.tobytes(): row for row in has_value}.values()
    return (((has_value == pattern).all(axis=1), pattern) for pattern in patterns if pattern.any())


def _estimate_row_means(values: Array, bases: Sequence[str], scope: InferenceScope) -> Array:
    """Mean, standard error and degrees of freedom [3, x] of values [x, runs]. Too few runs have no error."""
    estimates = np.full((3, len(values)), np.nan)
    for rows, pattern in _group_by_missing_pattern(values):
        estimated = estimate_mean(values[np.ix_(rows, pattern)], list(np.array(bases)[pattern]), scope)
        estimates[0, rows] = estimated.mean
        if estimated.has_enough_units:
            estimates[1, rows], estimates[2, rows] = estimated.se, estimated.df
    return estimates


def average_difference_curves(pair_curves: pd.DataFrame, looks: tuple[int, ...] = ()) -> pd.DataFrame:
    """The mean difference of each grid cell at each x, with `CURVE_COLUMNS`; `seeds` counts the pairs.

    low and high are the 95% interval at this x alone (`paired_intervals`), corrected for the planned `looks`
    (`Runs.looks`).
    """
    mean_curves = {
        names: _estimate_mean_curve(part, PlannedLooks(looks))
        for names, part in pair_curves.groupby(["point", "key"], sort=False)
    }
    if not mean_curves:
        return pd.DataFrame(columns=CURVE_COLUMNS)
    sizes = [len(curve["x"]) for curve in mean_curves.values()]
    points, keys = (
        pd.array(list(map(str, names)), dtype="str").repeat(sizes) for names in zip(*mean_curves, strict=True)
    )
    columns = {name: np.concatenate([curve[name] for curve in mean_curves.values()]) for name in CURVE_COLUMNS[2:]}
    return pd.DataFrame({"point": points, "key": keys, **columns}, copy=False)


def _estimate_mean_curve(part: pd.DataFrame, looks: PlannedLooks) -> dict[str, Any]:
    """The means of one grid cell and metric, sorted by x. Values of x with the same pairs are computed together."""
    units: dict[tuple[str, int], int] = {}
    names = zip(map(str, part["base"].tolist()), part["seed"].tolist(), strict=True)
    columns = np.array([units.setdefault(unit, len(units)) for unit in names], dtype=np.intp)
    bases = np.array([base for base, _ in units], dtype=object)
    x, row_index = np.unique(part["x"].to_numpy(), return_inverse=True)
    # A unit has several pairs if the baseline has an axis that this variant does not use.
    sums, counts = np.zeros((2, len(x), len(units)))
    np.add.at(sums, (row_index, columns), part["value"].to_numpy(dtype=float))
    np.add.at(counts, (row_index, columns), 1)
    values, intervals = sums / np.where(counts > 0, counts, np.nan), np.empty((3, len(x)))
    if "about" in part and part["about"].notna().all():
        baseline_errors = part.groupby("x")[["se", "df"]].first().to_numpy(dtype=float).T
        mean, *errors = _estimate_row_means(values, list(map(str, bases)), InferenceScope(part["about"].iloc[0]))
        se, df = combine_standard_errors([errors[0], baseline_errors[0]], [errors[1], baseline_errors[1]])
        half_width = se * stdtrit(df, (1 + looks.nominal_confidence(CONFIDENCE_LEVEL)) / 2)
        intervals[:] = mean, mean - half_width, mean + half_width
    else:
        for rows, pattern in _group_by_missing_pattern(values):
            intervals[:, rows] = paired_intervals(values[np.ix_(rows, pattern)], list(bases[pattern]), looks=looks)
    mean, low, high = intervals
    return {"x": x, "mean": mean, "low": low, "high": high, "seeds": (~np.isnan(values)).sum(axis=1)}
