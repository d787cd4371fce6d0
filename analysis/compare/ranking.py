"""Compares every variant with a baseline at one endpoint, and sorts them into above, below and unclear."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import inf, isnan
from typing import Any

from minrl.analysis.compare.accounts import is_single, listed
from minrl.analysis.compare.comparisons import Comparisons, Side, variants_of
from minrl.analysis.compare.difference import PairedDifference, size, written
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.methods import collapsed_variants
from minrl.analysis.measures.headlines import leading
from minrl.analysis.statistics.holm import holm
from minrl.analysis.statistics.means import ALPHA, LEAST
from minrl.core.limits import VARIANTS, LimitError
from minrl.core.values import few

SINGLE = "One run for each variant cannot show whether a difference is more than chance"
TOO_FEW = f"Fewer than {LEAST} runs of a variant cannot show whether a difference is more than chance"
_NAMED = 3  # variants on each side of the baseline in a sentence about single runs
WithSize = Callable[[PairedDifference], str]  # writes a variant with its difference


@dataclass(frozen=True)
class Ranked:
    """A difference among several. p is corrected for their number (Holm).

    is_in_doubt: it would be significant, but it depends on `PairedDifference.doubt`.
    """

    difference: PairedDifference
    p: float
    is_in_doubt: bool = False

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


def ranking(
    comparisons: Comparisons, against: Side, endpoint: str, at: Mapping[str, Any] | None = None, of: Side | None = None
) -> list[Ranked]:
    """All other variants, largest gain first. Failed runs count as 0 for this order.

    Variants that cannot be compared come last. at: only runs at these values of the axes. of: only this side.

    Raises `ConfigError` if two variants are not comparable.
    """
    return rankings(comparisons, against, [endpoint], at, of)[endpoint]


def rankings(
    comparisons: Comparisons,
    against: Side,
    endpoints: Sequence[str],
    at: Mapping[str, Any] | None = None,
    of: Side | None = None,
) -> dict[str, list[Ranked]]:
    """The `ranking` at each endpoint, corrected for all variants and endpoints together."""
    others = [of] if of else [name for name in comparisons.variants if name not in variants_of(against)]
    if len(others) > VARIANTS:
        raise LimitError(
            f"{len(others) + 1:,} variants are above the limit of {VARIANTS:,} in one table. Compare two with "
            "--of and --against, or name the column of variants with --variant if these are problems or runs"
        )
    ranked = iter(corrected([comparisons.attempt(it, against, name, at) for name in endpoints for it in others]))
    return {
        name: sorted((next(ranked) for _ in others), key=lambda each: -_gain(each.difference)) for name in endpoints
    }


def main_rankings(comparisons: Comparisons, against: Side, of: Side | None = None) -> dict[str, list[Ranked]]:
    """The `rankings` at the endpoints of the main result (`leading`)."""
    return rankings(
        comparisons, against, list(dict.fromkeys(map(comparisons.endpoint, leading(comparisons.runs)))), of=of
    )


def corrected(differences: Sequence[PairedDifference]) -> list[Ranked]:
    """The differences in the same order, corrected for the number of those that have a pair of runs."""
    compared = [each for each in differences if each.n]
    both = zip(holm([each.p for each in compared]), holm([each.unchecked_p for each in compared]), strict=True)
    ranked = []
    for each in differences:
        p, unchecked = next(both) if each.n else (1.0, 1.0)
        is_in_doubt = each.doubt is Doubt.reversal or (each.doubt is not None and unchecked < ALPHA <= p)
        ranked.append(Ranked(each, float(p), is_in_doubt))
    return ranked


def _gain(difference: PairedDifference) -> float:
    if not difference.n or difference.failure:
        return -inf
    return (difference.direction or 1) * difference.effect if isnan(difference.worst) else difference.worst


def sentences(
    by_endpoint: Sequence[Sequence[Ranked]], names: Mapping[str, str], intervals: bool = False, sizes: bool = True
) -> list[str]:
    """Summarises each `ranking` in a sentence, with the variants' names from `names`.

    It names differences that are significant after the correction, and variants that could not be tested fairly. If
    several rankings have too few runs for a test, only the last of them mentions it.
    intervals: adds half of the 95% interval to each difference, for a sentence without its table.
    sizes: includes the differences. A page that shows them in a picture leaves them out.
    """

    def with_size(difference: PairedDifference) -> str:
        if not sizes:
            return names[difference.of]
        text = size(difference) if intervals and difference.is_tested else written(difference, difference.effect, 3)
        return f"{names[difference.of]} ({text})"

    with_limits = [_sentence(ranked, names, with_size, intervals) for ranked in by_endpoint]
    last = max((at for at, (_, limit) in enumerate(with_limits) if limit), default=None)
    return [f"{text} {limit}." if at == last else text for at, (text, limit) in enumerate(with_limits)]


def are_single(ranked: Sequence[Ranked]) -> bool:
    """Whether every compared variant has only one run."""
    return all(is_single(each.difference.accounts) for each in ranked if each.difference.n)


def _sentence(
    ranked: Sequence[Ranked], names: Mapping[str, str], with_size: WithSize, intervals: bool
) -> tuple[str, str]:
    """The finding, and what its runs cannot show; "" if they allow a test."""
    first = ranked[0].difference
    against = names[first.against]
    endpoint = first.endpoint
    plain = [each for each in ranked if each.difference.untested is None and not each.is_in_doubt]
    tested = [each for each in plain if each.difference.is_tested]
    exceptions = _exceptions(ranked, names, with_size)
    if plain and not any(each.difference.is_tested for each in ranked):
        parts = [_both_sides(plain, names, with_size), *_beyond_noise(plain, names), *exceptions]
        limit = SINGLE if are_single(plain) else TOO_FEW
    else:
        untested = [each for each in plain if not each.difference.is_tested]
        parts = _test_results(tested, exceptions, against, names, with_size, intervals)
        parts += _too_few_runs(untested, with_size)
        limit = ""
    if collapsed := collapsed_variants([each.difference for each in ranked], names):
        parts.append(collapsed)
    return f"In {endpoint}, {'; '.join(parts)}.", limit


def _test_results(
    tested: Sequence[Ranked],
    exceptions: Sequence[str],
    against: str,
    names: Mapping[str, str],
    with_size: WithSize,
    intervals: bool,
) -> list[str]:
    """The clear differences, then the `exceptions`, then the differences that are not clear."""
    clear = [each for each in tested if each.is_clear]
    sides = {
        "above": [each for each in clear if each.difference.effect > 0],
        "below": [each for each in clear if each.difference.effect < 0],
    }
    shown = [f"{_named(of, with_size)} {_are(len(of))} {side} {against}" for side, of in sides.items() if of]
    parts = []
    if shown:
        parts.append(", and ".join(shown))
    parts += exceptions
    rest = len(tested) - len(clear)
    if rest and (clear or exceptions):
        others = f"{rest} more {_are(rest)} not clearly different"
        parts.append(others if clear else f"{others} from {against}")
    elif rest:
        one = _named(tested, with_size) if intervals else names[tested[0].difference.of]
        subject = f"none of {rest} variants is" if rest > 1 else f"{one} is not"
        parts.append(f"{subject} clearly different from {against}")
    return parts


def _too_few_runs(untested: Sequence[Ranked], with_size: WithSize) -> list[str]:
    """How many variants have too few runs for a test, and which of them exceed the noise."""
    if not untested:
        return []
    verb = "has" if len(untested) == 1 else "have"
    sized = {each.difference.of: with_size(each.difference) for each in untested}
    return [f"{len(untested)} more {verb} too few runs for a test", *_beyond_noise(untested, sized)]


def _beyond_noise(ranked: Sequence[Ranked], names: Mapping[str, str]) -> list[str]:
    """For differences without a test: which exceed the spread of repeats, or their interval over problems."""
    differences = [each.difference for each in ranked]
    ranges = [(each.of, abs(each.effect) > each.repeat_range) for each in differences if each.repeated]
    models = [
        (each.of, interval.low > 0 or interval.high < 0) for each in differences if (interval := each.over_problems)
    ]
    parts = []
    for members, than in ((ranges, "repeats do"), (models, "the choice of problems explains")):
        if far := [names[variant] for variant, is_far in members if is_far]:
            named = listed(far) if len(far) <= _NAMED + 1 else few(far, _NAMED)
            verb = "differs" if len(far) == 1 else "differ"
            parts.append(f"{named} {verb} by more than {than}")
        elif members:
            subject = f"{names[members[0][0]]} does not differ" if len(members) == 1 else "none of them differs"
            parts.append(f"{subject} by more than {than}")
    return parts


def _exceptions(ranked: Sequence[Ranked], names: Mapping[str, str], with_size: WithSize) -> list[str]:
    """Names the differences in doubt, and the variants that have no test for another reason than few runs."""
    against = names[ranked[0].difference.against]
    parts = []
    for doubt in dict.fromkeys(each.difference.doubt for each in ranked if each.is_in_doubt):
        doubted = [each for each in ranked if each.is_in_doubt and each.difference.doubt is doubt]
        named = _named(doubted, with_size)
        if len(doubted) == 1:
            parts.append(f"the difference of {named} depends on {doubt}")
        else:
            parts.append(f"the differences of {named} depend on {doubt}")
    untested = [each.difference for each in ranked if each.difference.untested is not None]
    for mark in dict.fromkeys(each.failure.mark for each in untested if each.failure):
        failed = [names[each.of] for each in untested if each.failure and each.failure.mark == mark]
        parts.append(f"there is no test of {listed(failed)} ({mark})")
    if alone := [names[each.of] for each in untested if not each.n]:
        parts.append(f"{listed(alone)} cannot be compared with {against}")
    return parts


def _both_sides(ranked: Sequence[Ranked], names: Mapping[str, str], with_size: WithSize) -> str:
    """The variants above and below the baseline, with the largest differences first."""
    against, parts = names[ranked[0].difference.against], []
    differences = sorted((each.difference for each in ranked), key=lambda each: -abs(each.effect))
    for side, sign in (("above", 1), ("equal to", 0), ("below", -1)):
        if of := [each for each in differences if _sign(each) == sign]:
            named = [with_size(each) if sign else names[each.of] for each in of]
            named = named if len(of) <= _NAMED + 1 else [*named[:_NAMED], f"{len(of) - _NAMED} more"]
            parts.append(f"{listed(named)} {_are(len(of))} {side} {against}")
    return "; ".join(parts)


def _sign(difference: PairedDifference) -> int:
    """0 if the difference is written as 0."""
    rounded = float(written(difference, difference.effect, 3))
    return (rounded > 0) - (rounded < 0)


def _named(ranked: Sequence[Ranked], with_size: WithSize) -> str:
    return listed(with_size(each.difference) for each in ranked)


def _are(count: int) -> str:
    return "is" if count == 1 else "are"
