"""Gives the weights to a sampler that discards them while it sleeps.

vLLM could keep them in the host's memory instead. But most of them are outdated by the time that it wakes up.
"""

from collections.abc import Callable, Iterable, Sequence

from torch import Tensor

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.sampling import SampledGroups, SampleRequest, TrainingSampler, sample_together, set_keep_awake

NamedWeights = Iterable[tuple[str, Tensor]]


class WeightReloadingSampler:
    """Copies the policy's current `weights` just before each call of `sample`, or once for all turns of episodes."""

    def __init__(self, sampler: TrainingSampler, weights: Callable[[], NamedWeights]) -> None:
        self._sampler = sampler
        self._get_weights = weights
        self._is_kept_awake = False

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        return self.sample_together([SampleRequest(problems, n, seed, sampling)])[0]

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        if not self._is_kept_awake:
            self._sampler.load_weights(self._get_weights())
        return sample_together(self._sampler, requests)

    def keep_awake(self, is_kept: bool) -> None:
        if is_kept:
            self._sampler.load_weights(self._get_weights())
        self._is_kept_awake = is_kept
        set_keep_awake(self._sampler, is_kept)

    def load_weights(self, weights: NamedWeights) -> None:
        """Does nothing, so that the sampler takes no memory until it samples again."""

    def close(self) -> None:
        self._sampler.close()
