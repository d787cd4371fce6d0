"""A custom loss in an update: the built-in one written again gives the same bits, and no split changes a gradient."""

import math
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from minrl.config import AlgorithmConfig, EngineConfig, ModelConfig, OptimConfig
from minrl.config.choices import LossAggMode
from minrl.core import keys
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.algorithm.smoke_test import check_loss_independence
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model

MODULE = '''
import torch
from minrl.trainer.algorithm import compares_responses

def ppo(batch, clip_ratio_low, clip_ratio_high):
    ratio = (batch.logprobs - batch.old_logprobs).exp()
    plain = -batch.advantages * ratio
    bounded = -batch.advantages * ratio.clamp(1 - clip_ratio_low, 1 + clip_ratio_high)
    return torch.maximum(plain, bounded), {"pg_clipfrac": (bounded > plain).float()}

@compares_responses
def ppo_on_all(batch, clip_ratio_low, clip_ratio_high):
    return ppo(batch, clip_ratio_low, clip_ratio_high)

@compares_responses
def centred(batch):
    """Each token's gradient depends on all others, and on a random number."""
    mean = (batch.logprobs * batch.mask).sum() / batch.mask.sum()
    chosen = torch.rand(batch.mask.shape) < 0.5
    loss = (batch.logprobs - mean) ** 2 * chosen - batch.advantages * batch.logprobs
    return loss, {"above": (batch.logprobs > mean).float()}

def with_bonus(batch):
    return -batch.advantages * (batch.logprobs - batch.old_logprobs).exp() - 0.5 * batch.entropies

@compares_responses
def with_bonus_on_all(batch):
    return with_bonus(batch)

@compares_responses
def shows_inputs(batch):
    shown = {"sampler": batch.sampler_logprobs, "entropy": batch.entropies, "group": batch.groups.float()}
    return -batch.advantages * batch.logprobs, shown

def by_group_mean(batch):
    same = (batch.groups[:, None] == batch.groups).float()
    return -batch.logprobs * (same @ batch.advantages[:, 0] / same.sum(1))[:, None]
'''
ADVANTAGES = (-0.5, 1.0, 0.0, 1.5, -1.0, 0.0)
Update = tuple[dict[str, float], dict[str, torch.Tensor]]


@pytest.fixture(autouse=True)
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "my_idea.py").write_text(MODULE)
    monkeypatch.chdir(tmp_path)


def updated(algorithm: AlgorithmConfig, micro_batch_tokens: int = 4096) -> Update:
    """Metrics and weights after two updates on six responses: in the second one ratios differ from 1."""
    policy, reference = (build_model(ModelConfig(num_layers=1), build_character_tokenizer(), seed) for seed in (1, 2))
    config = EngineConfig(micro_batch_tokens=micro_batch_tokens)
    engine = TorchEngine(policy, reference, config, OptimConfig(), 8, torch.device("cpu"))
    problem = Problem("p", "", "", "set", "level")
    rollouts = [Rollout(problem, i, (5, 6), tuple(range(10 + i, 13 + 2 * i)), "", "length") for i in range(6)]
    rollouts = [replace(rollout, logprobs=(-2.0,) * len(rollout.response_ids)) for rollout in rollouts]
    scores = engine.score(rollouts)
    samples = tuple(TrainingSample(i, rollouts[i], ADVANTAGES[i], group=7 + 2 * (i // 4)) for i in range(6))
    mini = MiniBatch(samples, tuple(len(rollout.response_ids) for rollout in rollouts))
    engine.update(mini, scores, algorithm, lr=0.01)
    metrics = engine.update(mini, scores, algorithm, lr=0.01)
    return dict(metrics), {name: weight.clone() for name, weight in engine.weights()}


def equal(one: Mapping[str, torch.Tensor], other: Mapping[str, torch.Tensor]) -> bool:
    return all(torch.equal(one[name], other[name]) for name in one)


@pytest.mark.parametrize("kl_loss_coef", [0.001, 0.0])
@pytest.mark.parametrize("micro_batch_tokens", [4096, 20])
def test_the_built_in_loss_written_again_gives_the_same_metrics_and_weights(
    kl_loss_coef: float, micro_batch_tokens: int
) -> None:
    built_in = AlgorithmConfig(kl_loss_coef=kl_loss_coef)
    metrics, weights = updated(built_in, micro_batch_tokens)
    again, same_weights = updated(replace(built_in, loss="my_idea:ppo"), micro_batch_tokens)
    assert 0 < metrics[keys.ACTOR_PG_CLIPFRAC] < 1
    assert again == metrics
    assert equal(same_weights, weights)


def test_a_loss_over_the_whole_mini_batch_is_the_same_loss() -> None:
    metrics, _ = updated(AlgorithmConfig())
    again, _ = updated(AlgorithmConfig(loss="my_idea:ppo_on_all"), micro_batch_tokens=20)
    assert again == pytest.approx(metrics, rel=1e-4, abs=1e-6)  # those of the second update follow from the first


def test_a_loss_that_compares_responses_does_not_depend_on_micro_batches() -> None:
    at_once, _ = updated(AlgorithmConfig(loss="my_idea:centred"))
    in_parts, _ = updated(AlgorithmConfig(loss="my_idea:centred"), micro_batch_tokens=20)
    assert in_parts == pytest.approx(at_once, rel=1e-4, abs=1e-6)
    assert 0 < at_once["actor/above"] < 1


@pytest.mark.parametrize("loss", ["with_bonus", "with_bonus_on_all"])
def test_an_entropy_bonus_in_the_loss_equals_the_built_in_one(loss):
    """Responses without an advantage get it too."""
    plain = AlgorithmConfig(clip_ratio_low=None, clip_ratio_high=None, kl_loss_coef=0.0)
    expected, _ = updated(replace(plain, entropy_coeff=0.5))
    found, _ = updated(replace(plain, loss=f"my_idea:{loss}"), micro_batch_tokens=20)
    for key in (keys.ACTOR_GRAD_NORM, keys.TRAINED_ENTROPY):
        assert found[key] == pytest.approx(expected[key], rel=1e-4)
    assert updated(plain)[0][keys.TRAINED_ENTROPY] != pytest.approx(expected[keys.TRAINED_ENTROPY], rel=1e-3)


def test_a_loss_gets_the_samplers_logprobs_the_entropies_and_the_groups():
    algorithm = AlgorithmConfig(loss="my_idea:shows_inputs", loss_agg_mode=LossAggMode.token_mean)
    metrics, _ = updated(algorithm, micro_batch_tokens=20)
    found = [metrics[f"actor/{name}"] for name in ("sampler", "entropy", "group")]
    assert found == pytest.approx([-2.0, metrics[keys.TRAINED_ENTROPY], 2 / 6], rel=1e-5)


def test_a_loss_that_compares_within_groups_must_say_so():
    assert "depends on other responses" in check_loss_independence(AlgorithmConfig(loss="my_idea:by_group_mean"))
    assert check_loss_independence(AlgorithmConfig(loss="my_idea:with_bonus")) is None


def test_a_metric_that_is_not_finite_is_left_out_and_ends_nothing(tmp_path: Path) -> None:
    (tmp_path / "logs_nan.py").write_text(
        "def loss(batch):\n"
        "    metrics = {'odd': (1 - batch.mask).log() * 0, 'odd_on_padding': batch.mask.log() * 0 + 2}\n"
        "    return -batch.advantages * batch.logprobs, metrics\n"
    )
    metrics, _ = updated(AlgorithmConfig(loss="logs_nan:loss"))
    assert "actor/odd" not in metrics
    assert metrics["actor/odd_on_padding"] == pytest.approx(2)
    assert all(map(math.isfinite, metrics.values()))
