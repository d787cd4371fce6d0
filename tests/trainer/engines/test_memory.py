"""What one update holds in memory at once, and bfloat16 on a CPU: through the engine itself."""

import random
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

from minrl.config import AlgorithmConfig, EngineConfig, ModelConfig, OptimConfig
from minrl.config.choices import Dtype
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import MiniBatch, split_into_mini_batches
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model

MAX_LENGTH = 12
SHAPE = ModelConfig(hidden_size=32, intermediate_size=48, num_layers=2, num_heads=2)
VOCABULARY = len(build_character_tokenizer())


def engine(config: EngineConfig) -> TorchEngine:
    policy, reference = (build_model(SHAPE, build_character_tokenizer(), seed) for seed in (1, 2))
    return TorchEngine(policy, reference, config, OptimConfig(), MAX_LENGTH, torch.device("cpu"))


@cache
def algorithm() -> AlgorithmConfig:
    return compose(["algorithm=grpo", "algorithm.entropy_coeff=0.01"]).algorithm


@cache
def groups() -> tuple[Group, ...]:
    """Two mixed groups of eight, about a hundred response tokens."""
    rng = random.Random(0)

    def tokens(most: int) -> tuple[int, ...]:
        return tuple(rng.randrange(2, 90) for _ in range(rng.randint(1, most)))

    found = []
    for name in ("one", "two"):
        problem, prompt = Problem(name, "", "", "set", "level"), tokens(6)
        rollouts = tuple(Rollout(problem, i, prompt, tokens(MAX_LENGTH), "", "stop") for i in range(8))
        found.append(Group(problem, rollouts, (Verdict.correct, Verdict.wrong) * 4))
    return tuple(found)


def rollouts() -> Sequence[Rollout]:
    return [rollout for group in groups() for rollout in group.rollouts]


def mini_batch() -> MiniBatch:
    [mini] = split_into_mini_batches(groups(), compute_advantages(groups(), algorithm(), seed=0), updates=1)
    return mini


class LargestLogits(TorchDispatchMode):
    """Rows of the largest float tensor over the vocabulary that any operation returns, the head's weight apart."""

    rows = 0

    def __torch_dispatch__(
        self, func: Any, types: Any, args: tuple[Any, ...] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        result = func(*args, **(kwargs or {}))
        for leaf in tree_leaves(result):
            logits = isinstance(leaf, torch.Tensor) and leaf.is_floating_point() and leaf.shape[-1:] == (VOCABULARY,)
            if logits and leaf.numel() != VOCABULARY * SHAPE.hidden_size:
                self.rows = max(self.rows, leaf.numel() // VOCABULARY)
        return result


@pytest.mark.parametrize("dtype", [Dtype.float32, Dtype.bfloat16])
def test_both_passes_hold_at_most_one_chunk_of_logits(dtype: Dtype) -> None:
    trained = engine(EngineConfig(dtype=dtype, logit_chunk_tokens=7))
    scores = trained.score(rollouts())
    assert sum(len(values) for values in scores.logprobs) > 7 * 5
    with LargestLogits() as seen:
        trained.update(mini_batch(), scores, algorithm(), 1e-4)
    assert seen.rows == 7
    whole = engine(EngineConfig(dtype=dtype))
    with LargestLogits() as seen:
        whole.update(mini_batch(), scores, algorithm(), 1e-4)
    assert seen.rows > 7 * 5  # the measure sees what it should


def test_bfloat16_on_a_cpu_gives_float32_s_numbers_to_its_own_precision() -> None:
    exact, rounded = engine(EngineConfig(dtype=Dtype.float32)), engine(EngineConfig(dtype=Dtype.bfloat16))
    expected, found = exact.score(rollouts()), rounded.score(rollouts())
    for name in ("logprobs", "entropies", "ref_logprobs"):
        wanted, values = (torch.cat(list(getattr(scores, name))) for scores in (expected, found))
        assert values.dtype is torch.float32
        assert not torch.equal(values, wanted)
        torch.testing.assert_close(values, wanted, atol=0.05, rtol=0)
    metrics = [e.update(mini_batch(), s, algorithm(), 1e-4) for e, s in ((exact, expected), (rounded, found))]
    for key in (keys.ACTOR_GRAD_NORM, keys.TRAINED_ENTROPY):
        assert metrics[1][key] == pytest.approx(metrics[0][key], rel=0.05)
    assert all(parameter.dtype is torch.float32 for _, parameter in rounded.weights())
