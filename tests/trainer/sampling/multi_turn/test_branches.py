"""A branch has its parent's past and a future of its own, also in a random environment."""

import itertools
from dataclasses import replace
from types import SimpleNamespace

from minrl.trainer.sampling.multi_turn.branches import ParentEpisodeIndex
from tests.trainer.sampling.multi_turn.conftest import PROBLEM
from tests.trainer.sampling.multi_turn.test_tool_execution import ONE_CALL, first_call, task_with

FOUR_TURNS = "task.max_turns=4"


class Dice:
    def start_episode(self, episode):
        episode.state["rolls"] = [episode.rng.random()]
        episode.state["dice"] = episode.rng

    def reply(self, problem, episode):
        episode.state["rolls"].append(episode.state["dice"].random())
        return str(episode.state["rolls"][-1])


def count_shared_rolls(one, other):
    return len(set(one.episode.state["rolls"]) & set(other.episode.state["rolls"]))


def test_branches_and_their_branches_share_the_past_but_not_the_future(play):
    parent = play(Dice(), "abcd", FOUR_TURNS)
    child = play(
        Dice(), "bcd", FOUR_TURNS, problem=replace(parent.problem, prefix=parent.response_ids[:2]), n=2, seed=1
    )
    assert count_shared_rolls(parent, child) == count_shared_rolls(*play.group) == 2
    prefix = child.problem.prefix + child.response_ids[:2]
    grandchild = play(Dice(), "cd", FOUR_TURNS, problem=replace(child.problem, prefix=prefix), seed=2)
    assert (count_shared_rolls(grandchild, child), count_shared_rolls(grandchild, parent)) == (3, 2)
    assert not play.warnings


def test_a_changed_turn_is_the_fork(play):
    parent = play(Dice(), "abcd", FOUR_TURNS)
    branch = play(Dice(), "d", FOUR_TURNS, problem=replace(parent.problem, prefix="a<eos>x<eos>c<eos>"), seed=1)
    assert count_shared_rolls(parent, branch) == 2


def test_without_a_prefix_or_in_another_environment_nothing_is_shared(play):
    parent = play(Dice(), "abcd", FOUR_TURNS)
    for problem in (parent.problem, replace(parent.problem, prefix="a<eos>", hidden="other")):
        assert count_shared_rolls(parent, play(Dice(), "abcd", FOUR_TURNS, problem=problem, seed=1)) == 0


def test_the_parent_is_found_by_its_tokens_if_the_problem_is_from_elsewhere(play):
    sibling, parent = play(Dice(), "axcd", FOUR_TURNS), play(Dice(), "abcd", FOUR_TURNS, seed=1)
    index = ParentEpisodeIndex()
    index.add(sibling.problem)
    index.add(parent.problem)
    for problem in (PROBLEM, sibling.problem):
        linked = index.link_to_parent(replace(problem, prefix=parent.response_ids[:4]))
        assert count_shared_rolls(parent, play(Dice(), "cd", FOUR_TURNS, problem=linked, seed=2)) == 3


def test_a_tool_without_state_does_not_run_again(play):
    counter = itertools.count()
    task = task_with(counter.__next__)
    parent = play(task, ONE_CALL)
    branch = play(task, [""], problem=replace(parent.problem, prefix=parent.response_ids[:-1]))
    assert (first_call(branch).result, next(counter), play.warnings) == ("0", 1, [])


def test_a_reply_that_cannot_be_repeated_is_reported_and_the_parents_is_read(play):
    counter = itertools.count()
    task = SimpleNamespace(reply=lambda episode: str(next(counter)))
    parent = play(task, "abcd", FOUR_TURNS)
    branch = play(task, "d", FOUR_TURNS, problem=replace(parent.problem, prefix=parent.response_ids[:6]))
    assert branch.sequence == parent.sequence
    assert ["episode.rng" in line for line in play.warnings] == [True]
