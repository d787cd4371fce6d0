"""The steps of the search for a formula. Each takes away what one part explains, and leaves the rest to the next.

1. A KL term varies within a response in its own way. So it can be fitted whatever the advantage and the average are.
2. Without it, a response's tokens have one weight, times their ratio, or none.
3. That weight is a scale, times an average, times an advantage.
4. The tokens that have none, although their response has, show where the ratio is clipped.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product

import numpy as np

from minrl.sweeps.studies.audit.candidates import Advantages, Candidates
from minrl.sweeps.studies.audit.evidence import EXACT, Evidence, Numbers
from minrl.sweeps.studies.audit.formula import Advantage, Average, Ratio, Selection
from minrl.trainer.algorithm.advantage import STD_EPSILON

Interval = tuple[float, float]
Edges = Mapping[str, Interval]  # for each of `BOUNDS`, the values that the data allow; 0 or infinity stand for none
BOUNDS = ("positive low", "positive high", "negative low", "negative high")
NEAR = 0.05  # a candidate within this share of the weights gets an exact test
AGREEING = 0.9  # share of the responses that must fit a KL term; a few fit the wrong ratio by chance


def roundest(value: float, share: float = 2e-3) -> float:
    """The number with the fewest digits that differs from `value` by at most this share."""
    return next(
        it for digits in range(1, 17) if abs((it := float(f"{value:.{digits}g}")) - value) <= share * abs(value)
    )


@dataclass(frozen=True)
class Reading:
    """One way to read a KL term or an entropy bonus. Several can give the same weights."""

    coefficient: float
    selection: Selection
    average: Average
    form: str = ""
    reference: str = "reference"


@dataclass(frozen=True)
class Remainder:
    """For each token, its weight without a KL term, and how much of that may be rounding.

    No readings: there is no KL term. is_free: there is one, and its size was fitted for each response.
    """

    weight: Numbers
    noise: Numbers
    readings: Sequence[Reading] = ()
    is_free: bool = False

    @property
    def is_live(self) -> Numbers:
        return abs(self.weight) > 3 * self.noise


@dataclass(frozen=True)
class PolicyTerm:
    """weight: for each use, scale times average times advantage."""

    selection: Selection
    advantage: Advantage
    average: Average
    scale: float
    weight: Numbers


class Stages:
    """The steps for one mask of tokens. Arrays named `uses` say which uses count."""

    def __init__(self, evidence: Evidence, candidates: Candidates, mask: str) -> None:
        self._evidence = evidence
        self._candidates = candidates
        self.mask = mask
        self.is_trained = candidates.masks[mask]

    def _selections(self, has_weight: Numbers) -> list[Selection]:
        """Those that keep all of these uses."""
        source = self._evidence.source[has_weight]
        return [each for each in self._candidates.selections() if self._candidates.kept(each)[source].all()]

    # --- KL term and entropy bonus ------------------------------------------------------------------------------------

    def remainders(self) -> list[Remainder]:
        """The weights without a KL term, first for none."""
        evidence = self._evidence
        found = {b"": Remainder(evidence.weight, EXACT * abs(evidence.weight) + evidence.floor)}
        for (form, reference), whole in self._candidates.kl_slopes.items():
            slope = whole * self.is_trained
            for sizes, errors in self._kl_sizes(slope):
                for reading, of_uses in self._readings(sizes, errors, AGREEING):
                    of_tokens = of_uses[evidence.use]
                    weight = evidence.weight - of_tokens * slope
                    key = np.round(of_tokens * slope / abs(of_tokens * slope).max(), 3).tobytes()
                    noise = EXACT * (abs(evidence.weight) + abs(of_tokens)) + evidence.floor
                    known = found.setdefault(key, Remainder(weight, noise))
                    found[key] = replace(
                        known, readings=[*known.readings, replace(reading, form=form, reference=reference)]
                    )
        return list(found.values())

    def free_remainders(self) -> Iterator[tuple[Remainder, Numbers]]:
        """The weights without a KL term of any average, and the uses that show them. These are all new samples."""
        evidence = self._evidence
        is_first = evidence.version == 0
        is_testable = ~evidence.is_off_policy & ~is_first & (evidence.sums(self.is_trained) >= 4)
        for whole in self._candidates.kl_slopes.values():
            slope = whole * self.is_trained
            sizes, errors = self._fitted(slope, self.is_trained * 1.0)
            is_known = is_testable & np.isfinite(errors)
            if is_known.sum() >= max(5, AGREEING * is_testable.sum()):
                of_tokens = (sizes * is_known)[evidence.use]
                noise = EXACT * (abs(evidence.weight) + abs(of_tokens)) + evidence.floor
                yield Remainder(evidence.weight - of_tokens * slope, noise, is_free=True), is_known | is_first

    def _kl_sizes(self, slope: Numbers) -> Iterator[tuple[Numbers, Numbers]]:
        """For each use, the factor of `slope` in its weights, and the error of that; infinite where it is not known.

        All-wrong groups usually have no other term. Other responses count if their weights fit without a clip.
        """
        evidence = self._evidence
        groups = evidence.of_sampled("group")
        is_all_wrong = np.bincount(groups, evidence.of_sampled("is_correct"))[groups] == 0
        sizes, errors = self._fitted(slope, np.zeros_like(slope))
        yield sizes, np.where(is_all_wrong[evidence.source], errors, np.inf)
        sizes, errors = self._fitted(slope, self.is_trained * 1.0)
        others, other_errors = self._fitted(slope, self.is_trained * self._candidates.ratios[Ratio()])
        yield (
            np.where(np.isfinite(other_errors), others, sizes),
            np.where(np.isfinite(other_errors), other_errors, errors),
        )

    def _fitted(self, slope: Numbers, other: Numbers) -> tuple[Numbers, Numbers]:
        """Least squares of each use's weights on `slope` and `other`."""
        evidence = self._evidence

        def share(values: Numbers, of: Numbers) -> Numbers:
            return evidence.sums(values * of) / np.maximum(evidence.sums(of * of), 1e-30)

        own, rest = (values - share(values, other)[evidence.use] * other for values in (slope, evidence.weight))
        sizes = share(rest, own)
        noise = EXACT * evidence.largest(evidence.weight) + evidence.floor
        spread = evidence.largest(own)
        is_known = (evidence.largest(rest - sizes[evidence.use] * own) <= noise) & (spread > 1e-3)
        is_known &= evidence.sums(self.is_trained) >= 3
        return sizes, np.where(is_known, 3 * noise / np.maximum(spread, 1e-3), np.inf)

    def _readings(self, sizes: Numbers, errors: Numbers, agreeing: float) -> Iterator[tuple[Reading, Numbers]]:
        """Each coefficient and average whose product is `sizes`, with that product for all uses."""
        is_known, is_clear = np.isfinite(errors), abs(sizes) > errors
        if is_clear.sum() < 3:
            return
        for selection in self._selections(is_clear):
            for average, weights in self._candidates.averages(selection, self.mask).items():
                if not weights[is_clear].all():
                    continue
                coefficient = np.median(sizes[is_clear] / weights[is_clear])
                agrees = is_known & (abs(sizes - coefficient * weights) <= errors + 1e-3 * abs(sizes))
                if agrees.sum() >= agreeing * is_known.sum() and agrees[is_clear].mean() >= agreeing:
                    precise = weights[agrees] / errors[agrees] ** 2
                    coefficient = precise @ sizes[agrees] / (precise @ weights[agrees])
                    yield Reading(float(coefficient), selection, average), coefficient * weights

    def entropy_readings(self) -> list[Reading] | None:
        """Empty if there is no entropy bonus. None if there is one that no average explains."""
        evidence = self._evidence
        if not evidence.entropy_weight.any():
            return []
        sizes = evidence.sums(evidence.entropy_weight) / np.maximum(evidence.sums(self.is_trained), 1)
        errors = 10 * (EXACT * evidence.largest(evidence.weight) + evidence.floor) + 1e-3 * abs(sizes)
        if (evidence.largest(evidence.entropy_weight - sizes[evidence.use] * self.is_trained) > errors).any():
            return None
        errors = np.where(evidence.sums(self.is_trained) > 0, errors, np.inf)
        return [reading for reading, _ in self._readings(sizes, errors, 1.0)] or None

    # --- ratio --------------------------------------------------------------------------------------------------------

    def ratios(self, remainder: Remainder, uses: Numbers) -> Iterator[tuple[Ratio, Numbers, Numbers]]:
        """Each ratio that fits, with its factor for each token, and each use's weight; that is 0 if none is live."""
        evidence = self._evidence
        is_live = remainder.is_live & uses[evidence.use]
        for ratio, factor in [*self._candidates.ratios.items(), *self._truncated(remainder, is_live)]:
            live = factor * is_live
            weight = evidence.sums(remainder.weight * live) / np.maximum(evidence.sums(live * live), 1e-300)
            if (abs(remainder.weight - weight[evidence.use] * factor) <= 2 * remainder.noise)[is_live].all():
                yield ratio, factor, weight

    def _truncated(self, remainder: Remainder, is_live: Numbers) -> Iterator[tuple[Ratio, Numbers]]:
        """A ratio that is clipped as a weight, as in CISPO. Tokens with a ratio near 1 show their response's weight."""
        evidence, ratio = self._evidence, self._candidates.ratios[Ratio()]
        is_near = is_live & (abs(np.log(ratio)) < 0.03)
        weight = evidence.sums(is_near * remainder.weight / ratio) / np.maximum(evidence.sums(is_near), 1)
        is_known = is_live & (weight[evidence.use] != 0)
        if not is_known.any():
            return
        factors, ratios = remainder.weight[is_known] / weight[evidence.use][is_known], ratio[is_known]
        low = roundest(factors.min(), 1e-4) if factors.min() > 1.001 * ratios.min() else None
        high = roundest(factors.max(), 1e-4) if factors.max() < 0.999 * ratios.max() else None
        if low is not None or high is not None:
            yield (
                Ratio("truncated", positive=(low, high), negative=(low, high)),
                ratio.clip(low or 0.0, high or math.inf),
            )

    def edges(self, factor: Numbers, weight: Numbers, remainder: Remainder) -> Edges | None:
        """Where a clip must be, so that just the tokens without a weight are beyond it; None if no clip does that.

        weight: for each use, what its tokens would have at a ratio of 1.
        """
        of_tokens = weight[self._evidence.use] * self.is_trained
        is_due = abs(of_tokens * factor) > 10 * remainder.noise
        edges = {}
        for side, is_on_side in (("positive", of_tokens > 0), ("negative", of_tokens < 0)):
            live = np.append(factor[is_on_side & remainder.is_live], 1.0)
            dead = factor[is_on_side & is_due & ~remainder.is_live]
            lowest, highest = live.min() - EXACT, live.max() + EXACT
            if ((dead > lowest) & (dead < highest)).any():
                return None
            edges[f"{side} low"] = float(dead[dead < 1].max(initial=0.0)), float(live.min())
            edges[f"{side} high"] = float(live.max()), float(dead[dead > 1].min(initial=math.inf))
        return edges

    # --- advantage and average ----------------------------------------------------------------------------------------

    def policy_terms(self, weight: Numbers, noise: Numbers, kl_reward: tuple[float, bool]) -> Iterator[PolicyTerm]:
        """Each advantage and average whose product is `weight`, for the uses in which that is not 0."""
        is_known = weight != 0
        for selection in self._selections(is_known):
            averages = {
                it: each for it, each in self._candidates.averages(selection, self.mask).items() if each[is_known].all()
            }
            if not averages:
                continue
            needed = _centred(np.log(abs(weight[is_known]) / np.stack([each[is_known] for each in averages.values()])))
            for advantages in self._candidates.advantages(selection, kl_reward):
                values = values_of(advantages)[is_known]
                if abs((np.sign(values) * np.sign(weight[is_known])).sum()) < len(values):
                    continue
                distances = np.sqrt(np.square(needed - _centred(np.log(abs(values)))).mean(1))
                for (average, weights), distance in zip(averages.items(), distances, strict=True):
                    if distance < NEAR and (found := _scaled(advantages, weights, weight, noise)) is not None:
                        advantage, scale, predicted = found
                        yield PolicyTerm(selection, advantage, average, scale, predicted)

    def kl_rewards(self, weight: Numbers) -> list[tuple[float, bool]]:
        """The weights of a KL penalty in the rewards that would explain how the responses of a group differ."""
        evidence = self._evidence
        rewards, groups = evidence.of_sampled("reward"), evidence.of_sampled("group")
        found = []
        for is_mean, power in product((False, True), (0, 1)):
            plain = [rewards, self._candidates.kl_penalties(is_mean)]
            values = weight * evidence.lengths**power
            # Each group may have its own baseline and std. Small groups show the weight only together.
            in_groups = groups[evidence.source] * len(evidence.recording.updates) + evidence.version
            estimates = self._kl_estimates(values, [*plain, np.ones_like(rewards)], in_groups)
            estimates += self._kl_estimates(values, [deviations(each, groups) for each in plain], evidence.version)
            if estimates and abs(np.median(estimates)) > 1e-5:
                found.append((roundest(float(np.median(estimates))), is_mean))
        return found

    def _kl_estimates(self, values: Numbers, columns: Sequence[Numbers], units: Numbers) -> list[float]:
        """For each unit that `columns` fit exactly, minus the factor of the second over that of the first."""
        matrix, estimates = np.stack(columns, 1)[self._evidence.source], []
        for unit in np.unique(units):
            members = (units == unit) & (values != 0)
            rows, own = matrix[members], values[members]
            if len(np.unique(abs(rows), axis=0)) > len(columns) and np.linalg.matrix_rank(rows, 1e-4) == len(columns):
                factors = np.linalg.lstsq(rows, own, rcond=None)[0]
                if abs(rows @ factors - own).max() <= EXACT * abs(own).max() and factors[0]:
                    estimates.append(float(-factors[1] / factors[0]))
        return estimates


def deviations(values: Numbers, units: Numbers) -> Numbers:
    """Each value minus the mean of its unit."""
    means: Numbers = np.bincount(units, values) / np.maximum(np.bincount(units), 1)
    return values - means[units]


def values_of(advantages: Advantages, epsilon: float = STD_EPSILON) -> Numbers:
    if advantages.spread is None:
        return advantages.centred
    return advantages.centred / (advantages.spread + max(epsilon, 1e-12))


def _centred(values: Numbers) -> Numbers:
    means: Numbers = values.mean(-1, keepdims=True)
    return values - means


def _scaled(
    advantages: Advantages, averages: Numbers, weight: Numbers, noise: Numbers
) -> tuple[Advantage, float, Numbers] | None:
    """The roundest scale and epsilon with which this advantage and average give `weight`; None if there are none."""
    is_known = weight != 0
    guess = float(np.median(weight[is_known] / (averages * values_of(advantages))[is_known]))
    scales = [1.0, *(float(f"{guess:.{digits}g}") for digits in range(1, 8))]
    if abs(guess) < 1:
        scales.insert(1, 1 / round(1 / guess))
    for scale in dict.fromkeys(scales):
        epsilon = STD_EPSILON
        if advantages.spread is not None:
            divisors = (scale * averages * advantages.centred)[is_known] / weight[is_known]
            fitted = float(np.median(divisors - advantages.spread[is_known]))
            if abs(fitted - STD_EPSILON) > 2 * STD_EPSILON:
                epsilon = roundest(fitted, 0.03)
            # With few kinds of groups, any scale and a large epsilon could imitate another normalization.
            if epsilon <= 0 or epsilon > (0.5 if scale == 1 and epsilon == float(f"{epsilon:.1g}") else 2e-3):
                continue
        predicted = scale * averages * values_of(advantages, epsilon)
        if (abs(predicted - weight) <= noise)[is_known].all():
            return replace(advantages.advantage, epsilon=epsilon), scale, predicted
    return None
