"""Describes the columns of a result: the compared endpoints, greedy accuracy, pass@k, and named evaluations."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from math import isfinite, nan
from statistics import fmean

import numpy as np
import pandas as pd

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.baseline_table import AVERAGED_WEIGHTS_NOTE, EndpointColumn
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import LUCK_MARK, PLUS_MINUS, PairedDifference, describe_endpoint
from minrl.analysis.compare.notes import RUN_NOTE_KINDS, exclude_note_kinds
from minrl.analysis.compare.percentage_points import NumberFormat, choose_endpoint_format
from minrl.analysis.compare.ranking import AdjustedDifference
from minrl.analysis.compare.result_table import (
    NOT_COMPARED,
    RATIO,
    ColumnRole,
    ResultCell,
    ResultColumn,
    describe_difference,
    format_side,
)
from minrl.analysis.measures.benchmarks import find_untrained_variant
from minrl.analysis.measures.endpoints import METRIC_PREFIX, Endpoint
from minrl.analysis.measures.histories import complete_metric_key
from minrl.analysis.measures.named_evaluations import EvaluationColumn
from minrl.analysis.measures.outcomes import is_averaged_weights_key
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.config.base_evaluation import NO_BASE_EVALUATION
from minrl.core import keys
from minrl.core.run_score import ACCURACY, CURVE, NOTABLE_CUT_OFF_SHARE, RESULT_EVALUATIONS
from minrl.core.values import join_truncated

TRAINING_HEADINGS = {"entropy_late": "entropy", "kl_late": "KL"}  # by endpoint
_PERCENT = NumberFormat(point_size=0.01)

Sides = Mapping[str, Sequence[str]]  # the variants of each row


def describe_compared_column(comparisons: Comparisons, column: EndpointColumn, role: ColumnRole) -> ResultColumn:
    """The means and the differences at one endpoint, with their verdicts."""
    differences = [result.difference for result in column.ranked]
    first = next((difference for difference in differences if difference.n), differences[0])
    numbers = column.numbers
    sides = list_sides(differences)
    # A single pair and contrasts are not compared with all variants, so their means do not follow these comparisons.
    is_complete = sides.keys() == set(comparisons.variants)
    means = _describe_means(comparisons, column.endpoint, sides, numbers, first.against if is_complete else None)
    cells, definition = dict(means.cells), column.definition
    for result in column.ranked:
        of, cell = result.difference.of, column.describe_cell(result)
        cells[of] = _add_means(replace(cell, remark=_format_remark(result, cell, definition.label, numbers)), cells[of])
    return replace(
        _name_column(means, definition, role),
        cells=cells,
        unit=RATIO if column.is_ratio else numbers.unit,
        title=_format_title(column, first),
    )


def describe_mean_column(comparisons: Comparisons, endpoint: str, role: ColumnRole) -> ResultColumn:
    """The means of all variants at one endpoint, without any comparison."""
    endpoint = comparisons.endpoints.resolve(endpoint)
    sides = {variant: [variant] for variant in comparisons.variants}
    means = _describe_means(comparisons, endpoint, sides, choose_endpoint_format(comparisons, endpoint))
    return _name_column(means, comparisons.endpoints.define(endpoint), role)


def list_sides(differences: Sequence[PairedDifference]) -> Sides:
    """The variants of the baseline, and those of each side that is compared with it."""
    baseline = {differences[0].against: differences[0].sides[1]}
    return baseline | {difference.of: difference.sides[0] for difference in differences}


def _name_column(column: ResultColumn, definition: Endpoint, role: ColumnRole) -> ResultColumn:
    is_averaged = is_averaged_weights_key(definition.key)
    return replace(
        column,
        role=role,
        heading=TRAINING_HEADINGS[column.endpoint] if role == "training" else definition.label,
        name=name_with_weights(definition),
        notes=[*([AVERAGED_WEIGHTS_NOTE] if is_averaged else []), *column.notes],
    )


def name_with_weights(definition: Endpoint) -> str:
    """The endpoint's label. It names averaged weights, as a paper must."""
    is_missing = is_averaged_weights_key(definition.key) and "weights" not in definition.label
    return f"{definition.label} of averaged weights" if is_missing else definition.label


def _add_means(cell: ResultCell, means: ResultCell) -> ResultCell:
    return replace(
        cell, mean=means.mean, spread=means.spread, before=means.before, value=means.value, count=means.count
    )


# --- means ------------------------------------------------------------------------------------------------------------


def _describe_means(
    comparisons: Comparisons, endpoint: str, sides: Sides, numbers: NumberFormat, against: str | None = None
) -> ResultColumn:
    """A column with only means. At another budget than steps it has none, because each pair of runs has its own."""
    cells = dict.fromkeys(sides, ResultCell())
    column = ResultColumn(endpoint, "other", endpoint, endpoint, numbers.unit, numbers.mean_unit, cells)
    if comparisons.budget is not XAxis.step:
        return column
    notes = []
    for row, variants in sides.items():
        values = [comparisons.values(variant, endpoint, against).dropna() for variant in variants]
        if not all(map(len, values)):
            continue
        mean = fmean(float(part.mean()) for part in values)
        before = nan
        if len(variants) == 1 and variants[0] != UNTRAINED_VARIANT:
            before, is_other_measurement = read_mean_before_training(comparisons, endpoint, variants[0], values[0])
            if is_other_measurement:
                notes = [NO_BASE_EVALUATION]
        by_seed = [
            _average_by_seed(comparisons.runs, variant, part) for variant, part in zip(variants, values, strict=True)
        ]
        count = sum(map(len, by_seed))
        spread = float(np.std(by_seed[0], ddof=1)) if len(by_seed) == 1 and count > 1 else nan
        cells[row] = ResultCell(numbers.mean(mean), numbers.number(spread), numbers.mean(before), mean, count)
    return replace(column, cells=cells, notes=notes)


def _average_by_seed(runs: Runs, variant: str, values: pd.Series[float]) -> list[float]:
    """One value for each base model and seed, which may have runs at several values of an axis."""
    if variant == find_untrained_variant(runs):  # its runs are copies of one evaluation
        return list(values.drop_duplicates())

    def read_units() -> dict[str, tuple[object, ...]]:
        return {
            run_id: tuple(unit)
            for run_id, *unit in zip(*map(runs.read_column, ("run_id", BASE_SEED, "seed")), strict=True)
        }

    units = runs.cached(_average_by_seed, read_units)
    by_unit: dict[tuple[object, ...], list[float]] = {}
    for run_id, value in zip(values.index, values, strict=True):
        by_unit.setdefault(units[run_id], []).append(value)
    return list(map(fmean, by_unit.values()))


def read_mean_before_training(
    comparisons: Comparisons, endpoint: str, variant: str, values: pd.Series[float]
) -> tuple[float, bool]:
    """The mean of the base models of these runs, or NaN. Also whether it is from another evaluation than `values`."""
    runs = comparisons.runs
    key = comparisons.endpoints.define(comparisons.endpoints.resolve(endpoint, variant)).key

    def read_mean(name: str, step: int | None) -> float:
        name = complete_metric_key(name, runs.logged)

        def read_by_run() -> dict[str, float]:
            rows = runs.metrics[runs.metrics["key"] == name]
            rows = rows if step is None else rows[rows["step"] == step]
            return dict(zip(rows["run_id"], rows["value"], strict=True))

        by_run = runs.cached((read_mean_before_training, name, step), read_by_run)
        return fmean(by_run.get(run_id, nan) for run_id in values.index)

    if not key.startswith(keys.AFTER_TRAINING):
        return nan if runs.has_one_step else read_mean(key, 0), False
    mean = read_mean(keys.to_base_final_key(complete_metric_key(key, runs.logged)), None)
    metric = comparisons.endpoints.measure.metric
    if isfinite(mean) or key.removesuffix(metric) not in RESULT_EVALUATIONS:
        return mean, False
    mean = read_mean(CURVE + metric, 0)
    return mean, isfinite(mean)


# --- the columns next to the main result ------------------------------------------------------------------------------


def describe_side_columns(
    comparisons: Comparisons, main: ResultColumn, definition: Endpoint, differences: Sequence[PairedDifference]
) -> Iterator[ResultColumn]:
    """Greedy accuracy, pass@k and cut-off responses, from the weights, problems and runs of the main result.

    They have no verdict. definition, differences: those of the main result.
    """
    if comparisons.budget is not XAxis.step:
        return
    logged, measure = comparisons.runs.logged, comparisons.endpoints.measure
    sides = list_sides(differences) if differences else {variant: [variant] for variant in main.cells}
    evaluation = definition.key.removesuffix(measure.metric)
    if evaluation in RESULT_EVALUATIONS:
        key_by_heading = {"greedy": evaluation + measure.greedy_metric}
        k = complete_metric_key(definition.key, logged).removeprefix(definition.key)
        if measure is ACCURACY and k.isdecimal() and int(k) > 1:  # pass@1 is the accuracy
            key_by_heading[f"pass@{k}"] = evaluation + keys.pass_at(int(k))
        for heading, key in key_by_heading.items():
            if key in logged:
                column = _describe_same_runs(comparisons, main, sides, key, choose_endpoint_format(comparisons, key))
                effects = {
                    difference.of: _compare_same_runs(comparisons, difference, definition, key, column)
                    for difference in differences
                }
                name = comparisons.endpoints.define(key).label
                yield replace(column, heading=heading, name=name, cells={**column.cells, **effects})
    cut_off = {
        "cut off": f"{definition.key.rpartition('/')[0]}/{keys.CUT_OFF}",
        "cut off in training": keys.RESPONSE_LENGTH_CLIP_RATIO,
    }
    if heading := next((heading for heading, key in cut_off.items() if key in logged), ""):
        column = _describe_same_runs(comparisons, main, sides, cut_off[heading], _PERCENT)
        if any((cell.value or 0) >= NOTABLE_CUT_OFF_SHARE for cell in column.cells.values()):
            yield replace(column, heading=heading, name=f"share of responses that are {heading}", unit="")


def name_evaluation_column(column: ResultColumn, evaluation: EvaluationColumn) -> ResultColumn:
    """The column under the name of its evaluation."""
    notes = [f"{evaluation.note}."] if evaluation.note else []
    return replace(column, role="evaluation", heading=evaluation.name, notes=notes)


def _describe_same_runs(
    comparisons: Comparisons, main: ResultColumn, sides: Sides, key: str, numbers: NumberFormat
) -> ResultColumn:
    """The means of the metric `key`. A row needs it in all runs of its main result."""
    column = _describe_means(comparisons, key, sides, numbers)
    cells = {row: cell if cell.count == main.cells[row].count else ResultCell() for row, cell in column.cells.items()}
    if not key.startswith(keys.AFTER_TRAINING):  # only a final evaluation has a row for the base model
        cells = {row: replace(cell, before="") for row, cell in cells.items()}
    return replace(column, role="side", cells=cells)


def _compare_same_runs(
    comparisons: Comparisons, main: PairedDifference, definition: Endpoint, key: str, means: ResultColumn
) -> ResultCell:
    cell = ResultCell(effect=NOT_COMPARED)
    if main.has_numbers and main.definition == definition:
        difference = comparisons.try_compare(*main.sides, key)
        if _list_used_runs(difference) == _list_used_runs(main):
            cell = describe_difference(difference, choose_endpoint_format(comparisons, key))
    return _add_means(replace(cell, noise=""), means.cells[main.of])  # it stands in for a verdict, which these lack


def _list_used_runs(difference: PairedDifference) -> list[str | None]:
    return [run.run_id for run in difference.accounts if run.used]


# --- words ------------------------------------------------------------------------------------------------------------


def _format_title(column: EndpointColumn, first: PairedDifference) -> str:
    words = column.definition.timed_subject + first.budget.at_equal
    relation = "times that of" if column.is_ratio else column.numbers.subtraction
    title = f"{capitalize_title(words, first)}, {relation} {format_side(first.sides[1], first.display_names)}"
    if first.ratio is None:
        title += format_baseline_mean(column)
    if any(result.difference.has_interval for result in column.ranked):
        title += ", 95% interval" if column.is_ratio else f", {PLUS_MINUS} 95%"
    if any(result.difference.is_corrected for result in column.ranked):
        title += f"; {LUCK_MARK}"
    if first.direction < 0:
        title += "; lower is better"
    return title


def format_baseline_mean(column: EndpointColumn) -> str:
    """The baseline's mean in brackets, unless the rows are compared with it at different steps."""
    ends = {result.difference.until for result in column.ranked if result.difference.n}
    return f" ({column.numbers.mean(column.level)})" if isfinite(column.level) and len(ends) <= 1 else ""


def capitalize_title(words: str, difference: PairedDifference) -> str:
    """Capitalises the first letter, unless the text starts with the name of a metric."""
    return words if words.startswith(difference.metric.removeprefix(METRIC_PREFIX)) else words[:1].upper() + words[1:]


def _format_remark(ranked: AdjustedDifference, cell: ResultCell, words: str, numbers: NumberFormat) -> str:
    """words: the label of the column's endpoint."""
    difference = hide_pending_runs(ranked.difference)
    verdict = cell.verdict
    if not verdict and difference.n > 1 and difference.has_pairs:
        by_seed = [numbers.number(value, "+") for value in difference.units["difference"]]
        verdict = f"by seed: {join_truncated(by_seed, MIN_UNITS)}"
    elif not verdict and isfinite(difference.half_width):
        repeated = difference.names[difference.repeated != difference.of]
        noise_source = "other problems" if difference.over_problems else f"repeats of {repeated}"
        verdict = f"no test; {noise_source} could move it by {numbers.number(difference.half_width)}"
    has_other_endpoint = difference.n and describe_endpoint(difference) != words
    cost = str(difference.cost) if difference.cost and difference.cost.is_large else ""
    endpoint = f"in {difference.label}" if has_other_endpoint else ""
    return "; ".join(filter(None, (verdict, "control" if ranked.is_control else "", cost, difference.mark, endpoint)))


def hide_pending_runs(difference: PairedDifference) -> PairedDifference:
    """Removes the marks and notes on trials that are still to come. `describe_unfinished_trials` has named them."""
    accounts = tuple(run_usage.drop_pending_runs(difference.accounts))
    if len(accounts) == len(difference.accounts):
        return difference
    notes = (*run_usage.build_run_notes(accounts), *exclude_note_kinds(difference.notes, *RUN_NOTE_KINDS))
    return replace(difference, accounts=accounts, notes=notes)
