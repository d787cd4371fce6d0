"""Sampling: `sampler.Sampler` turns problems into requests for tokens, and a `backend.Backend` samples these.

Responses come from the policy at `rollout.temperature`, without top-p or top-k. A response ends with one of the
model's EOS tokens (`trainer.models.eos_tokens`), or at the maximum length. Evaluations may sample differently.

Each response has its own seed. So other responses in its batch change it only by rounding.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Problem, Rollout

type SampledGroups = list[list[Rollout]]  # the responses to each problem of a request


class SampleRequest(NamedTuple):
    """The arguments of one call of `RolloutSource.sample`."""

    problems: Sequence[Problem]
    n: int
    seed: int
    sampling: SamplingOptions | None = None


class RolloutSource(ABC):
    """Where steps and evaluations get their responses: a `Sampler`, or something that asks one."""

    @abstractmethod
    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> SampledGroups:
        """n responses to each problem, in the problems' order. Equal weights and seeds give equal responses.

        `sampling` replaces that of training. Raises `ConfigError` for a problem whose prompt is too long for the
        model, or does not fit its chat template.
        """

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        """What `sample` returns for each request. A `Sampler` puts them into the same batches."""
        return [self.sample(*request) for request in requests]

    def keep_awake(self, is_kept: bool) -> None:  # noqa: B027
        """Keeps the weights and the prefix cache between calls, until it is called with False."""

    def close(self) -> None:  # noqa: B027
        """Releases what it owns. Called at the end of a trial, because the process may run others."""


@contextmanager
def keep_sampler_awake(sampler: RolloutSource) -> Iterator[None]:
    """Keeps a sampler's weights and prefix cache during the block."""
    sampler.keep_awake(True)
    try:
        yield
    except BaseException:
        with suppress(Exception):  # the sampler itself may have failed, and that is the error to report
            sampler.keep_awake(False)
        raise
    sampler.keep_awake(False)
