import itertools
import re

import pytest

from minrl.core.rollout import Problem, Verdict
from minrl.trainer.tasks.word_problems import TEMPLATES, WordProblemsTask, compute_solution_steps

EXAMPLE = Problem("id", "Sara has 12 shells. Ben gives Sara 7 more.", "19", "generated", "one_step")


def task(**changed: int) -> WordProblemsTask:
    return WordProblemsTask(**{"train_problems": 600, "heldout_problems": 60, **changed})


@pytest.mark.parametrize(
    ("formula", "numbers", "steps"),
    [
        ("a + b", (12, 7), ["12 + 7 = 19"]),
        ("a + b / c", (35, 43, 3), ["35 + 43 = 78", "78 / 3 = 26"]),
        ("a - b - c", (44, 14, 21), ["44 - 14 = 30", "30 - 21 = 9"]),
        ("a - b", (7, 7), None),  # 0
        ("a / b", (7, 2), None),
        ("a * b", (51, 2), None),  # above 100
        ("a * b", (2, 13), None),  # not in a multiplication table
    ],
)
def test_solution_steps_of_known_examples(formula: str, numbers: tuple[int, ...], steps: list[str] | None) -> None:
    assert compute_solution_steps(formula, dict(zip("abc", numbers, strict=False))) == steps


def test_solutions_use_the_numbers_of_the_problem_and_are_right() -> None:
    kinds = set()
    for problem, response in itertools.islice(task().supervision(0), 1000):
        *steps, answer = response.removesuffix(".").split(". ")
        assert all(eval(left) == int(right) for left, right in (step.split(" = ") for step in steps))
        asked, used = (re.findall(r"\d+", text) for text in (problem.prompt, " ".join(steps)))
        assert set(asked) <= set(used)
        assert answer == f"The answer is {problem.answer}"
        assert problem.difficulty == {1: "one_step", 2: "two_steps"}[len(steps)]
        assert task().verify(problem, response) is Verdict.correct
        kinds.add(re.sub(r"[A-Z][a-z]+ |\d+", "", problem.prompt)[:25])
    assert len(kinds) > len(TEMPLATES) / 2


def test_solutions_may_end_after_their_last_equation() -> None:
    brief = task(final_sentence=False)
    pairs = zip(task().supervision(0), brief.supervision(0), strict=True)
    for (problem, usual), (same, response) in itertools.islice(pairs, 50):
        assert (same, usual) == (problem, f"{response} The answer is {problem.answer}.")
        assert brief.verify(problem, response) is Verdict.correct


def test_problems_can_be_limited_to_one_step() -> None:
    simple = task(most_steps=1)
    solutions = [solution for _, solution in itertools.islice(simple.supervision(0), 200)]
    assert {solution.count("=") for solution in solutions} == {1}
    assert {problem.difficulty for problem in (*simple.train(), *simple.heldout())} == {"one_step"}


def test_the_splits_are_disjoint() -> None:
    """Neither with the same seed nor with another, so that a model can be evaluated on the problems of any seed."""
    train, heldout = ({p.prompt for p in problems} for problems in (task().train(), task(seed=1).heldout()))
    shown = {problem.prompt for problem, _ in itertools.islice(task().supervision(0), 2000)}
    assert (len(train), len(heldout)) == (600, 60)
    assert not train & heldout | shown & heldout | shown & train


def test_the_seed_determines_the_problems() -> None:
    assert task().train() == task().train() != task(seed=1).train()
    first, again, other = (list(itertools.islice(task().supervision(seed), 20)) for seed in (0, 0, 1))
    assert first == again != other


@pytest.mark.parametrize(
    ("response", "verdict"),
    [
        ("12 + 7 = 19. The answer is 19.", Verdict.correct),
        ("Sara has 19 shells now", Verdict.correct),
        ("19.0", Verdict.correct),
        ("19 - no, 18", Verdict.wrong),
        ("-19", Verdict.wrong),
        ("nineteen", Verdict.unparsable),
        ("", Verdict.unparsable),
    ],
)
def test_the_last_number_counts(response: str, verdict: Verdict) -> None:
    assert task().verify(EXAMPLE, response) is verdict


@pytest.mark.parametrize(
    "wrong", [{"train_problems": 0}, {"heldout_problems": 10**7}, {"largest": 101}, {"most_steps": 3}]
)
def test_impossible_numbers_are_named(wrong: dict[str, int]) -> None:
    (name,) = wrong
    with pytest.raises(ValueError, match=f"{name}={wrong[name]} must be a whole number from"):
        task(**wrong)


@pytest.mark.parametrize(("share", "hard"), [(0, 0), (0.55, 330), (1, 600)])
def test_out_of_reach_changes_only_the_training_problems(share, hard):
    plain, harder = task(most_steps=1), task(most_steps=1, out_of_reach=share)
    assert len({problem.id for problem in harder.train()}) == 600
    assert sum(problem.difficulty == "two_steps" for problem in harder.train()) == hard
    assert harder.heldout() == plain.heldout()
    shown = [list(itertools.islice(each.supervision(0), 500)) for each in (harder, plain)]
    assert shown[0] == shown[1]
    assert not {problem.id for problem, _ in shown[0]} & {problem.id for problem in harder.train()}


def test_the_first_held_out_problems_have_the_share_that_is_out_of_reach():
    plain, harder = task(most_steps=1), task(most_steps=1, out_of_reach=0.5, heldout_out_of_reach=0.7)
    is_hard = [problem.difficulty == "two_steps" for problem in harder.heldout()]
    assert (len(is_hard), sum(is_hard), sum(is_hard[:10])) == (60, 42, 7)
    assert [problem for problem in harder.heldout() if problem.difficulty == "one_step"] == plain.heldout()[:18]
    assert not {problem.id for problem in harder.heldout()} & {problem.id for problem in harder.train()}


def test_problems_with_two_operations_are_not_out_of_reach_if_the_solutions_show_them():
    with pytest.raises(ValueError, match="most_steps=1"):
        task(out_of_reach=0.5)
