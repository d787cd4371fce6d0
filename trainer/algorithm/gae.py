"""PPO's addition to the training loop: a value model, and generalised advantage estimation with an advantage per token.

V(s_t) predicts the return from token t on, given the prompt and the tokens before t. The only reward is that of the
verdict, at the last token, unless tokens have a KL penalty. The model is a copy of the base whose head returns one
number instead of a distribution. The head starts at zero, so the first step's advantages are the rewards themselves,
and no seed is needed.

Worked example with gamma = lambda = 1: reward 1 and values (0.25, 0.5, 0.75) give advantages (0.75, 0.5, 0.25), which
are the reward minus the value, and returns (1, 1, 1).
"""

from collections.abc import Sequence
from dataclasses import replace

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.config.choices import Baseline, Normalize
from minrl.trainer.algorithm.advantage import STD_EPSILON, GroupAdvantages, TokenAdvantages


def add_gae_advantages(
    groups: Sequence[GroupAdvantages],
    values: Sequence[Tensor] | None,
    algorithm: AlgorithmConfig,
    penalties: Sequence[Tensor] = (),
) -> list[GroupAdvantages]:
    """Adds the advantage and return of every token. Changes nothing if the baseline is not a critic.

    values: one tensor [T] per response, group by group, from before the step's first update. `penalties`, of the same
    shapes, are subtracted from the rewards of the tokens. With normalize=whiten, mean and standard deviation are over
    the tokens of the kept responses.
    """
    if algorithm.baseline is not Baseline.critic:
        return list(groups)
    assert values is not None  # an engine with a critic returns values
    rows = zip(values, penalties or [torch.zeros(()).expand(len(row)) for row in values], strict=True)
    with_gae = [
        replace(
            group, tokens=tuple(_advantages_and_returns(*next(rows), reward, algorithm) for reward in group.rewards)
        )
        for group in groups
    ]
    return _whiten_token_advantages(with_gae) if algorithm.normalize is Normalize.whiten else with_gae


def compute_gae(
    values: Sequence[float], reward: float, gamma: float, lam: float, penalties: Sequence[float] | None = None
) -> list[float]:
    """Generalised advantage estimation (arXiv 1506.02438, equation 16) if a response's last token gets `reward`.

    `penalties` are subtracted from the rewards of the tokens.
    """
    advantages: list[float] = []
    advantage = 0.0
    next_value = 0.0
    for value, penalty in zip(reversed(values), reversed(penalties or [0.0] * len(values)), strict=True):
        token_reward = 0.0 if advantages else reward  # the loop starts at the last token
        delta = token_reward - penalty + gamma * next_value - value
        advantage = delta + gamma * lam * advantage
        next_value = value
        advantages.append(advantage)
    return advantages[::-1]


def compute_value_loss(
    values: Tensor, old_values: Tensor, returns: Tensor, clip: float | None
) -> tuple[Tensor, Tensor]:
    """Half the squared error of each value [B, T], and 1.0 where the clipped error counts.

    Like the policy's clip, this takes the larger of two losses. Once a value has moved by `clip` since the start of the
    step, it is not pushed further in the same direction (code of the authors of arXiv 1707.06347; verl's
    `compute_value_loss`).
    """
    error = (values - returns).square()
    if clip is None:
        return error / 2, torch.zeros_like(error)
    clipped_error = (old_values + (values - old_values).clamp(-clip, clip) - returns).square()
    moved = (values - old_values).abs() > clip  # within the bound, the two errors differ only by rounding
    return torch.maximum(error, clipped_error) / 2, (moved & (clipped_error > error)).float()


def explained_variance(groups: Sequence[GroupAdvantages], values: Sequence[Tensor]) -> float | None:
    """1 - var(return - value) / var(return) over all tokens of all responses; None if all returns are equal."""
    rows = [tokens.returns for group in groups for tokens in group.tokens if tokens.returns is not None]
    returns = torch.cat(rows).double()
    variance = returns.var(correction=0)
    if variance == 0:
        return None
    return 1 - ((returns - torch.cat(list(values)).double()).var(correction=0) / variance).item()


def _advantages_and_returns(
    values: Tensor, penalties: Tensor, reward: float, algorithm: AlgorithmConfig
) -> TokenAdvantages:
    assert algorithm.gamma is not None  # both checked by `validate`
    assert algorithm.gae_lambda is not None
    estimates = compute_gae(values.tolist(), reward, algorithm.gamma, algorithm.gae_lambda, penalties.tolist())
    advantages = torch.tensor(estimates)
    return TokenAdvantages(advantages, advantages + values)


def _whiten_token_advantages(groups: Sequence[GroupAdvantages]) -> list[GroupAdvantages]:
    kept = [
        response.advantages for group in groups for response, keep in zip(group.tokens, group.kept, strict=True) if keep
    ]
    tokens = torch.cat(kept).double() if kept else torch.zeros(0).double()
    if len(tokens) < 2:  # too few tokens to compare, or none to train on
        return list(groups)
    mean, scale = tokens.mean().item(), tokens.std().item() + STD_EPSILON
    return [
        replace(
            group,
            tokens=tuple(
                replace(response, advantages=(response.advantages - mean) / scale) for response in group.tokens
            ),
        )
        for group in groups
    ]
