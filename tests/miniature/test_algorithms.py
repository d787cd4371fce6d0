"""In miniature, the paper's algorithms train on two ranks as they do in one process. `-s` prints the differences."""

from collections.abc import Iterator
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
import torch

from minrl.config import AlgorithmConfig
from minrl.config.compose import compose
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.gae import add_gae_advantages
from minrl.trainer.algorithm.mini_batches import split_into_mini_batches
from minrl.trainer.engines.deepspeed_critic import DeepSpeedEngineWithCritic
from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine
from minrl.trainer.engines.torch_engine import CriticTrainer, TorchEngine
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.value_model import Critic
from tests.miniature.model import write_miniature_model
from tests.miniature.test_orders import CPU, LR, RECOMPUTATION
from tests.trainer.engines.test_deepspeed import MAX_LENGTH, ROLLOUTS, checkpoint, config, deepspeed, groups, weights

pytestmark = [
    pytest.mark.deepspeed,
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]

Ranks = tuple[DeepSpeedEngine, Path, dict[str, Any]]


@pytest.fixture(scope="module", params=[3, pytest.param(2, marks=pytest.mark.release)], ids="zero{}".format)
def ranks(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ranks]:
    """An engine, its base model and its first state."""
    base = write_miniature_model(tmp_path_factory.mktemp("base"), layers=2)
    with closing(deepspeed(base, request.param, 2, *RECOMPUTATION)) as engine:
        yield engine, base, engine.state()


@pytest.mark.parametrize("name", ["grpo", "raftpp", "reinforce_rej", "ppo", "dpo"])
def test_an_algorithm_matches_the_one_process_engine(name: str, ranks: Ranks, tmp_path: Path) -> None:
    """Two steps of two updates. Between them, the ranks write a checkpoint, train further, and resume from it."""
    engine, base, untrained = ranks
    engine.load_state(untrained)
    settings, algorithm = config(0, 1, *RECOMPUTATION), compose([f"algorithm={name}"]).algorithm
    policy, reference = load_policy(base, torch.float32), load_policy(base, torch.float32)
    critic = None
    if name == "ppo":
        critic, own_critic = (Critic(load_policy(base, torch.float32)) for _ in range(2))
        trainer = CriticTrainer(own_critic, settings.engine, settings.optim, CPU)
        engine = DeepSpeedEngineWithCritic(engine._config, engine._controller, trainer)
    alone = TorchEngine(policy, reference, settings.engine, settings.optim, MAX_LENGTH, CPU, critic)
    before = weights(alone)
    metrics = train_step(engine, algorithm)
    saved = checkpoint(engine, tmp_path)
    train_step(engine, algorithm)
    engine.load_state(saved)
    metrics += train_step(engine, algorithm)
    expected = train_step(alone, algorithm) + train_step(alone, algorithm)
    assert metrics == [pytest.approx(update, rel=1e-4, abs=1e-5) for update in expected]
    pairs = zip(metrics, expected, strict=True)
    metric_gap = max(abs(ours[key] - theirs[key]) for ours, theirs in pairs for key in theirs)
    weight_gap = find_largest_gap(weights(engine).values(), weights(alone).values())
    logprob_gap = find_largest_gap(engine.score(ROLLOUTS).logprobs, alone.score(ROLLOUTS).logprobs)
    print(f"{name}: weights {weight_gap:.1e}, log-probabilities {logprob_gap:.1e}, metrics {metric_gap:.1e}")
    assert find_largest_gap(before.values(), weights(alone).values()) > 3 * LR
    assert weight_gap < LR / 10
    assert logprob_gap < 1e-5


def find_largest_gap(first: Any, second: Any) -> float:
    return max((a - b).abs().max().item() for a, b in zip(first, second, strict=True))


def train_step(engine: Any, algorithm: AlgorithmConfig) -> list[dict[str, float]]:
    scores = engine.score(ROLLOUTS)
    advantages = add_gae_advantages(compute_advantages(groups(), algorithm, seed=0), scores.values, algorithm)
    minis = split_into_mini_batches(groups(), advantages, updates=2)
    return [dict(engine.update(mini, scores, algorithm, LR)) for mini in minis]
