"""Builds policy, reference model, engine and sampler with random weights for a given shape, without Hydra."""

import copy
import random
from collections.abc import Sequence
from dataclasses import dataclass, replace

import torch
from torch import Tensor
from transformers import AutoModelForCausalLM, PreTrainedModel

from benchmarks.peer.work import Coin, suppress_eos_token
from minrl.config import AlgorithmConfig, EngineConfig, ModelConfig, OptimConfig, RolloutConfig
from minrl.config.choices import Architecture, Baseline, Normalize
from minrl.core.rollout import Group, Problem, Rollout, Scores
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import MiniBatch, split_into_mini_batches
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.attention import configure_attention, get_compute_dtype
from minrl.trainer.models.build import build_character_tokenizer, build_hf_config
from minrl.trainer.models.decoder_shape import DecoderShape
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.sampling.native_sampler import NativeSampler
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

GRPO = AlgorithmConfig(baseline=Baseline.group_mean, normalize=Normalize.group_std)


@dataclass
class RandomModelConfig(ModelConfig):
    """A toy model with the vocabulary of a real one, which includes that of the character tokenizer."""

    vocab_size: int = 500

    @property
    def shape(self) -> DecoderShape:
        return replace(read_decoder_shape(self), vocab_size=self.vocab_size)


SMOLLM2 = RandomModelConfig(
    architecture=Architecture.llama,
    hidden_size=576,
    intermediate_size=1536,
    num_layers=30,
    num_heads=9,
    num_kv_heads=3,
    max_positions=8192,
    initializer_range=0.02,
    rope_theta=100_000.0,
    vocab_size=49_152,
)
QWEN_1_5B = RandomModelConfig(
    hidden_size=1536,
    intermediate_size=8960,
    num_layers=28,
    num_heads=12,
    num_kv_heads=2,
    max_positions=32_768,
    initializer_range=0.02,
    rope_theta=1_000_000.0,
    vocab_size=151_936,
)
TINY = RandomModelConfig(
    hidden_size=32, intermediate_size=64, num_layers=2, num_heads=4, num_kv_heads=2, vocab_size=500, max_positions=256
)


@dataclass
class BenchmarkTrainer:
    """An engine on `device` with a sampler. The methods do a step of `trainer.loop`, without its metrics."""

    engine: TorchEngine
    sampler: NativeSampler
    task: Coin
    shape: DecoderShape
    n: int

    def sample(self, prompts: int, seed: int) -> list[Group]:
        problems = self.task.train()[:prompts]
        return grade_rollouts(self.task, self.sampler.sample(problems, self.n, seed))

    def score(self, groups: Sequence[Group]) -> Scores:
        return self.engine.score([rollout for group in groups for rollout in group.rollouts])

    def update(self, groups: Sequence[Group], scores: Scores) -> None:
        """One update on all groups."""
        self.engine.update(make_single_mini_batch(groups), scores, GRPO, lr=1e-6)


def make_single_mini_batch(groups: Sequence[Group]) -> MiniBatch:
    [mini_batch] = split_into_mini_batches(groups, compute_advantages(groups, GRPO, 0), 1)
    return mini_batch


def build_benchmark_trainer(
    config: RandomModelConfig,
    device: str,
    length: int,
    n: int = 4,
    recompute: bool = False,
    attention: str | None = None,
) -> BenchmarkTrainer:
    """Builds a trainer whose responses have exactly `length` tokens. The reference model is a copy of the policy.

    attention: the name of an attention implementation of transformers; by default that of a trial.
    """
    tokenizer = build_character_tokenizer()
    policy = build_random_model(config, device)
    reference = copy.deepcopy(policy)
    engine_config = EngineConfig(micro_batch_tokens=16_384, logit_chunk_tokens=1024, gradient_checkpointing=recompute)
    torch_device = torch.device(device)
    for model in (policy, reference):
        if attention is None:
            configure_attention(model, engine_config, torch_device)
        else:
            model.set_attn_implementation(attention)
    if recompute:
        enable_gradient_checkpointing(policy)
    rollout = RolloutConfig(n=n, max_response_length=length)
    return BenchmarkTrainer(
        TorchEngine(policy, reference, engine_config, OptimConfig(), length, torch_device),
        NativeSampler(policy, tokenizer, rollout, get_compute_dtype(engine_config, torch_device)),
        Coin(),
        config.shape,
        n,
    )


def build_random_model(config: RandomModelConfig, device: str = "cpu") -> PreTrainedModel:
    """A model with random weights that never ends a response early.

    Its vocabulary has `config.vocab_size` entries, including those of the character tokenizer. It is created on the
    device, because a CPU takes a minute for 1.5 billion random numbers.
    """
    tokenizer = build_character_tokenizer()
    hf_config = build_hf_config(config, config.vocab_size)
    hf_config.eos_token_id = tokenizer.eos_token_id
    hf_config.pad_token_id = tokenizer.pad_token_id
    with torch.random.fork_rng(), torch.device(device):
        torch.manual_seed(0)
        model = AutoModelForCausalLM.from_config(hf_config, attn_implementation="sdpa", dtype=torch.float32)
    return suppress_eos_token(model)


def make_random_groups(lengths: Sequence[int], prompt: int, vocabulary: int, n: int) -> list[Group]:
    """Groups of `n` responses with random tokens, which no model sampled. About half of the responses are correct."""
    rng = random.Random(0)
    groups = []
    for start in range(0, len(lengths), n):
        problem = Problem(str(start), "", "", "written", "written")
        prompt_ids = tuple(rng.randrange(2, vocabulary) for _ in range(prompt))
        rollouts = tuple(
            Rollout(
                problem, i, prompt_ids, tuple(rng.randrange(2, vocabulary) for _ in range(length)), str(i), "length"
            )
            for i, length in enumerate(lengths[start : start + n])
        )
        verdicts = tuple(Coin().verify(problem, rollout.response) for rollout in rollouts)
        groups.append(Group(problem, rollouts, verdicts))
    return groups


def count_update_flops(shape: DecoderShape, groups: Sequence[Group]) -> float:
    """The operations that an update needs for its own tokens, with the prompt counted for each response.

    Padding, and what gradient checkpointing computes again, are not included.
    """
    total = 0.0
    for group in groups:
        for rollout in group.rollouts:
            prompt, response = len(rollout.prompt_ids), len(rollout.response_ids)
            total += shape.forward_flops(prompt + response, response, (prompt + response) / 2)
    return 3 * total


def clone_weights(model: PreTrainedModel) -> list[Tensor]:
    """A copy of the current weights, for exact comparison."""
    return [parameter.detach().clone() for parameter in model.parameters()]
