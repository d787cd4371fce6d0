"""Compares every variant with a baseline at one endpoint, and sorts them into above, below and unclear."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from math import inf, isnan
from typing import Any

from minrl.analysis.compare.comparisons import Comparisons, Side, list_side_variants
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.footnotes import describe_collapsed_variants
from minrl.analysis.compare.percentage_points import (
    format_points_suffix,
    format_table_effect,
    format_table_number,
)
from minrl.analysis.compare.run_usage import has_one_run_per_cell, join_with_conjunction
from minrl.analysis.measures.headlines import choose_primary_endpoints
from minrl.analysis.runs.settings import list_control_variants
from minrl.analysis.statistics.holm import holm_adjust
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS
from minrl.core.limits import MAX_VARIANTS, LimitError
from minrl.core.values import join_truncated

SINGLE_RUN_CAVEAT = "One run for each variant cannot show whether a difference is more than chance"
FEW_RUNS_CAVEAT = f"Fewer than {MIN_UNITS} runs of a variant cannot show whether a difference is more than chance"
_MAX_NAMED = 3  # variants on each side of the baseline in a sentence about single runs
VariantFormatter = Callable[[PairedDifference], str]  # writes a variant with its difference


@dataclass(frozen=True)
class AdjustedDifference:
    """A difference among several. p is corrected for their number (Holm).

    is_in_doubt: it would be significant, but it depends on `PairedDifference.doubt`.
    is_control: its variant is a control among competing ones. It has a row, but no place in the headline.
    """

    difference: PairedDifference
    p: float
    is_in_doubt: bool = False
    is_control: bool = False

    @property
    def is_clear(self) -> bool:
        return self.p < ALPHA

    @property
    def verdict(self) -> str:
        """better or worse; higher or lower if it is not known which is better; "" unless the difference is clear."""
        if not self.is_clear:
            return ""
        is_lower = self.difference.effect < 0
        if self.difference.direction > 0:
            return "worse" if is_lower else "better"
        if self.difference.direction < 0:
            return "better" if is_lower else "worse"
        return "lower" if is_lower else "higher"


def rank_variants(
    comparisons: Comparisons, against: Side, endpoint: str, at: Mapping[str, Any] | None = None, of: Side | None = None
) -> list[AdjustedDifference]:
    """All other variants, largest gain first. Failed runs count as 0 for this order.

    Variants that cannot be compared come last. at: only runs at these values of the axes. of: only this side.

    Raises `ConfigError` if two variants are not comparable.
    """
    return rank_variants_by_endpoint(comparisons, against, [endpoint], at, of)[endpoint]


def rank_variants_by_endpoint(
    comparisons: Comparisons,
    against: Side,
    endpoints: Sequence[str],
    at: Mapping[str, Any] | None = None,
    of: Side | None = None,
) -> dict[str, list[AdjustedDifference]]:
    """The `rank_variants` at each endpoint, corrected for all variants and endpoints together."""
    others = [of] if of else [name for name in comparisons.variants if name not in list_side_variants(against)]
    if len(others) > MAX_VARIANTS:
        raise LimitError(
            f"{len(others) + 1:,} variants are above the limit of {MAX_VARIANTS:,} in one table. Compare two with "
            "--of and --against, or name the column of variants with --variant if these are problems or runs"
        )
    controls = comparisons.runs.cached(list_control_variants, lambda: list_control_variants(comparisons.runs))
    if all(variant in controls for variant in others):  # then the question is about them
        controls = []
    differences = [comparisons.try_compare(variant, against, name, at) for name in endpoints for variant in others]
    ranked = (
        replace(result, is_control=result.difference.of in controls) for result in apply_holm_correction(differences)
    )
    return {
        name: sorted((next(ranked) for _ in others), key=lambda result: -_gain_for_ranking(result.difference))
        for name in endpoints
    }


def rank_at_primary_endpoints(
    comparisons: Comparisons, against: Side, of: Side | None = None
) -> dict[str, list[AdjustedDifference]]:
    """The `rank_variants_by_endpoint` at the endpoints of the main result (`choose_primary_endpoints`)."""
    return rank_variants_by_endpoint(
        comparisons,
        against,
        list(dict.fromkeys(map(comparisons.resolve_endpoint, choose_primary_endpoints(comparisons.runs)))),
        of=of,
    )


def apply_holm_correction(differences: Sequence[PairedDifference]) -> list[AdjustedDifference]:
    """The differences in the same order, corrected for the number of those that have a pair of runs."""
    compared = [difference for difference in differences if difference.n]
    adjusted_p_values = zip(
        holm_adjust([difference.p for difference in compared]),
        holm_adjust([difference.unchecked_p for difference in compared]),
        strict=True,
    )
    ranked = []
    for difference in differences:
        p, unchecked = next(adjusted_p_values) if difference.n else (1.0, 1.0)
        is_in_doubt = difference.doubt is Doubt.reversal or (difference.doubt is not None and unchecked < ALPHA <= p)
        ranked.append(AdjustedDifference(difference, float(p), is_in_doubt))
    return ranked


def exclude_controls(ranked: Sequence[AdjustedDifference]) -> list[AdjustedDifference]:
    """The differences of the competing variants."""
    return [result for result in ranked if not result.is_control] or list(ranked)


def _gain_for_ranking(difference: PairedDifference) -> float:
    if not difference.n or difference.failure:
        return -inf
    return (difference.direction or 1) * difference.effect if isnan(difference.worst) else difference.worst


def summarize_rankings(
    by_endpoint: Sequence[Sequence[AdjustedDifference]],
    names: Mapping[str, str],
    intervals: bool = False,
    sizes: bool = True,
) -> list[str]:
    """Summarises each `rank_variants` in a sentence, with the variants' names from `names`.

    It names differences that are significant after the correction, and variants that could not be tested fairly. If
    several rankings have too few runs for a test, only the last of them mentions it.
    intervals: adds half of the 95% interval to each difference, for a sentence without its table.
    sizes: includes the differences. A page that shows them in a picture leaves them out.
    """

    def format_variant(difference: PairedDifference) -> str:
        if not sizes:
            return names[difference.of]
        text = (
            format_table_effect(difference)
            if intervals and difference.is_tested
            else format_table_number(difference, difference.effect, 3)
        )
        return f"{names[difference.of]} ({text}{format_points_suffix(difference)})"

    summaries = [
        _summarize_ranking(exclude_controls(ranked), names, format_variant, intervals) for ranked in by_endpoint
    ]
    last = max((index for index, (_, caveat) in enumerate(summaries) if caveat), default=None)
    return [f"{text} {caveat}." if index == last else text for index, (text, caveat) in enumerate(summaries)]


def are_single_runs(ranked: Sequence[AdjustedDifference]) -> bool:
    """Whether every compared variant has only one run."""
    return all(has_one_run_per_cell(result.difference.accounts) for result in ranked if result.difference.n)


def _summarize_ranking(
    ranked: Sequence[AdjustedDifference],
    names: Mapping[str, str],
    format_variant: VariantFormatter,
    intervals: bool,
) -> tuple[str, str]:
    """The finding, and what its runs cannot show; "" if they allow a test."""
    first = ranked[0].difference
    against = names[first.against]
    endpoint = first.label
    regular = [result for result in ranked if result.difference.untested is None and not result.is_in_doubt]
    tested = [result for result in regular if result.difference.is_tested]
    exceptions = _describe_withheld_verdicts(ranked, names, format_variant)
    if regular and not any(result.difference.is_tested for result in ranked):
        parts = [
            _describe_above_and_below(regular, names, format_variant),
            *_describe_gaps_beyond_noise(regular, names),
            *exceptions,
        ]
        caveat = SINGLE_RUN_CAVEAT if are_single_runs(regular) else FEW_RUNS_CAVEAT
    else:
        untested = [result for result in regular if not result.difference.is_tested]
        parts = _describe_test_results(tested, exceptions, against, names, format_variant, intervals)
        parts += _describe_too_few_runs(untested, format_variant)
        caveat = ""
    if collapsed := describe_collapsed_variants([result.difference for result in ranked], names):
        parts.append(collapsed)
    return f"In {endpoint}, {'; '.join(parts)}.", caveat


def _describe_test_results(
    tested: Sequence[AdjustedDifference],
    exceptions: Sequence[str],
    against: str,
    names: Mapping[str, str],
    format_variant: VariantFormatter,
    intervals: bool,
) -> list[str]:
    """The clear differences, then the `exceptions`, then the differences that are not clear."""
    significant = [result for result in tested if result.is_clear]
    sides = {
        "above": [result for result in significant if result.difference.effect > 0],
        "below": [result for result in significant if result.difference.effect < 0],
    }
    shown = [
        f"{_format_variant_list(results, format_variant)} {_is_or_are(len(results))} {side} {against}"
        for side, results in sides.items()
        if results
    ]
    parts = []
    if shown:
        parts.append(", and ".join(shown))
    parts += exceptions
    num_unclear = len(tested) - len(significant)
    if num_unclear and (significant or exceptions):
        others = f"{num_unclear} more {_is_or_are(num_unclear)} not clearly different"
        parts.append(others if significant else f"{others} from {against}")
    elif num_unclear:
        variant_label = _format_variant_list(tested, format_variant) if intervals else names[tested[0].difference.of]
        subject = f"none of {num_unclear} variants is" if num_unclear > 1 else f"{variant_label} is not"
        parts.append(f"{subject} clearly different from {against}")
    return parts


def _describe_too_few_runs(untested: Sequence[AdjustedDifference], format_variant: VariantFormatter) -> list[str]:
    """How many variants have too few runs for a test, and which of them exceed the noise."""
    if not untested:
        return []
    verb = "has" if len(untested) == 1 else "have"
    labels = {result.difference.of: format_variant(result.difference) for result in untested}
    return [f"{len(untested)} more {verb} too few runs for a test", *_describe_gaps_beyond_noise(untested, labels)]


def _describe_gaps_beyond_noise(ranked: Sequence[AdjustedDifference], names: Mapping[str, str]) -> list[str]:
    """For differences without a test: which exceed the spread of repeats, or their interval over problems."""
    differences = [result.difference for result in ranked]
    ranges = [
        (difference.of, abs(difference.effect) > difference.repeat_range)
        for difference in differences
        if difference.repeated
    ]
    models = [
        (difference.of, interval.low > 0 or interval.high < 0)
        for difference in differences
        if (interval := difference.over_problems)
    ]
    parts = []
    for members, noise_text in ((ranges, "repeats do"), (models, "the choice of problems explains")):
        if beyond_noise := [names[variant] for variant, is_far in members if is_far]:
            listing = (
                join_with_conjunction(beyond_noise)
                if len(beyond_noise) <= _MAX_NAMED + 1
                else join_truncated(beyond_noise, _MAX_NAMED)
            )
            verb = "differs" if len(beyond_noise) == 1 else "differ"
            parts.append(f"{listing} {verb} by more than {noise_text}")
        elif members:
            subject = f"{names[members[0][0]]} does not differ" if len(members) == 1 else "none of them differs"
            parts.append(f"{subject} by more than {noise_text}")
    return parts


def _describe_withheld_verdicts(
    ranked: Sequence[AdjustedDifference], names: Mapping[str, str], format_variant: VariantFormatter
) -> list[str]:
    """Names the differences in doubt, and the variants that have no test for another reason than few runs."""
    against = names[ranked[0].difference.against]
    parts = []
    for doubt in dict.fromkeys(result.difference.doubt for result in ranked if result.is_in_doubt):
        doubted = [result for result in ranked if result.is_in_doubt and result.difference.doubt is doubt]
        listing = _format_variant_list(doubted, format_variant)
        if len(doubted) == 1:
            parts.append(f"the difference of {listing} depends on {doubt}")
        else:
            parts.append(f"the differences of {listing} depend on {doubt}")
    untested = [result.difference for result in ranked if result.difference.untested is not None]
    for mark in dict.fromkeys(difference.failure.mark for difference in untested if difference.failure):
        failed = [
            names[difference.of] for difference in untested if difference.failure and difference.failure.mark == mark
        ]
        parts.append(f"there is no test of {join_with_conjunction(failed)} ({mark})")
    if without_pairs := [names[difference.of] for difference in untested if not difference.n]:
        parts.append(f"{join_with_conjunction(without_pairs)} cannot be compared with {against}")
    return parts


def _describe_above_and_below(
    ranked: Sequence[AdjustedDifference], names: Mapping[str, str], format_variant: VariantFormatter
) -> str:
    """The variants above and below the baseline, with the largest differences first."""
    against = names[ranked[0].difference.against]
    parts = []
    differences = sorted((result.difference for result in ranked), key=lambda difference: -abs(difference.effect))
    for side, sign in (("above", 1), ("equal to", 0), ("below", -1)):
        if on_side := [difference for difference in differences if _rounded_sign(difference) == sign]:
            labels = [format_variant(difference) if sign else names[difference.of] for difference in on_side]
            labels = (
                labels
                if len(on_side) <= _MAX_NAMED + 1
                else [*labels[:_MAX_NAMED], f"{len(on_side) - _MAX_NAMED} more"]
            )
            parts.append(f"{join_with_conjunction(labels)} {_is_or_are(len(on_side))} {side} {against}")
    return "; ".join(parts)


def _rounded_sign(difference: PairedDifference) -> int:
    """0 if the difference is written as 0."""
    rounded = float(format_table_number(difference, difference.effect, 3))
    return (rounded > 0) - (rounded < 0)


def _format_variant_list(ranked: Sequence[AdjustedDifference], format_variant: VariantFormatter) -> str:
    return join_with_conjunction(format_variant(result.difference) for result in ranked)


def _is_or_are(count: int) -> str:
    return "is" if count == 1 else "are"
