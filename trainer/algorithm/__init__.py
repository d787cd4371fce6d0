"""Advantages, mini-batches and losses, as pure functions.

Custom functions get the classes below (docs/reference/custom_algorithms.md).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from minrl.core.rollout import Group, Verdict

if TYPE_CHECKING:
    from torch import Tensor

# The decorators below set these attributes.
COMPARES_RESPONSES_ATTR = "compares_responses"
NEEDS_GREEDY_ATTR = "needs_greedy"
_NOT_GIVEN = cast("Tensor", None)


@dataclass(frozen=True, slots=True)
class AdvantageInputs:
    """The argument of a custom advantage function (``algorithm.advantage``).

    It holds the n responses to one problem, in the order of sampling. The function returns n advantages.

    Attributes:
        rewards: The n rewards that ``algorithm.reward`` defines, by default 1.0 and -1.0.
        group: The ``problem``, the ``rollouts`` with their texts and tokens, and the ``scores`` if the task gives any.
        greedy_reward: The greedy response's reward, for a function with `needs_greedy`. None in evaluations.

    Example:
        >>> def advantages(group: minrl.AdvantageInputs):
        ...     mean = sum(group.rewards) / len(group.rewards)
        ...     return [reward - mean for reward in group.rewards]
    """

    rewards: tuple[float, ...]
    group: Group
    greedy_reward: float | None = None

    @property
    def verdicts(self) -> tuple[Verdict, ...]:
        """The verdict of each response."""
        return self.group.verdicts

    @property
    def lengths(self) -> tuple[int, ...]:
        """The number of tokens in each response, including its EOS token."""
        return tuple(len(rollout.response_ids) for rollout in self.group.rollouts)


@dataclass(frozen=True, slots=True)
class LossInputs:
    """The argument of a custom loss function (``algorithm.loss``).

    It holds B responses of at most T tokens. Tensors [B, T] are float32, and 0 after the end of a response. The
    function returns the loss per token, [B, T], or per response, [B].

    Attributes:
        logprobs: Shape [B, T]. The sampled tokens' log-probabilities under the current policy. Only these and the
            entropies have a gradient.
        old_logprobs: Shape [B, T]. The same under the policy that sampled the responses.
        ref_logprobs: Shape [B, T]. The same under the base model, or the reference that a step function has set.
        advantages: Shape [B, T]. Equal within a response, unless a critic or a step function sets them per token.
        mask: Shape [B, T]. 1.0 on the tokens of a response.
        sampler_logprobs: Shape [B, T]. The log-probabilities that the sampler returned; without any, the old ones.
        entropies: Shape [B, T]. The current policy's entropy at each token, in nats. To weigh by them, detach them.
        groups: Shape [B], integers. The number of each response's group in the mini-batch, from 0. A function that
            compares the responses of a group needs `compares_responses`.

    Example:
        >>> def loss(batch: minrl.LossInputs):
        ...     ratio = (batch.logprobs - batch.old_logprobs).exp()
        ...     return -batch.advantages * ratio
    """

    logprobs: Tensor
    old_logprobs: Tensor
    ref_logprobs: Tensor
    advantages: Tensor
    mask: Tensor
    sampler_logprobs: Tensor = _NOT_GIVEN
    entropies: Tensor = _NOT_GIVEN
    groups: Tensor = _NOT_GIVEN

    def __post_init__(self) -> None:
        """Inputs that are built by hand need only the first five."""
        if self.sampler_logprobs is None:
            object.__setattr__(self, "sampler_logprobs", self.old_logprobs)
        if self.entropies is None:
            object.__setattr__(self, "entropies", self.mask.new_zeros(self.mask.shape))
        if self.groups is None:
            object.__setattr__(self, "groups", self.mask.new_zeros(len(self.mask)).long())


def compares_responses[Function: Callable[..., Any]](function: Function) -> Function:
    """Marks a loss function in which one response's loss depends on other responses.

    The function then gets the whole mini-batch at once, for any number of GPUs. This costs one more forward pass.

    Args:
        function: A function of `LossInputs`, such as one that averages or ranks over all tokens.

    Returns:
        The same function.

    Example:
        >>> @minrl.compares_responses
        ... def loss(batch):
        ...     mean = batch.advantages.sum() / batch.mask.sum()
        ...     return -(batch.advantages - mean) * batch.logprobs
    """
    setattr(function, COMPARES_RESPONSES_ATTR, True)
    return function


def needs_greedy[Function: Callable[..., Any]](function: Function) -> Function:
    """Marks an advantage function that reads `AdvantageInputs.greedy_reward`.

    minrl then samples one greedy response for each problem.

    Args:
        function: A function of `AdvantageInputs`.

    Returns:
        The same function.

    Example:
        >>> @minrl.needs_greedy
        ... def advantages(group):
        ...     baseline = group.greedy_reward or 0.0
        ...     return [reward - baseline for reward in group.rewards]
    """
    setattr(function, NEEDS_GREEDY_ATTR, True)
    return function
