"""Samples multi-turn episodes, and responses with a prefix or stop strings, with any sampler.

All episodes take their turns in step: the sampler samples one turn of each, then the task answers them all.
`rollout.max_response_length` covers everything after the prompt. So an episode needs no more memory than a response.

Turns belong to the task, and not to the step function, because evaluations must play the same episodes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Continuation, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.stop_signals import track_custom_results
from minrl.trainer.models.prompt_lengths import encode_prompts_within_limit
from minrl.trainer.sampling import RolloutSource, keep_sampler_awake
from minrl.trainer.sampling.multi_turn.context import EpisodeContext, reply_to_last_turns, start_episodes
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules

SharedContext = tuple[int, Sequence[EpisodeContext]]  # the index of a problem, and episodes of it with equal tokens


@dataclass(frozen=True)
class EpisodeSampler(RolloutSource):
    """Its responses are whole episodes. Plain single-turn problems go to `sampler` unchanged.

    Attributes:
        limit: Replaces `rollout.max_response_length`, for evaluations.
        max_turns: Replaces `task.max_turns`, for evaluations.
    """

    sampler: RolloutSource
    rules: EpisodeRules
    limit: int | None = None
    max_turns: int | None = None

    def needs_episodes(self, problems: Sequence[Problem]) -> bool:
        """Whether these problems need more than a plain call of the sampler."""
        return self.rules.has_environment or bool(self.rules.stops) or any(len(problem.prefix) for problem in problems)

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        """Like `RolloutSource.sample`. The episodes stay open until `trainer.rewards.grading` has graded them."""
        if not problems or not self.needs_episodes(problems):
            return self.sampler.sample(problems, n, seed, sampling)
        prompts = encode_prompts_within_limit(self.rules.tokenizer, self.rules.length_limits, problems)
        groups = [self._make_group(problem, prompt, n, seed) for problem, prompt in zip(problems, prompts, strict=True)]
        contexts = [context for group in groups for context in group]
        with (
            track_custom_results(self.rules.is_custom),
            start_episodes(self.rules, contexts),
            keep_sampler_awake(self.sampler),
        ):
            if not any(context.episode.turns or context.episode.observation for context in contexts):
                self._sample_turn(list(enumerate(groups)), seed, sampling)
            turn_number = 1
            while unfinished := _find_unfinished(groups):
                self._sample_turn(unfinished, derive_seed(seed, "turn", turn_number), sampling)
                turn_number += 1
            return [[context.to_rollout() for context in group] for group in groups]

    def close(self) -> None:
        self.sampler.close()

    def _make_group(self, problem: Problem, prompt: Sequence[int], n: int, seed: int) -> list[EpisodeContext]:
        limit = self.rules.length_limits.raised_to(self.limit).response_limit(len(prompt))
        limit = min(limit, self.limit or limit)
        return [EpisodeContext(self.rules, problem, prompt, limit, seed, index, self.max_turns) for index in range(n)]

    def _sample_turn(self, shared: Sequence[SharedContext], seed: int, sampling: SamplingOptions | None) -> None:
        """Samples one turn of each episode, and answers it."""
        requests = [self._make_request(index, group[0]) for index, group in shared]
        contexts = [context for _, group in shared for context in group]
        sampled = self.sampler.sample(requests, len(contexts) // len(requests), seed, sampling)
        turns = [turn for group in sampled for turn in group]
        for context, turn in zip(contexts, turns, strict=True):
            context.append_turn(turn)
        reply_to_last_turns(self.rules, [context for context in contexts if context.finish_reason is None])

    def _make_request(self, problem_index: int, context: EpisodeContext) -> Continuation:
        problem = context.episode.problem
        has_own_draw = context.episode.turns or context.sample_index  # a request for a whole group has the index 0
        return Continuation(
            id=problem.id,
            prompt="",
            answer="",
            split_set="",
            difficulty="",
            draw=f"{problem.draw}/{context.sample_index}" if has_own_draw else problem.draw,
            tokens=context.tokens,
            limit=context.max_tokens - len(context.tokens),
            turn_start=context.turn_start,
            stop_tokens=self.rules.stop_tokens,
            stop_strings=self.rules.stops,
            problem_index=problem_index,
        )


def _find_unfinished(groups: Sequence[Sequence[EpisodeContext]]) -> list[SharedContext]:
    return [
        (index, [context]) for index, group in enumerate(groups) for context in group if context.finish_reason is None
    ]
