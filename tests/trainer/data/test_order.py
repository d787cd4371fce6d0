import pytest

from minrl.core.rollout import Problem
from minrl.trainer.data.order import ProblemOrder

PROBLEMS = [Problem(str(i), f"{i}=", str(i), "set", "level") for i in range(10)]


def ids(order: ProblemOrder, step: int) -> list[str]:
    return [problem.id for problem in order.batch(step)]


def test_a_batch_depends_on_seed_and_step_alone() -> None:
    forwards, backwards = ProblemOrder(PROBLEMS, 3, seed=0), ProblemOrder(PROBLEMS, 3, seed=0)
    steps = range(1, 13)
    assert [ids(forwards, k) for k in steps] == [ids(backwards, k) for k in reversed(steps)][::-1]
    assert [ids(ProblemOrder(PROBLEMS, 3, seed=1), k) for k in steps] != [ids(forwards, k) for k in steps]


def test_an_epoch_repeats_no_problem_and_the_next_has_another_order() -> None:
    order = ProblemOrder(PROBLEMS, 3, seed=0)
    first, second = ([ids(order, step) for step in steps] for steps in ((1, 2, 3), (4, 5, 6)))
    for epoch in (first, second):
        assert len({problem for batch in epoch for problem in batch}) == 9, "the tenth has no whole batch to be in"
    assert first != second


def test_every_problem_is_eventually_sampled() -> None:
    order = ProblemOrder(PROBLEMS, 3, seed=0)
    assert {problem for step in range(1, 31) for problem in ids(order, step)} == {problem.id for problem in PROBLEMS}


def test_a_batch_may_be_the_whole_dataset() -> None:
    order = ProblemOrder(PROBLEMS, 10, seed=0)
    assert sorted(ids(order, 1)) == sorted(ids(order, 2)) == sorted(problem.id for problem in PROBLEMS)


def test_resampling_candidates_are_the_other_problems_shuffled() -> None:
    order, again = (ProblemOrder(PROBLEMS, 3, seed=0) for _ in range(2))
    further = {step: [problem.id for problem in order.resampling_candidates(step)] for step in (1, 2, 4)}
    for step, found in further.items():
        assert sorted([*found, *ids(order, step)]) == sorted(problem.id for problem in PROBLEMS)
        assert found == [problem.id for problem in again.resampling_candidates(step)]
    assert len({tuple(found) for found in further.values()}) == 3
    assert ProblemOrder(PROBLEMS, 10, seed=0).resampling_candidates(1) == []


def test_too_few_problems_are_rejected() -> None:
    with pytest.raises(ValueError, match=r"10 training problems are fewer than rollout\.prompts_per_step=11"):
        ProblemOrder(PROBLEMS, 11, seed=0)
