"""Asks the answer checker whether a reference can be used, and whether two references mean the same."""

from __future__ import annotations

from collections.abc import Sequence
from importlib.metadata import PackageNotFoundError, version

from minrl.trainer.answers import Expects, Reference
from minrl.trainer.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.answers.forms import near_misses, other_forms
from minrl.trainer.answers.pool import CheckerPool
from minrl.trainer.rollout import Verdict
from minrl.trainer.tasks.prepared import PreparedProblem

# Includes the parser's runtime: another version reads references differently, and verdicts change.
PACKAGES = ("math-verify", "latex2sympy2_extended", "sympy", "antlr4-python3-runtime")


class Judge:
    """Checks references with the processes of `pool`, for a data set whose questions ask for `expects`."""

    def __init__(self, pool: CheckerPool, expects: str) -> None:
        self._pool, self._expects = pool, expects
        self._readable: dict[tuple[str, str], bool] = {}

    def same(self, pairs: Sequence[tuple[PreparedProblem, PreparedProblem]]) -> list[bool]:
        """For each pair, whether the second reference would be a correct answer to the first problem."""
        verdicts = self._check([(one, other.answer) for one, other in pairs])
        return [verdict is Verdict.correct for verdict in verdicts]

    def readable(self, problems: Sequence[PreparedProblem]) -> list[bool]:
        """For each problem, whether the checker accepts other forms of its reference, and rejects similar answers."""
        keys = [(problem.answer, problem.tolerance) for problem in problems]
        self._readable.update({key: False for key in keys if len(key[0]) > MAX_ANSWER_CHARACTERS})
        unknown = {key: problem for key, problem in zip(keys, problems, strict=True) if key not in self._readable}
        asked = [(problem, text, right) for problem in unknown.values() for text, right in self._tests(problem)]
        verdicts = self._check([(problem, text) for problem, text, _ in asked])
        self._readable.update(dict.fromkeys(unknown, True))
        for (problem, _, right), verdict in zip(asked, verdicts, strict=True):
            self._readable[problem.answer, problem.tolerance] &= (verdict is Verdict.correct) == right
        return [self._readable[key] for key in keys]

    def _tests(self, problem: PreparedProblem) -> list[tuple[str | None, bool]]:
        """Texts, and whether they are right. None asks whether the reference can be read at all.

        With a tolerance, similar answers are right, so they are not tested.
        """
        reference = self._reference(problem)
        close = [] if problem.tolerance else [(text, False) for text in near_misses(reference)]
        return [(None, True), *((text, True) for text in other_forms(reference)), *close]

    def _check(self, pairs: Sequence[tuple[PreparedProblem, str | None]]) -> list[Verdict]:
        return self._pool.check([(self._reference(problem), answer) for problem, answer in pairs])

    def _reference(self, problem: PreparedProblem) -> Reference:
        return Reference(problem.answer, Expects(self._expects), problem.tolerance)


def versions() -> dict[str, str]:
    """The versions of the packages that affect how answers are read and compared."""
    return {package: _version(package) for package in PACKAGES}


def _version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"
