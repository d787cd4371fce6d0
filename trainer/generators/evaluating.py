"""Samples for evaluations with `evaluation.temperature` and `evaluation.top_p`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from minrl.trainer.config import TrialConfig
from minrl.trainer.config.sampling import Sampling, evaluation_sampling, training_sampling
from minrl.trainer.generators import Generator, Sampler
from minrl.trainer.rollout import Problem, Rollout


class _Evaluating:
    def __init__(self, generator: Generator, sampling: Sampling) -> None:
        self._generator, self._sampling = generator, sampling

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        """Returns no log-probabilities, because the generator's are not those of the policy's own distribution."""
        sampled = self._generator.sample(problems, n, seed, self._sampling)
        return [[replace(each, logprobs=None, entropies=None) for each in group] for group in sampled]


def evaluating(generator: Generator, config: TrialConfig) -> Sampler:
    """The sampler for evaluations: `generator` itself if they sample as in training."""
    sampling = evaluation_sampling(config)
    return generator if sampling == training_sampling(config) else _Evaluating(generator, sampling)
