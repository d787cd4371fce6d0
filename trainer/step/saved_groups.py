"""Follows the responses to a few problems through a training step, so that the trial can save them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from minrl.core.rollout import Problem, Rollout, Verdict
from minrl.records.samples import GroupRow, earlier_messages_json
from minrl.trainer.algorithm.mini_batches import TrainingSample
from minrl.trainer.sampling.multi_turn.metrics import turns_to_json
from minrl.trainer.step.response import Response, require_finite_float


@dataclass(slots=True)
class _FollowedResponse:
    """A response as it was graded, with its newest reward."""

    rollout: Rollout
    verdict: Verdict
    score: float | None
    parts: Mapping[str, float]
    reward: float


class SavedGroups:
    """All responses to the first `count` problems of `batch`, which all variants of a seed share.

    If a step function leaves some of these out, the first other problems that it uses take their place.
    """

    def __init__(self, batch: Sequence[Problem], count: int) -> None:
        self._count = count
        self._shared_ids = [problem.id for problem in batch[:count]]
        self._other_ids: list[str] = []
        # The keys are the identities of the token tuples, which copies of a response share.
        self._responses: dict[int, _FollowedResponse] = {}

    def add(self, groups: Iterable[Iterable[Response]]) -> None:
        """Follows new responses, and notes the present reward of known ones."""
        for response in (response for group in groups for response in group):
            if (known := self._responses.get(id(response.tokens))) is not None:
                known.reward = require_finite_float(response.reward, "a reward")
            elif self._reserve_place(response.problem.id):
                self._responses[id(response.tokens)] = _FollowedResponse(
                    response.rollout, response.verdict, response.score, dict(response.parts), float(response.reward)
                )

    def _reserve_place(self, problem_id: str) -> bool:
        if problem_id in self._shared_ids or problem_id in self._other_ids:
            return True
        if len(self._other_ids) >= self._count:
            return False
        self._other_ids.append(problem_id)
        return True

    def build_rows(self, step: int, trained: Mapping[int, TrainingSample]) -> list[GroupRow]:
        """trained: the samples of the step's updates, by the identity of their tokens."""
        by_problem: dict[str, list[_FollowedResponse]] = {name: [] for name in (*self._shared_ids, *self._other_ids)}
        for response in self._responses.values():
            by_problem[response.rollout.problem.id].append(response)
        groups = [group for group in by_problem.values() if group][: self._count]
        return [
            _build_row(step, index, response, trained.get(id(response.rollout.response_ids)))
            for group in groups
            for index, response in enumerate(group)
        ]


def _build_row(step: int, index: int, response: _FollowedResponse, sample: TrainingSample | None) -> GroupRow:
    rollout, problem = response.rollout, response.rollout.problem
    advantage = lowest = highest = None if sample is None else sample.advantage
    if sample is not None and sample.tokens is not None:
        values = sample.tokens.advantages
        advantage, lowest, highest = values.mean().item(), values.min().item(), values.max().item()
    return GroupRow(
        step=step,
        problem_id=str(problem.id),
        sample_index=index,
        prompt=problem.prompt + rollout.observation,
        response=rollout.response,
        answer=str(problem.answer),
        verdict=response.verdict,
        reward=response.reward,
        advantage=advantage,
        advantage_min=lowest,
        advantage_max=highest,
        kept=sample is not None,
        tokens=len(rollout.response_ids),
        finish_reason=rollout.finish_reason,
        score=response.score,
        parts=response.parts,
        earlier_messages=earlier_messages_json(problem),
        turns=turns_to_json(rollout),
    )
