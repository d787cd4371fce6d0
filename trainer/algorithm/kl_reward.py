"""KL penalty in the reward, for moving away from the base model, as in verl (`use_kl_in_reward`).

A token's penalty is beta (log pi_old - log ref), the k1 estimator, from before the step's first update. With a critic,
it is subtracted from the token's own reward. Otherwise the sum over a response is subtracted from its reward, before
any baseline.

Worked example with beta = 0.1 and log pi_old - log ref = (1, -0.5, 2): the penalties are (0.1, -0.05, 0.2), and lower
the reward by 0.25.
"""

from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.core.rollout import Scores


def compute_kl_penalties(scores: Scores, algorithm: AlgorithmConfig) -> list[Tensor]:
    """The penalties, one tensor [T] per scored response. Empty without `kl_reward_coef`."""
    if not algorithm.kl_reward_coef:
        return []
    pairs = zip(scores.logprobs, scores.ref_logprobs, strict=True)
    return [algorithm.kl_reward_coef * (policy - reference) for policy, reference in pairs]
