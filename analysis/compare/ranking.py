"""Compares every variant with a baseline at one endpoint, and sorts them into above, below and unclear."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product
from math import inf, isnan
from typing import Any

from minrl.analysis.compare.comparisons import Comparisons, Side, list_side_variants
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.run_usage import has_one_run_per_cell
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_primary_endpoints
from minrl.analysis.runs.settings import list_control_variants
from minrl.analysis.statistics.holm import holm_adjust
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_VARIANTS, LimitError

SINGLE_RUN_CAVEAT = "One run for each variant cannot show whether a difference is more than chance"
FEW_RUNS_CAVEAT = f"Fewer than {MIN_UNITS} runs of a variant cannot show whether a difference is more than chance"


@dataclass(frozen=True)
class AdjustedDifference:
    """A difference among several. p is corrected for their number (Holm).

    is_in_doubt: it would be significant, but it depends on `PairedDifference.doubt`.
    is_control: its variant is a control among competing ones. It has a row, but no place in the headline.
    num_tests: the number of differences for which p is corrected. num_endpoints: at how many endpoints these are.
    """

    difference: PairedDifference
    p: float
    is_in_doubt: bool = False
    is_control: bool = False
    num_tests: int = 1
    num_endpoints: int = 1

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
    """The `rank_variants` at each endpoint, corrected for all variants and endpoints together.

    The main result is always tested alone, so that it has one verdict.
    """
    others = [of] if of else [name for name in comparisons.variants if name not in list_side_variants(against)]
    if len(others) > MAX_VARIANTS:
        raise LimitError(
            f"{len(others) + 1:,} variants are above the limit of {MAX_VARIANTS:,} in one table. Compare two with "
            "--of and --against, or name the column of variants with --variant if these are problems or runs"
        )
    controls = comparisons.runs.cached(list_control_variants, lambda: list_control_variants(comparisons.runs))
    if all(variant in controls for variant in others):  # then the question is about them
        controls = []
    main = find_main_endpoint(comparisons) if len(endpoints) > 1 else None
    by_endpoint = {}
    for family in ([name for name in endpoints if name == main], [name for name in endpoints if name != main]):
        ranked = (
            replace(result, is_control=result.difference.of in controls, num_endpoints=len(family))
            for result in correct_for_study(comparisons, others, against, family, at)
        )
        for name in family:
            results = [next(ranked) for _ in others]
            by_endpoint[name] = sorted(results, key=lambda result: -_gain_for_ranking(result.difference))
    return {name: by_endpoint[name] for name in endpoints}


def find_main_endpoint(comparisons: Comparisons) -> str | None:
    """None if the runs have no main result, or several of equal meaning."""
    headlines = choose_headline_endpoints(comparisons.runs)
    return comparisons.endpoints.resolve(headlines[0]) if len(headlines) == 1 else None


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


def correct_for_study(
    comparisons: Comparisons,
    rows: Sequence[Side],
    against: Side,
    endpoints: Sequence[str],
    at: Mapping[str, Any] | None = None,
) -> list[AdjustedDifference]:
    """The differences of these rows at each endpoint. They are also corrected for the variants that are not asked for.

    A contrast is no row of the study's table, so it stands alone.
    """
    differences = [comparisons.try_compare(row, against, name, at) for name in endpoints for row in rows]
    if not differences or any(len(list_side_variants(row)) > 1 for row in rows):
        return apply_holm_correction(differences)
    study = comparisons.with_all_variants()
    asked = {name for side in (*rows, against) for name in list_side_variants(side)}
    hidden = [name for name in study.variants if name not in asked]
    if len(hidden) > MAX_VARIANTS:
        return apply_holm_correction(differences, len(hidden) * len(endpoints))
    others, num_unknown = [], 0
    for name, variant in product(endpoints, hidden):
        try:
            others.append(study.try_compare(variant, against, name, at))
        except ConfigError:  # it cannot share a table with these rows, but the user may have compared it
            num_unknown += 1
    return apply_holm_correction([*differences, *others], num_unknown)[: len(differences)]


def apply_holm_correction(differences: Sequence[PairedDifference], num_unknown: int = 0) -> list[AdjustedDifference]:
    """The differences in the same order, corrected for those that have a pair of runs, and for the earlier tries.

    The p of a try is not known, so it counts as 1. Removing a row can therefore never lower the p of another.
    num_unknown: further tests without a known p.
    """
    compared = [difference for difference in differences if difference.n]
    num_endpoints = max(Counter(difference.sides for difference in compared).values(), default=1)
    # A difference has corrected its own p for some of the tries.
    counted = [difference.estimate.looks.num_tries if difference.estimate else 1 for difference in compared]
    plain = [(each.p / count, each.unchecked_p / count) for each, count in zip(compared, counted, strict=True)]
    by_tries = {
        num_tries: holm_adjust([*plain, *[(1.0, 1.0)] * (num_unknown + num_tries * num_endpoints)])
        for num_tries in {difference.num_tries for difference in compared}
    }
    rows = ((*by_tries[each.num_tries][row], len(by_tries[each.num_tries])) for row, each in enumerate(compared))
    ranked = []
    for difference in differences:
        p, unchecked, num_tests = next(rows) if difference.n else (1.0, 1.0, len(compared))
        is_in_doubt = difference.doubt is Doubt.reversal or (difference.doubt is not None and unchecked < ALPHA <= p)
        ranked.append(AdjustedDifference(difference, float(p), bool(is_in_doubt), num_tests=num_tests))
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
