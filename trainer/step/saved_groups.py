"""Follows responses through a training step, so that the trial can save those to a few problems."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt
from transformers import PreTrainedTokenizerBase

from minrl.core.rollout import Problem, Rollout, Verdict
from minrl.records.samples import GroupRow, earlier_messages_json
from minrl.trainer.algorithm.mini_batches import TrainingSample
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.models.token_texts import decode_each_token
from minrl.trainer.sampling.multi_turn.metrics import turns_to_json
from minrl.trainer.step.response import Response, require_finite_float


@dataclass(slots=True)
class _FollowedResponse:
    """A response as it was graded, with its newest reward, and the sum of its tokens' weights in the updates."""

    rollout: Rollout
    verdict: Verdict
    score: float | None
    parts: Mapping[str, float]
    reward: float
    weights: npt.NDArray[np.float32] | None = None
    ratios: npt.NDArray[np.float32] | None = None  # in the last of them


class SavedGroups:
    """Follows all responses of a step, and saves those to `count` problems.

    Half of these are the first problems of `batch`, which all variants of a seed share. For the other half, groups
    with different rewards come first, because most losses do nothing to the others.
    """

    def __init__(self, batch: Sequence[Problem], count: int) -> None:
        self._count = count
        self._batch_ids = [problem.id for problem in batch]
        # The keys are the identities of the token tuples, which copies of a response share.
        self._responses: dict[int, _FollowedResponse] = {}

    def add(self, groups: Iterable[Iterable[Response]]) -> None:
        """Follows new responses, and notes the present reward of known ones."""
        for response in (response for group in groups for response in group):
            reward = require_finite_float(response.reward, "a reward")
            if (known := self._responses.get(id(response.tokens))) is not None:
                known.reward = reward
            else:
                self._responses[id(response.tokens)] = _FollowedResponse(
                    response.rollout, response.verdict, response.score, dict(response.parts), reward
                )

    def is_right(self, rollout: Rollout) -> bool:
        return self._responses[id(rollout.response_ids)].verdict is Verdict.correct

    def add_weights(self, rollout: Rollout, weights: TokenWeights, has_ratios: bool) -> None:
        """Adds the weights of its tokens in one update. has_ratios: the old log-probabilities were known."""
        response = self._responses[id(rollout.response_ids)]
        response.weights = weights.values if response.weights is None else response.weights + weights.values
        response.ratios = weights.ratios if has_ratios else None

    def build_rows(
        self, step: int, trained: Mapping[int, TrainingSample], tokenizer: PreTrainedTokenizerBase | None
    ) -> list[GroupRow]:
        """trained: the samples of the step's updates, by the identity of their tokens."""
        return [
            _build_row(step, index, response, trained.get(id(response.rollout.response_ids)), tokenizer)
            for group in self._choose_groups()
            for index, response in enumerate(group)
        ]

    def _choose_groups(self) -> list[list[_FollowedResponse]]:
        by_problem: dict[str, list[_FollowedResponse]] = {name: [] for name in self._batch_ids}
        for response in self._responses.values():
            by_problem.setdefault(response.rollout.problem.id, []).append(response)
        groups = [group for group in by_problem.values() if group]
        shared = self._count // 2
        others = sorted(groups[shared:], key=lambda group: len({response.reward for response in group}) == 1)
        return [*groups[:shared], *others][: self._count]


def _build_row(
    step: int,
    index: int,
    response: _FollowedResponse,
    sample: TrainingSample | None,
    tokenizer: PreTrainedTokenizerBase | None,
) -> GroupRow:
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
        token_weights=(0.0,) * len(rollout.response_ids)
        if response.weights is None
        else tuple(response.weights.tolist()),
        token_ratios=() if response.ratios is None else tuple(response.ratios.tolist()),
        pieces=() if tokenizer is None else decode_each_token(tokenizer, rollout.response_ids),
        parts=response.parts,
        earlier_messages=earlier_messages_json(problem),
        turns=turns_to_json(rollout),
    )
