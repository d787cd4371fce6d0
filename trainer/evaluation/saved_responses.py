"""Chooses the responses of an evaluation that a trial saves, so that a user can read why a model has its result."""

from collections.abc import Collection, Iterator, Sequence
from itertools import chain, zip_longest

from minrl.core.rollout import Group, Problem
from minrl.records.samples import ResponseRow, earlier_messages_json
from minrl.trainer.sampling.multi_turn.metrics import turns_to_json

MAX_SAVED_RESPONSES = 4  # sampled ones to each problem; an evaluation may have 64 long ones


def select_saved_problems(problems: Sequence[Problem], count: int) -> set[str]:
    """The ids of the first `count` problems, from each benchmark in turn. Unless `count` is 0, each gives one."""
    by_benchmark: dict[str, list[str]] = {}
    for problem in problems:
        by_benchmark.setdefault(problem.split_set, []).append(problem.id)
    in_turn = [id for id in chain.from_iterable(zip_longest(*by_benchmark.values())) if id is not None]
    return set(in_turn[: max(count, len(by_benchmark))] if count else ())


def iter_response_rows(
    groups: Sequence[Group], saved: Collection[str], weights: str, is_greedy: bool
) -> Iterator[ResponseRow]:
    """The first responses of the groups whose problems have the ids `saved`."""
    for group in groups:
        problem = group.problem
        for index, rollout in enumerate(group.rollouts[:MAX_SAVED_RESPONSES] if problem.id in saved else ()):
            yield ResponseRow(
                weights=weights,
                greedy=is_greedy,
                benchmark=problem.split_set,
                problem_id=problem.id,
                sample_index=rollout.sample_index,
                prompt=problem.prompt + rollout.observation,
                response=rollout.response,
                answer=problem.answer,
                verdict=group.verdicts[index],
                tokens=len(rollout.response_ids),
                finish_reason=rollout.finish_reason,
                score=None if group.scores is None else group.scores[index],
                parts=group.parts[index] if group.parts else {},
                earlier_messages=earlier_messages_json(problem),
                turns=turns_to_json(rollout),
            )
