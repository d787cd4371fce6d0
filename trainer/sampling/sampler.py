"""The one way from problems to rollouts: prompts, limits, seeds and stop rules, and the backend's weights."""

import math
from collections.abc import Sequence
from typing import Protocol

from transformers import PreTrainedTokenizerBase

from minrl.config.sampling import SamplingOptions
from minrl.core.errors import ConfigError, DivergedError
from minrl.core.rollout import Continuation, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.models.adapter_weights import NamedWeights
from minrl.trainer.models.eos_tokens import decode_response
from minrl.trainer.models.prompt_lengths import LengthLimits, encode_problems
from minrl.trainer.sampling import RolloutSource, SampledGroups, SampleRequest
from minrl.trainer.sampling.backend import Backend, SampledTokens, TokenRequest
from minrl.trainer.sampling.multi_turn.stopping import make_stop_check


class TrainedPolicy(Protocol):
    """What a sampler needs of an `Engine`."""

    @property
    def version(self) -> int: ...

    def weights(self) -> NamedWeights: ...


class Sampler(RolloutSource):
    """Samples with `backend`, at `temperature` unless a call has its own. A response stops at any of `eos_ids`."""

    def __init__(
        self,
        backend: Backend,
        tokenizer: PreTrainedTokenizerBase,
        eos_ids: Sequence[int],
        limits: LengthLimits,
        temperature: float = 1.0,
    ) -> None:
        self.backend = backend
        self._tokenizer = tokenizer
        self._eos_ids = eos_ids
        self._limits = limits
        self._temperature = temperature
        self._policy: TrainedPolicy | None = None
        self._loaded_version: int | None = None

    def follow(self, policy: TrainedPolicy) -> None:
        """From now on, each call first gives the backend this policy's weights, unless it has them."""
        self._policy, self._loaded_version = policy, None

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> SampledGroups:
        return self.sample_together([SampleRequest(problems, n, seed, sampling)])[0]

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        self._refresh_weights()  # first, and also without problems: all ranks gather sharded weights together
        try:
            asked = [self._build_token_requests(request) for request in requests]
        except ConfigError:
            self.backend.generate([])  # so it falls asleep with those of the other ranks
            raise
        answers = iter(self.backend.generate([each for groups in asked for _, group in groups for each in group]))
        return [
            [
                [self._build_rollout(problem, index, each, next(answers)) for index, each in enumerate(group)]
                for problem, group in groups
            ]
            for groups in asked
        ]

    def keep_awake(self, is_kept: bool) -> None:
        self.backend.keep_awake(is_kept)

    def close(self) -> None:
        self.backend.close()

    def _refresh_weights(self) -> None:
        policy = self._policy
        if policy is not None and (policy.version != self._loaded_version or not self.backend.has_weights):
            self.backend.load_weights(policy.weights())
            self._loaded_version = policy.version

    def _build_token_requests(self, request: SampleRequest) -> list[tuple[Problem, list[TokenRequest]]]:
        """Each problem as its responses have it, with a request for each of them."""
        options = request.sampling or SamplingOptions(self._temperature)
        limits = self._limits.with_response(options.max_tokens)
        groups = []
        for problem, prompt in encode_problems(self._tokenizer, limits, request.problems):
            stop_tokens = [*self._eos_ids, *(problem.stop_tokens if isinstance(problem, Continuation) else ())]
            stops = (frozenset(stop_tokens), make_stop_check(self._tokenizer, problem))
            rules = (
                limits.max_new_tokens(problem, prompt),
                options,
                *(stops if options.stops else (frozenset[int](), None)),
            )
            needs_logprobs = options.logprobs_of is None or problem.id in options.logprobs_of
            seeds = [derive_seed(request.seed, problem.id + problem.draw, index) for index in range(request.n)]
            group = [TokenRequest(prompt, seed, *rules, needs_logprobs, request.sampling is None) for seed in seeds]
            groups.append((problem, group))
        return groups

    def _build_rollout(self, problem: Problem, index: int, request: TokenRequest, answer: SampledTokens) -> Rollout:
        if math.isnan(sum(answer.logprobs or ())):
            raise DivergedError("the policy's logits are not finite")
        return Rollout(
            problem=problem,
            sample_index=index,
            prompt_ids=request.prompt,
            response_ids=answer.tokens,
            response=decode_response(self._tokenizer, answer.tokens, self._eos_ids),
            finish_reason="stop" if answer.is_stopped else "length",
            logprobs=answer.logprobs if request.needs_logprobs else None,
            entropies=answer.entropies,
        )
