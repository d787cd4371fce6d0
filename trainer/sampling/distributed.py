"""Samples on all ranks of a trial. Each rank takes its share of the problems, with its own copy of the policy."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from torch import Tensor

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Continuation, Problem, Rollout
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.sampling import SampledGroups, SampleRequest, TrainingSampler, sample_together, set_keep_awake


def assign_ranks(problems: Sequence[Problem], ranks: int) -> list[int]:
    """The rank that samples for each problem. All turns of a problem go to one rank, which has their prefix cache."""
    return [
        (problem.problem_index if isinstance(problem, Continuation) else index) % ranks
        for index, problem in enumerate(problems)
    ]


def _merge_shares(problems: Sequence[Problem], shares: Sequence[SampledGroups]) -> SampledGroups:
    """The groups of all ranks, in the order of the problems."""
    groups = [iter(share) for share in shares]
    return [next(groups[rank]) for rank in assign_ranks(problems, len(shares))]


class RankSampler:
    """Samples one rank's share of the problems.

    `weights` returns the policy's weights, in a collective of all ranks if they are sharded.
    """

    def __init__(
        self, sampler: TrainingSampler, weights: Callable[[], Iterator[tuple[str, Tensor]]], world: TrialProcessGroup
    ) -> None:
        self._sampler = sampler
        self._weights = weights
        self._rank, self._ranks = world.rank, world.ranks

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None
    ) -> list[list[Rollout]]:
        """The responses for this rank's share of the problems."""
        return self._sampler.sample(self._select_share(problems), n, seed, sampling)

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        shares = [request._replace(problems=self._select_share(request.problems)) for request in requests]
        return sample_together(self._sampler, shares)

    def _select_share(self, problems: Sequence[Problem]) -> list[Problem]:
        ranks = assign_ranks(problems, self._ranks)
        return [problem for problem, rank in zip(problems, ranks, strict=True) if rank == self._rank]

    def keep_awake(self, is_kept: bool) -> None:
        set_keep_awake(self._sampler, is_kept)

    def load_weights(self) -> None:
        self._sampler.load_weights(self._weights())

    def close(self) -> None:
        self._sampler.close()


class DistributedSampler:
    """Samples on all ranks, at rank 0's command. `local` is rank 0's part, which is closed after the others."""

    def __init__(self, controller: RankController, local: RankSampler) -> None:
        self._controller = controller
        self._local = local

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        return _merge_shares(problems, self._controller.call("sampler.sample", list(problems), n, seed, sampling))

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        by_rank = self._controller.call("sampler.sample_together", list(requests))
        return [_merge_shares(request.problems, shares) for request, *shares in zip(requests, *by_rank, strict=True)]

    def keep_awake(self, is_kept: bool) -> None:
        self._controller.call("sampler.keep_awake", is_kept)

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        """Makes each rank copy the weights of its own engine. `weights`, those of rank 0, are not read."""
        self._controller.call("sampler.load_weights")

    def close(self) -> None:
        """Closes rank 0's part. Call it after closing the engine, which ends the other ranks."""
        self._local.close()
