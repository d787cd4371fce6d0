"""Decides whether a method trains on the scores of a reward function, or on its own rewards for right and wrong."""

from minrl.config.choices import Baseline, Normalize, Objective, Reward, Sign
from minrl.config.schema import AlgorithmConfig


def can_train_on_scores(algorithm: AlgorithmConfig) -> bool:
    """Whether the method stays the same method if any scores replace its rewards.

    This needs a baseline. Without one, a reward is its own advantage, so a score of 0 would penalize no wrong response.
    A custom advantage function takes the place of the baseline. DPO reads no reward, so the scores are only logged.
    """
    if algorithm.objective is Objective.dpo:
        return True
    needs_right_and_wrong = (
        algorithm.reward is Reward.weighted
        or algorithm.sign is not Sign.both
        or algorithm.normalize is Normalize.group_mean
        or algorithm.zero_variance_weight is not None
    )
    return _has_baseline(algorithm) and not needs_right_and_wrong


def needs_negative_rewards(algorithm: AlgorithmConfig) -> bool:
    """Whether the method trains on wrong responses, and only a reward below 0 penalizes them."""
    trains_on_wrong = algorithm.objective is Objective.surrogate and algorithm.sign is not Sign.positive
    return trains_on_wrong and not _has_baseline(algorithm)


def _has_baseline(algorithm: AlgorithmConfig) -> bool:
    is_centered = algorithm.baseline is not Baseline.none or algorithm.normalize is Normalize.whiten
    return is_centered or algorithm.advantage is not None


def describe_trained_reward(algorithm: AlgorithmConfig) -> str:
    """What the algorithm makes of a reward function's result. It completes "trains on"."""
    if algorithm.random_reward is not None:
        return f"random rewards (algorithm.random_reward={algorithm.random_reward:g})"
    if algorithm.objective is Objective.dpo:
        return "pairs of a correct and a wrong response (algorithm.objective=dpo)"
    correct = f"{algorithm.positive_weight:g}" if algorithm.positive_weight is not None else "1"
    wrong = "0" if algorithm.reward is Reward.zero_one else "-1"
    if algorithm.reward is Reward.score:
        correct = wrong = "the score"
    if algorithm.sign is Sign.positive:
        text = f"{correct} for a correct response, and no wrong response"
    elif algorithm.sign is Sign.negative:
        text = f"{wrong} for a wrong response, and no correct response"
    elif algorithm.reward is Reward.score:
        text = "the score"
    else:
        text = f"{correct} for a correct response and {wrong} for a wrong one"
    return f"{text} (algorithm.reward={algorithm.reward})"
