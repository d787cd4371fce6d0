from collections.abc import Sequence

from minrl.config.compose import compose
from minrl.core.rollout import Problem, Verdict
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.heldout_sample import select_fixed_sample, select_validation_problems, split_train_eval


def problems(count: int) -> list[Problem]:
    return [Problem(f"p{i}", f"{i}?", str(i), "easy" if i < count // 2 else "hard", "1") for i in range(count)]


class Sorted:
    """A task whose held-out problems stand from easy to hard."""

    def train(self) -> Sequence[Problem]:
        return []

    def heldout(self) -> Sequence[Problem]:
        return problems(100)

    def verify(self, problem: Problem, response: str) -> Verdict:
        return Verdict.wrong


def test_the_smaller_sample_lies_in_the_larger_and_keeps_the_order() -> None:
    given = problems(300)
    small, large = select_fixed_sample(given, 50), select_fixed_sample(given, 100)
    assert len(small) == 50
    assert set(small) < set(large)
    assert large == [problem for problem in given if problem in set(large)]
    assert large != given[:100]


def test_the_sample_depends_only_on_ids() -> None:
    given = problems(300)
    assert set(select_fixed_sample(given[::-1], 50)) == set(select_fixed_sample(given, 50))
    assert len(set(select_fixed_sample(given[:299], 50)) & set(select_fixed_sample(given, 50))) >= 49
    assert [p.id for p in select_fixed_sample(problems(10), 3)] == ["p1", "p7", "p8"]  # the same for ever


def test_the_sample_is_random_in_the_order() -> None:
    """Halves of a sorted set are met alike: 250 of 500, within four standard deviations."""
    chosen = select_fixed_sample(problems(1000), 500)
    assert abs(sum(problem.split_set == "easy" for problem in chosen) - 250) < 4 * 8


def test_equal_ids_and_sizes_beyond_the_set() -> None:
    twins = [Problem("p", f"{i}?", "", "s", "1") for i in range(3)]
    assert select_fixed_sample(twins, 2) == twins[:2]
    assert select_fixed_sample(twins, 9) == select_fixed_sample(twins, None) == twins


def test_a_trial_takes_the_first_of_mixed_problems_and_a_sample_of_others() -> None:
    sums = load_task(compose([]).task)
    assert select_validation_problems(sums, 20) == list(sums.heldout()[:20])
    assert select_validation_problems(Sorted(), 20) == select_fixed_sample(problems(100), 20)
    assert {problem.split_set for problem in select_validation_problems(Sorted(), 20)} == {"easy", "hard"}


def test_settings_are_tuned_on_training_problems_that_are_not_trained_on() -> None:
    sums = load_task(compose([]).task)
    train, evaluated = split_train_eval(sums, tuning=True)
    assert (len(train), len(evaluated)) == (4096 - 256, 256)  # as many as are held out
    assert {*train, *evaluated} == {*sums.train()}
    assert not {*evaluated} & {*sums.heldout()}
    assert {*select_validation_problems(sums, 96, tuning=True)} < {*evaluated}
    assert split_train_eval(sums) == (sums.train(), sums.heldout())


def test_at_most_a_quarter_of_the_training_problems_is_left_out_for_tuning() -> None:
    class Few(Sorted):
        def train(self) -> Sequence[Problem]:
            return [Problem("twin", "0!", "0", "easy", "1"), *(Problem(f"t{i}", f"{i}!", "", "", "") for i in range(7))]

    train, evaluated = split_train_eval(Few(), tuning=True)
    assert len(evaluated) == 2
    assert not {problem.prompt for problem in train} & {problem.prompt for problem in evaluated}
