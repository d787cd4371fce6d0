"""Asks the answer checker whether a reference can be used, and whether two references mean the same."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from importlib.metadata import PackageNotFoundError, version

from minrl.core.rollout import Verdict
from minrl.trainer.data.prepared import PreparedProblem
from minrl.trainer.rewards.answers import Expects, Reference
from minrl.trainer.rewards.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.rewards.answers.pool import CheckerPool

# Includes the parser's runtime: another version reads references differently, and verdicts change.
CHECKER_PACKAGES = ("math-verify", "latex2sympy2_extended", "sympy", "antlr4-python3-runtime")
MAX_TESTED_SHAPES = 2000  # that are tested, at about 25 ms each
QUICK_BATCH, SLOW_BATCH = 1024, 256  # references between two reports of progress

OnProgress = Callable[[str], None]
ReferenceShape = tuple[str, str]  # a reference's text without its numbers, and its tolerance
ReferenceTest = Callable[[Sequence[Reference]], dict[Reference, bool]]  # leaves out references that it cannot decide

_NUMBER = re.compile(r"(?<!\d)[1-9]\d{0,4}(?!\d)")
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,14}")


class ReferenceChecker:
    """Checks references with the processes of `pool`, for a dataset whose questions ask for `expects`.

    The checker reads every reference, and is tested on those of the `max_shapes` most frequent shapes; None for all.
    References have the same shape if they differ only in their numbers. The order of the rows does not matter.

    `max_slow` chooses the rule for data files, on which trial ids depend: all shapes are tested, but only the first
    `max_slow` references that need the general parser.

    Both limits are numbers and not times, so that every machine keeps the same rows.
    """

    def __init__(
        self,
        pool: CheckerPool,
        expects: str,
        max_slow: int | None = None,
        on_progress: OnProgress = lambda text: None,
        max_shapes: int | None = MAX_TESTED_SHAPES,
    ) -> None:
        self._pool, self._expects = pool, Expects(expects)
        self._max_slow = max_slow
        self._max_shapes = max_shapes
        self._on_progress = on_progress

    def check_same_answers(self, pairs: Sequence[tuple[PreparedProblem, PreparedProblem]]) -> list[bool]:
        """For each pair, whether the second reference would be a correct answer to the first problem."""
        verdicts: list[Verdict] = []
        for batch in self._batches_with_progress(pairs, QUICK_BATCH, "repeated questions compared"):
            verdicts += self._pool.check([(self._make_reference(first), second.answer) for first, second in batch])
        return [verdict is Verdict.correct for verdict in verdicts]

    def check_readable(self, problems: Sequence[PreparedProblem]) -> list[bool | None]:
        """For each problem, whether the checker accepts other forms of its reference, and rejects similar answers.

        None for a reference that was not tested, because of `max_shapes` or `max_slow`.
        """
        references = [self._make_reference(problem) for problem in problems]
        results: dict[Reference, bool] = {}
        pending = []
        for reference in dict.fromkeys(references):
            if len(reference.text) > MAX_ANSWER_CHARACTERS:
                results[reference] = False
            elif _INTEGER.fullmatch(reference.text):
                results[reference] = True
            else:
                pending.append(reference)
        if self._max_slow is not None:
            results |= _test_by_shape(pending, self._test_quickly)
            slow = [reference for reference in pending if reference not in results]
            results |= self._test_slowly(slow[: self._max_slow])
        else:
            pending.sort(key=lambda reference: (reference.text, reference.tolerance))
            for batch in self._batches_with_progress(pending, QUICK_BATCH, "different answers read"):
                results |= {
                    reference: False
                    for reference, is_parsable in self._check_parsable(batch).items()
                    if not is_parsable
                }
            shapes = self._choose_shapes([reference for reference in references if reference not in results])
            chosen = [
                reference for reference in pending if reference not in results and _reference_shape(reference) in shapes
            ]
            results |= _test_by_shape(chosen, self._test_references)
        return [results.get(reference) for reference in references]

    def _choose_shapes(self, references: Sequence[Reference]) -> set[ReferenceShape]:
        rows = Counter(map(_reference_shape, references))
        return set(sorted(rows, key=lambda shape: (-rows[shape], shape))[: self._max_shapes])

    def _test_references(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        results = self._test_quickly(references)
        return results | self._test_slowly([reference for reference in references if reference not in results])

    def _check_parsable(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        """Whether the checker can read each reference. This is the first and the cheapest part of a test."""
        verdicts = self._pool.check([(reference, None) for reference in references])
        return {reference: verdict is Verdict.correct for reference, verdict in zip(references, verdicts, strict=True)}

    def _test_quickly(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        results = {}
        for batch in self._batches_with_progress(references, QUICK_BATCH, "kinds of answers tested"):
            for reference, verdict in zip(batch, self._pool.quick_check_references(batch), strict=True):
                if verdict is not Verdict.timed_out:
                    results[reference] = verdict is Verdict.correct
        return results

    def _test_slowly(self, references: Sequence[Reference]) -> dict[Reference, bool]:
        """Asks for one answer at a time, so that each has the time limit that it would have in training."""
        results: dict[Reference, bool] = {}
        for batch in self._batches_with_progress(references, SLOW_BATCH, "slow answers tested"):
            results |= dict.fromkeys(batch, False)
            parsable = [reference for reference, is_parsable in self._check_parsable(batch).items() if is_parsable]
            test_cases = zip(parsable, self._pool.make_test_answers(parsable), strict=True)
            passing = {reference: tests for reference, tests in test_cases if tests is not None}
            # A reference stops at its first failure, so that it reaches the time limit only once.
            while next_tests := [(reference, *tests.pop(0)) for reference, tests in passing.items() if tests]:
                verdicts = self._pool.check([(reference, text) for reference, text, _ in next_tests])
                for (reference, _, is_right), verdict in zip(next_tests, verdicts, strict=True):
                    if (verdict is Verdict.correct) != is_right:
                        del passing[reference]
            results |= dict.fromkeys(passing, True)
        return results

    def _batches_with_progress[Item](
        self, items: Sequence[Item], size: int, description: str
    ) -> Iterator[Sequence[Item]]:
        for start in range(0, len(items), size):
            self._on_progress(f"{start:,} of {len(items):,} {description}")
            yield items[start : start + size]

    def _make_reference(self, problem: PreparedProblem) -> Reference:
        return Reference(problem.answer, self._expects, problem.tolerance)


def _reference_shape(reference: Reference) -> ReferenceShape:
    return _NUMBER.sub("1", reference.text), reference.tolerance


def _test_by_shape(references: Sequence[Reference], test: ReferenceTest) -> dict[Reference, bool]:
    """Tests the first reference of each shape. If it passes, so do the others."""
    by_shape: dict[ReferenceShape, list[Reference]] = {}
    for reference in references:
        by_shape.setdefault(_reference_shape(reference), []).append(reference)
    results = test([same_shape[0] for same_shape in by_shape.values()])
    doubtful = []
    for first, *others in by_shape.values():
        if results.get(first):
            results |= dict.fromkeys(others, True)
        elif first in results:
            doubtful += others
    return results | test(doubtful)


def read_checker_versions() -> dict[str, str]:
    """The versions of the packages that affect how answers are read and compared."""
    return {package: _read_package_version(package) for package in CHECKER_PACKAGES}


def _read_package_version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"
