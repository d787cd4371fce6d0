"""Measures how often a user gets a wrong verdict who confirms the claims that `minrl claims` advises.

    python -m benchmarks.following_advice [--users 2000]

Prints a table in Markdown. Advice and verdicts come from the functions that the command uses.
"""

import argparse
from collections.abc import Sequence
from itertools import product

import numpy as np

from benchmarks.calibration import has_wrong_verdict
from benchmarks.page import format_markdown_table
from minrl.analysis.claims.catalogue import Claim, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus, decide_claims
from minrl.analysis.claims.outlook import UndecidedClaim, plan_confirmation
from minrl.analysis.statistics.means import estimate_mean

SUPERIORITY_TEST = ComparisonRequest("score", ("a",), ("b",), HypothesisKind.superiority, Direction.greater, 1.0)


def simulate_following_advice(
    claims: Sequence[Claim], truth: float, sd: float, n: int, rng: np.random.Generator
) -> list[bool]:
    """For each study of one user, whether it has a wrong verdict. The first has `n` seeds.

    All tests are independent. `truth` and `sd` are in relevant differences.
    """
    errors = []
    while claims:
        simulated_tests = [
            [(test, rng.normal(truth, sd, n), np.array(truth)) for test in claim.tests] for claim in claims
        ]
        errors.append(bool(has_wrong_verdict(simulated_tests, estimate_mean)))
        estimates = [[(test, estimate_mean(values)) for test, values, _ in tests] for tests in simulated_tests]
        decision = decide_claims(estimates)
        undecided = [
            UndecidedClaim(claim.id, claim.question, estimates[row], len(claims), is_confirmation=len(errors) > 1)
            for row, claim in enumerate(claims)
            if decision.status(row) is ClaimStatus.undecided
        ]
        advised = {number: advice.seeds for number, advice in plan_confirmation(undecided).items() if advice.seeds}
        claims = [claim for claim in claims if claim.id in advised]
        n = max(advised.values(), default=0)
    return errors


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--users", type=int, default=2000)
    users, rng, rows = parser.parse_args().users, np.random.default_rng(0), []
    for family, n, sd in product((1, 9), (5, 10), (1.0, 3.2)):
        claims = [Claim(number, "", (SUPERIORITY_TEST,)) for number in range(family)]
        studies = [simulate_following_advice(claims, 0.0, sd, n, rng) for _ in range(users)]
        shares = np.mean([(len(errors) > 1, errors[0], any(errors)) for errors in studies], axis=0)
        rows.append([str(family), str(n), f"{sd:g}", *(f"{share:.1%}" for share in shares)])
    head = ["Claims", "First seeds", "Spread", "Advised to confirm", "Wrong verdict in the first study", "In any study"]
    print(format_markdown_table(head, rows))


if __name__ == "__main__":
    main()
