"""What becomes of a verifier's answers: groups, or one line that says what is wrong with the verifier."""

import math
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from minrl.core.errors import ConfigError
from minrl.core.rollout import Graded, Problem, Rollout, Verdict
from minrl.trainer.custom_code.task_loading import close_task
from minrl.trainer.rewards.accuracy import compute_mean_score, compute_score_metrics
from minrl.trainer.rewards.grading import grade_rollouts


class Echo:
    """Judges a response by its text; what `judge` raises or returns is passed on."""

    def __init__(self, judge: Callable[[str], object] = Verdict) -> None:
        self._judge = judge

    def train(self) -> Sequence[Problem]:
        return []

    def heldout(self) -> Sequence[Problem]:
        return []

    def verify(self, problem: Problem, response: str) -> Verdict:
        return self._judge(response)  # type: ignore[return-value]


class EchoAll(Echo):
    """The same for all responses at once."""

    asked = 0
    closed = 0
    too_few = 0

    def verify_all(self, pairs: Sequence[tuple[Problem, str]]) -> list[Verdict]:
        self.asked += 1
        return [self.verify(problem, response) for problem, response in pairs][self.too_few :]

    def close(self) -> None:
        self.closed += 1


def sampled(*groups: Sequence[str]) -> list[list[Rollout]]:
    return [
        [Rollout(Problem(f"p{row}", "", "", "", ""), i, (1,), (2,), text, "stop") for i, text in enumerate(texts)]
        for row, texts in enumerate(groups)
    ]


@pytest.mark.parametrize("task", [Echo(), EchoAll()])
def test_each_group_gets_its_own_verdicts_in_the_order_of_samples(task: Echo) -> None:
    groups = grade_rollouts(task, sampled(("correct", "wrong"), ("timed_out", "unparsable", "correct")))
    assert [group.problem.id for group in groups] == ["p0", "p1"]
    assert [[str(verdict) for verdict in group.verdicts] for group in groups] == [
        ["correct", "wrong"],
        ["timed_out", "unparsable", "correct"],
    ]


def test_a_batch_verifier_is_called_once_and_closed() -> None:
    task = EchoAll()
    grade_rollouts(task, sampled(("correct",) * 4, ("wrong",) * 4))
    close_task(task)
    assert (task.asked, task.closed) == (1, 1)
    close_task(Echo())  # has nothing to close


def test_a_verifier_that_raises_is_named_with_the_problem_and_the_error() -> None:
    def judge(response: str) -> object:
        return Verdict.correct if response == "fine" else int(response)

    with pytest.raises(ConfigError) as error:
        grade_rollouts(Echo(judge), sampled(("fine",), ("fine", "no number\n" * 100)))
    text = str(error.value)
    assert text.startswith("task Echo.verify raised ValueError (invalid literal for int() with base 10:")
    assert "at problem 'p1', test_grading.py line " in text
    assert "\n" not in text
    assert isinstance(error.value.__cause__, ValueError)


@pytest.mark.parametrize("answer", [True, 1, "correct", None])
def test_a_result_that_is_not_a_verdict_is_rejected(answer: object) -> None:
    with pytest.raises(ConfigError, match=r"task Echo graded problem 'p0' as .*: return a minrl\.Verdict"):
        grade_rollouts(Echo(lambda response: answer), sampled(("x",)))


def test_too_few_verdicts_are_rejected() -> None:
    task = EchoAll()
    task.too_few = 1
    with pytest.raises(ConfigError, match=r"EchoAll\.verify_all returned 1 verdicts for 2 responses"):
        grade_rollouts(task, sampled(("correct", "wrong")))


class Grader(Echo):
    threshold = 0.9


def test_a_task_with_a_threshold_grades() -> None:
    given = {"best": Graded(Verdict.correct, 0.9), "half": Graded(Verdict.wrong, 0.5)}
    first, second = grade_rollouts(Grader(given.__getitem__), sampled(("best", "half"), ("half", "half")))
    assert (first.verdicts, first.scores) == ((Verdict.correct, Verdict.wrong), (0.9, 0.5))
    assert second.all_wrong
    assert compute_mean_score([first, second]) == pytest.approx(2.4 / 4)
    assert compute_mean_score(grade_rollouts(Echo(), sampled(("correct",)))) is None


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (Verdict.correct, "a task with a threshold must return a minrl.Graded"),
        (Graded(Verdict.wrong, math.nan), "the score nan: return a finite number for every response"),
        (Graded(True, 1.0), "a task with a threshold must return a minrl.Graded"),
        (Graded(Verdict.wrong, 0.95), "but its threshold is 0.9"),
        (Graded(Verdict.correct, 0.5), "but its threshold is 0.9"),
    ],
)
def test_an_invalid_or_inconsistent_grade_is_rejected(answer: object, said: str) -> None:
    with pytest.raises(ConfigError, match=said):
        grade_rollouts(Grader(lambda response: answer), sampled(("x",)))


class Decides(Echo):
    """A grader whose `grade_rollouts` decides what is correct."""

    threshold = None


def test_without_a_threshold_the_verifier_decides_what_is_correct() -> None:
    given = {"long": Graded(Verdict.correct, 0.2), "bad": Graded(Verdict.wrong, 0.9)}
    (group,) = grade_rollouts(Decides(given.__getitem__), sampled(("long", "bad")))
    assert (group.verdicts, group.scores) == ((Verdict.correct, Verdict.wrong), (0.2, 0.9))


def test_a_score_is_the_weighted_sum_of_its_parts() -> None:
    parts = {"judge": 1.0, "short": 0.5}
    graded = Graded.weighted(Verdict.correct, parts, {"short": 0.2})
    assert (graded.score, graded.parts) == (pytest.approx(1.0 + 0.2 * 0.5), parts)
    assert Graded.weighted(Verdict.wrong, parts).score == 1.5
    (group,) = grade_rollouts(Decides(lambda response: graded), sampled(("x", "y")))
    assert group.parts == (parts, parts)
    with pytest.raises(ConfigError, match=r"unknown part 'shrot' of the score in the weights \(did you mean 'short'"):
        Graded.weighted(Verdict.correct, parts, {"shrot": 0.2})


def test_means_of_parts_are_over_the_responses_that_have_them() -> None:
    given = {"a": Graded(Verdict.wrong, 1.5, {"code": 1.0, "short": 0.5}), "b": Graded(Verdict.wrong, 0, {"short": 0})}
    groups = grade_rollouts(Decides(given.__getitem__), sampled(("a", "b"), ("b", "b")))
    assert compute_score_metrics(groups) == {"score": 1.5 / 4, "score_code": 1.0, "score_short": 0.5 / 4}


@pytest.mark.parametrize("part", [math.inf, None, "1"])
def test_a_part_that_is_no_number_is_rejected(part: Any) -> None:
    with pytest.raises(ConfigError, match="part 'judge' of the score must be a finite number"):
        grade_rollouts(Decides(lambda response: Graded(Verdict.wrong, 0.0, {"judge": part})), sampled(("x",)))


def test_a_grade_of_a_task_without_a_threshold_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"return a minrl\.Verdict, give the task a threshold"):
        grade_rollouts(Echo(lambda response: Graded(Verdict.wrong, 0.5)), sampled(("x",)))


def test_a_reward_of_none_is_named_as_the_cause() -> None:
    """As other trainers allow it for a response that a function does not judge."""

    class Abstains:
        threshold = 1.0

        def train(self) -> list[Problem]:
            return []

        heldout = train

        def verify(self, problem: Problem, response: str) -> Graded:
            raise AssertionError

        def verify_all(self, pairs: object) -> list[Graded]:
            score: Any = None
            return [Graded(Verdict.correct if score >= 1 else Verdict.wrong, score)]

        def close(self) -> None: ...

    with pytest.raises(
        ConfigError, match=r"verify_all met a reward of None \(test_grading.py line \d+: .*return a number"
    ):
        grade_rollouts(Abstains(), [])
