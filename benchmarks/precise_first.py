"""Measures how often `minrl sweep --until-decided` reaches a wrong verdict, though it also chooses the evaluation.

    python -m benchmarks.precise_first [--studies 2000] [--seed 0]

Simulates studies of two variants without any true difference. From the first evaluation of the first seeds, the
functions of the command choose how many responses to draw. Then they test at all planned looks. For comparison, the
second row tests at each look before and after a more precise evaluation, which the command must not do.
"""

import argparse
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from benchmarks.calibration import LOOKS, SimulatedRate, has_wrong_verdict
from benchmarks.page import format_markdown_table
from minrl.analysis.claims.catalogue import ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.estimation import estimate_claim_test
from minrl.analysis.claims.study_size import extra_units_for_noise, find_fastest_k
from minrl.analysis.claims.verdicts import ClaimFinding
from minrl.analysis.compare.comparing import Comparison
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.cost import SeedCost
from minrl.analysis.measures.evaluations import RecordedEvaluations, compute_problem_differences
from minrl.analysis.statistics.means import ALPHA, Array, estimate_mean

PROBLEMS, FIRST_K = 96, 4
TRAINING_SD = 0.01  # standard deviation of a run's accuracy between training seeds
TEST = ComparisonRequest(
    "final_score", ("mine",), ("grpo",), HypothesisKind.superiority, Direction.greater, relevant=0.02
)
COST = SeedCost(training=100.0, response=1.0, problems=PROBLEMS)


@dataclass(frozen=True)
class NullStudyDifferences:
    """The differences in accuracy of one study [seeds], by the first evaluation and by the chosen one."""

    first: Array
    chosen: Array
    responses: int


def simulate_null_study(rng: np.random.Generator) -> NullStudyDifferences:
    """A study without a difference, with as many seeds as the last look."""
    seeds, first_seeds = LOOKS.sizes[-1], LOOKS.sizes[0]
    problems = rng.beta(0.5, 0.5 * rng.uniform(1, 20), PROBLEMS)  # some studies have harder problems, and less noise
    level = rng.normal(0, TRAINING_SD, (2, seeds, 1))
    accuracy = np.clip(problems + level, 0, 1)  # [variants, seeds, problems]
    first = rng.binomial(FIRST_K, accuracy)
    responses = choose_num_responses(first[:, :first_seeds])
    new = rng.binomial(responses, accuracy) / responses if responses else first / FIRST_K
    return NullStudyDifferences(_mean_accuracy_difference(first / FIRST_K), _mean_accuracy_difference(new), responses)


def choose_num_responses(counts: NDArray[np.int64]) -> int:
    """The responses per problem that the command chooses from the first solve counts [variants, seeds, problems]."""
    names = tuple(map(str, range(PROBLEMS)))
    evaluations = [
        [RecordedEvaluations(names, run_counts[None].astype(float), None, FIRST_K, 1) for run_counts in variant]
        for variant in counts
    ]
    noise = np.mean([compute_problem_differences(pair, [1, -1]).noise for pair in zip(*evaluations, strict=True)])
    pairs = UnitDifferences(np.zeros(counts.shape[1]), (), ())  # the choice does not use the differences
    finding = ClaimFinding(TEST, pairs, ClaimStatus.undecided, estimate_claim_test(Comparison(TEST, pairs, LOOKS)))
    return find_fastest_k(extra_units_for_noise([finding], ALPHA / 2, [float(noise)]), FIRST_K, COST, counts.shape[1])


def _mean_accuracy_difference(accuracy: Array) -> Array:
    return np.asarray(accuracy[0].mean(axis=-1) - accuracy[1].mean(axis=-1))


def wrong_verdict_rate(evaluations: Sequence[Array]) -> SimulatedRate:
    """The share of studies with a wrong verdict at any look by any of these evaluations [studies, seeds]."""
    true_means = np.zeros(len(evaluations[0]))
    wrong_by_look = [
        has_wrong_verdict([[(TEST, differences[:, :n], true_means)]], lambda values: estimate_mean(values, looks=LOOKS))
        for differences in evaluations
        for n in LOOKS.sizes
    ]
    return SimulatedRate.among(np.any(wrong_by_look, axis=0))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--studies", type=int, default=2000)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    rng = np.random.default_rng(args.seed)
    studies = [simulate_null_study(rng) for _ in range(args.studies)]
    first = np.array([study.first for study in studies])
    chosen = np.array([study.chosen for study in studies])
    sizes = sorted(Counter(study.responses for study in studies).items())
    print(f"responses to each problem: {', '.join(f'{k} in {n} studies' for k, n in sizes)}\n")
    rows = {"chosen before the first test": [chosen], "tested before and after it": [first, chosen]}
    lines = [[name, str(wrong_verdict_rate(evaluations))] for name, evaluations in rows.items()]
    print(format_markdown_table(["More precise evaluation", "Studies with a wrong verdict"], lines))


if __name__ == "__main__":
    main()
