"""Gives the weights to a sampler that discards them while it sleeps.

vLLM could keep them in the host's memory instead. But it pins them in blocks that are rounded up to powers of two,
which takes 27 GiB on each rank of a model with 7 B parameters.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from torch import Tensor

from minrl.trainer.config.sampling import Sampling
from minrl.trainer.rollout import Problem, Rollout
from minrl.trainer.sampling import Generator, set_awake

Weights = Iterable[tuple[str, Tensor]]


class Reloading:
    """Copies the policy's current `weights` just before each call of `sample`, or once for all turns of episodes."""

    def __init__(self, generator: Generator, weights: Callable[[], Weights]) -> None:
        self._generator = generator
        self._weights = weights
        self._is_kept_awake = False

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: Sampling | None = None
    ) -> list[list[Rollout]]:
        if not self._is_kept_awake:
            self._generator.load_weights(self._weights())
        return self._generator.sample(problems, n, seed, sampling)

    def keep_awake(self, is_kept: bool) -> None:
        if is_kept:
            self._generator.load_weights(self._weights())
        self._is_kept_awake = is_kept
        set_awake(self._generator, is_kept)

    def load_weights(self, weights: Weights) -> None:
        """Does nothing, so that the sampler takes no memory until it samples again."""

    def close(self) -> None:
        self._generator.close()
