"""Finds the episode that a response prefix was cut from, so that a branch can have the same past."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import chain

from minrl.core.rollout import EpisodeHistory, Problem


def environment_key(problem: Problem) -> tuple[str, ...]:
    """Equal for problems with the same environment. Their prompts may differ, for example by a hint."""
    return problem.id, str(problem.answer), problem.hidden


def find_parent_episode(
    problem: Problem, prefix: Sequence[int], others: Iterable[EpisodeHistory] = ()
) -> EpisodeHistory | None:
    """The episode that shares the most tokens with `prefix`. In a tie, it is the one that `problem` comes from."""
    parent = None
    max_shared = 0
    for history in (problem.episode_history, *others):
        if isinstance(history, EpisodeHistory) and history.environment == environment_key(problem):
            shared = _count_shared_tokens(prefix, history)
            if shared > max_shared:
                parent = history
                max_shared = shared
    return parent


def _count_shared_tokens(prefix: Sequence[int], history: EpisodeHistory) -> int:
    count = 0
    for token, parent_token in zip(prefix, chain.from_iterable(history.turn_tokens), strict=False):
        if token != parent_token:
            break
        count += 1
    return count


class ParentEpisodeIndex:
    """The episodes of one step. It finds the parent if a step function takes the problem from somewhere else."""

    def __init__(self) -> None:
        self._histories: dict[str, list[EpisodeHistory]] = defaultdict(list)

    def add(self, problem: Problem) -> None:
        """Remembers the episode of a response's problem."""
        if problem.episode_history is not None:
            self._histories[problem.id].append(problem.episode_history)

    def link_to_parent(self, problem: Problem) -> Problem:
        if not isinstance(problem.prefix, tuple) or problem.id not in self._histories:
            return problem
        return replace(
            problem, episode_history=find_parent_episode(problem, problem.prefix, self._histories[problem.id])
        )
