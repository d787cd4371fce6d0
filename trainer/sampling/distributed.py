"""Samples on all ranks of a trial. Each rank has its own `Sampler`, which follows that rank's part of the engine."""

from collections.abc import Sequence

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Continuation, Problem
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.sampling import RolloutSource, SampledGroups, SampleRequest


def assign_ranks(problems: Sequence[Problem], ranks: int) -> list[int]:
    """The rank that samples for each problem. All turns of a problem go to one rank, which has their prefix cache."""
    return [
        (problem.problem_index if isinstance(problem, Continuation) else index) % ranks
        for index, problem in enumerate(problems)
    ]


def select_share(request: SampleRequest, rank: int, ranks: int) -> SampleRequest:
    assigned = zip(request.problems, assign_ranks(request.problems, ranks), strict=True)
    return request._replace(problems=[problem for problem, owner in assigned if owner == rank])


def _merge_shares(problems: Sequence[Problem], shares: Sequence[SampledGroups]) -> SampledGroups:
    """The groups of all ranks, in the order of the problems."""
    groups = [iter(share) for share in shares]
    return [next(groups[rank]) for rank in assign_ranks(problems, len(shares))]


class DistributedSampler(RolloutSource):
    """Samples on all ranks, at rank 0's command."""

    def __init__(self, controller: RankController) -> None:
        self._controller = controller
        self._local: RolloutSource = controller.served.sampler

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> SampledGroups:
        return self.sample_together([SampleRequest(list(problems), n, seed, sampling)])[0]

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        by_rank = self._controller.call("sample_share", list(requests))
        return [_merge_shares(request.problems, shares) for request, *shares in zip(requests, *by_rank, strict=True)]

    def keep_awake(self, is_kept: bool) -> None:
        self._controller.call("sampler.keep_awake", is_kept)

    def close(self) -> None:
        """Closes rank 0's sampler. Call it after closing the engine, which ends the other ranks."""
        self._local.close()
