"""Compares every variant with one baseline late in training: one row per variant, one column per endpoint."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from math import nan
from statistics import fmean

import pandas as pd

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.comparisons import Comparisons, NoPairError, Side, list_side_variants
from minrl.analysis.compare.difference import (
    PLUS_MINUS,
    PairedDifference,
    describe_endpoint,
    format_side_name,
)
from minrl.analysis.compare.footnotes import describe_collapse_effects, describe_test_methods, list_unchecked_notes
from minrl.analysis.compare.notes import ComparisonNote
from minrl.analysis.compare.percentage_points import (
    NumberFormat,
    choose_number_format,
)
from minrl.analysis.compare.ranking import (
    AdjustedDifference,
    are_single_runs,
    correct_for_study,
    rank_at_primary_endpoints,
    rank_variants,
)
from minrl.analysis.compare.result_table import ResultCell, describe_difference
from minrl.analysis.measures import headlines
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.budget import describe_budget, metric_supports_budget
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES
from minrl.analysis.measures.endpoints import LOG_RATIO, Endpoint
from minrl.analysis.measures.named_evaluations import EvaluationColumn, list_evaluation_columns
from minrl.analysis.measures.outcomes import is_averaged_weights_key
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, drafts

LATE_MEAN = "mean over the last quarter of the steps"
LATE_NOTE = f"Late: {LATE_MEAN}."
AVERAGED_WEIGHTS_NOTE = "The held-out result is measured on weights averaged over the late steps, to lower the noise."
NO_HEADLINE = "No metric is known to be an accuracy or a reward: name the main one with --metric."
RUN_ISSUES_HEADING = "runs"  # the heading of the column that marks rows
DIFFERENCE_COLUMNS = [
    "endpoint",
    "of",
    "against",
    "effect",
    "low",
    "high",
    "unit",
    "p",
    "n",
    "significant",
    "runs",
    "notes",
    "method",
    "n_of",
    "n_against",
    "repeat_range",
    "problems_low",
    "problems_high",
    "without_collapsed",
    "verdict",
    "ratio",
    "ratio_low",
    "ratio_high",
]
MAX_RATIO_MISMATCH = 1.5  # the factor by which a shown ratio may differ from that of the means
_MAX_LISTED = 20  # above this number, `describe_hidden_metrics` lists sections such as perf/* instead of single metrics


@dataclass(frozen=True)
class EndpointColumn:
    """One endpoint: the baseline's mean, the differences of the other variants, and whether it is a main result."""

    endpoint: str
    level: float
    ranked: Sequence[AdjustedDifference]
    is_headline: bool = False

    @property
    def family(self) -> int:
        """The number of columns that are corrected together with it, including itself."""
        return self.ranked[0].num_endpoints if self.ranked else 1

    @property
    def words(self) -> str:
        return self.definition.label

    @property
    def definition(self) -> Endpoint:
        """The endpoint of most rows. Rows can differ: variants without a final evaluation use the late ones."""
        differences = [result.difference for result in self.ranked]
        with_pairs = [difference for difference in differences if difference.n]
        counts = Counter(difference.definition for difference in with_pairs or differences)
        return counts.most_common(1)[0][0]

    @cached_property
    def numbers(self) -> NumberFormat:
        """The format of its means and differences."""
        return choose_number_format(result.difference for result in self.ranked)

    @cached_property
    def is_ratio(self) -> bool:
        """Whether all of its differences are shown as ratios."""
        shown = [result.difference for result in self.ranked if result.difference.has_numbers]
        return bool(shown) and all(map(self._has_fitting_ratio, shown))

    def _has_fitting_ratio(self, difference: PairedDifference) -> bool:
        """Whether it has a ratio that fits the means next to it. One run near 0 moves a geometric mean far away."""
        if difference.ratio is None:
            return False
        if difference.unit == LOG_RATIO or not self.level > 0:
            return True
        of_means = 1 + difference.effect / self.level
        return 1 / MAX_RATIO_MISMATCH <= of_means / difference.ratio.value <= MAX_RATIO_MISMATCH

    def describe_cell(self, result: AdjustedDifference) -> ResultCell:
        """One of its differences as text."""
        return describe_difference(result, self.numbers, self.is_ratio)


def compare_with_baseline(
    comparisons: Comparisons, against: Side, endpoints: Sequence[str] | None = None, of: Side | None = None
) -> list[EndpointColumn]:
    """The columns of all variants minus the baseline `against`, headlines first. Every variant is in every column.

    endpoints: the first is the headline. By default minrl chooses them. It then corrects the benchmarks of the main
    result together, and drops other columns in which no variant can be compared.
    of: compares only this side. Like `against`, it may be the mean of several variants.

    Raises `NoPairError` if no variant has a pair of runs, and `ConfigError` if two variants are not comparable.
    """
    if not endpoints and drafts.list_open_questions(comparisons.sources):
        comparisons = comparisons.with_options(names_metric=False)
    headline_names = set(
        map(
            comparisons.endpoints.resolve,
            endpoints[:1] if endpoints else headlines.choose_headline_endpoints(comparisons.runs),
        )
    )
    names = dict.fromkeys(
        map(comparisons.endpoints.resolve, endpoints or choose_default_endpoints(comparisons.runs, comparisons.budget))
    )
    primary_rankings = {} if endpoints else rank_at_primary_endpoints(comparisons, against, of)
    columns = []
    for name in names:
        ranked = (
            primary_rankings[name] if name in primary_rankings else rank_variants(comparisons, against, name, of=of)
        )
        baseline_means = [
            comparisons.variant_mean(variant, name, against if isinstance(against, str) and not of else None)
            for variant in list_side_variants(against)
        ]
        columns.append(EndpointColumn(name, sum(baseline_means) / len(baseline_means), ranked, name in headline_names))
    if not any(map(_has_pairs, columns)):
        raise NoPairError(
            "; ".join(
                [
                    f"no variant can be compared with {format_side_name(list_side_variants(against))}",
                    *list_table_notes(columns[:1]),
                ]
            )
        )
    return [column for column in columns if endpoints or column.is_headline or _has_pairs(column)]


def compare_named_evaluations(comparisons: Comparisons, main: EndpointColumn) -> dict[EvaluationColumn, EndpointColumn]:
    """The rows of the main result in each named evaluation. Each is corrected for its own rows."""
    if comparisons.budget is not XAxis.step:
        return {}
    compared = {}
    rows, against = [result.difference.sides[0] for result in main.ranked], main.ranked[0].difference.sides[1]
    for evaluation in list_evaluation_columns(comparisons.runs):
        ranked = correct_for_study(comparisons, rows, against, [evaluation.endpoint])
        level = fmean(comparisons.variant_mean(variant, evaluation.endpoint) for variant in against)
        compared[evaluation] = EndpointColumn(evaluation.endpoint, level, ranked)
    return compared


def _has_pairs(column: EndpointColumn) -> bool:
    return any(result.difference.n for result in column.ranked)


def choose_default_endpoints(runs: Runs, budget: XAxis = XAxis.step) -> Sequence[str]:
    """The endpoints of a table if the user names none, without those that cannot be measured at this budget."""
    return [
        name
        for name in headlines.choose_table_endpoints(runs)
        if budget is XAxis.step or name in END_SCORE_ALIASES or metric_supports_budget(name)
    ]


def format_table_legend(columns: Sequence[EndpointColumn]) -> str:
    """The legend below the table of `compare_with_baseline`. It explains only the methods and symbols that occur."""
    differences = [result.difference for column in columns for result in column.ranked]
    budget = differences[0].budget
    is_tested = any(difference.is_tested for difference in differences)
    first = (
        "values"
        if are_single_runs([result for column in columns for result in column.ranked])
        else "means over its runs"
    )
    text = f"First line: the baseline's {first}. Below: differences" if budget is XAxis.step else "Differences"
    text = "\n".join(
        [
            *describe_test_methods(differences),
            *(
                [AVERAGED_WEIGHTS_NOTE]
                if any(is_averaged_weights_key(column.definition.key) for column in columns)
                else []
            ),
            *list_unchecked_notes(result.difference for result in columns[0].ranked),
            f"{text} from the baseline",
        ]
    )
    if is_tested:
        family = max(column.family for column in columns)
        if family <= 1:
            scope = "the whole column"
        elif family == len(columns):
            scope = "the whole table"
        else:
            first = "the first" if columns[0].family > 1 else "the first column, for the next"
            scope = f"{first} {family} columns together, and for each other column"
        text += f", {PLUS_MINUS} half of the 95% interval. *: significant after correction for {scope} (Holm, 5%)"
    if budget is not XAxis.step:
        return f"{text}. {describe_budget(budget)}"
    return f"{text}. {LATE_NOTE}" if any(difference.definition.is_late for difference in differences) else f"{text}."


def list_table_notes(columns: Sequence[EndpointColumn]) -> list[str]:
    """Lines that name every run which is not used, is not complete or has collapsed."""
    lines = merge_difference_notes([result.difference for column in columns for result in column.ranked])
    first_column = columns[0].ranked if columns else ()
    return [*lines, *describe_collapse_effects([result.difference for result in first_column])]


def merge_difference_notes(differences: Sequence[PairedDifference]) -> list[ComparisonNote]:
    """The notes of these differences, merged over their endpoints."""
    notes_by_endpoint: dict[str, list[ComparisonNote]] = {}
    for difference in differences:
        notes_by_endpoint.setdefault(describe_endpoint(difference), []).extend(difference.notes)
    return run_usage.merge_endpoint_notes(notes_by_endpoint)


def describe_hidden_metrics(comparisons: Comparisons, endpoints: Sequence[str]) -> str | None:
    """One line with the metrics that these endpoints do not measure, by the names that they were logged under."""
    runs = comparisons.runs
    logged_as = {minrl_name: name for name, minrl_name in comparisons.runs.declared.names.items()}
    shown = [*endpoints, BENCHMARK_MEAN]
    hidden = [
        logged_as.get(key, key) for key in (*runs.logged, *runs.unread) if not headlines.is_measured_by(key, shown)
    ]
    if len(hidden) > _MAX_LISTED:
        sections = Counter(key.partition("/")[0] for key in hidden if "/" in key)
        hidden = [f"{part}/*" if sections[part := key.partition("/")[0]] > 1 else key for key in hidden]
    return f"Not shown (choose with --metric): {', '.join(sorted(set(hidden)))}." if hidden else None


def list_all_variants(sources: Sequence[Runs], against: str) -> list[str]:
    """All variants of the sources, also planned ones, and the baseline, which may be the untrained base model."""
    planned = {str(trial["variant"]) for runs in sources for trial in runs.missing}
    return sorted({str(variant) for runs in sources for variant in runs.runs["variant"].unique()} | planned | {against})


def list_compared_variants(sources: Sequence[Runs], of: Side | None, against: Side) -> list[str]:
    """The variants of both sides; without `of`, all."""
    baseline = list_side_variants(against)
    return [*list_side_variants(of), *baseline] if of else sorted({*list_all_variants(sources, baseline[0]), *baseline})


def build_difference_frame(columns: Sequence[EndpointColumn]) -> pd.DataFrame:
    """One row per endpoint and variant, with `DIFFERENCE_COLUMNS`. `p` is corrected as the stars are (Holm)."""
    return pd.DataFrame(
        [_build_frame_row(ranked) for column in columns for ranked in column.ranked], columns=DIFFERENCE_COLUMNS
    )


def _build_frame_row(ranked: AdjustedDifference) -> dict[str, object]:
    difference = ranked.difference
    test = {"p": ranked.p} if difference.n else dict.fromkeys(("low", "high", "p"), nan)
    problems = difference.over_problems
    without = difference.without_collapsed
    n_of, n_against = difference.counts
    ratio, ratio_low, ratio_high = difference.ratio or (nan, nan, nan)
    return {
        **vars(difference),
        **test,
        "significant": ranked.is_clear,
        "runs": difference.mark,
        "notes": "; ".join(difference.notes),
        "method": str(difference.method) if difference.n else "",
        "n_of": n_of,
        "n_against": n_against,
        "problems_low": problems.low if problems else nan,
        "problems_high": problems.high if problems else nan,
        "without_collapsed": without.effect if without else nan,
        "verdict": ranked.verdict,
        "ratio": ratio,
        "ratio_low": ratio_low,
        "ratio_high": ratio_high,
    }


def summarize_row_issues(columns: Sequence[EndpointColumn]) -> dict[str, str]:
    """The mark of each variant's row, such as ``2 diverged``. Variants whose runs are all complete have none.

    A mark that applies to only some of the columns follows their headings.
    """
    against = columns[0].ranked[0].difference.against
    by_variant: dict[str, dict[str, list[str]]] = {}
    for column in columns:
        differences = [result.difference for result in column.ranked]
        in_column = {difference.of: _summarize_cell_issues(difference, column) for difference in differences}
        in_column[against] = run_usage.summarize_run_issues(differences[0].accounts, against, partners=False)
        for variant, mark in in_column.items():
            by_variant.setdefault(variant, {}).setdefault(mark, []).append(column.words)
    texts = {}
    for variant, headings_by_mark in by_variant.items():
        (first_mark, _), *others = headings_by_mark.items()
        further = [f"{run_usage.join_with_conjunction(headings)}: {mark}" for mark, headings in others if mark]
        texts[variant] = "; ".join(filter(None, [first_mark, *further]))
    return {variant: mark for variant, mark in texts.items() if mark}


def _summarize_cell_issues(difference: PairedDifference, column: EndpointColumn) -> str:
    words = describe_endpoint(difference)
    other_endpoint = f"by {words}" if difference.n and words != column.words else ""
    return ", ".join(filter(None, (difference.mark, other_endpoint)))
