"""KL in the reward, by hand, and by verl's formulas: rewards of tokens less beta (log pi_old - log ref)."""

from collections.abc import Callable
from dataclasses import replace

import pytest
import torch

from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Scores
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.gae import add_gae_advantages
from minrl.trainer.algorithm.kl_reward import compute_kl_penalties
from minrl.trainer.step.rollout_metrics import compute_rollout_metrics

MakeGroup = Callable[..., Group]
# log pi_old and log ref of two responses; at beta 0.1 their tokens lose (0.1, -0.05, 0.2) and (-0.3, 0.1).
POLICY = [torch.tensor([-1.0, -2.0, -0.5]), torch.tensor([-4.0, -1.0])]
REFERENCE = [torch.tensor([-2.0, -1.5, -2.5]), torch.tensor([-1.0, -2.0])]
SCORES = Scores(POLICY, [torch.zeros(3), torch.zeros(2)], REFERENCE)


def test_the_summed_kl_penalty_is_subtracted_before_the_baseline(make_group: MakeGroup) -> None:
    """Rewards 1 and 0 less 0.25 and -0.2 are 0.75 and 0.2, whose mean is 0.475."""
    algorithm = compose(["algorithm=reinforce_mean_zero", "algorithm.reward=zero_one", "algorithm.kl_reward_coef=0.1"])
    penalties = compute_kl_penalties(SCORES, algorithm.algorithm)
    assert [each.tolist() for each in penalties] == [pytest.approx([0.1, -0.05, 0.2]), pytest.approx([-0.3, 0.1])]
    group = make_group(1, n=2)
    [credit] = compute_advantages([group], algorithm.algorithm, 0, [each.sum().item() for each in penalties])
    assert credit.advantages == pytest.approx((0.275, -0.275))
    assert credit.rewards == (1.0, 0.0), "as the algorithm defines it"
    lengths = zip(group.rollouts, POLICY, strict=True)
    group = replace(group, rollouts=tuple(replace(r, response_ids=(1,) * len(line)) for r, line in lengths))
    metrics = compute_rollout_metrics([group], [credit], SCORES)
    assert (metrics[keys.REWARD_MEAN], metrics[keys.REWARD_KL_PENALTY]) == (0.5, pytest.approx((0.25 - 0.2) / 2))


def test_with_a_critic_the_kl_penalty_is_per_token(make_group: MakeGroup) -> None:
    """At gamma and lambda 1 an advantage is the sum of later rewards less the value: for the first response rewards
    (-0.1, 0.05, 1 - 0.2) add up to (0.75, 0.85, 0.8), for the second (0.3, 0 - 0.1) to (0.2, -0.1).
    """
    settings = [
        "algorithm=ppo",
        "algorithm.reward=zero_one",
        "algorithm.normalize=none",
        "algorithm.kl_reward_coef=0.1",
    ]
    algorithm = compose(settings).algorithm
    penalties = compute_kl_penalties(SCORES, algorithm)
    credits = compute_advantages([make_group(1, n=2)], algorithm, 0, [each.sum().item() for each in penalties])
    [credit] = add_gae_advantages(credits, [torch.full((3,), 0.5), torch.zeros(2)], algorithm, penalties)
    assert [tokens.advantages.tolist() for tokens in credit.tokens] == [
        pytest.approx([0.25, 0.35, 0.3]),
        pytest.approx([0.2, -0.1]),
    ]


def test_without_the_penalty_nothing_changes(make_group: MakeGroup) -> None:
    algorithm = compose(["algorithm=grpo"]).algorithm
    assert compute_kl_penalties(SCORES, algorithm) == []
    [credit] = compute_advantages([make_group(1, n=2)], algorithm, 0)
    assert credit.penalties == ()


@pytest.mark.parametrize("settings", [["algorithm=dpo"], ["algorithm=maxrl"]])
def test_a_penalty_without_a_meaning_is_rejected(settings: list[str]) -> None:
    with pytest.raises(ConfigError, match="kl_reward_coef"):
        compose([*settings, "algorithm.kl_reward_coef=0.1"])
