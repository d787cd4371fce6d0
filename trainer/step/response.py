"""A response as step functions see it, and its conversion to what advantages, engines and metrics take."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.core.errors import ConfigError
from minrl.core.rollout import Episode, Group, PlayedTurn, Problem, Rollout, Scores, Verdict
from minrl.trainer.algorithm.advantage import GroupAdvantages, TokenAdvantages, compute_group_rewards
from minrl.trainer.step.deferred_reference import DeferredReference, resolve_reference


@dataclass(eq=False, repr=False, slots=True)
class Response:
    """One graded response with its log-probabilities, as `Step.sample` returns it.

    T is the number of sampled tokens. Tensors are on the CPU, and are float32 unless stated otherwise.

    Attributes:
        verdict: The answer checker's result.
        reward: The reward that ``algorithm.reward`` defines. `Step.assign` reads it.
        advantage (float | torch.Tensor | None): One number, or one per token with shape [T]. None excludes the response
            from training.
        logprobs: Shape [T]. Log-probabilities under the policy that sampled the response, at ``rollout.temperature``.
            Importance ratios use them as the old log-probabilities.
        entropies: Shape [T]. The entropies of the same policy, in nats.
        ref_logprobs: Shape [T]. Log-probabilities under the reference, for the KL loss.
        score: The score, if the task gives one.
        parts: The named components of the score.
        is_graded: False if all reward functions have abstained.
        rollout: The sampler's record. For minrl's own use.
        values: Shape [T]. The critic's predictions. For minrl's own use.
        returns: Shape [T]. The critic's targets. For minrl's own use.
        greedy: The greedy response to the same problem. For minrl's own use.

    Example:
        >>> response = step.sample()[0][0]
        >>> response.problem == step.batch[0]
        True
        >>> response.logprobs.shape == (len(response.tokens),)
        True
        >>> response.advantage = 1.0 if response.correct else None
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
        """The problem that this response answers."""
        return self.rollout.problem

    @property
    def text(self) -> str:
        """The decoded text of the model's last turn, including a response prefix."""
        return self.rollout.response

    @property
    def tokens(self) -> tuple[int, ...]:
        """The ids of the T tokens that the policy has sampled in all turns, including EOS tokens."""
        return self.rollout.response_ids

    @property
    def turn(self) -> Tensor:
        """Each token's index in `turns`, as an int64 tensor of shape [T]."""
        return torch.tensor(self.rollout.token_turns)

    @property
    def turns(self) -> tuple[PlayedTurn, ...]:
        """The model's messages, each with its tool calls or the task's reply."""
        return self.episode.turns

    @property
    def episode(self) -> Episode:
        """The response's episode. `Episode.state` has what the task and its tools have stored."""
        return self.rollout.as_episode()

    @property
    def sampler_logprobs(self) -> Tensor | None:
        """The log-probabilities that the sampler reports, with shape [T].

        They use the temperature of the `Step.sample` call. The value is None with ``rollout=transformers``.
        """
        return None if self.rollout.logprobs is None else torch.tensor(self.rollout.logprobs)

    @property
    def is_cut_off(self) -> bool:
        """Whether the response was truncated at ``rollout.max_response_length``."""
        return self.rollout.finish_reason == "length"

    @property
    def correct(self) -> bool:
        """Whether the verdict is `Verdict.correct`.

        The filters of `Step.assign` read it. Setting it changes `verdict`, but not `reward`.
        """
        return self.verdict is Verdict.correct

    @correct.setter
    def correct(self, value: bool) -> None:
        self.verdict = Verdict.correct if value else Verdict.wrong

    def __repr__(self) -> str:
        advantage = "for each token" if getattr(self.advantage, "ndim", 0) else self.advantage
        return f"<Response {self.text!r}: {self.verdict}, reward {self.reward}, advantage {advantage}>"


def build_responses(groups: Sequence[Group], scores: Scores, algorithm: AlgorithmConfig) -> list[list[Response]]:
    """Builds a `Response` for each rollout of the groups. `scores` has a row for each.

    The tensors are copied, so that changes to them reach no metric.
    """
    rows = iter(range(len(scores.logprobs)))

    def build_response(group: Group, index: int, reward: float) -> Response:
        row = next(rows)
        is_graded = index not in group.unscored
        return Response(
            rollout=group.rollouts[index],
            verdict=group.verdicts[index],
            reward=reward if is_graded else 0.0,
            logprobs=scores.logprobs[row].clone(),
            entropies=scores.entropies[row].clone(),
            ref_logprobs=scores.ref_logprobs[row].clone(),
            score=None if group.scores is None else group.scores[index],
            parts=group.parts[index] if group.parts else {},
            is_graded=is_graded,
            values=None if scores.values is None else scores.values[row],
            greedy=group.greedy,
        )

    return [
        [build_response(group, index, reward) for index, reward in enumerate(compute_group_rewards(group, algorithm))]
        for group in groups
    ]


def responses_to_group(responses: Sequence[Response]) -> Group:
    """Converts responses to a `Group`. Raises `ConfigError` for a reward that is not a finite number."""
    scores = [response.score for response in responses if response.score is not None]
    return Group(
        responses[0].problem,
        tuple(response.rollout for response in responses),
        tuple(response.verdict for response in responses),
        tuple(scores) if len(scores) == len(responses) else None,
        greedy=next((response.greedy for response in responses if response.greedy is not None), None),
        parts=tuple(response.parts for response in responses) if any(response.parts for response in responses) else (),
        unscored=frozenset(index for index, response in enumerate(responses) if not response.is_graded),
        rewards=tuple(require_finite_float(response.reward, "a reward") for response in responses),
    )


def responses_to_scores(responses: Sequence[Response], with_deferred: bool = True) -> Scores:
    """Collects the responses' scores. Raises `ConfigError` unless each tensor has one value for each token.

    with_deferred: also computes the `DeferredReference`s. Otherwise their rows are empty.
    """
    logprobs, entropies = (
        [_require_per_token_tensor(getattr(response, name), response, name) for response in responses]
        for name in ("logprobs", "entropies")
    )
    stored = map(vars(Response)["ref_logprobs"].__get__, responses)  # a subclass's property would compute them
    references = [
        torch.empty(0)
        if isinstance(value, DeferredReference) and not with_deferred
        else _require_per_token_tensor(resolve_reference(value), response, "ref_logprobs")
        for response, value in zip(responses, stored, strict=True)
    ]
    values = [response.values for response in responses if response.values is not None]
    return Scores(logprobs, entropies, references, values or None)


def responses_to_partial_scores(responses: Sequence[Response]) -> Scores:
    """`responses_to_scores` for minrl's own step, which may have left scores out."""
    return Scores(
        [response.logprobs for response in responses],
        [response.entropies for response in responses],
        [response.ref_logprobs for response in responses],
    )


def collect_advantages(responses: Sequence[Response]) -> GroupAdvantages:
    """Collects the rewards and advantages of one group's responses.

    Raises `ConfigError` for an advantage that is not finite, or has another length than its response.
    """
    advantages = [_validate_advantage(response) for response in responses]
    group_advantages = GroupAdvantages(
        tuple(response.reward for response in responses),
        tuple(advantage if isinstance(advantage, float) else 0.0 for advantage in advantages),
        tuple(advantage is not None for advantage in advantages),
    )
    if not any(
        isinstance(advantage, Tensor) or response.returns is not None
        for advantage, response in zip(advantages, responses, strict=True)
    ):
        return group_advantages
    tokens = (
        TokenAdvantages(
            advantage if isinstance(advantage, Tensor) else torch.full((len(response.tokens),), advantage or 0.0),
            response.returns,
        )
        for advantage, response in zip(advantages, responses, strict=True)
    )
    return GroupAdvantages(group_advantages.rewards, group_advantages.advantages, group_advantages.kept, tuple(tokens))


def set_advantages(responses: Sequence[Response], group_advantages: GroupAdvantages) -> None:
    for index, response in enumerate(responses):
        tokens = group_advantages.tokens[index] if group_advantages.tokens else None
        advantage = group_advantages.advantages[index] if tokens is None else tokens.advantages
        response.advantage = advantage if group_advantages.kept[index] else None
        response.returns = None if tokens is None else tokens.returns


def require_finite_float(value: Any, label: str) -> float:
    """Converts a finite number, NumPy scalar or one-element tensor to a float. Otherwise raises `ConfigError`."""
    if not math.isfinite(parsed := require_float(value, label)):
        raise ConfigError(f"{label} is {parsed}: check for a division by zero")
    return parsed


def require_float(value: Any, label: str) -> float:
    try:
        if not isinstance(value, str):
            return float(value.detach() if isinstance(value, Tensor) else value)
    except TypeError, ValueError, RuntimeError:
        pass
    description = f"a tensor of shape {list(value.shape)}" if hasattr(value, "shape") else f"a {type(value).__name__}"
    raise ConfigError(f"{label} must be one number, not {description}")


def _validate_advantage(response: Response) -> float | Tensor | None:
    advantage = response.advantage
    if advantage is None:
        return None
    if not isinstance(advantage, list | tuple) and getattr(advantage, "ndim", 0) == 0:
        return require_finite_float(advantage, "an advantage")
    per_token = _require_per_token_tensor(advantage, response, "advantage")
    if response.returns is None and not per_token.isfinite().all():  # a critic that diverges is no mistake
        raise ConfigError("an advantage is not finite: check for a division by zero")
    return per_token


def _require_per_token_tensor(values: Any, response: Response, name: str) -> Tensor:
    tensor = torch.as_tensor(values).detach().to("cpu", torch.float32)
    if tensor.shape != (len(response.tokens),):
        raise ConfigError(
            f"response.{name} has the shape {list(tensor.shape)}, but must have one value for each of the response's "
            f"{len(response.tokens)} tokens"
        )
    return tensor
