"""The sample for entropy and KL covers many problems, has no bias, and states its error."""

import itertools
import math
import random
from dataclasses import replace
from statistics import fmean

import pytest
import torch

from minrl.core import keys
from minrl.core.rollout import Scores
from minrl.trainer.step.metric_sample import (
    GroupSample,
    estimate_entropy_and_kl,
    list_sample_rows,
    select_metric_sample,
)


def with_logprobs(rollout, logprob):
    return replace(rollout, logprobs=(logprob,) * len(rollout.response_ids))


def estimate(groups, sample):
    """The reference gives each token the log-probability -1, and a token's entropy is its surprise."""
    logprobs = [torch.tensor(rollout.logprobs) for group in groups for rollout in group]
    scores = Scores(logprobs, [-row for row in logprobs], [torch.full_like(row, -1) for row in logprobs])
    return estimate_entropy_and_kl(groups, sample, scores)


@pytest.fixture
def make_groups(make_group):
    def make(problems, n, draw=lambda problem: -1.0):
        groups = [make_group(0, n, [3] * n, name=str(problem)).rollouts for problem in range(problems)]
        return [[with_logprobs(rollout, draw(index)) for rollout in group] for index, group in enumerate(groups)]

    return make


@pytest.mark.parametrize(
    ("setting", "problems", "n", "responses"),
    [(0.125, 12, 4, 16), (0.125, 16, 8, 16), (0.125, 64, 4, 32), (0.125, 17, 8, 24), (5, 9, 8, 40), (1, 3, 4, 12)],
)
def test_the_sample_has_at_least_16_responses_of_many_problems(
    setting, problems, n, responses, make_groups, tiny_config
):
    sample = select_metric_sample(make_groups(problems, n), tiny_config(f"rollout.score_problems={setting}"), 1)
    rows = list_sample_rows(sample)
    assert len(set(rows)) == len(rows) == responses
    assert len({row // n for row in rows}) == min(problems, responses)


def test_the_problems_change_with_the_step_but_not_with_the_responses(make_groups, tiny_config):
    config, one, other = tiny_config(), make_groups(64, 4), make_groups(64, 4, lambda problem: -problem)
    assert select_metric_sample(one, config, 1) == select_metric_sample(other, config, 1)
    assert select_metric_sample(one, config, 1) != select_metric_sample(one, config, 2)


def test_the_weights_by_hand(make_group):
    """Each problem counts once. In the first, one response is certain, and one stands for three."""
    values = [[-9.0, -1.0, -5.0, -5.0], [-2.0, -5.0]]
    sizes = [make_group(0, 4, [1, 2, 7, 7]).rollouts, make_group(0, 2, [4, 7]).rollouts]
    groups = [list(map(with_logprobs, group, own, strict=True)) for group, own in zip(sizes, values, strict=True)]
    found = estimate(groups, [GroupSample(4, [0], [1]), GroupSample(2, [], [4])])
    tokens = (1 + 3 * 2) / 4 + 4
    assert found[keys.ROLLOUT_ENTROPY] == pytest.approx(((9 + 3 * 2) / 4 + 8) / tokens)
    assert found[keys.ROLLOUT_KL_K1] == pytest.approx((-8 / 4 - 4) / tokens)
    assert found[keys.ROLLOUT_KL_K3] == pytest.approx(((math.exp(8) - 9) / 4 + 4 * (math.e - 2)) / tokens)


def test_a_spike_of_k3_is_neither_missed_nor_multiplied(make_groups, tiny_config):
    config, exact = tiny_config(), (math.exp(7) - 8) / 48
    for problem, index in itertools.product(range(0, 12, 5), range(4)):
        groups = make_groups(12, 4)
        groups[problem][index] = with_logprobs(groups[problem][index], -8.0)
        assert estimate(groups, select_metric_sample(groups, config, 1))[keys.ROLLOUT_KL_K3] == pytest.approx(exact)


@pytest.mark.parametrize(
    ("setting", "problems", "n", "between", "most"),
    [(3, 8, 8, 1.0, 1.15), (2, 40, 2, 1.0, 1.15), (2, 12, 4, 0.0, 1.15), (2, 16, 4, 1.0, 1.6)],
    ids=["several of each", "some problems", "with certain ones", "one of each"],
)
def test_the_estimate_is_unbiased_and_has_the_stated_error(
    setting, problems, n, between, most, make_groups, tiny_config
):
    rng, config = random.Random(0), tiny_config(f"rollout.score_problems={setting}")
    levels = [between * rng.random() for _ in range(problems)]
    groups = make_groups(problems, n, lambda problem: -levels[problem] - rng.random())
    exact = -fmean(rollout.logprobs[0] for group in groups for rollout in group)
    errors, stated = [], []
    for step in range(200):
        shuffled = [rng.sample(group, n) for group in groups]
        found = estimate(shuffled, select_metric_sample(shuffled, config, step))
        errors.append(found[keys.ROLLOUT_ENTROPY] - exact)
        stated.append(found[keys.ROLLOUT_ENTROPY_ERROR] ** 2)
    spread = math.sqrt(fmean(error**2 for error in errors))
    assert abs(fmean(errors)) < 3 * spread / math.sqrt(len(errors))
    assert 0.85 < math.sqrt(fmean(stated)) / spread < most


def test_a_small_step_is_measured_without_error(make_groups, tiny_config):
    groups = make_groups(3, 4, lambda problem: -problem)
    found = estimate(groups, select_metric_sample(groups, tiny_config(), 1))
    assert (found[keys.ROLLOUT_ENTROPY], found[keys.ROLLOUT_KL_K3_ERROR]) == (pytest.approx(1), 0)
