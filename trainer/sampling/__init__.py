"""Samplers: built-in, transformers and vLLM.

A sampler samples responses from the policy at `rollout.temperature`, without top-p or top-k. A response ends with one
of the model's EOS tokens (`trainer.models.eos_tokens`), or at the maximum length. Evaluations may sample
differently.

Except for rounding, a response does not depend on others in its batch. With vLLM, each has its own seed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple, Protocol, runtime_checkable

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Problem, Rollout

if TYPE_CHECKING:
    from torch import Tensor


class Sampler(Protocol):
    """Everything that an evaluation needs from a sampler."""

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        """n responses to each problem, in the problems' order. Equal weights and seeds give equal responses.

        Raises `ConfigError` for a problem whose prompt is too long for the model, or does not fit its chat template.
        """


class TrainingSampler(Sampler, Protocol):
    """What the training loop needs from a sampler."""

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        """Like `Sampler.sample`. `sampling` replaces that of training."""

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        """Copies the policy's weights. Called before the first samples of a process and after every update."""

    def close(self) -> None:
        """Releases what the sampler holds. Called once at the end of a trial, because the process may run others."""


class SampleRequest(NamedTuple):
    """The arguments of one call of `TrainingSampler.sample`."""

    problems: Sequence[Problem]
    n: int
    seed: int
    sampling: SamplingOptions | None = None


type SampledGroups = list[list[Rollout]]  # the responses to each problem of a request


@runtime_checkable
class BatchingSampler(Protocol):
    """A sampler that can put several requests into the same batches."""

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        """What `sample` returns for each request, except for rounding. They must agree in `SamplingOptions.stops`."""


def sample_together(sampler: TrainingSampler, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
    """The responses for each request. They share their batches if the sampler supports that."""
    if len(requests) > 1 and isinstance(sampler, BatchingSampler):
        return sampler.sample_together(requests)
    return [sampler.sample(*request) for request in requests]


@runtime_checkable
class SleepingSampler(Protocol):
    """A sampler that discards its prefix cache, and perhaps its weights, between two calls of `sample`."""

    def keep_awake(self, is_kept: bool) -> None:
        """Keeps the prefix cache and the weights until it is called with False."""


def set_keep_awake(sampler: TrainingSampler, is_kept: bool) -> None:
    if isinstance(sampler, SleepingSampler):
        sampler.keep_awake(is_kept)


@contextmanager
def keep_sampler_awake(sampler: TrainingSampler) -> Iterator[None]:
    """Keeps a sampler's weights and prefix cache during the block, in which the policy must not change."""
    set_keep_awake(sampler, True)
    try:
        yield
    except BaseException:
        with suppress(Exception):  # the sampler itself may have failed, and that is the error to report
            set_keep_awake(sampler, False)
        raise
    set_keep_awake(sampler, False)
