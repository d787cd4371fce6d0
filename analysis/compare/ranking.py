"""Compares every variant with a baseline at one endpoint, and sorts them into above, below and unclear."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from math import inf, isnan
from typing import Any

from minrl.analysis.compare.comparisons import Comparisons, Side, list_side_variants
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.run_usage import has_one_run_per_cell
from minrl.analysis.measures.headlines import choose_primary_endpoints
from minrl.analysis.runs.settings import list_control_variants
from minrl.analysis.statistics.holm import holm_adjust
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS
from minrl.core.limits import MAX_VARIANTS, LimitError

SINGLE_RUN_CAVEAT = "One run for each variant cannot show whether a difference is more than chance"
FEW_RUNS_CAVEAT = f"Fewer than {MIN_UNITS} runs of a variant cannot show whether a difference is more than chance"


@dataclass(frozen=True)
class AdjustedDifference:
    """A difference among several. p is corrected for their number (Holm).

    is_in_doubt: it would be significant, but it depends on `PairedDifference.doubt`.
    is_control: its variant is a control among competing ones. It has a row, but no place in the headline.
    num_tests: the number of differences for which p is corrected.
    """

    difference: PairedDifference
    p: float
    is_in_doubt: bool = False
    is_control: bool = False
    num_tests: int = 1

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
        list(dict.fromkeys(map(comparisons.endpoints.resolve, choose_primary_endpoints(comparisons.runs)))),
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
        ranked.append(AdjustedDifference(difference, float(p), is_in_doubt, num_tests=len(compared)))
    return ranked


def exclude_controls(ranked: Sequence[AdjustedDifference]) -> list[AdjustedDifference]:
    """The differences of the competing variants."""
    return [result for result in ranked if not result.is_control] or list(ranked)


def _gain_for_ranking(difference: PairedDifference) -> float:
    if not difference.n or difference.failure:
        return -inf
    return (difference.direction or 1) * difference.effect if isnan(difference.worst) else difference.worst


def are_single_runs(ranked: Sequence[AdjustedDifference]) -> bool:
    """Whether every compared variant has only one run."""
    return all(has_one_run_per_cell(result.difference.accounts) for result in ranked if result.difference.n)
