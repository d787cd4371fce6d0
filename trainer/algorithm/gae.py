"""PPO's addition to the training loop: a value model, and generalised advantage estimation with an advantage per token.

V(s_t) predicts the return from token t on, given the prompt and the tokens before t. The only reward is that of the
verdict, at the last token, unless tokens have a KL penalty. The model is a copy of the base whose head returns one
number instead of a distribution. The head starts at zero, so the first step's advantages are the rewards themselves,
and no seed is needed.

Worked example with gamma = lambda = 1: reward 1 and values (0.25, 0.5, 0.75) give advantages (0.75, 0.5, 0.25), which
are the reward minus the value, and returns (1, 1, 1).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import torch
from torch import Tensor

from minrl.trainer.algorithm.advantage import STD_EPSILON, Credit, TokenCredit
from minrl.trainer.config import AlgorithmConfig
from minrl.trainer.config.choices import Baseline, Normalize


def critique(
    credits: Sequence[Credit],
    values: Sequence[Tensor] | None,
    algorithm: AlgorithmConfig,
    penalties: Sequence[Tensor] = (),
) -> list[Credit]:
    """The credits with the advantage and return of every token. Unchanged if the baseline is not a critic.

    values: one tensor [T] per response, group by group, from before the step's first update. `penalties`, of the same
    shapes, are subtracted from the rewards of the tokens. With normalize=whiten, mean and standard deviation are over
    the tokens of the kept responses.
    """
    if algorithm.baseline is not Baseline.critic:
        return list(credits)
    assert values is not None  # an engine with a critic returns values
    rows = zip(values, penalties or [torch.zeros(()).expand(len(each)) for each in values], strict=True)
    heard = [
        replace(credit, tokens=tuple(_token_credit(*next(rows), reward, algorithm) for reward in credit.rewards))
        for credit in credits
    ]
    return _whiten(heard) if algorithm.normalize is Normalize.whiten else heard


def gae(
    values: Sequence[float], reward: float, gamma: float, lam: float, penalties: Sequence[float] | None = None
) -> list[float]:
    """Generalised advantage estimation (arXiv 1506.02438, equation 16) if a response's last token gets `reward`.

    `penalties` are subtracted from the rewards of the tokens.
    """
    advantages: list[float] = []
    after, value_after = 0.0, 0.0
    for value, penalty in zip(reversed(values), reversed(penalties or [0.0] * len(values)), strict=True):
        delta = (0.0 if advantages else reward) - penalty + gamma * value_after - value
        after, value_after = delta + gamma * lam * after, value
        advantages.append(after)
    return advantages[::-1]


def value_terms(values: Tensor, old_values: Tensor, returns: Tensor, clip: float | None) -> tuple[Tensor, Tensor]:
    """Half the squared error of each value [B, T], and 1.0 where the clipped error counts.

    Like the policy's clip, this takes the larger of two losses. Once a value has moved by `clip` since the start of the
    step, it is not pushed further in the same direction (code of the authors of arXiv 1707.06347; verl's
    `compute_value_loss`).
    """
    error = (values - returns).square()
    if clip is None:
        return error / 2, torch.zeros_like(error)
    bounded = (old_values + (values - old_values).clamp(-clip, clip) - returns).square()
    moved = (values - old_values).abs() > clip  # within the bound, the two errors differ only by rounding
    return torch.maximum(error, bounded) / 2, (moved & (bounded > error)).float()


def explained_variance(credits: Sequence[Credit], values: Sequence[Tensor]) -> float | None:
    """1 - var(return - value) / var(return) over all tokens of all responses; None if all returns are equal."""
    each = [tokens.returns for credit in credits for tokens in credit.tokens if tokens.returns is not None]
    returns = torch.cat(each).double()
    spread = returns.var(correction=0)
    if spread == 0:
        return None
    return 1 - ((returns - torch.cat(list(values)).double()).var(correction=0) / spread).item()


def _token_credit(values: Tensor, penalties: Tensor, reward: float, algorithm: AlgorithmConfig) -> TokenCredit:
    assert algorithm.gamma is not None  # both checked by `validate`
    assert algorithm.gae_lambda is not None
    found = gae(values.tolist(), reward, algorithm.gamma, algorithm.gae_lambda, penalties.tolist())
    advantages = torch.tensor(found)
    return TokenCredit(advantages, advantages + values)


def _whiten(credits: Sequence[Credit]) -> list[Credit]:
    kept = [t.advantages for credit in credits for t, keep in zip(credit.tokens, credit.kept, strict=True) if keep]
    tokens = torch.cat(kept).double() if kept else torch.zeros(0).double()
    if len(tokens) < 2:  # too few tokens to compare, or none to train on
        return list(credits)
    mean, scale = tokens.mean().item(), tokens.std().item() + STD_EPSILON
    return [
        replace(credit, tokens=tuple(replace(t, advantages=(t.advantages - mean) / scale) for t in credit.tokens))
        for credit in credits
    ]
