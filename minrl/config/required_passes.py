"""Which passes through a model an algorithm needs before its updates. The step and the forecast both follow this.

Samples with zero advantage do not run through the model again, but count in averages. All samples run if there is a KL
loss, an entropy bonus, or a custom loss with a gradient at zero advantage. Scoring follows the same rule, unless
`rollout.score_problems` is null.
"""

import math

from minrl.config.choices import Baseline, KlLossType, Normalize, Objective, Ratio, Rejected
from minrl.config.schema import AlgorithmConfig, TrialConfig

MIN_SCORED_RESPONSES = 16


def uses_partial_scoring(config: TrialConfig) -> bool:
    """Whether the policy scores only what the loss and the metrics need. Otherwise it scores every response.

    Custom code may read any score, and some advantages are computed from scores. Older samples must be scored before
    the policy changes.
    """
    algorithm = config.algorithm
    is_custom = algorithm.step is not None or algorithm.loss is not None
    advantages_need_scores = (
        algorithm.baseline is Baseline.critic
        or algorithm.kl_reward_coef != 0
        or algorithm.zero_variance_weight is not None
    )
    if is_custom or advantages_need_scores or config.rollout.refresh_every != 1:
        return False
    return config.rollout.score_problems is not None


def skips_zero_variance_groups(algorithm: AlgorithmConfig) -> bool:
    """Whether the settings show that a step has groups with equal rewards, and that these get no gradient."""
    has_zero_advantage = (
        algorithm.baseline in (Baseline.group_mean, Baseline.leave_one_out)
        and algorithm.normalize is not Normalize.whiten
        and algorithm.zero_variance_weight is None
        and algorithm.kl_reward_coef == 0
    )
    is_custom = any((algorithm.step, algorithm.advantage, algorithm.loss))
    has_other_terms = needs_reference_model(algorithm) or algorithm.entropy_coeff != 0
    return has_zero_advantage and algorithm.rejected is not Rejected.resample and not (is_custom or has_other_terms)


def needs_old_logprobs(algorithm: AlgorithmConfig) -> bool:
    """Whether the loss reads the log-probabilities from before the step's first update."""
    has_ratio = algorithm.objective is Objective.surrogate and algorithm.ratio is not Ratio.none
    is_in_kl = algorithm.kl_loss_type is KlLossType.k3_ratio and algorithm.kl_loss_coef != 0
    return has_ratio or is_in_kl or algorithm.tis_clip is not None


def needs_reference_model(algorithm: AlgorithmConfig) -> bool:
    return algorithm.kl_loss_coef != 0 or algorithm.objective is Objective.dpo


def reads_all_references(algorithm: AlgorithmConfig) -> bool:
    """Whether advantages or a custom loss may read the reference's log-probabilities of any response."""
    return algorithm.kl_reward_coef != 0 or algorithm.loss is not None


def count_scored_problems(score_problems: float | None, batch_size: int) -> int:
    """The value of `rollout.score_problems` as a number of a step's problems."""
    if score_problems is None:
        return batch_size
    return math.ceil(score_problems * batch_size) if score_problems < 1 else min(int(score_problems), batch_size)


def count_scored_responses(score_problems: float | None, num_problems: int, num_responses: int) -> int:
    """The responses of a step on which KL is measured. They come from as many problems as possible."""
    asked = math.ceil(count_scored_problems(score_problems, num_problems) * num_responses / num_problems)
    return min(num_responses, max(MIN_SCORED_RESPONSES, asked))
