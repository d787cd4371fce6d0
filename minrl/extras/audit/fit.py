"""Searches for all formulas that give the recorded weights. If there is none, it finds the parts that are still shown.

Read `stages` first: it has the arithmetic and a worked example. This module tries the stages in all combinations.
It keeps two rules:

- A part counts as shown only if it fits exactly while the unknown parts are left free. There is no nearest formula.
- The search does not know what the user expects. So each value that it returns comes from the run.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from minrl.extras.audit.arrays import (
    ResponseFloats,
    ResponseInts,
    ResponseMask,
    TokenFloats,
    UseFloats,
    UseInts,
    UseMask,
)
from minrl.extras.audit.candidates import NO_KL_REWARD, FormulaCandidates, KlReward
from minrl.extras.audit.evidence import RELATIVE_TOLERANCE, GradientEvidence
from minrl.extras.audit.formula import (
    AdvantageForm,
    AggregationForm,
    BoundRange,
    ClipBoundRanges,
    GradientFormula,
    RatioForm,
    RegularizerTerm,
    ResponseSelection,
)
from minrl.extras.audit.stages import (
    PolicyTerm,
    PolicyWeights,
    SearchStages,
    TermFit,
    round_to_fewest_digits,
    subtract_means,
)

MIN_SPARE_USES = 10  # beyond the number of free values, for a test with free parts
SMALL_WEIGHT = 1e-3  # as a share of the largest
MAX_DISTINCT_ADVANTAGES = 8  # a wrong aggregation leaves more values than this, because lengths and updates differ
UNKNOWN_FORMULA = GradientFormula(None, None, None, None, None, None, None, None)


@dataclass(frozen=True)
class FormulaFit:
    """A formula that agrees with the run.

    - unknown: the parts that no candidate explains
    - edges: where the bounds of the clip can be
    - weight: the policy term at a ratio of 1, if that is known
    - length_power: p, if an unknown aggregation divides each response by length ** p
    """

    formula: GradientFormula
    unknown: tuple[str, ...] = ()
    edges: ClipBoundRanges = field(default_factory=dict)
    weight: UseFloats | None = None
    length_power: float | None = None

    def with_parts(self, **parts: Any) -> FormulaFit:
        return replace(self, formula=replace(self.formula, **parts))

    def with_unknown(self, *names: str) -> FormulaFit:
        return replace(self, unknown=(*self.unknown, *names))


@dataclass(frozen=True)
class TokenFit:
    """A mask, a KL term and a ratio that explain how the weights vary within each `included` use (stages 1 and 2).

    What remains to explain is one `weight` for each use, within its `noise`.
    """

    stages: SearchStages
    policy: PolicyWeights
    ratio: RatioForm
    factor: TokenFloats
    weight: UseFloats
    noise: UseFloats
    included: UseMask


class FormulaSearch:
    """Finds the formulas of one run."""

    def __init__(self, evidence: GradientEvidence) -> None:
        self._evidence = evidence
        self.candidates = FormulaCandidates(evidence)
        self._stages = [SearchStages(evidence, self.candidates, mask) for mask in self.candidates.masks]
        self._policy_weights = {stages: stages.subtract_kl_terms() for stages in self._stages}
        self._entropy_fits = {stages: stages.fit_entropy_bonus() for stages in self._stages}

    def find_fits(self) -> list[FormulaFit]:
        """The fits with the fewest unknown parts, the simplest first. Empty if no part is shown."""
        is_off_policy = self._evidence.is_off_policy
        all_use_fits = self._fit_ratio_and_kl(np.ones_like(is_off_policy))
        # If the ratio has an unknown form, the on-policy uses still show the other parts.
        on_policy_fits = self._fit_ratio_and_kl(~is_off_policy) if is_off_policy.any() else []
        if not all_use_fits and not on_policy_fits:
            on_policy_fits = self._fit_ratio_and_free_kl()
        for token_fits in (all_use_fits, on_policy_fits):
            if fits := self._complete_without_kl_reward(token_fits) or self._complete_with_kl_reward(token_fits):
                return _sort_simplest_first(fits)
        return _sort_simplest_first(
            [fit for token_fit in all_use_fits or on_policy_fits for fit in self._fit_partly(token_fit)]
        )

    def fit_first_update(self) -> list[FormulaFit]:
        """The formulas that give the first update, in which the policy is its own sampler and reference."""
        fits = self._complete_without_kl_reward(self._fit_ratio_and_kl(self._evidence.version == 0))
        return [fit for fit in fits if "tokens" not in fit.unknown]

    # --- stages 1 and 2: within responses -----------------------------------------------------------------------------

    def _fit_ratio_and_kl(self, included: UseMask) -> list[TokenFit]:
        token_fits: list[TokenFit] = []
        for stages in self._stages:
            for policy in self._policy_weights[stages]:
                token_fits += self._fit_ratio(stages, policy, included)
        return token_fits

    def _fit_ratio_and_free_kl(self) -> list[TokenFit]:
        token_fits: list[TokenFit] = []
        for stages in self._stages:
            for policy, included in stages.subtract_free_kl_terms():
                token_fits += self._fit_ratio(stages, policy, included)
        return token_fits

    def _fit_ratio(self, stages: SearchStages, policy: PolicyWeights, included: UseMask) -> Iterator[TokenFit]:
        for fitted in stages.fit_ratios(policy, included):
            if fitted.weight.any():
                noise = self._evidence.max_abs_per_use(np.where(policy.has_gradient, policy.noise / fitted.factor, 0.0))
                yield TokenFit(stages, policy, fitted.ratio, fitted.factor, fitted.weight, noise, included)

    # --- stages 3 and 4: whole formulas -------------------------------------------------------------------------------

    def _complete_without_kl_reward(self, token_fits: Sequence[TokenFit]) -> list[FormulaFit]:
        return [fit for token_fit in token_fits for fit in self._complete_formula(token_fit, NO_KL_REWARD)]

    def _complete_with_kl_reward(self, token_fits: Sequence[TokenFit]) -> list[FormulaFit]:
        fits: list[FormulaFit] = []
        for token_fit in token_fits:
            # The rounding of a sum of log-ratios does not shrink with the advantage.
            noisier = replace(token_fit, noise=token_fit.noise + RELATIVE_TOLERANCE * abs(token_fit.weight).max())
            for kl_reward in token_fit.stages.propose_kl_rewards(token_fit.weight):
                fits += self._complete_formula(noisier, kl_reward)
        return fits

    def _complete_formula(self, token_fit: TokenFit, kl_reward: KlReward) -> Iterator[FormulaFit]:
        """Adds each advantage and aggregation that fit, and then the clip, the KL loss and the entropy bonus."""
        for term in token_fit.stages.fit_policy_terms(token_fit.weight, token_fit.noise, kl_reward):
            if self._predicts_missing_gradients(token_fit, term.weight):
                continue
            clipped = self._fit_clip(token_fit, term.weight * token_fit.included, is_negated=term.scale < 0)
            for aggregation, scale in self._list_equivalent_aggregations(term):
                policy_fit = clipped.with_parts(
                    selection=term.selection, advantage=term.advantage, average=aggregation, scale=scale
                )
                for fit in self._add_kl_and_entropy(policy_fit, token_fit, term):
                    if self._has_unknown_filter(fit.formula):
                        yield fit.with_parts(selection=None).with_unknown("filter")
                    else:
                        yield fit

    def _predicts_missing_gradients(self, token_fit: TokenFit, predicted: UseFloats) -> bool:
        """Whether a candidate gives a weight to an on-policy use without any gradient. No clip can explain that.

        If other uses lack only some tokens, the cause may be an unknown token mask, and the candidate stays.
        """
        evidence = self._evidence
        tokens_with_gradient = evidence.sum_per_use(token_fit.policy.has_gradient)
        lengths = evidence.sum_per_use(token_fit.stages.is_trained)
        needs_gradient = (
            token_fit.included & ~evidence.is_off_policy & (abs(predicted) > 30 * evidence.floor) & (lengths > 0)
        )
        lacks_all: UseMask = needs_gradient & (tokens_with_gradient == 0)
        lacks_some: UseMask = needs_gradient & ~lacks_all & (tokens_with_gradient < lengths)
        return bool(lacks_all.any() and not lacks_some.any()) and token_fit.ratio.old == "sampler"

    def _list_equivalent_aggregations(self, term: PolicyTerm) -> Iterator[tuple[AggregationForm, float]]:
        """The ways to write the term's aggregation and scale. A sum with the scale 1/20 divides by a length of 20."""
        if term.average.counts == self._evidence.also_trained:
            yield replace(term.average, counts="trained"), term.scale
        length = 1 / term.scale
        is_length = abs(length - round(length)) < 1e-6 * length and round(length) >= self._evidence.lengths.max() - 1
        if term.average.mode == "seq_mean_token_sum" and is_length:
            yield replace(term.average, mode="constant", length=round(length)), 1.0
        yield term.average, term.scale

    def _fit_clip(self, token_fit: TokenFit, weight: UseFloats, is_negated: bool = False) -> FormulaFit:
        """A fit with only the mask, the ratio and its clip. weight: what a use's tokens would have without a clip."""
        ratio = token_fit.ratio
        edges = token_fit.stages.locate_clip(token_fit.factor, weight, token_fit.policy)
        if edges is None or (ratio.kind == "truncated" and any(map(is_bounded, edges.values()))):
            return FormulaFit(UNKNOWN_FORMULA, ("tokens",), weight=weight)
        fit = FormulaFit(replace(UNKNOWN_FORMULA, mask=token_fit.stages.mask), weight=weight)
        if token_fit.policy.has_free_kl:
            return fit
        if not token_fit.included.all():
            return fit.with_unknown("ratio")
        if ratio.old == "sampler" and not weight[self._evidence.is_off_policy].any():  # all ratios are 1
            return fit
        if ratio.kind == "none":
            return fit.with_parts(ratio=ratio)
        if ratio.kind == "truncated":  # a bound that has acted is known exactly
            open_edges = {name: edges[name] for name, bound in ratio.bounds.items() if bound is None}
            return replace(fit, edges=open_edges).with_parts(ratio=ratio)
        if is_negated and not _round_clip_bounds(ratio, edges).is_usual:  # the loss may be negated after its clip
            mirrored = token_fit.stages.locate_clip(token_fit.factor, -weight, token_fit.policy)
            if mirrored is not None and _round_clip_bounds(ratio, mirrored).is_usual:
                edges = mirrored
        return replace(fit, edges=edges).with_parts(ratio=_round_clip_bounds(ratio, edges))

    def _add_kl_and_entropy(self, fit: FormulaFit, token_fit: TokenFit, term: PolicyTerm) -> Iterator[FormulaFit]:
        """Completes a fit of the policy term. A scale other than 1 may or may not include the two other terms."""
        scale = fit.formula.scale
        assert scale is not None
        if token_fit.policy.has_free_kl:
            yield fit.with_unknown("KL loss")
            return
        entropy_fits = self._entropy_fits[token_fit.stages]
        has_terms = bool(token_fit.policy.kl_fits or entropy_fits)
        length_factor = term.scale / scale
        for scales_all in (True, False) if has_terms and scale != 1 else (True,):
            term_scale = scale if scales_all else 1.0
            [entropy] = _build_regularizer_terms(entropy_fits or (), term, length_factor, term_scale)
            for kl in _build_regularizer_terms(token_fit.policy.kl_fits, term, length_factor, term_scale):
                is_seen = kl.coefficient or self._evidence.has_policy_changed
                with_kl = fit.with_parts(kl=kl if is_seen else None, scales_all=scales_all)
                yield (
                    with_kl.with_unknown("entropy bonus")
                    if entropy_fits is None
                    else with_kl.with_parts(entropy=entropy)
                )

    def _has_unknown_filter(self, formula: GradientFormula) -> bool:
        """Whether the trainer has left out responses that this formula would train on."""
        assert formula.selection is not None
        evidence = self._evidence
        has_zero_variance = self.candidates.has_zero_variance
        is_missing: ResponseMask = self.candidates.is_left_out & self.candidates.get_kept_mask(formula.selection)
        is_missing &= ~self._find_skippable_responses(formula)
        if formula.mask == "cut_off":
            is_missing &= ~evidence.get_response_column("is_cut_off")
        groups: ResponseInts = evidence.get_response_column("group")
        is_group_unused: ResponseMask = np.bincount(groups, evidence.get_response_column("uses"))[groups] == 0
        if formula.selection.filter != "none":  # dynamic sampling discards spare groups, of kinds that it also trains
            # All wrong, all correct, mixed.
            kinds = np.where(has_zero_variance, evidence.get_response_column("is_correct"), 2)
            is_missing &= ~(is_group_unused & np.isin(kinds, kinds[~is_group_unused]))
        batches: ResponseInts = evidence.get_response_column("batch")
        is_evaluation = is_group_unused & (batches == batches.min()) & ~has_zero_variance
        return bool((is_missing & ~is_evaluation).any())

    def _find_skippable_responses(self, formula: GradientFormula) -> ResponseMask:
        """The responses that need no backward pass: they have no gradient, and the aggregation counts them anyway."""
        assert formula.advantage is not None
        assert formula.average is not None
        rewards: ResponseFloats = self._evidence.get_response_column("reward")
        has_other_terms = any(term is not None and term.coefficient for term in (formula.kl, formula.entropy))
        scope = formula.average.scope
        counts_skipped = scope == "batch" or (scope == "update" and self.candidates.updates_per_batch == 1)
        if counts_skipped and not has_other_terms:
            if formula.advantage.baseline in ("group_mean", "leave_one_out"):
                return np.isclose(subtract_means(rewards, self._evidence.get_response_column("group")), 0)
            if formula.advantage.baseline == "none" and formula.advantage.wrong == 0:
                return np.isclose(rewards, 0)
        return np.zeros(len(rewards), dtype=bool)

    # --- formulas with an unknown advantage or aggregation ------------------------------------------------------------

    def _fit_partly(self, token_fit: TokenFit) -> Iterator[FormulaFit]:
        """Fits the aggregation with a free advantage, and the reverse. It names a part if just one of the two fits."""
        fit = self._fit_clip(token_fit, token_fit.weight)
        if token_fit.policy.kl_fits:  # a KL term with a slightly wrong aggregation leaves small weights
            is_small: UseMask = abs(token_fit.weight) <= SMALL_WEIGHT * abs(token_fit.weight).max()
            token_fit = replace(token_fit, weight=np.where(is_small, 0.0, token_fit.weight))
            fit = replace(fit, weight=token_fit.weight)
        elif self._evidence.has_policy_changed and not token_fit.policy.has_free_kl:
            fit = fit.with_parts(kl=RegularizerTerm())
        if self._entropy_fits[token_fit.stages] == []:
            fit = fit.with_parts(entropy=RegularizerTerm())
        aggregations = self._fit_aggregation_alone(token_fit)
        advantages = self._fit_advantage_alone(token_fit)
        if not aggregations and not advantages:
            aggregations = self._fit_aggregation_by_value_count(token_fit)
        if aggregations and not advantages:
            for aggregation in aggregations:
                yield fit.with_parts(average=aggregation).with_unknown("advantage")
        elif advantages and not aggregations:
            for advantage, power in advantages:
                yield replace(fit, length_power=power).with_parts(advantage=advantage).with_unknown("average")
        else:
            if token_fit.ratio.kind in ("none", "sequence", "product"):  # a free weight can hide a response's ratio
                fit = replace(fit, edges={}).with_parts(ratio=None)
            yield fit.with_unknown("advantage", "average")

    def _fit_aggregation_alone(self, token_fit: TokenFit) -> list[AggregationForm]:
        """The aggregations under which equal rewards, in equally good groups of one batch, get equal advantages."""
        evidence = self._evidence
        is_nonzero: UseMask = token_fit.weight != 0
        columns = [
            evidence.get_response_column("batch"),
            evidence.correct_in_group,
            evidence.get_response_column("is_correct"),
        ]
        labels = np.unique(np.stack(columns, 1)[evidence.source[is_nonzero]], axis=0, return_inverse=True)[1].ravel()
        if is_nonzero.sum() - labels.max() < MIN_SPARE_USES:
            return []
        aggregations = []
        for aggregation, shares in token_fit.stages.find_aggregations(ResponseSelection(), is_nonzero).items():
            advantages = token_fit.weight[is_nonzero] / shares[is_nonzero]
            if np.allclose(subtract_means(advantages, labels) / advantages, 0, atol=5 * RELATIVE_TOLERANCE):
                aggregations.append(aggregation)
        return aggregations

    def _fit_aggregation_by_value_count(self, token_fit: TokenFit) -> list[AggregationForm]:
        """The aggregations that leave only a few distinct advantages.

        Binary rewards give few advantages. This still holds if a trainer assigns them to the wrong responses.
        """
        is_nonzero: UseMask = token_fit.weight != 0
        counts = {}
        for aggregation, shares in token_fit.stages.find_aggregations(ResponseSelection(), is_nonzero).items():
            log_advantages = np.sort(np.log(abs(token_fit.weight[is_nonzero] / shares[is_nonzero])))
            counts[aggregation] = 1 + np.count_nonzero(np.diff(log_advantages) > 5 * RELATIVE_TOLERANCE)
        fewest = min(counts.values())
        if fewest > MAX_DISTINCT_ADVANTAGES or is_nonzero.sum() < MIN_SPARE_USES * fewest:
            return []
        return [aggregation for aggregation, count in counts.items() if count == fewest]

    def _fit_advantage_alone(self, token_fit: TokenFit) -> list[tuple[AdvantageForm, float]]:
        """Each advantage and p for which the weight is advantage / length ** p, times any factor per micro-batch."""
        evidence = self._evidence
        is_nonzero: UseMask = token_fit.weight != 0
        weight = token_fit.weight[is_nonzero]
        pass_numbers = {backward: number for number, backward in enumerate(evidence.recording.passes)}
        labels: UseInts = np.array([pass_numbers[use.row.backward] for use in evidence.recording.uses])[is_nonzero]
        if len(weight) - len(set(labels)) < MIN_SPARE_USES:  # tiny micro-batches would fit anything
            labels = evidence.version[is_nonzero]
        log_lengths = subtract_means(np.log(evidence.sum_per_use(token_fit.stages.is_trained)[is_nonzero]), labels)
        fitting = []
        for advantages in self.candidates.get_advantages(ResponseSelection(), NO_KL_REWARD):
            values = advantages.compute_values()
            if self._predicts_missing_gradients(token_fit, values):
                continue
            if (values[is_nonzero] * weight > 0).all() and log_lengths.any():
                log_shares = subtract_means(np.log(weight / values[is_nonzero]), labels)
                power = -float(log_shares @ log_lengths / (log_lengths @ log_lengths))
                if abs(log_shares + power * log_lengths).max() < 5 * RELATIVE_TOLERANCE:
                    fitting.append((advantages.advantage, round(power, 2)))
        return fitting


def _sort_simplest_first(fits: Sequence[FormulaFit]) -> list[FormulaFit]:
    """Prefers what minrl can express. Among equals, the order of the candidates decides: common forms come first."""
    fewest = min((len(fit.unknown) for fit in fits), default=0)
    distinct = {fit.formula: fit for fit in fits if len(fit.unknown) == fewest}

    def rank(fit: FormulaFit) -> tuple[bool, int, bool]:
        return fit.formula.has_several_averages, fit.formula.count_unsupported_forms(), fit.formula.scale != 1

    return sorted(distinct.values(), key=rank)


def is_bounded(interval: BoundRange) -> bool:
    """Whether a bound with this range has clipped a token."""
    return interval[0] > 0 and math.isfinite(interval[1])


def _round_clip_bounds(ratio: RatioForm, edges: ClipBoundRanges) -> RatioForm:
    """The ratio with the roundest number in the range of each bound, and without the bounds that never acted."""
    bounds: dict[str, float | None] = dict.fromkeys(edges)
    for name, (low, high) in edges.items():
        if is_bounded((low, high)):
            roundings = (round((low + high) / 2, digits) for digits in range(17))
            bounds[name] = next(bound for bound in roundings if low < bound < high)
    return ratio.with_bounds(bounds)


def _build_regularizer_terms(
    term_fits: Sequence[TermFit], policy: PolicyTerm, length_factor: float, scale: float
) -> list[RegularizerTerm]:
    """One term for each form and reference. It shares the policy term's aggregation if that fits.

    The coefficients of `term_fits` include the `scale`. With a shared aggregation, they also include `length_factor`,
    which is 1 / its constant length.
    """
    if not term_fits:
        return [RegularizerTerm()]
    terms = []
    over_all_responses = (ResponseSelection(), replace(policy.average, counts_rejected=False))
    for form, reference in dict.fromkeys((fit.form, fit.reference) for fit in term_fits):
        form_fits = [fit for fit in term_fits if (fit.form, fit.reference) == (form, reference)]
        shared = [fit for fit in form_fits if (fit.selection, fit.average) == (policy.selection, policy.average)]
        unfiltered = [fit for fit in form_fits if (fit.selection, fit.average) == over_all_responses]
        if shared or (unfiltered and policy.average.counts_rejected):
            coefficient = (shared or unfiltered)[0].coefficient / length_factor / scale
            terms.append(
                RegularizerTerm(round_to_fewest_digits(coefficient), form, reference, covers_rejected=not shared)
            )
        else:
            roundest = min(form_fits, key=lambda fit: len(repr(round_to_fewest_digits(fit.coefficient / scale))))
            coefficient = round_to_fewest_digits(roundest.coefficient / scale)
            terms.append(RegularizerTerm(coefficient, form, reference, roundest.average, selection=roundest.selection))
    return terms
