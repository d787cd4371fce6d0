"""Plays episodes with several turns, and responses with a forced beginning, with any generator.

All episodes take their turns in step: the generator samples one turn of each, then the task answers them all.
`rollout.max_response_length` covers everything after the prompt. So an episode needs no more memory than a response.
"""

from __future__ import annotations

import logging
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core.errors import ConfigError
from minrl.core.seeds import derive
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.sampling import Sampling
from minrl.trainer.generators import Generator
from minrl.trainer.policy.ends import decode_response, ends_of, read_generation
from minrl.trainer.policy.lengths import PromptRoom, encode_within, positions_of, prompt_room
from minrl.trainer.policy.model import load_shape, load_tokenizer
from minrl.trainer.policy.prompts import encode_prefix, thinking_tag_of
from minrl.trainer.rollout import Continuation, Episode, Inserted, PlayedTurn, Problem, Rollout
from minrl.trainer.turns.check import dialogue_of, refuse_long_prefix, stops_of
from minrl.trainer.turns.replies import Replies
from minrl.trainer.turns.tools import has_turns

if TYPE_CHECKING:
    from torch import Tensor
    from transformers import PreTrainedTokenizerBase

log = logging.getLogger(__name__)


class Rules:
    """What an episode depends on, besides the policy. The files in `model` are read on first use.

    longest: the tokens of the longest prompt. warn: gets a line about a tool that has failed.
    """

    def __init__(
        self,
        config: TrialConfig,
        task: object,
        model: Path | str,
        longest: int = 0,
        warn: Callable[[str], None] = lambda line: None,
    ) -> None:
        self._config = config
        self._model = model
        self._longest = longest
        self._warn = warn
        self.max_turns = config.task.max_turns
        self.has_turns = has_turns(task, config.task)
        self.stops = stops_of(task) if self.has_turns else ()
        if self.has_turns:
            self.dialogue = dialogue_of(task, config.task, self.tokenizer, self.ends)
            self.replies = Replies(task, config.task, self._report)

    @cached_property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        """Its prompts describe the task's tools."""
        return load_tokenizer(self._model, self._config.model.chat_template_kwargs)

    @cached_property
    def ends(self) -> tuple[int, ...]:
        shape = load_shape(self._model)
        return ends_of(read_generation(self._model, shape), shape, self.tokenizer)

    @cached_property
    def room(self) -> PromptRoom:
        positions = positions_of(load_shape(self._model))
        return prompt_room(self._config.rollout, positions, str(self._model), self._longest)

    def _report(self, line: str) -> None:
        log.warning("warning: %s", line)
        self._warn(line)

    def text(self, tokens: Sequence[int]) -> str:
        return decode_response(self.tokenizer, tokens, self.ends)

    def turn_length(self, tokens: Sequence[int]) -> int | None:
        """How many of these tokens make a turn, up to an end token or a stop text; None if they have neither."""
        length = next((place + 1 for place, token in enumerate(tokens) if token in self.ends), None)
        said = tokens[:length]

        def has_stop(count: int) -> bool:
            text = self.text(said[:count])
            return any(stop in text for stop in self.stops)

        if self.stops and has_stop(len(said)):
            return bisect_left(range(len(said) + 1), True, key=has_stop)
        return length


@dataclass(eq=False)
class _Play:
    """An episode in progress.

    - context: all tokens so far, starting with the prompt. They must not exceed `most`.
    - forced: the tokens of the problem's prefix that are not in `context` yet
    - turn_start: where the current turn begins in `context`
    - unsampled: the number of tokens at the end of `context` that the policy has not sampled
    - sampled: what the generator has returned for each turn
    """

    episode: Episode
    index: int
    prompt: tuple[int, ...]
    most: int
    forced: tuple[int, ...]
    context: tuple[int, ...]
    turn_start: int
    unsampled: int = 0
    tag: str = ""
    sampled: list[Rollout] = field(default_factory=list)
    inserted: list[Inserted] = field(default_factory=list)
    finish_reason: str | None = None

    def read(self, tokens: tuple[int, ...]) -> None:
        self.context += tokens
        self.unsampled += len(tokens)

    def write(self, turn: Rollout) -> None:
        number = len(self.episode.turns)
        if self.unsampled or number:
            at = sum(len(each.response_ids) for each in self.sampled)
            self.inserted.append(Inserted(at, self.context[len(self.context) - self.unsampled :], number))
        self.sampled.append(turn)
        self.context += turn.response_ids
        self.unsampled = 0

    def rollout(self, has_turns: bool) -> Rollout:
        assert self.finish_reason is not None
        problem = self.episode.problem
        return Rollout(
            problem=replace(problem, thinking_tag=self.tag),
            sample_index=self.index,
            prompt_ids=self.prompt,
            response_ids=tuple(token for turn in self.sampled for token in turn.response_ids),
            response=self.episode.turns[-1].text,
            finish_reason=self.finish_reason,
            logprobs=_joined([turn.logprobs for turn in self.sampled]),
            entropies=_joined([turn.entropies for turn in self.sampled]),
            inserted=tuple(self.inserted),
            episode=self.episode if has_turns or problem.prefix else None,
        )


@dataclass(frozen=True)
class Episodes:
    """A `Generator` whose responses are whole episodes. Problems with one turn and no prefix go to `generator` as is.

    limit: a lower one than `rollout.max_response_length`, for evaluations.
    """

    generator: Generator
    rules: Rules
    limit: int | None = None

    def plays(self, problems: Sequence[Problem]) -> bool:
        return self.rules.has_turns or any(len(problem.prefix) for problem in problems)

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: Sampling | None = None
    ) -> list[list[Rollout]]:
        if not problems or not self.plays(problems):
            return self.generator.sample(problems, n, seed, sampling)
        prompts = encode_within(self.rules.tokenizer, self.rules.room, problems)
        groups = [self._begin(problem, tuple(it), n, seed) for problem, it in zip(problems, prompts, strict=True)]
        plays = [play for group in groups for play in group]
        self._take_forced_turns(plays)
        waiting = plays
        if not any(play.episode.turns for play in plays):  # the responses of a group share their first prompt
            self._take_turn(groups, seed, sampling)
        number = 1
        while waiting := [play for play in waiting if play.finish_reason is None]:
            self._take_turn([[play] for play in waiting], derive(seed, "turn", number), sampling)
            number += 1
        return [[play.rollout(self.rules.has_turns) for play in group] for group in groups]

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        self.generator.load_weights(weights)

    def close(self) -> None:
        self.generator.close()

    def _begin(self, problem: Problem, prompt: tuple[int, ...], n: int, seed: int) -> list[_Play]:
        limit = self.rules.room.response_limit(len(prompt))
        most = len(prompt) + min(limit, self.limit or limit)
        forced = encode_prefix(self.rules.tokenizer, problem)
        refuse_long_prefix(problem, len(forced), most - len(prompt))
        plays = []
        for index in range(n):
            episode = Episode(problem, seed=derive(seed, "episode", problem.id + problem.draw, index))
            plays.append(_Play(episode, index, prompt, most, forced, context=prompt, turn_start=len(prompt)))
        return plays

    def _take_forced_turns(self, plays: Sequence[_Play]) -> None:
        """The task answers each complete turn of a prefix again, so that the episode has the state for what follows."""
        while forced := [play for play in plays if play.forced]:
            complete = []
            for play in forced:
                length = self.rules.turn_length(play.forced)
                play.read(play.forced[:length])
                play.forced = () if length is None else play.forced[length:]
                if length is not None:
                    self._end_turn(play, sampled=0, is_complete=True)
                    complete.append(play)
            self._answer(complete)
            for play in forced:
                if play.finish_reason is not None or len(play.context) >= play.most:
                    raise ConfigError(
                        f"the prefix of problem {play.episode.problem.id} leaves nothing to sample, because the "
                        "response ends within it: shorten it"
                    )

    def _take_turn(self, groups: Sequence[Sequence[_Play]], seed: int, sampling: Sampling | None) -> None:
        """Samples one turn of each episode, and answers it. The episodes of a group have the same context."""
        requests = [_request(group[0]) for group in groups]
        sampled = self.generator.sample(requests, len(groups[0]), seed, sampling)
        complete = []
        for group, turns in zip(groups, sampled, strict=True):
            for play, whole in zip(group, turns, strict=True):
                turn = self._until_stop(play, whole)
                play.write(turn)
                self._end_turn(play, len(turn.response_ids), is_complete=turn.finish_reason == "stop")
                if turn.finish_reason == "stop":
                    complete.append(play)
                else:
                    play.finish_reason = "length"
        self._answer(complete)

    def _until_stop(self, play: _Play, turn: Rollout) -> Rollout:
        """Leaves out what follows a stop text. A token does not depend on later ones, so this equals stopping there."""
        if not self.rules.stops:
            return turn
        forced = play.context[play.turn_start :]
        length = self.rules.turn_length(forced + turn.response_ids)
        if length is None:
            return turn
        length -= len(forced)
        return replace(
            turn,
            response_ids=turn.response_ids[:length],
            finish_reason="stop",
            logprobs=turn.logprobs and turn.logprobs[:length],
            entropies=turn.entropies and turn.entropies[:length],
        )

    def _end_turn(self, play: _Play, sampled: int, is_complete: bool) -> None:
        """Adds the current turn to the episode. sampled: how many of its tokens are not forced."""
        rules, episode = self.rules, play.episode
        tokens = play.context[play.turn_start :]
        play.tag = thinking_tag_of(rules.tokenizer, play.context[: play.turn_start])
        text = rules.text(tokens)
        forced = rules.text(tokens[: len(tokens) - sampled]) if sampled < len(tokens) else ""
        calls = rules.dialogue.calls(episode.problem, play.tag, text, tokens) if rules.has_turns and is_complete else ()
        episode.turns = (*episode.turns, PlayedTurn(text, calls, forced=forced))

    def _answer(self, plays: Sequence[_Play]) -> None:
        """Ends each episode, or appends what the policy reads next.

        The last turn that the limits allow is answered, too, because the task's state may depend on it.
        """
        rules = self.rules
        if rules.has_turns and plays:
            rules.replies.give([play.episode for play in plays])
        for play in plays:
            episode = play.episode
            turn = episode.turns[-1]
            if episode.is_over or (not turn.calls and turn.reply is None):
                play.finish_reason = "stop"
            elif len(episode.turns) >= rules.max_turns:
                play.finish_reason = "turns"
            else:
                end = play.context[-1] if play.context[-1] in rules.ends else None
                play.read(rules.dialogue.between(episode.problem, turn, end))
                play.turn_start = len(play.context)
                if len(play.context) >= play.most:
                    play.finish_reason = "length"


def _request(play: _Play) -> Continuation:
    problem = play.episode.problem
    draw = f"{problem.draw}/{play.index}" if play.episode.turns else problem.draw
    limit = play.most - len(play.context)
    return Continuation(problem.id, "", "", "", "", draw=draw, tokens=play.context, limit=limit)


def _joined(parts: Sequence[tuple[float, ...] | None]) -> tuple[float, ...] | None:
    if None in parts:
        return None
    return tuple(value for part in parts for value in part or ())
