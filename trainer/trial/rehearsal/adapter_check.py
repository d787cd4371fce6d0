"""Checks that the sampler computes with the LoRA adapter that it was given last.

A trial's own adapter cannot show this, because its first steps change log-probabilities by less than rounding does.
Reading the adapter back cannot either, because a CUDA graph may read other memory.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import torch

from minrl.config import TrialConfig
from minrl.config.sampling import train_sampling_options
from minrl.core.rollout import Continuation, Rollout
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.step.sync_check import FLOAT32_TOLERANCE
from minrl.trainer.trial.rehearsal.job import RehearsalError
from minrl.trainer.trial.rehearsal.probe import ProbedEngine, use_large_adapter

RESPONSES, RESPONSE_TOKENS = 8, 32  # for each rank
EFFECT_SHARE = 1 / 3
ROUNDING_FACTOR = 3.0


@dataclass(frozen=True)
class AdapterComparison:
    """Mean differences of log-probabilities, in nats a token.

    - difference: between sampler and engine, with the large adapter
    - effect: between the engine with that adapter and the base model
    - rounding: between sampler and engine before they got that adapter
    """

    difference: float
    effect: float
    rounding: float

    @property
    def limit(self) -> float:
        return max(EFFECT_SHARE * self.effect, ROUNDING_FACTOR * self.rounding, FLOAT32_TOLERANCE)

    @property
    def is_conclusive(self) -> bool:
        """Whether a lost adapter would exceed the limit."""
        return self.effect > self.limit + self.rounding

    def check(self) -> None:
        """Raises `RehearsalError` if the difference exceeds its limit."""
        if not self.difference <= self.limit:  # also true for NaN
            raise RehearsalError(
                f"the sampler does not use the newest LoRA adapter: it differs from the engine by "
                f"{self.difference:.2g} nats a token (limit {self.limit:.2g}). Please send us the report"
            )


def compare_large_adapter(
    engine: ProbedEngine, sampler: RolloutSource, config: TrialConfig, prompt: tuple[int, ...]
) -> list[AdapterComparison]:
    """Samples with the trial's adapter and then with a large one. Returns a comparison for each rank.

    A sampler with sleep mode sleeps in between. Engine and sampler end with the trial's adapter.
    """
    limit = min(RESPONSE_TOKENS, config.rollout.max_response_length)
    requests = [
        Continuation(f"rank {rank}", "", "", "", "", tokens=prompt, limit=limit, problem_index=rank)
        for rank in range(config.engine.ranks)
    ]

    def sample_and_score() -> list[torch.Tensor]:
        groups = sampler.sample(requests, RESPONSES, 0, replace(train_sampling_options(config), stops=False))
        return [_stack_logprobs(engine, group) for group in groups]

    # A sampler that has lost the trial's adapter is closer to the base model. That loss must not count as rounding.
    roundings = [
        min(_mean_distance(sampled, policy), _mean_distance(sampled, base))
        for sampled, policy, base in sample_and_score()
    ]
    with use_large_adapter(engine, config):
        with_large_adapter = sample_and_score()
    return [
        AdapterComparison(_mean_distance(sampled, policy), _mean_distance(policy, base), rounding)
        for (sampled, policy, base), rounding in zip(with_large_adapter, roundings, strict=True)
    ]


def _stack_logprobs(engine: ProbedEngine, rollouts: Sequence[Rollout]) -> torch.Tensor:
    """[3, tokens]: the log-probabilities of the sampler, the engine's policy and the base model."""
    # With entropies, the engine would take the sampler's values for its own.
    scores = engine.score([replace(rollout, entropies=None) for rollout in rollouts])
    sampled = [torch.tensor(rollout.logprobs) for rollout in rollouts]
    return torch.stack([torch.cat(list(rows)) for rows in (sampled, scores.logprobs, scores.ref_logprobs)])


def _mean_distance(first: torch.Tensor, second: torch.Tensor) -> float:
    return (first - second).abs().mean().item()
