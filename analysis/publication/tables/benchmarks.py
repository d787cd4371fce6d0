"""Adds differences from a baseline to the table of variants by benchmarks, and writes such a table as text."""

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from math import isnan, nan
from typing import Any

import pandas as pd

from minrl.analysis.compare.baseline_table import LATE_MEAN, list_all_variants, merge_difference_notes
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import LUCK_MARK, PLUS_MINUS
from minrl.analysis.compare.percentage_points import (
    choose_number_format,
)
from minrl.analysis.compare.ranking import (
    AdjustedDifference,
    apply_holm_correction,
    correct_for_study,
    find_main_endpoint,
)
from minrl.analysis.compare.result_table import describe_difference
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.benchmarks import (
    BENCHMARK_MEAN,
    choose_mean_heading,
    find_benchmark_metrics,
    find_untrained_variant,
)
from minrl.analysis.measures.headlines import choose_headline_endpoints
from minrl.analysis.measures.number_format import compute_display_scale, format_metric_value, format_share_in_points
from minrl.analysis.measures.outcomes import describe_final_evaluation, find_end_accuracy_keys
from minrl.analysis.publication.tables.final_scores import (
    are_all_sets_accuracies,
    compute_final_scores,
    has_final_base_evaluation,
)
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import list_used_axis_values
from minrl.analysis.runs.untrained import has_untrained
from minrl.config.base_evaluation import NO_BASE_EVALUATION
from minrl.core import keys
from minrl.core.errors import ConfigError

DIFFERENCE_COLUMNS = ["against", "effect", "effect_low", "effect_high", "p", "n", "significant"]

Row = Mapping[Hashable, Any]
BenchmarkDifferences = Mapping[tuple[str, str], AdjustedDifference]  # by point and benchmark


@dataclass(frozen=True)
class FormattedScoreTable:
    """A table as text. The first cell of a row is its name."""

    head: list[str]
    rows: list[list[str]]
    note: str


def compute_benchmark_scores(comparisons: Comparisons) -> pd.DataFrame:
    """The rows of `compute_final_scores` for the benchmarks and their mean.

    Raises `ConfigError` without several benchmarks.
    """
    if not comparisons.endpoints.benchmarks:
        raise ConfigError("these runs have fewer than two benchmarks")
    table = compute_final_scores(comparisons.runs, comparisons.histories)
    is_benchmark = table["set"].isin(
        [*comparisons.endpoints.benchmarks, choose_mean_heading(comparisons.endpoints.benchmarks)]
    )
    return table[is_benchmark & ((table["point"] != "") | (not has_untrained(comparisons.runs)))].reset_index(drop=True)


def compute_benchmark_differences(comparisons: Comparisons, against: str) -> BenchmarkDifferences:
    """Subtracts the baseline at the same axis values from each grid cell, with Holm's correction for the table.

    A mean that is the main result is tested alone, as in all other views.
    """
    runs, sets = comparisons.runs, comparisons.endpoints.benchmarks
    endpoints = {choose_mean_heading(sets): BENCHMARK_MEAN, **sets} if sets else {}
    cells = runs.runs[runs.runs["variant"] != against].drop_duplicates("point")
    points = list(zip(cells["point"], cells["variant"], list_used_axis_values(cells, runs.axes), strict=True))
    differences = {
        (str(point), name): comparisons.try_compare(str(variant), against, endpoint, axis_values)
        for name, endpoint in endpoints.items()
        for point, variant, axis_values in points
    }
    main = {}
    if not runs.axes and find_main_endpoint(comparisons) == BENCHMARK_MEAN:
        means = correct_for_study(comparisons, [str(variant) for _, variant, _ in points], against, [BENCHMARK_MEAN])
        main = dict(zip(differences, means, strict=False))  # the means come first
    others = {cell: difference for cell, difference in differences.items() if cell not in main}
    return main | dict(zip(others, apply_holm_correction(list(others.values())), strict=True))


def build_benchmark_frame(
    sources: Sequence[Runs], against: str | None = None, at: Mapping[str, Any] | None = None, accept: bool = False
) -> pd.DataFrame:
    """`compute_benchmark_scores` with the columns `DIFFERENCE_COLUMNS`, which are empty for the baseline and for
    step 0.
    """
    comparisons = Comparisons(sources, list_all_variants(sources, against) if against else None, at, accept)
    against = choose_baseline(comparisons.runs, against)
    table = compute_benchmark_scores(comparisons)
    differences = compute_benchmark_differences(comparisons, against)
    rows = [
        _difference_to_row(differences.get(cell), against) for cell in zip(table["point"], table["set"], strict=True)
    ]
    return table.join(pd.DataFrame(rows, columns=DIFFERENCE_COLUMNS))


def _difference_to_row(ranked: AdjustedDifference | None, against: str) -> tuple[object, ...]:
    if ranked is None:
        return against, nan, nan, nan, nan, 0, False
    difference = ranked.difference
    test = (difference.low, difference.high, ranked.p) if difference.is_tested else (nan, nan, nan)
    return against, difference.effect, *test, difference.n, ranked.is_clear


def list_benchmark_run_notes(differences: BenchmarkDifferences) -> list[str]:
    """What readers must know about the runs behind these differences."""
    return list(merge_difference_notes([entry.difference for entry in differences.values()]))


def format_score_table(
    table: pd.DataFrame,
    runs: Runs,
    ranked: BenchmarkDifferences,
    names: Mapping[str, str] | None = None,
    intervals: bool = True,
) -> FormattedScoreTable:
    """Rows of `compute_final_scores` with one column for each set, and with stars and the mean's difference.

    names: by point; by default the column method. intervals: whether levels get half of their interval.
    """
    scale = compute_display_scale(table["mean"])
    in_percent = scale <= 1 and are_all_sets_accuracies(runs)

    def format_value(value: float) -> str:
        return format_share_in_points(value) if in_percent else format_metric_value(value, scale, 3)

    sets = dict(zip(table["set"], table["k"], strict=True))
    against = next((entry.difference.names[1] for entry in ranked.values()), "")
    mean_column = next((name for _, name in ranked), None)
    has_runs = bool(table["runs"].max() > 1 or table["not_complete"].any())
    has_stars = any(entry.difference.is_tested for entry in ranked.values())
    rows = []
    for (method, grid_cell), method_rows in table.groupby(["method", "point"], sort=False):
        cells = {row["set"]: row for row in method_rows.to_dict("records")}
        row = [runs.display_names.name_variant((names or {}).get(str(grid_cell), str(method)))]
        for name in sets:
            text = _format_mean_with_interval(cells[name], format_value, intervals)
            if has_stars:
                entry = ranked.get((str(grid_cell), name))
                text += " *" if entry and entry.is_clear else "  "
            row.append(text)
        if mean_column is not None:
            mean_difference = ranked.get((str(grid_cell), mean_column))
            row.append(describe_difference(mean_difference.difference).text if mean_difference else "")
        if has_runs:
            row.append(_format_run_count(method_rows))
        rows.append(row)
    with_k = runs.has_standard_metrics or len({k for name, k in sets.items() if name != mean_column} - {0}) > 1
    head = [_format_column_heading(name, k if with_k and name != mean_column else 0, runs) for name, k in sets.items()]
    if mean_column is not None:
        numbers = choose_number_format([next(iter(ranked.values())).difference])
        head.append(numbers.add_unit(f"{mean_column} minus {against}"))
    if has_runs:
        head.append("runs")
    note = _build_table_note(table, runs, against if has_stars else "", intervals)
    if mean_column is not None and any(entry.difference.is_corrected for entry in ranked.values()):
        note += f" The difference is {LUCK_MARK}."
    if in_percent:
        note = f"In percent. {note}".rstrip()
    return FormattedScoreTable(["method", *head], rows, note)


def _format_column_heading(name: str, k: int, runs: Runs) -> str:
    heading = runs.display_names.name_benchmark(name)
    return (name.replace("_", " ") if heading == name and runs.has_standard_metrics else heading) + (
        f", average@{k}" if k else ""
    )


def _build_table_note(table: pd.DataFrame, runs: Runs, against: str, intervals: bool) -> str:
    """Explains the table's numbers. `against` is the baseline if the table has stars, otherwise ""."""
    notes = []
    if table["runs"].max() > 1:
        if intervals and table["high"].notna().any():
            notes.append(f"Means over runs {PLUS_MINUS} half of the 95% t interval.")
        else:
            notes.append("Means over runs.")
    if against:
        is_main = choose_headline_endpoints(runs) == [BENCHMARK_MEAN] and not runs.axes
        scope = "all benchmarks together, and for the mean alone" if is_main else "the whole table"
        notes.append(f"*: differs from {against} after correction for {scope} (Holm, 5%).")
        notes.append(f"The difference has {PLUS_MINUS} half of its 95% interval.")
    has_base_row = (table["point"] == "").any()
    if has_base_row:
        notes.append("Base: before the first step.")
    if base := find_untrained_variant(runs):
        notes.append(f"{base} is the untrained model.")
    end_keys = [*(key for key, _ in find_end_accuracy_keys(runs).values()), *find_benchmark_metrics(runs).values()]
    if final_keys := [key for key in end_keys if key.startswith(keys.AFTER_TRAINING)]:
        notes.append(f"Trained models had {describe_final_evaluation(final_keys[0])}.")
        if has_base_row:
            same = "The base model had the same problems and number of responses."
            notes.append(same if has_final_base_evaluation(runs) else NO_BASE_EVALUATION)
    elif not runs.has_one_step:
        notes.append(f"Trained models: {LATE_MEAN}.")
    largest = table.groupby("set")["mean"].max()
    if largest.max() > 1 and largest.between(0, 1, inclusive="right").any():
        small = ", ".join(map(str, largest.index[largest.between(0, 1, inclusive="right")]))
        notes.append(f"No value of {small} is above 1: check that all columns have the same unit.")
    return " ".join(notes)


def _format_run_count(method_rows: pd.DataFrame) -> str:
    """``10``, or ``10 (2 diverged)``, for the rows of one method in `compute_final_scores`."""
    status_note = "; ".join(filter(None, dict.fromkeys(method_rows["not_complete"])))
    return f"{method_rows['runs'].max()}{f' ({status_note})' if status_note else ''}"


def _format_mean_with_interval(row: Row, format_value: Callable[[float], str], interval: bool) -> str:
    """``50.0 ± 24.8``: the mean and half of the interval from a row of `compute_final_scores`; a dash if there is
    none.
    """
    half_width = row["high"] - row["mean"] if interval else nan
    return format_value(row["mean"]) + ("" if isnan(half_width) else f" {PLUS_MINUS} {format_value(half_width)}")
