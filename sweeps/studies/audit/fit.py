"""Searches for all formulas that give the recorded weights. If there is none, it finds the parts that are still shown.

A part counts as shown only if it fits exactly while the unknown parts are left free. So no formula is named for being
merely the nearest.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from minrl.sweeps.studies.audit.candidates import Candidates
from minrl.sweeps.studies.audit.evidence import EXACT, Evidence, Numbers
from minrl.sweeps.studies.audit.formula import Advantage, Average, Formula, Ratio, Selection, Term, differences
from minrl.sweeps.studies.audit.stages import (
    BOUNDS,
    Edges,
    Interval,
    PolicyTerm,
    Reading,
    Remainder,
    Stages,
    deviations,
    roundest,
    values_of,
)

NO_KL_REWARD = (0.0, False)
ENOUGH = 10  # responses beyond the number of free values, for a test with free parts
SMALL_WEIGHT = 1e-3  # as a share of the largest
FEW_ADVANTAGES = 8  # a wrong average leaves more sizes than this, because lengths and updates differ
UNKNOWN = Formula(None, None, None, None, None, None, None, None)


@dataclass(frozen=True)
class Fit:
    """unknown: the parts that no candidate explains. edges: where the bounds of the clip can be.

    weight: for each use, its policy term at a ratio of 1, if that is known. length_power: p in 1 / length ** p.
    """

    formula: Formula
    unknown: tuple[str, ...] = ()
    edges: Edges = field(default_factory=dict)
    weight: Numbers | None = None
    length_power: float | None = None


@dataclass(frozen=True)
class _Within:
    """An explanation of how the weights vary within responses. weight, noise: for each use."""

    stages: Stages
    remainder: Remainder
    ratio: Ratio
    factor: Numbers
    weight: Numbers
    noise: Numbers
    uses: Numbers


class Search:
    """expected: wins among formulas that the run cannot tell apart. edges: those of its clip, if it was fitted."""

    def __init__(self, evidence: Evidence, expected: Formula | None = None, edges: Edges | None = None) -> None:
        self._evidence = evidence
        self._expected = expected or UNKNOWN
        self._edges = edges or {}
        self.candidates = Candidates(evidence)
        self._stages = [Stages(evidence, self.candidates, mask) for mask in self.candidates.masks]
        self._remainders = {stages: stages.remainders() for stages in self._stages}
        self._entropies = {stages: stages.entropy_readings() for stages in self._stages}

    def fits(self) -> list[Fit]:
        """The best first. Either all explain everything, or none does. Empty if no part is shown."""
        every = self._withins(np.ones_like(self._evidence.is_off_policy))
        on_policy = self._withins(~self._evidence.is_off_policy) if self._evidence.is_off_policy.any() else []
        if not every and not on_policy:
            on_policy = self._withins_with_free_kl()
        for withins in (every, on_policy):
            found = [fit for within in withins for fit in self._with_policy_terms(within, NO_KL_REWARD)]
            if not found:
                found = [
                    fit
                    for within in withins
                    for kl_reward in within.stages.kl_rewards(within.weight)
                    for fit in self._with_policy_terms(within, kl_reward)
                ]
            if found:
                return self._best_first(found)
        return self._best_first([fit for within in every or on_policy for fit in self._with_free_parts(within)])

    def fits_first_update(self) -> bool:
        """Whether the expected formula gives the first update, in which the policy is its sampler and its reference."""
        withins = self._withins(self._evidence.version == 0)
        fits = [fit for within in withins for fit in self._with_policy_terms(within, NO_KL_REWARD)]
        return any("tokens" not in fit.unknown and set(self.differences(fit)) <= {"KL loss"} for fit in fits)

    def differences(self, fit: Fit) -> list[str]:
        return differences(fit.formula.parts(), self._expected.parts())

    def _best_first(self, fits: Sequence[Fit]) -> list[Fit]:
        """Among equals, the order of the candidates decides, in which common forms come first."""
        fewest = min((len(fit.unknown) for fit in fits), default=0)
        best = {fit.formula: fit for fit in fits if len(fit.unknown) == fewest}

        def rank(fit: Fit) -> tuple[int, bool, bool]:
            return len(self.differences(fit)), fit.formula.has_several_averages, fit.formula.scale != 1

        return sorted(best.values(), key=rank)

    def _withins(self, uses: Numbers) -> list[_Within]:
        pairs = [(stages, remainder) for stages in self._stages for remainder in self._remainders[stages]]
        return [within for stages, remainder in pairs for within in self._withins_of(stages, remainder, uses)]

    def _withins_with_free_kl(self) -> list[_Within]:
        found: list[_Within] = []
        for stages in self._stages:
            for remainder, uses in stages.free_remainders():
                found += self._withins_of(stages, remainder, uses)
        return found

    def _withins_of(self, stages: Stages, remainder: Remainder, uses: Numbers) -> Iterator[_Within]:
        for ratio, factor, weight in stages.ratios(remainder, uses):
            noise = self._evidence.largest(remainder.is_live * remainder.noise / factor)
            if weight.any():
                yield _Within(stages, remainder, ratio, factor, weight, noise, uses)

    # --- whole formulas -----------------------------------------------------------------------------------------------

    def _with_policy_terms(self, within: _Within, kl_reward: tuple[float, bool]) -> Iterator[Fit]:
        noise = within.noise
        if kl_reward != NO_KL_REWARD:  # the rounding of a sum of log-ratios does not shrink with the advantage
            noise = noise + EXACT * abs(within.weight).max()
        for term in within.stages.policy_terms(within.weight, noise, kl_reward):
            if self._lacks_whole_responses(within, term.weight):
                continue
            fit = self._with_clip(within, term.weight * within.uses, is_flipped=term.scale < 0)
            for average, scale in self._constants(term):
                formula = replace(fit.formula, selection=term.selection, advantage=term.advantage, average=average)
                for whole in self._with_terms(replace(fit, formula=replace(formula, scale=scale)), within, term):
                    if self._leaves_out_others(whole.formula):
                        yield _without(whole, "filter", selection=None)
                    else:
                        yield whole

    def _lacks_whole_responses(self, within: _Within, weight: Numbers) -> bool:
        """Whether new samples with such a `weight` have none. A mask of tokens would also hide parts of some."""
        evidence = self._evidence
        is_due = within.uses & ~evidence.is_off_policy & (abs(weight) > 30 * evidence.floor)
        live, trained = evidence.sums(within.remainder.is_live), evidence.sums(within.stages.is_trained)
        is_due &= trained > 0
        is_partial = (live > 0) & (live < trained)
        return bool((live == 0)[is_due].any() and not is_partial[is_due].any()) and within.ratio.old == "sampler"

    def _constants(self, term: PolicyTerm) -> Iterator[tuple[Average, float]]:
        """The names of the term's average. A sum over each response with a small scale divides by a constant length."""
        if term.average.counts == self._evidence.also_trained:
            yield replace(term.average, counts="trained"), term.scale
        length = 1 / term.scale
        is_length = abs(length - round(length)) < 1e-6 * length and round(length) >= self._evidence.lengths.max() - 1
        if term.average.mode == "seq_mean_token_sum" and is_length:
            yield replace(term.average, mode="constant", length=round(length)), 1.0
        yield term.average, term.scale

    def _with_clip(self, within: _Within, weight: Numbers, is_flipped: bool = False) -> Fit:
        """A fit with the mask and the ratio. weight: what each use's tokens would have without a clip."""
        ratio, formula = within.ratio, replace(UNKNOWN, mask=within.stages.mask)
        has_ratio = (self._evidence.is_off_policy & (weight != 0)).any() or ratio.old != "sampler"
        fits = []
        for sign in (1, -1) if is_flipped else (1,):  # the advantages may be flipped, or the loss after its clip
            edges = within.stages.edges(within.factor, sign * weight, within.remainder)
            if edges is None or (ratio.kind == "truncated" and any(map(_is_bounded, edges.values()))):
                return Fit(UNKNOWN, ("tokens",), weight=weight)
            if within.remainder.is_free:
                return Fit(formula, weight=weight)
            if not within.uses.all():
                return Fit(formula, ("ratio",), weight=weight)
            if not has_ratio:
                return Fit(formula, weight=weight)
            if ratio.kind in ("none", "truncated"):
                return Fit(replace(formula, ratio=ratio), weight=weight)
            bounds = [self._bound(name, edges[name]) for name in BOUNDS]
            clipped = replace(ratio, positive=(bounds[0], bounds[1]), negative=(bounds[2], bounds[3]))
            fits.append(Fit(replace(formula, ratio=clipped), edges=edges, weight=weight))
        return next((fit for fit in fits if fit.formula.ratio and fit.formula.ratio.is_usual), fits[0])

    def _bound(self, name: str, interval: Interval) -> float | None:
        """The expected value if the data allow it, or else the roundest one that they allow."""
        if (ratio := self._expected.ratio) is not None:
            expected = (*ratio.positive, *ratio.negative)[BOUNDS.index(name)]
            unbounded = 0.0 if name.endswith("low") else math.inf
            low, high = self._edges.get(name, (expected or unbounded,) * 2)
            if low <= interval[1] + EXACT and high >= interval[0] - EXACT:
                return expected
        if not _is_bounded(interval):
            return None
        middle = sum(interval) / 2
        return next(it for digits in range(17) if interval[0] < (it := round(middle, digits)) < interval[1])

    def _with_terms(self, fit: Fit, within: _Within, term: PolicyTerm) -> Iterator[Fit]:
        """Adds the KL term and the entropy bonus. The scale may or may not include them."""
        formula = fit.formula
        assert formula.scale is not None
        if within.remainder.is_free:
            yield _without(fit, "KL loss")
            return
        entropies = self._entropies[within.stages]
        has_terms = bool(within.remainder.readings or entropies)
        for scales_all in (True, False) if has_terms and formula.scale != 1 else (True,):
            divisor = formula.scale if scales_all else 1.0
            for kl in _terms(within.remainder.readings, term, term.scale / formula.scale, divisor):
                is_seen = kl.coefficient or self._evidence.version.any()
                [entropy] = _terms(entropies or (), term, term.scale / formula.scale, divisor)
                whole = replace(formula, kl=kl if is_seen else None, entropy=entropy, scales_all=scales_all)
                if entropies is None:
                    yield _without(replace(fit, formula=whole), "entropy bonus", entropy=None)
                else:
                    yield replace(fit, formula=whole)

    def _leaves_out_others(self, formula: Formula) -> bool:
        """Whether the trainer has left out responses that this formula would train on."""
        assert formula.selection is not None
        assert formula.advantage is not None
        assert formula.average is not None
        evidence, candidates = self._evidence, self.candidates
        groups, rewards = evidence.of_sampled("group"), evidence.of_sampled("reward")
        is_missing = candidates.is_left_out & candidates.kept(formula.selection)
        if formula.mask == "cut_off":
            is_missing &= ~evidence.of_sampled("is_cut_off")
        has_other_terms = any(each is not None and each.coefficient for each in (formula.kl, formula.entropy))
        is_counted = formula.average.scope == "batch" or (formula.average.scope == "update" and candidates.parts == 1)
        if is_counted and not has_other_terms:  # a response without a gradient needs no backward pass
            if formula.advantage.baseline in ("group_mean", "leave_one_out"):
                means = (np.bincount(groups, rewards) / np.maximum(np.bincount(groups), 1))[groups]
                is_missing &= ~np.isclose(rewards, means)
            elif formula.advantage.baseline == "none" and formula.advantage.wrong == 0:
                is_missing &= rewards != 0
        is_whole_group = np.bincount(groups, evidence.of_sampled("uses"))[groups] == 0
        if formula.selection.filter != "none":  # dynamic sampling discards spare groups, of kinds that it also trains
            kinds = np.where(candidates.has_zero_variance, evidence.of_sampled("is_correct"), 2)
            is_missing &= ~(is_whole_group & np.isin(kinds, kinds[~is_whole_group]))
        batches = evidence.of_sampled("batch")
        is_evaluation = is_whole_group & (batches == batches.min()) & ~candidates.has_zero_variance
        return bool((is_missing & ~is_evaluation).any())

    # --- formulas with an unknown advantage or average ----------------------------------------------------------------

    def _with_free_parts(self, within: _Within) -> Iterator[Fit]:
        fit = self._with_clip(within, within.weight)
        if within.remainder.readings:  # a KL term with a slightly wrong average leaves small weights
            is_clear = abs(within.weight) > SMALL_WEIGHT * abs(within.weight).max()
            within = replace(within, weight=within.weight * is_clear)
            fit = replace(fit, weight=within.weight)
        has_kl = within.remainder.readings or within.remainder.is_free
        kl = None if has_kl or not self._evidence.version.any() else Term()
        entropy = Term() if self._entropies[within.stages] == [] else None
        fit = replace(fit, formula=replace(fit.formula, kl=kl, entropy=entropy))
        averages, advantages = self._averages_alone(within), self._advantages_alone(within)
        if not averages and not advantages:
            averages = self._averages_with_few_advantages(within)
        if averages and not advantages:
            for average in averages:
                yield _without(fit, "advantage", average=average)
        elif advantages and not averages:
            for advantage, power in advantages:
                yield replace(_without(fit, "average", advantage=advantage), length_power=power)
        else:
            if within.ratio.kind in ("none", "sequence", "product"):  # a free weight can hide a response's ratio
                fit = replace(fit, formula=replace(fit.formula, ratio=None), edges={})
            yield _without(_without(fit, "advantage"), "average")

    def _averages_alone(self, within: _Within) -> list[Average]:
        """Those that fit with any advantage that the rewards of a response, its group and its batch decide."""
        evidence, is_known = self._evidence, within.weight != 0
        groups, is_correct = evidence.of_sampled("group"), evidence.of_sampled("is_correct")
        columns = [evidence.of_sampled("batch"), np.bincount(groups, is_correct)[groups], is_correct]
        kinds = np.unique(np.stack(columns, 1)[evidence.source[is_known]], axis=0, return_inverse=True)[1].ravel()
        if is_known.sum() - kinds.max() < ENOUGH:
            return []
        found = []
        for average, weights in self.candidates.averages(Selection(), within.stages.mask).items():
            if weights[is_known].all():
                values = within.weight[is_known] / weights[is_known]
                if np.allclose(deviations(values, kinds) / values, 0, atol=5 * EXACT):
                    found.append(average)
        return found

    def _averages_with_few_advantages(self, within: _Within) -> list[Average]:
        """Those that leave few different advantages, as two values of the reward do, whichever response gets them."""
        is_known = within.weight != 0
        counts = {}
        for average, weights in self.candidates.averages(Selection(), within.stages.mask).items():
            if weights[is_known].all():
                sizes = np.sort(np.log(abs(within.weight[is_known] / weights[is_known])))
                counts[average] = 1 + np.count_nonzero(np.diff(sizes) > 5 * EXACT)
        fewest = min(counts.values())
        if fewest > FEW_ADVANTAGES or is_known.sum() < ENOUGH * fewest:
            return []
        return [average for average, count in counts.items() if count == fewest]

    def _advantages_alone(self, within: _Within) -> list[tuple[Advantage, float]]:
        """Those that fit if the average is any power of the length, times any factor for each micro-batch."""
        evidence, is_known = self._evidence, within.weight != 0
        passes = {each: number for number, each in enumerate(evidence.recording.passes)}
        units = np.array([passes[use.row.backward] for use in evidence.recording.uses])[is_known]
        if is_known.sum() - len(set(units)) < ENOUGH:
            units = evidence.version[is_known]
        lengths = deviations(np.log(evidence.sums(within.stages.is_trained)[is_known]), units)
        found = []
        for advantages in self.candidates.advantages(Selection(), NO_KL_REWARD):
            values = values_of(advantages)[is_known]
            if self._lacks_whole_responses(within, values_of(advantages)):
                continue
            if (values * within.weight[is_known] > 0).all() and lengths.any():
                logs = deviations(np.log(within.weight[is_known] / values), units)
                power = -float(logs @ lengths / (lengths @ lengths))
                if abs(logs + power * lengths).max() < 5 * EXACT:
                    found.append((advantages.advantage, round(power, 2)))
        return found


def _without(fit: Fit, part: str, **changes: object) -> Fit:
    """The fit with one more unknown part."""
    return replace(fit, formula=replace(fit.formula, **changes), unknown=(*fit.unknown, part))  # type: ignore[arg-type]


def _is_bounded(interval: Interval) -> bool:
    return interval[0] > 0 and math.isfinite(interval[1])


def _terms(readings: Sequence[Reading], policy: PolicyTerm, constant: float, scale: float) -> list[Term]:
    """A term for each form, with the policy term's average if that fits. constant: a further factor of that average."""
    if not readings:
        return [Term()]
    terms = []
    for form, reference in dict.fromkeys((each.form, each.reference) for each in readings):
        own = [each for each in readings if (each.form, each.reference) == (form, reference)]
        same = [each for each in own if (each.selection, each.average) == (policy.selection, policy.average)]
        of_all = replace(policy.average, counts_rejected=False)
        wider = [each for each in own if (each.selection, each.average) == (Selection(), of_all)]
        if same or (wider and policy.average.counts_rejected):
            coefficient = (same or wider)[0].coefficient / constant / scale
            terms.append(Term(roundest(coefficient), form, reference, covers_rejected=not same))
        else:
            simplest = min(own, key=lambda each: len(repr(roundest(each.coefficient / scale))))
            terms.append(Term(roundest(simplest.coefficient / scale), form, reference, simplest.average))
    return terms
