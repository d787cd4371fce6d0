"""Predicts whether a few more seeds would decide a claim, and chooses the claims that are worth them.

A test of old and new seeds together would be a second look at the old ones. So new seeds are tested on their own, as a
confirmation. Its claims are named before it is trained, and it is corrected for these claims only.
`benchmarks/chances.py` measures how well the predictions hold, and the error rate of a user who follows them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from minrl.analysis.claims.catalogue import Claim
from minrl.analysis.claims.decision import decide
from minrl.analysis.statistics.forecast import MORE, WORTH, new_studies_together
from minrl.analysis.statistics.means import ALPHA, Array, Estimate
from minrl.analysis.statistics.power import POWER


@dataclass(frozen=True)
class Undecided:
    """A claim with the estimate of each of its tests.

    correlation: of the tests' differences [tests, tests]. bases: how many base models each new seed is trained on.
    """

    claim: Claim
    found: Sequence[Estimate]
    correlation: Array
    bases: int = 1

    def p_values(self, more: int, pooled: bool = False) -> Array:
        """The claim's p in simulated studies with `more` new seeds [studies], not corrected for other claims."""
        new = new_studies_together(self.found, self.correlation, more, pooled, bases=self.bases)
        return np.asarray(decide([list(zip(self.claim.tests, new, strict=True))]).p[0])


@dataclass(frozen=True)
class Outlook:
    """What more seeds would add to a claim.

    chances: of a verdict, by the number of new seeds.
    claims: the ids of the claims that the new seeds test together, including this one. Empty if the new seeds are
    pooled with the old ones, at the last planned look.
    seeds: the advised number of new seeds; None if no number in `chances` is worth it.
    variants: those that must be trained. seconds: for one seed of them; 0 if unknown.
    """

    chances: Mapping[int, float]
    claims: tuple[int, ...] = ()
    seeds: int | None = None
    variants: tuple[str, ...] = field(default=(), compare=False)
    seconds: float = field(default=0.0, compare=False)


def outlooks(undecided: Sequence[Undecided]) -> dict[int, Outlook]:
    """The outlook of each claim, by id, for claims that one sweep can confirm together.

    The confirmation has as many claims as possible, so that each has a chance of `WORTH` with the most seeds. It has
    the fewest seeds that give each of them a chance of `POWER`, or else the most. The chances of any other claim are
    those that it would have if it were added.
    """
    p = {each.claim.id: {more: each.p_values(more) for more in MORE} for each in undecided}
    questions: dict[str, list[int]] = {}
    for each in undecided:
        questions.setdefault(each.claim.question, []).append(each.claim.id)
    chances: dict[int, dict[int, float]] = {}
    chosen: list[int] = []
    for ids in questions.values():
        worth = _worth({number: p[number][max(MORE)] for number in ids})
        chosen += worth
        for number in ids:
            chances[number] = {more: chance(p[number][more], len({*worth, number})) for more in MORE}
    seeds = next((more for more in MORE if all(chances[number][more] >= POWER for number in chosen)), max(MORE))
    return {
        number: Outlook(found, tuple(sorted({*chosen, number})), seeds if number in chosen else None)
        for number, found in chances.items()
    }


def at_last_look(undecided: Undecided, more: int, family: int) -> Outlook:
    """The outlook of a claim whose planned looks end after `more` further seeds. Its question has `family` claims."""
    return Outlook({more: chance(undecided.p_values(more, pooled=True), family)}, seeds=more)


def chance(p_values: Array, family: int) -> float:
    """The share of simulated studies with a verdict, after correction for `family` claims."""
    return float(np.mean(p_values * family <= ALPHA))


def _worth(p_values: Mapping[int, Array]) -> list[int]:
    """The largest set of a question's claims in which each has a chance of `WORTH`, after correction for the set."""
    for size in range(len(p_values), 0, -1):
        chances = {number: chance(each, size) for number, each in p_values.items()}
        best = sorted(chances, key=lambda number: -chances[number])[:size]
        if chances[best[-1]] >= WORTH:
            return best
    return []
