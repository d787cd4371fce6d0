"""Asks the answer checker whether a reference can be used, and whether two references mean the same."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from importlib.metadata import PackageNotFoundError, version
from typing import TypeVar

from minrl.trainer.answers import Expects, Reference
from minrl.trainer.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.answers.forms import tests_of
from minrl.trainer.answers.pool import CheckerPool
from minrl.trainer.rollout import Verdict
from minrl.trainer.tasks.prepared import PreparedProblem

# Includes the parser's runtime: another version reads references differently, and verdicts change.
PACKAGES = ("math-verify", "latex2sympy2_extended", "sympy", "antlr4-python3-runtime")
MOST_SLOW = 100  # references that are tested with the general parser, at about a quarter of a second each
QUICK_BATCH, SLOW_BATCH = 1024, 32  # references between two reports of progress

OnProgress = Callable[[str], None]
Item = TypeVar("Item")

_NUMBER = re.compile(r"(?<!\d)[1-9]\d{0,4}(?!\d)")
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,14}")


class Judge:
    """Checks references with the processes of `pool`, for a data set whose questions ask for `expects`.

    most_slow: how many references may be tested with the slow, general parser; None for all. It is a number and not a
    time, so that every machine keeps the same rows.
    """

    def __init__(
        self,
        pool: CheckerPool,
        expects: str,
        most_slow: int | None = MOST_SLOW,
        on_progress: OnProgress = lambda text: None,
    ) -> None:
        self._pool, self._expects = pool, Expects(expects)
        self._most_slow = most_slow
        self._on_progress = on_progress

    def same(self, pairs: Sequence[tuple[PreparedProblem, PreparedProblem]]) -> list[bool]:
        """For each pair, whether the second reference would be a correct answer to the first problem."""
        verdicts: list[Verdict] = []
        for batch in self._batches(pairs, QUICK_BATCH, "repeated questions compared"):
            verdicts += self._pool.check([(self._reference(one), other.answer) for one, other in batch])
        return [verdict is Verdict.correct for verdict in verdicts]

    def readable(self, problems: Sequence[PreparedProblem]) -> list[bool | None]:
        """For each problem, whether the checker accepts other forms of its reference, and rejects similar answers.

        None for a reference that was not tested, because more than `most_slow` are slow.
        """
        references = [self._reference(problem) for problem in problems]
        known: dict[Reference, bool] = {}
        unknown = []
        for reference in dict.fromkeys(references):
            if len(reference.text) > MAX_ANSWER_CHARACTERS:
                known[reference] = False
            elif _INTEGER.fullmatch(reference.text):
                known[reference] = True
            else:
                unknown.append(reference)
        known |= self._test_by_shape(unknown)
        slow = [reference for reference in unknown if reference not in known]
        known |= self._test_slowly(slow[: self._most_slow])
        return [known.get(reference) for reference in references]

    def _test_by_shape(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        """The results of all but the slow references. If one passes, so do those that differ only in their numbers."""
        by_shape: dict[tuple[str, str], list[Reference]] = {}
        for reference in references:
            by_shape.setdefault((_NUMBER.sub("1", reference.text), reference.tolerance), []).append(reference)
        results = self._test_quickly([alike[0] for alike in by_shape.values()])
        doubtful = []
        for first, *others in by_shape.values():
            if results.get(first):
                results |= dict.fromkeys(others, True)
            elif first in results:
                doubtful += others
        return results | self._test_quickly(doubtful)

    def _test_quickly(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        results = {}
        for batch in self._batches(references, QUICK_BATCH, "kinds of answers tested"):
            for reference, verdict in zip(batch, self._pool.try_quickly(batch), strict=True):
                if verdict is not Verdict.timed_out:
                    results[reference] = verdict is Verdict.correct
        return results

    def _test_slowly(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        """Asks for one answer at a time, so that each has the time limit that it would have in training."""
        results = {}
        for batch in self._batches(references, SLOW_BATCH, "slow answers tested"):
            for reference, verdict in zip(batch, self._pool.check([(each, None) for each in batch]), strict=True):
                results[reference] = verdict is Verdict.correct
            tests = [(each, text, is_right) for each in batch if results[each] for text, is_right in tests_of(each)]
            verdicts = self._pool.check([(reference, text) for reference, text, _ in tests])
            for (reference, _, is_right), verdict in zip(tests, verdicts, strict=True):
                if (verdict is Verdict.correct) != is_right:
                    results[reference] = False
        return results

    def _batches(self, items: Sequence[Item], size: int, what: str) -> Iterator[Sequence[Item]]:
        for start in range(0, len(items), size):
            self._on_progress(f"{start:,} of {len(items):,} {what}")
            yield items[start : start + size]

    def _reference(self, problem: PreparedProblem) -> Reference:
        return Reference(problem.answer, self._expects, problem.tolerance)


def versions() -> dict[str, str]:
    """The versions of the packages that affect how answers are read and compared."""
    return {package: _version(package) for package in PACKAGES}


def _version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"
