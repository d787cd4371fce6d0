"""Measures how reliable the verdicts on claims are, with simulated studies whose true effects are known.

python benchmarks/calibration.py [--studies 2000] [--seed 0]

A study consists of the paired differences for all tests of all claims of a question. `estimate_mean` and
`decide_claims` process thousands of them at once. Verdicts on real runs use the same functions: `judge` adds no further
decision.

A design is a number of base models with a number of seeds on each. The effect of a change differs between base models.
How much, compared with the spread of runs on one base model, is taken from the built-in runs (`INTERACTION`).
"""

import argparse
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from rich.console import Console
from scipy.special import betaincinv

from minrl.analysis.claims.catalogue import Claim, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.decision import decide_claims
from minrl.analysis.measures.endpoints import Curves, late_mean
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import Array, MeanEstimate, choose_inference_scope, estimate_mean
from minrl.core.text_table import TextTable

# Standard deviation of a paired difference on one base model, in relevant differences. In the built-in runs it is 0.008
# for late accuracy.
SD = 0.8
PRECISE_SD = 0.5  # the same with precise evaluations
# Standard deviation between base models, relative to that between seeds, by the prefix of an endpoint's name.
INTERACTION = {"steady_score": 0.33, "end_score": 0.33, "score": 0.33, "accuracy": 0.8, "entropy": 2.3, "kl": 2.3}
HUGE_EFFECT = 100.0  # relevant differences at which a test always holds


@dataclass(frozen=True)
class SeedDesign:
    bases: int
    seeds: int  # per base model

    @property
    def units(self) -> list[str]:
        return [str(base) for base in range(self.bases) for _ in range(self.seeds)]

    def __str__(self) -> str:
        return f"{self.bases} x {self.seeds}"


DESIGNS = (SeedDesign(2, 5), SeedDesign(5, 2), SeedDesign(10, 1))
LOOKS = PlannedLooks((4, 6, 8, 10))  # the looks that `minrl sweep --until-decided` plans for a sweep with four seeds


@dataclass(frozen=True)
class SimulatedRate:
    """The share of simulations with some result, with its exact two-sided 95% interval (Clopper and Pearson, 1934)."""

    hits: int
    of: int

    @classmethod
    def among(cls, studies: NDArray[np.bool_]) -> SimulatedRate:
        return cls(int(studies.sum()), studies.size)

    @property
    def share(self) -> float:
        return self.hits / self.of

    @property
    def low(self) -> float:
        return float(betaincinv(self.hits, self.of - self.hits + 1, 0.025)) if self.hits else 0.0

    @property
    def high(self) -> float:
        return float(betaincinv(self.hits + 1, self.of - self.hits, 0.975)) if self.hits < self.of else 1.0

    def __str__(self) -> str:
        return f"{self.share:.3f} ({self.low:.3f} to {self.high:.3f})"


class SimulatedStudies:
    """Simulated differences for a question's tests [studies, units], with their true means.

    Each role has one outcome for each endpoint, base model and seed. All roles of a unit share a level, which pairing
    removes. Claims with a common role share its noise, as in real runs.

    effects: added to the outcomes of roles, in relevant differences.
    """

    def __init__(
        self,
        design: SeedDesign,
        studies: int,
        rng: np.random.Generator,
        interaction: bool = True,
        effects: Mapping[str, float] | None = None,
        sd: float = SD,
    ) -> None:
        self._design, self._studies, self._rng = design, studies, rng
        self._interaction, self._effects, self._sd = interaction, effects or {}, sd
        self._outcomes: dict[tuple[str, str], tuple[Array, Array]] = {}

    def differences(self, test: ComparisonRequest) -> Array:
        return self._subtract_sides(test, 0)

    def truth(self, test: ComparisonRequest) -> Array:
        """The true mean [studies] of what the estimate applies to: these base models, or all from the same recipe."""
        if choose_inference_scope(self._design.units) == "recipe":
            effects = [np.mean([self._effects.get(role, 0.0) for role in side]) for side in (test.of, test.against)]
            return np.full(self._studies, effects[0] - effects[1]) * (test.relevant or 1.0)
        return np.asarray(self._subtract_sides(test, 1).mean(axis=-1))

    def _subtract_sides(self, test: ComparisonRequest, which: int) -> Array:
        sides = [
            [self._draw_role_outcomes(test.endpoint, role)[which] for role in side] for side in (test.of, test.against)
        ]
        return np.asarray(np.mean(sides[0], axis=0) - np.mean(sides[1], axis=0)) * (test.relevant or 1.0)

    def _draw_role_outcomes(self, endpoint: str, role: str) -> tuple[Array, Array]:
        """The outcomes of a role's runs, and their means for each base model; both [studies, units]."""
        if (endpoint, role) not in self._outcomes:
            ratio = next((r for name, r in INTERACTION.items() if endpoint.startswith(name)), 0.8)
            spread = self._sd * ratio / np.sqrt(2) if self._interaction else 0.0
            bases = self._rng.normal(self._effects.get(role, 0.0), spread, (self._studies, self._design.bases))
            means = np.repeat(bases, self._design.seeds, axis=-1)
            self._outcomes[endpoint, role] = means + self._rng.normal(0, self._sd / np.sqrt(2), means.shape), means
        return self._outcomes[endpoint, role]


def familywise_error_rate(claims: Sequence[Claim], design: SeedDesign, studies: SimulatedStudies) -> SimulatedRate:
    """The share of studies with any wrong verdict on a question."""
    scope = choose_inference_scope(design.units)
    return SimulatedRate.among(
        has_wrong_verdict(
            _simulate_claim_tests(claims, studies), lambda differences: estimate_mean(differences, design.units, scope)
        )
    )


def sequential_error_rate(claims: Sequence[Claim], studies: SimulatedStudies) -> SimulatedRate:
    """The share of studies with any wrong verdict at any of `LOOKS`, even if they could have ended earlier.

    Each seed has its own base model.
    """
    tests = _simulate_claim_tests(claims, studies)
    wrong_by_look = [
        has_wrong_verdict(
            [[(test, differences[..., :n], mean) for test, differences, mean in claim] for claim in tests],
            _estimate_mean_with_looks,
        )
        for n in LOOKS.sizes
    ]
    return SimulatedRate.among(np.any(wrong_by_look, axis=0))


def _estimate_mean_with_looks(differences: Array) -> MeanEstimate:
    return estimate_mean(differences, looks=LOOKS)


def _simulate_claim_tests(
    claims: Sequence[Claim], studies: SimulatedStudies
) -> list[list[tuple[ComparisonRequest, Array, Array]]]:
    return [[(test, studies.differences(test), studies.truth(test)) for test in claim.tests] for claim in claims]


def worst_case_error_rate(claims: Sequence[Claim], n: int, studies: int, rng: np.random.Generator) -> SimulatedRate:
    """The share of studies with any wrong verdict in the worst case for the correction, with `n` units.

    The first test of each claim lies at the limit of its null hypothesis. All others clearly hold, so that requiring
    all tests gives no protection. The claims are independent.
    """

    def simulate_test(test: ComparisonRequest, is_at_boundary: bool) -> tuple[ComparisonRequest, Array, Array]:
        relevant = test.relevant or 1.0
        noise = rng.normal(0, SD, (studies, n))
        mean = 0.0 if test.test is HypothesisKind.superiority else 1.0
        if not is_at_boundary:
            if test.test is HypothesisKind.equivalence:
                mean = 0.0
            elif test.direction is Direction.greater:
                mean = HUGE_EFFECT
            else:
                mean = -HUGE_EFFECT
            noise = noise / HUGE_EFFECT
        return test, (mean + noise) * relevant, np.full(studies, mean * relevant)

    tests = [[simulate_test(test, i == 0) for i, test in enumerate(claim.tests)] for claim in claims]
    return SimulatedRate.among(has_wrong_verdict(tests, estimate_mean))


def has_wrong_verdict(
    claims: Sequence[Sequence[tuple[ComparisonRequest, Array, Array]]], estimator: Callable[[Array], MeanEstimate]
) -> NDArray[np.bool_]:
    """Which studies have a wrong verdict [studies]. Claims are lists of tests with differences and true means."""
    decision = decide_claims([[(test, estimator(differences)) for test, differences, _ in claim] for claim in claims])
    is_wrong: NDArray[np.bool_] = np.zeros(decision.p.shape[1:], dtype=bool)
    for row, claim in enumerate(claims):
        holds, fails, any_small, all_small = compute_claim_truth([(test, mean) for test, _, mean in claim])
        is_wrong |= decision.supported[row] & ~holds | decision.contradicted[row] & ~fails
        is_wrong |= decision.irrelevant[row] & ~all_small | decision.partial[row] & ~any_small
    return is_wrong


def compute_claim_truth(tests: Sequence[tuple[ComparisonRequest, Array]]) -> tuple[Any, Any, Any, Any]:
    """The truth about a claim [studies]: whether it holds, a test fails, one difference is small, and all are small."""
    holds, fails, small = zip(*(_compute_test_truth(test, mean) for test, mean in tests), strict=True)
    reduce_any, reduce_all = np.logical_or.reduce, np.logical_and.reduce
    return reduce_all(holds), reduce_any(fails), reduce_any(small), reduce_all(small)


def _compute_test_truth(test: ComparisonRequest, mean: Array) -> tuple[Any, Any, Any]:
    relevant = test.relevant or 0.0
    if test.test is HypothesisKind.superiority:
        ahead = mean if test.direction is Direction.greater else -mean
        return ahead > 0, ahead < 0, np.abs(mean) < relevant
    all_false = np.zeros_like(mean, dtype=bool)
    if test.test is HypothesisKind.non_superiority:
        return mean < relevant, mean > relevant, all_false
    return np.abs(mean) < relevant, np.abs(mean) > relevant, all_false


def simulate_power(
    claim: Claim, effect: float, design: SeedDesign, studies: int, rng: np.random.Generator
) -> SimulatedRate:
    """The share of studies in which a single claim is supported, if its first role is better by `effect`."""
    [role] = claim.tests[0].of
    simulated = SimulatedStudies(design, studies, rng, effects={role: effect})
    scope = choose_inference_scope(design.units)
    estimates = [(test, estimate_mean(simulated.differences(test), design.units, scope)) for test in claim.tests]
    return SimulatedRate(int(decide_claims([estimates]).supported[0].sum()), studies)


def simulate_t_coverage(n: int, studies: int, rng: np.random.Generator) -> SimulatedRate:
    """How often the t interval of late training accuracy contains the true effect, for simulated learning curves.

    Two variants have 50 steps with 192 responses each. The numbers of correct responses vary around a learning curve.
    Each seed shifts the curve of both variants, and less so each variant's own. The second variant learns 0.02 more.
    """
    steps, responses, effect = np.arange(1.0, 51.0), 192, 0.02
    seed = rng.normal(0, 0.02, (studies, n, 1))
    late_means = []
    for gain in (0.15, 0.15 + effect):
        level = 0.25 + gain * (1 - np.exp(-steps / 8)) + seed + rng.normal(0, 0.005, (studies, n, 1))
        values = rng.binomial(responses, level).reshape(-1, len(steps)) / responses
        late_means.append(late_mean(Curves(steps, values, np.full(len(values), 50.0), 50)).reshape(studies, n))
    true = effect * float((1 - np.exp(-steps / 8))[steps > 37.5].mean())
    low, high = estimate_mean(late_means[1] - late_means[0]).interval()
    return SimulatedRate(int(((low <= true) & (high >= true)).sum()), studies)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--studies", type=int, default=2000)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    rng, catalogue = np.random.default_rng(args.seed), load_claims()
    [claim] = [claim for claim in catalogue.claims if claim.id == 4]
    rows = []
    for question, claims in catalogue.by_question.items():
        for interaction in (True, False):
            simulations = [(design, SimulatedStudies(design, args.studies, rng, interaction)) for design in DESIGNS]
            rates = [familywise_error_rate(claims, design, studies) for design, studies in simulations]
            rows.append(
                [f"any wrong verdict, {question}, bases {'differ' if interaction else 'alike'}", *map(str, rates)]
            )
        precise = SimulatedStudies(DESIGNS[-1], args.studies, rng, interaction=False, sd=PRECISE_SD)
        rate = familywise_error_rate(claims, DESIGNS[-1], precise)
        rows.append([f"any wrong verdict, {question}, precise evaluations", "", "", str(rate)])
        sequential_rate = sequential_error_rate(claims, SimulatedStudies(DESIGNS[-1], args.studies, rng))
        rows.append(
            [f"any wrong verdict, {question}, at any of {len(LOOKS.sizes)} looks", "", "", str(sequential_rate)]
        )
        worst_case_rate = worst_case_error_rate(claims, 10, args.studies, rng)
        rows.append([f"any wrong verdict, {question}, every claim on the edge", "", "", str(worst_case_rate)])
    for effect in (0.5, 1.0, 1.5):
        rates = [simulate_power(claim, -effect, design, args.studies, rng) for design in DESIGNS]
        rows.append([f"{effect:g} relevant differences are found", *map(str, rates)])
    rows.append(["t interval covers", "", "", str(simulate_t_coverage(10, args.studies, rng))])
    Console().print(TextTable(["share of studies", *(f"{design} seeds" for design in DESIGNS)], rows, framed=True))


if __name__ == "__main__":
    main()
