"""Advantages, mini-batches and losses, as pure functions.

Custom functions get the classes below (docs/reference/custom_algorithms.md).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeVar

from minrl.trainer.rollout import Group, Verdict

if TYPE_CHECKING:
    from torch import Tensor

Function = TypeVar("Function", bound=Callable[..., Any])
ACROSS, GREEDY = "compares_responses", "needs_greedy"  # the decorators below set these attributes


@dataclass(frozen=True, slots=True)
class AdvantageInputs:
    """One group, for `algorithm.advantage`: the n responses to one problem, in the order of sampling.

    - rewards: what `algorithm.reward` makes of the verdicts, by default 1.0 and -1.0
    - group: the problem, the responses with their texts and tokens, and the scores of a task that grades
    - greedy_reward: the reward of the greedy response, for a function with `needs_greedy`; None in evaluations
    """

    rewards: tuple[float, ...]
    group: Group
    greedy_reward: float | None = None

    @property
    def verdicts(self) -> tuple[Verdict, ...]:
        """correct, wrong, unparsable or timed_out."""
        return self.group.verdicts

    @property
    def lengths(self) -> tuple[int, ...]:
        """The number of tokens in each response, including its end."""
        return tuple(len(rollout.response_ids) for rollout in self.group.rollouts)


@dataclass(frozen=True, slots=True)
class LossInputs:
    """B responses of at most T tokens, for `algorithm.loss`: float32 tensors [B, T], 0 after the end of a response.

    - logprobs: log-probability of each sampled token under the trained policy; only these have a gradient
    - old_logprobs: the same under the policy that sampled the response
    - ref_logprobs: the same under the base model, or the reference that a step function has set
    - advantages: one per token, equal for all tokens of a response unless a critic sets them
    - mask: 1.0 on the tokens of a response
    """

    logprobs: Tensor
    old_logprobs: Tensor
    ref_logprobs: Tensor
    advantages: Tensor
    mask: Tensor


def compares_responses(function: Function) -> Function:
    """Marks a loss in which a response's loss depends on the others, for example by a mean or ranking over all tokens.

    The function then gets the whole mini-batch at once, for any number of GPUs. This costs one more forward pass.
    """
    setattr(function, ACROSS, True)
    return function


def needs_greedy(function: Function) -> Function:
    """Marks an advantage function that takes `greedy_reward`: one greedy response is sampled for each problem."""
    setattr(function, GREEDY, True)
    return function
