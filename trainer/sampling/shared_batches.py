"""Lets evaluations of the same weights share their batches. A small batch uses a processor or a GPU badly.

The evaluations still run one after the other, so they are graded in the same order as alone. But when one samples, the
next requests of the later ones join its batch, and their responses wait for them.
"""

import logging
from collections import deque
from collections.abc import Iterable, Sequence

from minrl.config.sampling import SamplingOptions
from minrl.core.errors import ConfigError, RankDiedError
from minrl.core.rollout import Problem
from minrl.trainer.sampling import RolloutSource, SampledGroups, SampleRequest

log = logging.getLogger(__name__)


class SharedBatches(RolloutSource):
    """Samples expected requests ahead, with at most `max_waiting` responses in all."""

    def __init__(self, sampler: RolloutSource, max_waiting: int) -> None:
        self._sampler = sampler
        self._max_waiting = max_waiting
        self._queues: list[deque[SampleRequest]] = []
        self._waiting: list[tuple[SampleRequest, SampledGroups]] = []

    def expect(self, requests: Iterable[SampleRequest]) -> None:
        """Announces the requests of one evaluation, in their order."""
        self._queues.append(deque(requests))

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> SampledGroups:
        request = SampleRequest(problems, n, seed, sampling)
        for index, (sampled, _) in enumerate(self._waiting):
            if _is_same_request(sampled, request):
                return self._waiting.pop(index)[1]
        others = self._take_later_requests(request)
        try:
            groups, *ahead = self._sampler.sample_together([request, *others])
        except (ConfigError, MemoryError, RuntimeError) as error:
            if isinstance(error, RankDiedError) or all(other.problems == problems for other in others):
                raise
            log.info("evaluations stop sharing their batches, so that only the faulty one fails: %s", error)
            self._queues.clear()
        else:
            self._waiting += zip(others, ahead, strict=True)
            return groups
        return self._sampler.sample(*request)  # outside the handler, whose traceback holds the failed batch's memory

    def _take_later_requests(self, request: SampleRequest) -> list[SampleRequest]:
        """The next request of each later evaluation that has the same limit on the length of responses.

        A longer limit would leave room for fewer responses in a batch.
        """
        own = next((i for i, queue in enumerate(self._queues) if queue and _is_same_request(queue[0], request)), None)
        if own is None:
            return []
        self._queues[own].popleft()
        room = self._max_waiting - sum(_count_responses(sampled) for sampled, _ in self._waiting)
        taken = []
        for queue in filter(None, self._queues[own + 1 :]):
            if _get_max_tokens(queue[0]) == _get_max_tokens(request) and _count_responses(queue[0]) <= room:
                room -= _count_responses(queue[0])
                taken.append(queue.popleft())
        return taken


def _is_same_request(first: SampleRequest, second: SampleRequest) -> bool:
    """Problems must be the same objects, because responses carry them to their task."""
    return (
        first[1:] == second[1:]
        and _get_max_tokens(first) == _get_max_tokens(second)
        and list(map(id, first.problems)) == list(map(id, second.problems))
    )


def _get_max_tokens(request: SampleRequest) -> int | None:
    return None if request.sampling is None else request.sampling.max_tokens


def _count_responses(request: SampleRequest) -> int:
    return len(request.problems) * request.n
