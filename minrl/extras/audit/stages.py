"""The four stages of the search for a formula. Each removes what one part explains, and leaves the rest to the next.

The input is each token's weight: the factor of its log-probability in the objective. This example is one response of
four tokens. The trainer has a k2 loss of 0.1, clips at 1.2, and gives each token a share of 1/16 of the update.

    token                        1      2      3      4
    ratio to the sampler       1.0    1.1    0.9    1.3
    slope of the KL term       0.2   -0.1    0.3   -0.4
    16 * weight               0.52   0.54   0.48  -0.04
    16 * weight without KL    0.50   0.55   0.45      0

1. `subtract_kl_terms` finds the coefficient 0.1, which gives the last row. A KL term has its own pattern within a
   response, so this stage needs no advantage.
2. `fit_ratios` finds that the first three tokens have one weight, 0.5 / 16, times their ratio.
3. `fit_policy_terms` compares that weight across responses. It finds the advantage 0.5 and the aggregation 1/16.
4. `locate_clip` explains the last token, which has no weight: the upper bound is between 1.1 and 1.3.

tests/extras/audit/test_worked_example.py runs this example. `arrays` explains the axes.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import product

import numpy as np

from minrl.extras.audit.arrays import (
    Floats,
    Ints,
    ResponseFloats,
    TokenFloats,
    TokenMask,
    UseFloats,
    UseInts,
    UseMask,
)
from minrl.extras.audit.candidates import AdvantageCandidate, FormulaCandidates, KlReward
from minrl.extras.audit.evidence import RELATIVE_TOLERANCE, GradientEvidence
from minrl.extras.audit.formula import (
    AdvantageForm,
    AggregationForm,
    ClipBoundRanges,
    RatioForm,
    ResponseSelection,
)
from minrl.trainer.algorithm.advantage import STD_EPSILON

MAX_LOG_DISTANCE = 0.05  # a candidate gets an exact test if its weights are about this near
MIN_AGREEMENT = 0.9  # share of the uses that must fit a KL term; a few fit the wrong ratio by chance
MIN_SLOPE_SPREAD = 1e-3  # a KL term that varies less within a use cannot be measured there


def round_to_fewest_digits(value: float, tolerance: float = 2e-3) -> float:
    """The shortest number within a relative `tolerance` of `value`: 0.04 for 0.03997."""
    for digits in range(1, 17):
        rounded = float(f"{value:.{digits}g}")
        if abs(rounded - value) <= tolerance * abs(value):
            return rounded
    return value


@dataclass(frozen=True)
class TermSizes:
    """The measured size of a KL term or entropy bonus in each use: its coefficient times the use's aggregation weight.

    The error is infinite for a use that does not show the size.
    """

    sizes: UseFloats
    errors: UseFloats


@dataclass(frozen=True)
class TermFit:
    """A KL term or an entropy bonus that gives the measured sizes. Several can give the same ones."""

    coefficient: float
    selection: ResponseSelection
    average: AggregationForm
    form: str = ""
    reference: str = "reference"


@dataclass(frozen=True)
class PolicyWeights:
    """The result of stage 1: the tokens' weights without a KL term.

    - noise: how much of each weight may be rounding
    - kl_fits: the equivalent descriptions of the subtracted term; empty if there is none
    - has_free_kl: the term has an unknown aggregation, so its size was fitted for each use
    """

    weight: TokenFloats
    noise: TokenFloats
    kl_fits: Sequence[TermFit] = ()
    has_free_kl: bool = False

    @property
    def has_gradient(self) -> TokenMask:
        return abs(self.weight) > 3 * self.noise


@dataclass(frozen=True)
class RatioFit:
    """The result of stage 2: each token with a gradient has its use's `weight` times its own `factor`."""

    ratio: RatioForm
    factor: TokenFloats
    weight: UseFloats


@dataclass(frozen=True)
class PolicyTerm:
    """The result of stage 3. weight: scale * aggregation * advantage, also for uses whose tokens are all clipped."""

    selection: ResponseSelection
    advantage: AdvantageForm
    average: AggregationForm
    scale: float
    weight: UseFloats


class SearchStages:
    """The stages, under the assumption that the trainer has the token mask `mask`."""

    def __init__(self, evidence: GradientEvidence, candidates: FormulaCandidates, mask: str) -> None:
        self._evidence = evidence
        self._candidates = candidates
        self.mask = mask
        self.is_trained: TokenMask = candidates.masks[mask]

    def _find_selections(self, must_keep: UseMask) -> list[ResponseSelection]:
        """The filters and signs that keep all of these uses."""
        responses = self._evidence.source[must_keep]
        return [
            selection
            for selection in self._candidates.list_selections()
            if self._candidates.get_kept_mask(selection)[responses].all()
        ]

    # --- stage 1: KL term and entropy bonus ---------------------------------------------------------------------------

    def subtract_kl_terms(self) -> list[PolicyWeights]:
        """The weights that each fitting KL term leaves. The first result assumes that there is no KL term."""
        evidence = self._evidence
        by_pattern = {b"": PolicyWeights(evidence.weight, RELATIVE_TOLERANCE * abs(evidence.weight) + evidence.floor)}
        for (form, reference), unmasked_slope in self._candidates.kl_slopes.items():
            slope = unmasked_slope * self.is_trained
            for measured in self._measure_kl_sizes(slope):
                for term, sizes in self._fit_coefficients(measured, MIN_AGREEMENT):
                    kl_weight: TokenFloats = sizes[evidence.use] * slope
                    pattern = np.round(kl_weight / abs(kl_weight).max(), 3).tobytes()
                    policy = by_pattern.get(pattern) or self._subtract_term(sizes, slope)
                    kl_fits = [*policy.kl_fits, replace(term, form=form, reference=reference)]
                    by_pattern[pattern] = replace(policy, kl_fits=kl_fits)
        return list(by_pattern.values())

    def subtract_free_kl_terms(self) -> Iterator[tuple[PolicyWeights, UseMask]]:
        """Like `subtract_kl_terms`, for any aggregation. Each result holds only for the on-policy uses in its mask."""
        evidence = self._evidence
        is_first_update: UseMask = evidence.version == 0
        is_testable = ~evidence.is_off_policy & ~is_first_update & (evidence.sum_per_use(self.is_trained) >= 4)
        for unmasked_slope in self._candidates.kl_slopes.values():
            slope = unmasked_slope * self.is_trained
            measured = self._regress_on_slope(slope, self.is_trained.astype(float))
            is_measured = is_testable & np.isfinite(measured.errors)
            if is_measured.sum() >= max(5, MIN_AGREEMENT * is_testable.sum()):
                policy = self._subtract_term(np.where(is_measured, measured.sizes, 0.0), slope)
                yield replace(policy, has_free_kl=True), is_measured | is_first_update

    def _subtract_term(self, sizes: UseFloats, slope: TokenFloats) -> PolicyWeights:
        evidence = self._evidence
        token_sizes: TokenFloats = sizes[evidence.use]
        noise = RELATIVE_TOLERANCE * (abs(evidence.weight) + abs(token_sizes)) + evidence.floor
        return PolicyWeights(evidence.weight - token_sizes * slope, noise)

    def _measure_kl_sizes(self, slope: TokenFloats) -> Iterator[TermSizes]:
        """Measures a KL term in two ways, because the policy term is not known yet."""
        evidence = self._evidence
        # All-wrong groups usually have no policy term.
        is_all_wrong: UseMask = evidence.correct_in_group[evidence.source] == 0
        alone = self._regress_on_slope(slope, np.zeros_like(slope))
        yield TermSizes(alone.sizes, np.where(is_all_wrong, alone.errors, np.inf))
        # In any use that is not clipped, the policy term is constant or follows the ratio.
        constant = self._regress_on_slope(slope, self.is_trained.astype(float))
        by_ratio = self._regress_on_slope(slope, self.is_trained * self._candidates.ratios[RatioForm()])
        fits_ratio: UseMask = np.isfinite(by_ratio.errors)
        yield TermSizes(
            np.where(fits_ratio, by_ratio.sizes, constant.sizes), np.where(fits_ratio, by_ratio.errors, constant.errors)
        )

    def _regress_on_slope(self, slope: TokenFloats, policy_pattern: TokenFloats) -> TermSizes:
        """Solves weight = a * slope + b * policy_pattern in each use, and returns a."""
        evidence = self._evidence

        def regress(values: TokenFloats, predictor: TokenFloats) -> UseFloats:
            squares: UseFloats = np.maximum(evidence.sum_per_use(predictor * predictor), 1e-30)
            return evidence.sum_per_use(values * predictor) / squares

        slope_residual = slope - regress(slope, policy_pattern)[evidence.use] * policy_pattern
        weight_residual = evidence.weight - regress(evidence.weight, policy_pattern)[evidence.use] * policy_pattern
        sizes = regress(weight_residual, slope_residual)
        noise: UseFloats = RELATIVE_TOLERANCE * evidence.max_abs_per_use(evidence.weight) + evidence.floor
        spread = evidence.max_abs_per_use(slope_residual)
        is_exact = evidence.max_abs_per_use(weight_residual - sizes[evidence.use] * slope_residual) <= noise
        has_spare_token = evidence.sum_per_use(self.is_trained) >= 3  # any two tokens fit two unknowns
        is_measured = is_exact & has_spare_token & (spread > MIN_SLOPE_SPREAD)
        return TermSizes(sizes, np.where(is_measured, 3 * noise / np.maximum(spread, MIN_SLOPE_SPREAD), np.inf))

    def _fit_coefficients(self, measured: TermSizes, min_agreement: float) -> Iterator[tuple[TermFit, UseFloats]]:
        """Each coefficient and aggregation that give the measured sizes, with the sizes that they give all uses."""
        sizes = measured.sizes
        is_measured: UseMask = np.isfinite(measured.errors)
        is_nonzero: UseMask = abs(sizes) > measured.errors
        if is_nonzero.sum() < 3:
            return
        for selection in self._find_selections(is_nonzero):
            for aggregation, shares in self.find_aggregations(selection, is_nonzero).items():
                coefficient = np.median(sizes[is_nonzero] / shares[is_nonzero])
                agrees = is_measured & (abs(sizes - coefficient * shares) <= measured.errors + 1e-3 * abs(sizes))
                if agrees.sum() >= min_agreement * is_measured.sum() and agrees[is_nonzero].mean() >= min_agreement:
                    weighted_shares = shares[agrees] / measured.errors[agrees] ** 2  # for weighted least squares
                    refined = float(weighted_shares @ sizes[agrees] / (weighted_shares @ shares[agrees]))
                    yield TermFit(refined, selection, aggregation), refined * shares

    def find_aggregations(self, selection: ResponseSelection, must_count: UseMask) -> dict[AggregationForm, UseFloats]:
        """The aggregations that count all of these uses, each with the share of the loss that it gives a token."""
        aggregations = self._candidates.get_aggregations(selection, self.mask)
        return {aggregation: shares for aggregation, shares in aggregations.items() if shares[must_count].all()}

    def fit_entropy_bonus(self) -> list[TermFit] | None:
        """The equivalent descriptions of the entropy bonus. Empty if there is none; None if no aggregation fits it."""
        evidence = self._evidence
        if not evidence.entropy_weight.any():
            return []
        lengths = evidence.sum_per_use(self.is_trained)
        sizes: UseFloats = evidence.sum_per_use(evidence.entropy_weight) / np.maximum(lengths, 1)
        errors = 10 * (RELATIVE_TOLERANCE * evidence.max_abs_per_use(evidence.weight) + evidence.floor) + 1e-3 * abs(
            sizes
        )
        if (evidence.max_abs_per_use(evidence.entropy_weight - sizes[evidence.use] * self.is_trained) > errors).any():
            return None
        measured = TermSizes(sizes, np.where(lengths > 0, errors, np.inf))
        return [term for term, _ in self._fit_coefficients(measured, min_agreement=1.0)] or None

    # --- stage 2: ratio -----------------------------------------------------------------------------------------------

    def fit_ratios(self, policy: PolicyWeights, included: UseMask) -> Iterator[RatioFit]:
        """Each ratio that fits the included uses. A use gets the weight 0 if it is excluded or has no gradient."""
        evidence = self._evidence
        is_tested: TokenMask = policy.has_gradient & included[evidence.use]
        for ratio, factor in (self._candidates.ratios | self._propose_truncated_ratio(policy, is_tested)).items():
            tested_factor = np.where(is_tested, factor, 0.0)
            weight = evidence.sum_per_use(policy.weight * tested_factor) / np.maximum(
                evidence.sum_per_use(tested_factor**2), 1e-300
            )
            if (abs(policy.weight - weight[evidence.use] * factor) <= 2 * policy.noise)[is_tested].all():
                yield RatioFit(ratio, factor, weight)

    def _propose_truncated_ratio(self, policy: PolicyWeights, is_tested: TokenMask) -> dict[RatioForm, TokenFloats]:
        """At most one candidate: a ratio that is clipped as a weight, as in CISPO, with bounds from the data."""
        evidence = self._evidence
        ratio = self._candidates.ratios[RatioForm()]
        is_near_one = is_tested & (abs(np.log(ratio)) < 0.03)  # no bound acts here, so these show their use's weight
        sums = evidence.sum_per_use(np.where(is_near_one, policy.weight / ratio, 0.0))
        use_weight: TokenFloats = (sums / np.maximum(evidence.sum_per_use(is_near_one), 1))[evidence.use]
        is_measured = is_tested & (use_weight != 0)
        if not is_measured.any():
            return {}
        factors = policy.weight[is_measured] / use_weight[is_measured]
        low = high = None
        if factors.min() > 1.001 * ratio[is_measured].min():
            low = round_to_fewest_digits(float(factors.min()), 1e-4)
        if factors.max() < 0.999 * ratio[is_measured].max():
            high = round_to_fewest_digits(float(factors.max()), 1e-4)
        if low is None and high is None:
            return {}
        return {
            RatioForm("truncated", positive=(low, high), negative=(low, high)): ratio.clip(low or 0.0, high or math.inf)
        }

    # --- stage 3: advantage and aggregation ---------------------------------------------------------------------------

    def fit_policy_terms(self, weight: UseFloats, noise: UseFloats, kl_reward: KlReward) -> Iterator[PolicyTerm]:
        """Each scale, aggregation and advantage whose product is `weight`, in all uses where that is not 0."""
        is_nonzero: UseMask = weight != 0
        for selection in self._find_selections(is_nonzero):
            aggregations = self.find_aggregations(selection, is_nonzero)
            if not aggregations:
                continue
            # A quick test comes first. It compares centred logarithms, which do not depend on the scale.
            # [aggregations, nonzero uses].
            all_shares = np.stack([shares[is_nonzero] for shares in aggregations.values()])
            needed_logs = _centre_rows(np.log(abs(weight[is_nonzero]) / all_shares))
            for advantages in self._candidates.get_advantages(selection, kl_reward):
                values = advantages.compute_values()[is_nonzero]
                signs = np.sign(values) * np.sign(weight[is_nonzero])
                if abs(signs.sum()) < len(signs):  # all signs must agree, or all be flipped
                    continue
                distances = np.sqrt(np.square(needed_logs - _centre_rows(np.log(abs(values)))).mean(1))
                for (aggregation, shares), distance in zip(aggregations.items(), distances, strict=True):
                    if distance < MAX_LOG_DISTANCE and (
                        fitted := _fit_scale_and_epsilon(advantages, shares, weight, noise)
                    ):
                        scale, epsilon = fitted
                        predicted = scale * shares * advantages.compute_values(epsilon)
                        yield PolicyTerm(
                            selection, replace(advantages.advantage, epsilon=epsilon), aggregation, scale, predicted
                        )

    def propose_kl_rewards(self, weight: UseFloats) -> list[KlReward]:
        """The KL penalties in the reward that would explain why responses with the same reward differ in `weight`."""
        evidence = self._evidence
        rewards: ResponseFloats = evidence.get_response_column("reward")
        groups = evidence.get_response_column("group")
        group_in_update: UseInts = groups[evidence.source] * len(evidence.recording.updates) + evidence.version
        proposals = []
        for is_mean, length_power in product((False, True), (0, 1)):
            penalties = self._candidates.compute_kl_penalties(is_mean)
            advantages: UseFloats = weight * evidence.lengths**length_power
            # Each group may have its own baseline and std. Small groups show the coefficient only together.
            estimates = self._estimate_kl_reward(
                advantages, [rewards, penalties, np.ones_like(rewards)], group_in_update
            )
            centred = [subtract_means(rewards, groups), subtract_means(penalties, groups)]
            estimates += self._estimate_kl_reward(advantages, centred, evidence.version)
            if estimates and abs(np.median(estimates)) > 1e-5:
                proposals.append(KlReward(round_to_fewest_digits(float(np.median(estimates))), is_mean))
        return proposals

    def _estimate_kl_reward(
        self, advantages: UseFloats, predictors: Sequence[ResponseFloats], labels: UseInts
    ) -> list[float]:
        """Solves advantage = a * (reward - k * penalty) + ... for the uses of each label. Returns k of the exact fits.

        The first two predictors are the reward and the penalty.
        """
        matrix = np.stack(predictors, 1)[self._evidence.source]  # [uses, predictors]
        estimates = []
        for label in np.unique(labels):
            is_member: UseMask = (labels == label) & (advantages != 0)
            rows = matrix[is_member]
            targets = advantages[is_member]
            has_spare_row = len(np.unique(abs(rows), axis=0)) > len(predictors)
            if has_spare_row and np.linalg.matrix_rank(rows, 1e-4) == len(predictors):
                factors = np.linalg.lstsq(rows, targets, rcond=None)[0]
                if abs(rows @ factors - targets).max() <= RELATIVE_TOLERANCE * abs(targets).max() and factors[0]:
                    estimates.append(float(-factors[1] / factors[0]))
        return estimates

    # --- stage 4: clip ------------------------------------------------------------------------------------------------

    def locate_clip(self, factor: TokenFloats, weight: UseFloats, policy: PolicyWeights) -> ClipBoundRanges | None:
        """The range of each bound: between the last ratio with a gradient and the first without. None if no clip fits.

        factor: the ratio. weight: what a use's tokens would have at a ratio of 1.
        """
        token_weight: TokenFloats = weight[self._evidence.use] * self.is_trained
        is_clipped: TokenMask = (abs(token_weight * factor) > 10 * policy.noise) & ~policy.has_gradient
        edges = {}
        for sign, has_sign in (("positive", token_weight > 0), ("negative", token_weight < 0)):
            unclipped = np.append(factor[has_sign & policy.has_gradient], 1.0)
            clipped = factor[has_sign & is_clipped]
            if (
                (clipped > unclipped.min() - RELATIVE_TOLERANCE) & (clipped < unclipped.max() + RELATIVE_TOLERANCE)
            ).any():
                return None
            edges[f"{sign} low"] = float(clipped[clipped < 1].max(initial=0.0)), float(unclipped.min())
            edges[f"{sign} high"] = float(unclipped.max()), float(clipped[clipped > 1].min(initial=math.inf))
        return edges


def subtract_means(values: Floats, labels: Ints) -> Floats:
    """Each value minus the mean of the values with the same label."""
    means: Floats = np.bincount(labels, values) / np.maximum(np.bincount(labels), 1)
    return values - means[labels]


def _centre_rows(values: Floats) -> Floats:
    means: Floats = values.mean(-1, keepdims=True)
    return values - means


def _fit_scale_and_epsilon(
    advantages: AdvantageCandidate, shares: UseFloats, weight: UseFloats, noise: UseFloats
) -> tuple[float, float] | None:
    """The roundest scale and epsilon for which scale * shares * advantages is `weight`; None if there are none."""
    is_nonzero: UseMask = weight != 0
    estimate = float(np.median(weight[is_nonzero] / (shares * advantages.compute_values())[is_nonzero]))
    scales = [1.0, *(float(f"{estimate:.{digits}g}") for digits in range(1, 8))]
    if abs(estimate) < 1:
        scales.insert(1, 1 / round(1 / estimate))
    for scale in dict.fromkeys(scales):
        epsilon = STD_EPSILON
        if advantages.spread is not None:
            divisors = (scale * shares * advantages.centred)[is_nonzero] / weight[is_nonzero]
            measured = float(np.median(divisors - advantages.spread[is_nonzero]))
            if abs(measured - STD_EPSILON) > 2 * STD_EPSILON:
                epsilon = round_to_fewest_digits(measured, 0.03)
            # With few kinds of groups, any scale and a large epsilon could imitate another normalization.
            is_plausible = scale == 1 and epsilon == float(f"{epsilon:.1g}")
            if not 0 < epsilon <= (0.5 if is_plausible else 2e-3):
                continue
        if (abs(scale * shares * advantages.compute_values(epsilon) - weight) <= noise)[is_nonzero].all():
            return scale, epsilon
    return None
