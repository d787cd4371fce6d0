"""Describes two variants: the settings in which they differ, the difference at each endpoint, and a summary."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from math import nan

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import (
    PairedDifference,
    describe_endpoint,
    format_confidence_interval,
    format_fallback_interval,
)
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.footnotes import (
    describe_collapse_effects,
    describe_test_methods,
    list_unchecked_notes,
)
from minrl.analysis.compare.percentage_points import (
    add_table_unit,
    format_table_number,
)
from minrl.analysis.compare.ranking import apply_holm_correction
from minrl.analysis.measures import headlines
from minrl.analysis.measures.budget import describe_budget
from minrl.analysis.measures.end_scores import END_SCORE, STEADY_SCORE
from minrl.analysis.measures.endpoints import AFTER, ENDPOINTS, LATE
from minrl.analysis.measures.metric_aliases import is_logged
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import SettingDifference
from minrl.analysis.runs.settings import AblationPair, explain_no_ablation_pair, list_ablation_pairs
from minrl.analysis.runs.untrained import has_untrained
from minrl.analysis.statistics.means import ALPHA
from minrl.core.errors import ConfigError
from minrl.core.text_table import Cell, StyledText, TextTable

# The rows of the table for minrl's trainer. For other runs, their headlines come first.
TABLE_ROWS = (
    "score_early",
    "end_score",
    "accuracy_early",
    "accuracy_late",
    "entropy_early",
    "entropy_late",
    "kl_early",
    "kl_late",
    "pass_at_k_early",
    "pass_at_k",
)


def format_contrast_legend(differences: Sequence[PairedDifference]) -> str:
    """The legend below a table of this module."""
    budget = differences[0].budget
    parts = []
    if any(difference.is_tested for difference in differences):
        parts.append("p is not corrected for the number of rows.")
    if any(difference.ratio and difference.is_tested for difference in differences):
        parts.append("For KL, it is that of the ratio.")
    if budget is XAxis.step:
        parts.append("Early, late: means over the first and last quarter of the steps.")
    else:
        parts.append(describe_budget(budget))
    legend = " ".join(parts)
    return "\n".join([*describe_test_methods(differences), *list_unchecked_notes(differences[:1]), legend])


def compare_at_all_endpoints(comparisons: Comparisons, of: str, against: str) -> dict[str, PairedDifference]:
    """`of` minus `against`: first the headlines, then each other endpoint of `TABLE_ROWS` that any run has.

    Runs without `has_standard_endpoints` begin with the columns of their table.

    Raises `ConfigError` if the variants are not comparable, or if there is no such endpoint.
    """
    runs = comparisons.runs
    headline_names = (
        headlines.choose_headline_endpoints(runs)
        if has_standard_endpoints(runs)
        else headlines.choose_table_endpoints(runs)
    )
    headline_names = [
        END_SCORE if name == STEADY_SCORE and comparisons.resolve_endpoint(name) != "averaged_score" else name
        for name in headline_names
    ]
    by_endpoint = {
        name: comparisons.try_compare(of, against, name) for name in dict.fromkeys([*headline_names, *TABLE_ROWS])
    }
    if not any(difference.n for difference in by_endpoint.values()):
        comparisons.difference(of, against, next(iter(by_endpoint)))  # raises
    logged = () if has_untrained(runs) else runs.logged  # the untrained model has no metrics of training
    return {
        name: difference
        for name, difference in by_endpoint.items()
        if difference.n or name in headline_names or is_logged(name, logged)
    }


def has_detail_view(comparisons: Comparisons) -> bool:
    """Whether there is more to show of two variants than their table: endpoints of minrl's trainer, or curves."""
    return has_standard_endpoints(comparisons.runs) or not comparisons.runs.has_one_step


def has_standard_endpoints(runs: Runs) -> bool:
    """Whether `TABLE_ROWS` suit these runs. They need steps, and one main result."""
    if runs.has_one_step:
        return False
    return len(headlines.choose_primary_endpoints(runs)) == 1 and any(
        is_logged(name, runs.logged) for name in TABLE_ROWS
    )


def list_contrast_notes(by_endpoint: Mapping[str, PairedDifference]) -> list[str]:
    """Lines that name every run which is not used, is not complete or has collapsed."""
    notes = {describe_endpoint(difference): difference.notes for difference in by_endpoint.values()}
    return [*run_usage.merge_endpoint_notes(notes), *describe_collapse_effects(list(by_endpoint.values())[:1])]


def compare_single_changes(comparisons: Comparisons) -> tuple[list[tuple[AblationPair, PairedDifference]], list[str]]:
    """Compares all pairs of variants that differ in exactly one part, at the headline endpoint.

    Returns the differences, largest standardised effect first, and lines about the runs and variants that are not
    used. Raises `ConfigError` if no two variants differ in one part only, or if none of them has a pair of runs.
    """
    pairs = list_ablation_pairs(comparisons.runs)
    if not pairs:
        raise ConfigError(f"{explain_no_ablation_pair(comparisons.runs)}; name any two by --of and --against")
    name = next(iter(headlines.choose_headline_endpoints(comparisons.runs)), END_SCORE)
    by_switch = [(pair, comparisons.try_compare(pair.of, pair.against, name)) for pair in pairs]
    if not any(difference.n for _, difference in by_switch):
        comparisons.difference(pairs[0].of, pairs[0].against, name)  # raises
    lines: list[str] = list(dict.fromkeys(line for _, difference in by_switch for line in difference.notes))
    paired_variants = {variant for pair in pairs for variant in (pair.of, pair.against)}
    if others := [variant for variant in comparisons.variants if variant not in paired_variants]:
        lines.append(f"not in such a pair: {', '.join(others)}. --against VARIANT compares all variants")
    return sorted(by_switch, key=lambda row: -_tested_effect_size(row[1])), lines


def _tested_effect_size(difference: PairedDifference) -> float:
    return abs(difference.standardised) if difference.is_tested and not difference.is_in_doubt else 0.0


def summarize_contrast(by_endpoint: Mapping[str, PairedDifference]) -> str:
    """Summarises `compare_at_all_endpoints`: the answer, and which other late endpoints clearly differ."""
    name, headline = next(iter(by_endpoint.items()))
    column = EndpointColumn(name, nan, apply_holm_correction([headline]), is_headline=True)
    sentences = [describe_answer([column], names_endpoint=True)]
    if not headline.is_tested:
        return sentences[0]
    if headline.method is ComparisonMethod.paired and len({mean > 0 for mean in headline.by_base.values()}) > 1:
        sentences.append("The base models disagree in sign.")
    changes = [
        f"{describe_endpoint(difference)} is {'higher' if difference.effect > 0 else 'lower'}"
        for key, difference in by_endpoint.items()
        if key != name and key in TABLE_ROWS and difference.definition.when in (LATE, AFTER) and difference.p < ALPHA
    ]
    if changes:
        sentences.append(f"With {headline.of}, {run_usage.join_with_conjunction(changes)}.")
    return " ".join(sentences)


def build_settings_table(keys: Sequence[SettingDifference], of: str, against: str) -> TextTable:
    """One row for each setting in which the two variants differ, with both values."""
    return TextTable(["setting", of, against], [(setting.key, setting.first, setting.second) for setting in keys])


def order_endpoints(by_endpoint: Mapping[str, PairedDifference]) -> list[str]:
    """The endpoints of a `compare_at_all_endpoints` and of `TABLE_ROWS`, as tables list them."""
    return [*(name for name in by_endpoint if name not in TABLE_ROWS), *TABLE_ROWS]


def build_endpoints_table(by_endpoint: Mapping[str, PairedDifference]) -> TextTable:
    """One row per endpoint: the difference, its interval, p and the number of pairs; dashes if there is no pair."""
    first = next(iter(by_endpoint.values()))
    issues_heading = _run_issues_heading(by_endpoint.values())
    rows: list[Sequence[Cell]] = []
    for name in order_endpoints(by_endpoint):
        difference = by_endpoint.get(name)
        if difference is None:
            rows.append([ENDPOINTS["score" if name == END_SCORE else name].heading, "-", "-", "-", "-"])
            continue
        heading = add_table_unit(describe_endpoint(difference), difference)
        row = [heading, *_format_statistics(difference)]
        if issues_heading:
            row.append(difference.marks)
        rows.append(row)
    return TextTable(
        [f"{first.of} - {first.against}{first.budget.at_equal}", *_STATISTICS_HEADINGS, *issues_heading], rows, "lrrrrl"
    )


def build_changes_table(by_switch: Sequence[tuple[AblationPair, PairedDifference]]) -> TextTable:
    """One row for each pair of `compare_single_changes`, with its effect in standard deviations of the paired
    differences.
    """
    issues_heading = _run_issues_heading(difference for _, difference in by_switch)
    rows = []
    for pair, difference in by_switch:
        size = f"{difference.standardised:+.2f}" if difference.is_tested else "-"
        row = [f"{pair.of} - {pair.against}", *_format_statistics(difference), size, pair.change]
        if issues_heading:
            row.append(difference.marks)
        rows.append(row)
    return TextTable(["variants", *_STATISTICS_HEADINGS, "effect / sd", "setting", *issues_heading], rows, "lrrrrrl")


def build_narrow_changes_table(by_switch: Sequence[tuple[AblationPair, PairedDifference]]) -> TextTable:
    """`build_changes_table` for 80 columns: with the setting below the variants, and no standardised effect."""
    rows: list[Sequence[Cell]] = []
    for pair, difference in by_switch:
        rows.append([f"{pair.of} - {pair.against}", *_format_statistics(difference)])
        rows.append([StyledText(pair.change, "dim")])
        if difference.marks:
            rows.append([difference.marks])
    return TextTable(["variants and setting", *_STATISTICS_HEADINGS], rows, "lr")


def _run_issues_heading(differences: Iterable[PairedDifference]) -> tuple[str, ...]:
    """The heading of the column of marks, if any row has one."""
    return ("runs",) if any(difference.marks for difference in differences) else ()


_STATISTICS_HEADINGS = ("difference", "95% interval", "p", "n")


def _format_statistics(difference: PairedDifference) -> tuple[str, str, str, str]:
    tested = difference.is_tested
    if difference.has_interval:
        interval = format_confidence_interval(difference, format_table_number)
    else:
        interval = format_fallback_interval(difference, 4, format_table_number) or "-"
    n = ", ".join(map(str, dict.fromkeys(difference.counts)))
    return format_table_number(difference, difference.effect), interval, f"{difference.p:.2g}" if tested else "-", n
