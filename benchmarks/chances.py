"""Measures whether the chances that `minrl claims` prints hold, and how often a user who follows its advice is wrong.

    python -m benchmarks.chances [--studies 2000] [--splits 20] [ARCHIVE...]

Prints three tables in Markdown. It takes about 13 minutes. Predictions and verdicts come from the functions that the
command uses.

1. Predicted and realised chances on normal data. A first study has five or ten seeds and one to three correlated tests.
   If it is undecided, new seeds test the claim on their own.
2. The same on real runs, by default the included ones: half of the seeds predict, and three or five others test.
3. The share of users who get any wrong verdict in a question, if they confirm claims as long as minrl advises it.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from pathlib import Path

import numpy as np

from benchmarks.calibration import SD, Rate, wrong
from benchmarks.page import table
from minrl.analysis.claims.catalogue import Claim, Comparison, Direction, Kind
from minrl.analysis.claims.decision import ClaimStatus, decide
from minrl.analysis.claims.outlook import Undecided, outlooks
from minrl.analysis.claims.reading import load_claims
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.judging.literature import judge_literature
from minrl.analysis.runs.source import open_sources
from minrl.analysis.statistics.forecast import MORE, correlation_of
from minrl.analysis.statistics.means import ALPHA, Array, estimate
from minrl.core.errors import ConfigError

EDGES = (0.0, 0.1, 0.3, 0.5, 0.7, 1.0)  # of the bins of predicted chances
INCLUDED = (("word_problems.zip",), ("tuned.zip", "recipe.zip", "papers.zip", "methods.zip"))
EFFECTS = {  # the arguments `effect` and `least` of `simulated`
    "effects of 2 sd": (2.0, 0.3),
    "effects of 0.5 sd": (0.5, 0.3),
    "no effect": (0.0, 0.3),
    "no effect, noisy runs": (0.0, 4.0),
}
FAMILY = 9  # claims in the question of a first study
HALF = 5  # seeds
ROUNDS = 10  # after so many confirmations a simulated user gives up
TESTS = (
    Comparison("score", ("a",), ("b",), Kind.superiority, Direction.greater, 1.0),
    Comparison("score", ("a",), ("b",), Kind.equivalence, relevant=1.0),
    Comparison("score", ("a",), ("b",), Kind.non_superiority, relevant=1.0),
)


@dataclass(frozen=True)
class Case:
    """An undecided claim: the predicted chance of a verdict with `more` new seeds, and whether they gave one."""

    more: int
    predicted: float
    decided: bool


def cases(claim: Claim, first: Array, new: Array, family: int) -> list[Case]:
    """One case for each number of `MORE` that `new` allows; none if `first` decides the claim.

    first, new: differences [tests, seeds].
    """
    if _status(claim, first, family) is not ClaimStatus.undecided:
        return []
    chances = outlooks([_undecided(claim, first)])[claim.id].chances
    possible = [more for more in MORE if more <= new.shape[1]]
    return [
        Case(more, chances[more], _status(claim, new[:, :more], 1) is not ClaimStatus.undecided) for more in possible
    ]


def simulated(studies: int, effect: float, least: float, rng: np.random.Generator) -> Iterator[Case]:
    """Cases with normal differences. Their spread between seeds is `least` to 10 relevant differences.

    effect: the standard deviation of the true differences, in units of the spread between seeds.
    """
    for _ in range(studies):
        tests, n = int(rng.integers(1, 4)), int(rng.choice([5, 10]))
        claim = Claim(1, "", tuple(TESTS[kind] for kind in rng.choice(len(TESTS), tests, p=[0.7, 0.2, 0.1])))
        spread, shared = np.exp(rng.uniform(np.log(least), np.log(10), (tests, 1))), rng.uniform(0, 0.9)
        own, common = rng.standard_normal((tests, n + max(MORE))), rng.standard_normal(n + max(MORE))
        values = spread * (rng.normal(0, effect, (tests, 1)) + np.sqrt(1 - shared) * own + np.sqrt(shared) * common)
        yield from cases(claim, values[:, :n], values[:, n:], FAMILY)


def real(verdicts: Sequence[ClaimVerdict], splits: int, rng: np.random.Generator) -> Iterator[Case]:
    """Cases from random halves of the seeds, for claims with ten or more independent pairs of runs."""
    for verdict in verdicts:
        units = {(each.pairs.bases, each.pairs.seeds) for each in verdict.findings}
        bases = verdict.findings[0].pairs.bases
        if len(units) > 1 or len(bases) < 2 * HALF or len(set(bases)) not in (1, len(bases)):
            continue
        values = np.array([each.pairs.values for each in verdict.findings])
        for _ in range(splits):
            mixed = values[:, rng.permutation(len(bases))]
            yield from cases(verdict.claim, mixed[:, :HALF], mixed[:, HALF : 2 * HALF], verdict.family)


def binned(found: Sequence[Case], more: int) -> list[tuple[float, float, int]]:
    """For each bin: the mean predicted chance, the share of verdicts, and the number of cases."""
    predicted, decided = np.array([(each.predicted, each.decided) for each in found if each.more == more]).T
    places = np.digitize(predicted, EDGES[1:-1])
    bins = [places == place for place in range(len(EDGES) - 1)]
    return [(predicted[b].mean(), decided[b].mean(), int(b.sum())) if b.any() else (np.nan, np.nan, 0) for b in bins]


def follow(
    claims: Sequence[Claim], truth: Callable[[Comparison], float], sd: float, n: int, rng: np.random.Generator
) -> tuple[bool, bool, bool]:
    """One user, who starts with `n` seeds. All tests are independent. `truth` and `sd` are in relevant differences.

    Returns whether the first study has a wrong verdict, whether one of its joint intervals misses the truth, and
    whether any study has a wrong verdict.
    """
    errors: list[bool] = []
    missed = False
    for _ in range(1 + ROUNDS):
        drawn = [np.array([rng.normal(truth(test), sd, n) for test in claim.tests]) for claim in claims]
        tests = [
            [(test, row, np.array(truth(test))) for test, row in zip(claim.tests, rows, strict=True)]
            for claim, rows in zip(claims, drawn, strict=True)
        ]
        for claim in tests if not errors else ():
            for _, row, mean in claim:
                low, high = estimate(row).interval(1 - ALPHA / len(claims) / len(claim))
                missed |= not low <= mean <= high
        errors.append(bool(wrong(tests, estimate)))
        pairs = zip(claims, drawn, strict=True)
        found = outlooks(
            [_undecided(c, rows) for c, rows in pairs if _status(c, rows, len(claims)) is ClaimStatus.undecided]
        )
        advised = {number: each.seeds for number, each in found.items() if each.seeds}
        if not advised:
            break
        claims, n = [claim for claim in claims if claim.id in advised], max(advised.values())
    return errors[0], missed, any(errors)


def _undecided(claim: Claim, values: Array) -> Undecided:
    return Undecided(claim, [estimate(row) for row in values], correlation_of(values))


def _status(claim: Claim, values: Array, family: int) -> ClaimStatus:
    return decide([[(test, estimate(row)) for test, row in zip(claim.tests, values, strict=True)]], family).status(0)


def _chances_table(found: dict[str, list[Case]]) -> str:
    head = [f"{low:.0%} to {high:.0%}" for low, high in pairwise(EDGES)]
    rows = [
        [name, str(more), *(f"{said:.0%}, {seen:.0%} ({n})" if n else "-" for said, seen, n in binned(each, more))]
        for name, each in found.items()
        for more in sorted({case.more for case in each})
    ]
    return table(["Predicted, realised (cases)", "New seeds", *head], rows)


def _errors_table(studies: int, rng: np.random.Generator) -> str:
    question = [
        replace(claim, tests=tuple(replace(test, relevant=1.0) for test in claim.tests))
        for claim in load_claims().by_question["positive_only"]
    ]
    single = [Claim(number, "", TESTS[:1]) for number in range(FAMILY)]
    scenes = {
        "one claim": (single[:1], 4 * SD, studies),
        "nine claims": (single, 4 * SD, studies // 2),
        "the nine built-in claims of positive_only": (question, 4 * SD, studies // 10),
    }
    rows = []
    for name, (claims, sd, users) in scenes.items():
        for n in (5, 10):
            found = np.array([follow(claims, lambda _: 0.0, sd, n, rng) for _ in range(users)])
            rows.append([name, str(n), str(users), *(f"{Rate.among(each).share:.1%}" for each in found.T)])
    head = ["No effect in", "First seeds", "Users", "Wrong verdict at first", "A joint interval misses"]
    return table([*head, "Wrong verdict at any time"], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("archives", nargs="*", metavar="ARCHIVE")
    parser.add_argument("--studies", type=int, default=2000)
    parser.add_argument("--splits", type=int, default=20)
    given = parser.parse_args()
    rng = np.random.default_rng(0)
    normal = {name: [*simulated(given.studies, *sizes, rng)] for name, sizes in EFFECTS.items()}
    print(_chances_table(normal), end="\n\n", flush=True)
    verdicts: list[ClaimVerdict] = []
    try:
        for archives in [given.archives] if given.archives else INCLUDED:
            judged = judge_literature(open_sources(archives, Path("runs"))).values()
            verdicts += [
                verdict for each in judged for verdict in each.verdicts if verdict.status is not ClaimStatus.not_tested
            ]
    except ConfigError as error:
        parser.error(str(error))
    print(_chances_table({"real runs": [*real(verdicts, given.splits, rng)]}), end="\n\n", flush=True)
    print(_errors_table(given.studies, rng))


if __name__ == "__main__":
    main()
