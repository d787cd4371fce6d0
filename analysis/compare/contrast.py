"""Describes two variants: the settings in which they differ, the difference at each endpoint, and a summary."""

from collections.abc import Mapping, Sequence
from math import nan

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import (
    PairedDifference,
    describe_endpoint,
    format_p_value,
)
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.footnotes import (
    describe_collapse_effects,
    describe_test_methods,
    list_unchecked_notes,
)
from minrl.analysis.compare.percentage_points import (
    choose_number_format,
)
from minrl.analysis.compare.ranking import correct_for_study, rank_at_primary_endpoints
from minrl.analysis.compare.result_table import describe_difference
from minrl.analysis.measures import headlines
from minrl.analysis.measures.budget import describe_budget
from minrl.analysis.measures.end_scores import END_SCORE, STEADY_SCORE
from minrl.analysis.measures.endpoints import AFTER, LATE
from minrl.analysis.measures.metric_aliases import is_logged
from minrl.analysis.measures.named_evaluations import list_evaluation_columns
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import SettingDifference
from minrl.analysis.runs.untrained import has_untrained
from minrl.analysis.statistics.means import ALPHA
from minrl.core.text_table import TextTable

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
    if budget is XAxis.step:
        parts.append("Early, late: means over the first and last quarter of the steps.")
    else:
        parts.append(describe_budget(budget))
    legend = " ".join(parts)
    return "\n".join([*describe_test_methods(differences), *list_unchecked_notes(differences[:1]), legend])


def compare_at_all_endpoints(comparisons: Comparisons, of: str, against: str) -> dict[str, PairedDifference]:
    """`of` minus `against`: the headlines, the named evaluations, and the endpoints of `TABLE_ROWS` that a run has.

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
        END_SCORE if name == STEADY_SCORE and comparisons.endpoints.resolve(name) != "averaged_score" else name
        for name in headline_names
    ]
    evaluations = list_evaluation_columns(runs) if comparisons.budget is XAxis.step else []
    names = dict.fromkeys([*headline_names, *(evaluation.endpoint for evaluation in evaluations), *TABLE_ROWS])
    by_endpoint = {name: comparisons.try_compare(of, against, name) for name in names}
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


def summarize_contrast(comparisons: Comparisons, by_endpoint: Mapping[str, PairedDifference]) -> str:
    """Summarises `compare_at_all_endpoints`: the answer, and which other late endpoints clearly differ."""
    name, headline = next(iter(by_endpoint.items()))
    of, against = headline.sides
    rankings = rank_at_primary_endpoints(comparisons, against, of)
    ranked = rankings.get(comparisons.endpoints.resolve(name)) or correct_for_study(comparisons, [of], against, [name])
    column = EndpointColumn(name, nan, ranked, is_headline=True)
    return " ".join([describe_answer([column], names_endpoint=True), *describe_other_endpoints(by_endpoint)])


def describe_other_endpoints(by_endpoint: Mapping[str, PairedDifference]) -> list[str]:
    """Sentences on what a tested headline does not show: its sign by base model, and the late endpoints that differ."""
    name, headline = next(iter(by_endpoint.items()))
    if not headline.is_tested:
        return []
    sentences = []
    if headline.method is ComparisonMethod.paired and len({mean > 0 for mean in headline.by_base.values()}) > 1:
        sentences.append("The base models disagree in sign.")
    changes = [
        f"{describe_endpoint(difference)} is {'higher' if difference.effect > 0 else 'lower'}"
        for key, difference in by_endpoint.items()
        if key != name and key in TABLE_ROWS and difference.definition.when in (LATE, AFTER) and difference.p < ALPHA
    ]
    if changes:
        sentences.append(f"With {headline.names[0]}, {run_usage.join_with_conjunction(changes)}.")
    return sentences


def build_settings_table(keys: Sequence[SettingDifference], of: str, against: str) -> TextTable:
    """One row for each setting in which the two variants differ, with both values."""
    return TextTable(["setting", of, against], [(setting.key, setting.first, setting.second) for setting in keys])


def build_endpoints_table(by_endpoint: Mapping[str, PairedDifference]) -> TextTable:
    """One row per endpoint: the difference, its interval, p and the number of pairs; dashes if there is no pair."""
    first = next(iter(by_endpoint.values()))
    head = [f"{' - '.join(first.names)}{first.budget.at_equal}", "difference", "95% interval", "p", "n", "runs"]
    rows = []
    for difference in by_endpoint.values():
        cell, label = describe_difference(difference), describe_endpoint(difference)
        rows.append(
            [
                label if difference.ratio else choose_number_format([difference]).add_unit(label),
                cell.effect,
                cell.interval or cell.noise or "-",
                format_p_value(difference) if difference.is_tested else "-",
                ", ".join(map(str, dict.fromkeys(difference.counts))),
                difference.marks,
            ]
        )
    num_columns = len(head) if any(difference.marks for difference in by_endpoint.values()) else len(head) - 1
    return TextTable(head[:num_columns], [row[:num_columns] for row in rows], "lrrrrl")
