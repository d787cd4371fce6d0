"""Compares every variant with a baseline at one endpoint, and sorts them into above, below and unclear."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from analysis.claims.compare import Comparisons, NoPairError, PairedDifference
from analysis.statistics.holm import holm
from analysis.statistics.means import ALPHA, LEAST


@dataclass(frozen=True)
class Ranked:
    """A variant minus the baseline. p is corrected for the number of variants (Holm)."""

    difference: PairedDifference
    p: float

    @property
    def is_clear(self) -> bool:
        return self.p < ALPHA


def ranking(comparisons: Comparisons, against: str, endpoint: str, at: Mapping[str, Any] | None = None) -> list[Ranked]:
    """All variants that have a pair of runs with the baseline, largest difference first; may be empty.

    at: only runs at these values of the axes.

    Raises `ConfigError` if two variants are not comparable.
    """
    found: list[PairedDifference] = []
    for of in map(str, comparisons.runs.runs["variant"].unique()):
        with suppress(NoPairError):
            if of != against:
                found.append(comparisons.difference(of, against, endpoint, at))
    ranked = [Ranked(each, float(p)) for each, p in zip(found, holm([each.p for each in found]), strict=True)]
    return sorted(ranked, key=lambda each: -each.difference.effect)


def told(ranked: Sequence[Ranked], names: Mapping[str, str]) -> str:
    """Summarises a `ranking` in a sentence, with the variants' names from `names`.

    Only differences that are significant after the correction are named.
    """
    first = ranked[0].difference
    against, endpoint = names[first.against], first.endpoint
    if not any(each.difference.is_tested for each in ranked):
        largest = max(ranked, key=lambda each: abs(each.difference.effect)).difference
        side, distance = "above" if largest.effect > 0 else "below", f"{abs(largest.effect):.3f}"
        size = f"{names[largest.of]} is {distance} {side} {against}"
        if float(distance) == 0:
            size = f"{names[largest.of]} and {against} are equal to three digits"
        return f"In {endpoint}, {size}. Fewer than {LEAST} pairs of runs cannot show whether this is chance."
    tested = [each for each in ranked if each.difference.is_tested]
    few = len(ranked) - len(tested)
    untested = f"; {few} more {'has' if few == 1 else 'have'} too few runs for a test" if few else ""
    clear = [each for each in tested if each.is_clear]
    if not clear:
        several = (
            f"none of {len(tested)} variants is" if len(tested) > 1 else f"{names[tested[0].difference.of]} is not"
        )
        return f"In {endpoint}, {several} clearly different from {against}{untested}."
    sides = {
        "above": [each for each in clear if each.difference.effect > 0],
        "below": [each for each in clear if each.difference.effect < 0],
    }
    parts = [f"{_named(found, names)} {_are(found)} {side} {against}" for side, found in sides.items() if found]
    rest = len(tested) - len(clear)
    others = f"; {rest} more {'is' if rest == 1 else 'are'} not clearly different" if rest else ""
    return f"In {endpoint}, {', and '.join(parts)}{others}{untested}."


def _named(found: Sequence[Ranked], names: Mapping[str, str]) -> str:
    words = [f"{names[each.difference.of]} ({each.difference.effect:+.3f})" for each in found]
    return " and ".join([", ".join(words[:-1]), words[-1]] if len(words) > 1 else words)


def _are(found: Sequence[Ranked]) -> str:
    return "is" if len(found) == 1 else "are"
