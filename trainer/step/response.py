"""A response as step functions see it, and its conversion to what advantages, engines and metrics take."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor

from minrl.core.errors import ConfigError
from minrl.trainer.algorithm.advantage import Credit, TokenCredit, rewards_of
from minrl.trainer.config import AlgorithmConfig
from minrl.trainer.rollout import Episode, Group, PlayedTurn, Problem, Rollout, Scores, Verdict


@dataclass(eq=False, repr=False, slots=True)
class Response:
    """One checked and scored response. Tensors are float32 of shape [T], on the CPU, with one value for each token.

    - reward: as `algorithm.reward` defines it. `Step.assign` reads it, and its filters read `correct`.
    - advantage: a number, a tensor [T], or None for a response that is not trained on
    - logprobs, entropies: under the policy that sampled, at `rollout.temperature`. Ratios divide by `logprobs`.
    - ref_logprobs: under the reference, for the KL loss
    - score, parts: of a task that grades. is_graded: False if all reward functions have abstained.
    - rollout, values, returns, greedy: for minrl's own use
    """

    rollout: Rollout
    verdict: Verdict
    reward: float
    logprobs: Tensor
    entropies: Tensor
    ref_logprobs: Tensor
    advantage: Any = None
    score: float | None = None
    parts: Mapping[str, float] = field(default_factory=dict)
    is_graded: bool = True
    values: Tensor | None = None
    returns: Tensor | None = None
    greedy: Group | None = None

    @property
    def problem(self) -> Problem:
        return self.rollout.problem

    @property
    def text(self) -> str:
        """That of the last turn, including a forced beginning."""
        return self.rollout.response

    @property
    def tokens(self) -> tuple[int, ...]:
        """The ids of the tokens that the policy has sampled in all turns, including each end of sequence."""
        return self.rollout.response_ids

    @property
    def turn(self) -> Tensor:
        """int64 [T]: for each token, the place of its turn in `turns`."""
        return torch.tensor(self.rollout.token_turns)

    @property
    def turns(self) -> tuple[PlayedTurn, ...]:
        """The model's messages, each with its calls of tools or the task's reply."""
        return self.episode.turns

    @property
    def episode(self) -> Episode:
        """Its `state` has what the task and its tools have stored."""
        return self.rollout.as_episode()

    @property
    def sampler_logprobs(self) -> Tensor | None:
        """As the sampler reports them, at the temperature of the call. None with ``rollout=transformers``."""
        return None if self.rollout.logprobs is None else torch.tensor(self.rollout.logprobs)

    @property
    def is_cut_off(self) -> bool:
        """Whether it has reached `rollout.max_response_length` without an end."""
        return self.rollout.finish_reason == "length"

    @property
    def correct(self) -> bool:
        return self.verdict is Verdict.correct

    @correct.setter
    def correct(self, value: bool) -> None:
        self.verdict = Verdict.correct if value else Verdict.wrong

    def __repr__(self) -> str:
        advantage = "for each token" if getattr(self.advantage, "ndim", 0) else self.advantage
        return f"<Response {self.text!r}: {self.verdict}, reward {self.reward}, advantage {advantage}>"


def responses_of(groups: Sequence[Group], scores: Scores, algorithm: AlgorithmConfig) -> list[list[Response]]:
    """`scores` has a row for each response. The tensors are copied, so that changes to them reach no metric."""
    rows = iter(range(len(scores.logprobs)))

    def response(group: Group, place: int, reward: float) -> Response:
        row = next(rows)
        is_graded = place not in group.unscored
        return Response(
            rollout=group.rollouts[place],
            verdict=group.verdicts[place],
            reward=reward if is_graded else 0.0,
            logprobs=scores.logprobs[row].clone(),
            entropies=scores.entropies[row].clone(),
            ref_logprobs=scores.ref_logprobs[row].clone(),
            score=None if group.scores is None else group.scores[place],
            parts=group.parts[place] if group.parts else {},
            is_graded=is_graded,
            values=None if scores.values is None else scores.values[row],
            greedy=group.greedy,
        )

    return [
        [response(group, place, reward) for place, reward in enumerate(rewards_of(group, algorithm))]
        for group in groups
    ]


def as_group(responses: Sequence[Response]) -> Group:
    """Raises `ConfigError` for a reward that is no finite number."""
    scores = [each.score for each in responses if each.score is not None]
    return Group(
        responses[0].problem,
        tuple(each.rollout for each in responses),
        tuple(each.verdict for each in responses),
        tuple(scores) if len(scores) == len(responses) else None,
        greedy=next((each.greedy for each in responses if each.greedy is not None), None),
        parts=tuple(each.parts for each in responses) if any(each.parts for each in responses) else (),
        unscored=frozenset(place for place, each in enumerate(responses) if not each.is_graded),
        rewards=tuple(finite(each.reward, "a reward") for each in responses),
    )


def as_scores(responses: Sequence[Response]) -> Scores:
    """Raises `ConfigError` unless each has one value for each token."""
    logprobs, entropies, references = (
        [_per_token(getattr(each, name), each, name) for each in responses]
        for name in ("logprobs", "entropies", "ref_logprobs")
    )
    values = [each.values for each in responses if each.values is not None]
    return Scores(logprobs, entropies, references, values or None)


def as_spared_scores(responses: Sequence[Response]) -> Scores:
    """`as_scores` for minrl's own step, which may have left scores out."""
    return Scores(
        [each.logprobs for each in responses],
        [each.entropies for each in responses],
        [each.ref_logprobs for each in responses],
    )


def as_credit(responses: Sequence[Response]) -> Credit:
    """Raises `ConfigError` for an advantage that is not finite, or has another length than its response."""
    given = [_advantage(each) for each in responses]
    credit = Credit(
        tuple(each.reward for each in responses),
        tuple(each if isinstance(each, float) else 0.0 for each in given),
        tuple(each is not None for each in given),
    )
    if not any(isinstance(each, Tensor) or it.returns is not None for each, it in zip(given, responses, strict=True)):
        return credit
    tokens = (
        TokenCredit(each if isinstance(each, Tensor) else torch.full((len(it.tokens),), each or 0.0), it.returns)
        for each, it in zip(given, responses, strict=True)
    )
    return Credit(credit.rewards, credit.advantages, credit.kept, tuple(tokens))


def set_credit(responses: Sequence[Response], credit: Credit) -> None:
    for place, response in enumerate(responses):
        tokens = credit.tokens[place] if credit.tokens else None
        advantage = credit.advantages[place] if tokens is None else tokens.advantages
        response.advantage = advantage if credit.kept[place] else None
        response.returns = None if tokens is None else tokens.returns


def finite(value: Any, what: str) -> float:
    """A number, also from NumPy or from a tensor with one value. Raises `ConfigError` for anything else."""
    if not math.isfinite(found := number(value, what)):
        raise ConfigError(f"{what} is {found}: check for a division by zero")
    return found


def number(value: Any, what: str) -> float:
    try:
        if not isinstance(value, str):
            return float(value.detach() if isinstance(value, Tensor) else value)
    except (TypeError, ValueError, RuntimeError):
        pass
    shown = f"a tensor of shape {list(value.shape)}" if hasattr(value, "shape") else f"a {type(value).__name__}"
    raise ConfigError(f"{what} must be one number, not {shown}")


def _advantage(response: Response) -> float | Tensor | None:
    given = response.advantage
    if given is None:
        return None
    if not isinstance(given, list | tuple) and getattr(given, "ndim", 0) == 0:
        return finite(given, "an advantage")
    tokens = _per_token(given, response, "advantage")
    if response.returns is None and not tokens.isfinite().all():  # a critic that diverges is no mistake
        raise ConfigError("an advantage is not finite: check for a division by zero")
    return tokens


def _per_token(values: Any, response: Response, name: str) -> Tensor:
    tensor = torch.as_tensor(values).detach().to("cpu", torch.float32)
    if tensor.shape != (len(response.tokens),):
        raise ConfigError(
            f"response.{name} has the shape {list(tensor.shape)}, but must have one value for each of the response's "
            f"{len(response.tokens)} tokens"
        )
    return tensor
