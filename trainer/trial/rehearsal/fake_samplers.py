"""Chosen responses and verdicts, with which a training step meets cases that are rare or come late."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import cycle, islice

from transformers import PreTrainedTokenizerBase

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Continuation, Group, Problem, Rollout, Verdict
from minrl.trainer.models.eos_tokens import decode_response
from minrl.trainer.models.prompt_lengths import LengthLimits, encode_prompts_within_limit
from minrl.trainer.models.prompts import with_thinking_tags
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.step.components import TrialComponents

Regrade = Callable[[list[Group]], list[Group]]
SHORT_RESPONSE_TOKENS = 8  # tokens of a response whose length does not matter


def force_mixed_verdicts(groups: list[Group]) -> list[Group]:
    """Every second response counts as correct, so that each method has something to learn from."""
    is_correct = cycle((True, False))
    return [_with_verdicts(group, [next(is_correct) for _ in group.verdicts]) for group in groups]


def force_all_wrong(groups: list[Group]) -> list[Group]:
    return [_with_verdicts(group, [False] * len(group.verdicts)) for group in groups]


def force_all_correct(groups: list[Group]) -> list[Group]:
    return [_with_verdicts(group, [True] * len(group.verdicts)) for group in groups]


def _with_verdicts(group: Group, correct: Sequence[bool]) -> Group:
    verdicts = tuple(Verdict.correct if is_correct else Verdict.wrong for is_correct in correct)
    scores = None if group.scores is None else tuple(map(float, correct))
    return replace(group, verdicts=verdicts, scores=scores, unscored=frozenset(), undecided=frozenset())


class FixedTokenSampler(RolloutSource):
    """Writes the same tokens in each turn of an episode."""

    def __init__(self, tokens: Sequence[int], end: int) -> None:
        self._tokens = tokens
        self._eos_id = end

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        groups = []
        for problem in problems:
            assert isinstance(problem, Continuation)
            tokens = (*self._tokens[: problem.limit - 1], self._eos_id)
            groups.append([Rollout(problem, index, problem.tokens, tokens, "", "stop") for index in range(n)])
        return groups


class TokenReplaySampler(RolloutSource):
    """Takes no time, because it cuts its responses from tokens that were sampled before.

    The first `longest` responses of a call reach the length limit. The others end after at most `short` tokens.
    """

    def __init__(
        self,
        components: TrialComponents,
        tokenizer: PreTrainedTokenizerBase,
        room: LengthLimits,
        tokens: Sequence[int],
        end: int,
        longest: int = 0,
        short: int = SHORT_RESPONSE_TOKENS,
    ) -> None:
        self._components = components
        self._tokenizer = tokenizer
        self._limits = room
        self._tokens, self._eos_id = tokens, end
        self._num_full_length, self._short_length = longest, min(short, room.response - 1)

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        prompts = encode_prompts_within_limit(self._tokenizer, self._limits, problems)
        rollouts: list[Rollout] = []
        for problem, prompt in zip(with_thinking_tags(self._tokenizer, problems, prompts), prompts, strict=True):
            for index in range(n):
                rollouts.append(self._make_rollout(problem, tuple(prompt), index, len(rollouts)))
        algorithm = self._components.config.algorithm
        if algorithm.tis_clip is not None or algorithm.step is not None:  # these read the sampler's log-probabilities
            scored = zip(rollouts, self._components.engine.score(rollouts).logprobs, strict=True)
            rollouts = [replace(rollout, logprobs=tuple(logprobs.tolist())) for rollout, logprobs in scored]
        return [rollouts[start : start + n] for start in range(0, len(rollouts), n)]

    def _make_rollout(self, problem: Problem, prompt: tuple[int, ...], index: int, row: int) -> Rollout:
        tokens = islice(cycle(self._tokens), row, None)  # the engine would compute equal beginnings only once
        limit = self._limits.max_new_tokens(problem, prompt)
        if row < self._num_full_length:
            response = tuple(islice(tokens, limit))
            reason = "length"
        else:
            length = max(0, min(self._short_length, limit - 1) - row % 3)
            response, reason = (*islice(tokens, length), self._eos_id), "stop"
        return Rollout(
            problem, index, prompt, response, decode_response(self._tokenizer, response, [self._eos_id]), reason
        )
