"""Writes the finding of a figure: one line about what its numbers support. Nothing while a run is still running.

Differences from a baseline are those of `minrl compare`, in the same sentence.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Concatenate

import numpy as np
import pandas as pd

from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.notes import RUN_NOTE_KINDS, exclude_note_kinds
from minrl.analysis.compare.ranking import SINGLE_RUN_CAVEAT, rank_at_primary_endpoints, rank_variants
from minrl.analysis.compare.result_columns import describe_compared_column
from minrl.analysis.figures.style import assign_series_styles
from minrl.analysis.figures.units import choose_display_unit
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_table_endpoints
from minrl.analysis.measures.number_format import LARGE_SCALE, TINY_SCALE
from minrl.analysis.measures.outcomes import compute_late_means, has_single_runs
from minrl.analysis.runs import Runs
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.analysis.runs.tuning import has_tuning_runs
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core.values import join_truncated

MAX_DECIMALS = 8
_MAX_NAMED = 4  # variants whose differences a finding lists
PERCENT_FORMAT = "{:.1f}%"
PLUS_MINUS_NOTE = f"{PLUS_MINUS} half of the 95% interval"
TOO_FEW_PAIRS_NOTE = f"Fewer than {MIN_UNITS} pairs of runs a variant: too few to show a difference"


def describe_too_few_runs(runs: Runs) -> str:
    """`TOO_FEW_PAIRS_NOTE` if no variant has enough runs for an interval, otherwise ""."""
    return "" if runs.runs["point"].value_counts().max() >= MIN_UNITS else TOO_FEW_PAIRS_NOTE


def empty_while_running[**P](describe: Callable[Concatenate[Runs, P], str]) -> Callable[Concatenate[Runs, P], str]:
    """Makes a function return "" while a run is running, because late and final values are not known yet."""

    def wrapper(runs: Runs, /, *args: P.args, **kwargs: P.kwargs) -> str:
        return "" if (runs.runs["state"] == "running").any() else describe(runs, *args, **kwargs)

    return wrapper


@empty_while_running
def describe_baseline_differences(
    runs: Runs, baseline: str, shown: Collection[str] | None = None, unpaired: bool = False
) -> str:
    """`describe_main_finding`, with the differences of the first variants, for a figure that does not print them.

    shown: names only these variants. They are still corrected for all, as in `minrl compare`.
    """
    if has_tuning_runs(runs):
        return ""
    comparisons = Comparisons([runs.at_all_values or runs], checks=False, unpaired=unpaired)
    return describe_main_finding(comparisons, baseline, shown, with_differences=True)


def describe_main_finding(
    comparisons: Comparisons, baseline: str, shown: Collection[str] | None = None, with_differences: bool = False
) -> str:
    """The answer of `minrl compare`, and what applies to all its differences."""
    runs = comparisons.runs
    rankings = rank_at_primary_endpoints(comparisons, baseline)
    columns = []
    for name in map(comparisons.endpoints.resolve, choose_headline_endpoints(runs)):
        if ranked := [result for result in rankings[name] if shown is None or result.difference.of in shown]:
            level = comparisons.variant_mean(baseline, name, baseline)
            columns.append(EndpointColumn(name, level, ranked, is_headline=True))
    sentences = []
    if columns:
        sentences.append(describe_answer(columns, names_endpoint=not with_differences).removesuffix("."))
        sentences += [_list_differences(comparisons, column) for column in columns if with_differences]
        if axes := find_averaged_axes(runs):
            sentences.append(f"Means over {' and '.join(axes)}")
    elif has_single_runs(runs) and len(comparisons.variants) > 1:
        sentences.append(SINGLE_RUN_CAVEAT)
    return ". ".join([*sentences, *_list_comparison_notes(comparisons, baseline)])


def _list_differences(comparisons: Comparisons, column: EndpointColumn) -> str:
    """The title of the column, and its first cells. Significant ones come first."""
    described = describe_compared_column(comparisons, column, "main")
    cells = []
    for result in sorted(column.ranked, key=lambda result: not result.is_clear):
        cell = described.cells[result.difference.of]
        is_withheld = result.is_in_doubt or result.difference.untested is not None
        cells.append(f"{result.difference.names[0]} {cell.text}" + (f" ({cell.verdict})" if is_withheld else ""))
    return f"{described.title}: {join_truncated(cells, _MAX_NAMED)}"


def list_comparison_notes(runs: Runs, baseline: str) -> list[str]:
    """Notes on what no sweep has planned, such as the step at which runs of different lengths are compared."""
    return [] if runs.are_trials else _list_comparison_notes(Comparisons([runs], checks=False), baseline)


def _list_comparison_notes(comparisons: Comparisons, baseline: str) -> list[str]:
    if comparisons.runs.are_trials:
        return []
    endpoints = choose_table_endpoints(comparisons.runs)
    if not endpoints:
        return []
    differences = [ranked.difference for ranked in rank_variants(comparisons, baseline, endpoints[0])]
    notes = (note for difference in differences if difference.n for note in difference.notes)
    return [note.capitalized for note in exclude_note_kinds(notes, *RUN_NOTE_KINDS)]


def get_variant_display_names(variants: Collection[str]) -> dict[str, str]:
    """The name of each variant in legends."""
    return {label: style.name for label, style in assign_series_styles(sorted(variants)).items()}


@empty_while_running
def describe_late_means(runs: Runs, metrics: Mapping[str, str]) -> str:
    """The late values of the variants for each metric in `metrics` (key: description)."""
    units = {description: choose_display_unit(runs, key) for key, description in metrics.items()}
    formats = {description: PERCENT_FORMAT if unit.is_percent else "" for description, unit in units.items()}
    by_run = {
        description: units[description].factor * compute_late_means(runs, key) for key, description in metrics.items()
    }
    by_run = {description: values for description, values in by_run.items() if np.isfinite(values).any()}
    if not by_run:
        return ""
    listing = "; ".join(
        f"{description} {format_values_or_range(runs, mean_by_grid_cell(runs, values), formats[description])}"
        for description, values in by_run.items()
    )
    num_missing = max(int((~np.isfinite(values)).sum()) for values in by_run.values())
    missing_note = f"without {num_missing} of {len(runs.runs)} that ended before" if num_missing else ""
    method = ", ".join(filter(None, (describe_averaging(runs), missing_note)))
    return f"{'Scores' if runs.has_one_step else 'Late in training'}: {listing}" + (f" ({method})" if method else "")


def format_values_or_range(runs: Runs, values: pd.Series[float], number_format: str = "") -> str:
    """Formats one value per grid cell: both with their names if there are two, otherwise as a range."""
    if len(values) != 2:
        return format_value_range(values, number_format)
    names = get_legend_names(runs)
    order = [cell for cell in names if cell in values.index]
    pair = [values[cell] for cell in order]
    numbers = list(map(number_format.format, pair)) if number_format else format_with_same_decimals(*pair)
    return ", ".join(f"{names[cell]} {number}" for cell, number in zip(order, numbers, strict=True))


def describe_averaging(runs: Runs) -> str:
    """Explains the numbers of `format_values_or_range`: ``means over runs, lowest to highest variant``."""
    parts = []
    if not has_single_runs(runs):
        parts.append("means over runs")
    if len(runs.selected_cells) > 2:
        parts.append("lowest to highest variant")
    return ", ".join(parts)


def get_legend_names(runs: Runs) -> dict[str, str]:
    """Returns the legend names of grid cells and variants, in the order of the legend."""
    cell_names = {label: style.name for label, style in assign_series_styles(runs.points).items()}
    return cell_names | get_variant_display_names(set(runs.runs["variant"]))


def mean_by_grid_cell(runs: Runs, values: pd.Series[float]) -> pd.Series[float]:
    """Averages `values` [runs] within each grid cell, without those that are not finite."""
    by_cell: pd.Series[float] = pd.Series(values.to_numpy(), index=runs.runs["point"].to_numpy(), dtype=float)
    finite: pd.Series[float] = by_cell[np.isfinite(by_cell)]
    return finite.groupby(level=0, sort=False).mean()


def format_value_range(values: Sequence[float] | pd.Series[float], number_format: str = "") -> str:
    """Formats the range as ``0.390 to 0.411``, or as one number if both ends round to it."""
    ends = min(values), max(values)
    low, high = (number_format.format(end) for end in ends) if number_format else format_with_same_decimals(*ends)
    return low if low == high else f"{low} to {high}"


def format_with_same_decimals(*values: float) -> list[str]:
    """The numbers with three decimals, or more if the smallest one needs them. All have the same number of decimals."""
    magnitudes = [abs(value) for value in values if value and np.isfinite(value)]
    if magnitudes and max(magnitudes) < TINY_SCALE / 10:
        return [use_unicode_minus(f"{value:.2e}") for value in values]
    digits = 2 if magnitudes and LARGE_SCALE <= min(magnitudes) <= max(magnitudes) < 1000 else 3
    visible = [magnitude for magnitude in magnitudes if round(magnitude, MAX_DECIMALS) > 0]
    while any(round(magnitude, digits) == 0 for magnitude in visible):
        digits += 1
    number_format = ",.0f" if any(magnitude >= 1000 for magnitude in magnitudes) and digits == 3 else f".{digits}f"
    return [use_unicode_minus(f"{value:{number_format}}") for value in values]


def use_unicode_minus(text: str) -> str:
    """Replaces hyphens by minus signs, which are as wide as plus signs."""
    return text.replace("-", "\N{MINUS SIGN}")
