"""Builds the tokens that the model reads in an episode: prompt, response prefix, its own turns and the replies.

`start_episodes` is the one way to begin an episode. Sampling then appends turns (`trainer.sampling.episodes`). Scoring
and fine-tuning append given tokens (`trainer.sampling.multi_turn.given_responses`). The result is a `Rollout` in both
cases.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from minrl.core.errors import ConfigError
from minrl.core.rollout import (
    Episode,
    EpisodeHistory,
    Inserted,
    PlayedTurn,
    Problem,
    Rollout,
    append_observation,
)
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.models.eos_tokens import decode_transcript, first_turn_tokens
from minrl.trainer.models.prompts import encode_prompt, encode_response_prefix, with_thinking_tags
from minrl.trainer.models.response_templates import parse_message
from minrl.trainer.sampling.multi_turn.branches import environment_key, find_parent_episode
from minrl.trainer.sampling.multi_turn.check import check_prefix_length
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.sampling.multi_turn.stopping import cut_after_stop_string


class EpisodeContext:
    """An episode in progress.

    Attributes:
        tokens: All tokens so far, starting with the prompt. They must not exceed `max_tokens`.
        turn_start: The index in `tokens` at which the current turn begins.
        unread_prefix: The tokens of the response prefix that are not in `tokens` yet.
        parent: The episode that this one branches from, as long as both have the same turns.
        finish_reason: None until the episode has ended.
    """

    def __init__(
        self,
        rules: EpisodeRules,
        problem: Problem,
        prompt: Sequence[int],
        response_limit: int,
        seed: int,
        sample_index: int = 0,
        max_turns: int | None = None,
    ) -> None:
        self._rules = rules
        self._prompt = tuple(prompt)
        self._max_turns = max_turns or rules.max_turns
        self._own_seed = derive_seed(seed, "episode", problem.id + problem.draw, sample_index)
        self.sample_index = sample_index
        self.tokens = self._prompt
        self.max_tokens = len(prompt) + response_limit
        self.turn_start = len(prompt)
        self.finish_reason: str | None = None
        self.unread_prefix = encode_response_prefix(rules.tokenizer, problem)
        check_prefix_length(problem, len(self.unread_prefix), response_limit)
        self.parent = find_parent_episode(problem, self.unread_prefix)
        self._start_seed = self._own_seed if self.parent is None else self.parent.start_seed
        self.episode = Episode(problem, seed=self._start_seed)
        self._sampled_until = len(prompt)
        self._sampled: list[Rollout] = []
        self._inserted: list[Inserted] = []
        self._turn_tokens: list[tuple[int, ...]] = []
        self._turn_seeds: list[int] = []
        self._tagged = problem  # with the thinking tag of the last turn

    def read_observation(self) -> None:
        """Adds the first observation to the prompt. Raises `ConfigError` if that makes the prompt too long."""
        episode = self.episode
        if self.parent is not None:
            self._rules.replies.restore_parent_observation(episode, self.parent.observation)
        if not episode.observation:
            return
        prompt = tuple(encode_prompt(self._rules.tokenizer, append_observation(episode.problem, episode.observation)))
        limits = self._rules.length_limits
        if len(prompt) > limits.tokens:
            raise ConfigError(
                f"with its first observation, the prompt of problem {episode.problem.id} has {len(prompt)} tokens, "
                f"and {limits.bound}"
            )
        response = self.max_tokens - len(self._prompt)
        self.max_tokens = len(prompt) + min(response, limits.raised_to(response).response_limit(len(prompt)))
        self.tokens = self._prompt = prompt
        self.turn_start = self._sampled_until = len(prompt)

    @property
    def tokens_after_prompt(self) -> tuple[int, ...]:
        return self.tokens[len(self._prompt) :]

    def read_prefix_turn(self) -> bool:
        """Appends the next turn of the response prefix. Returns whether that turn is complete."""
        length = self._rules.stop_condition.find_turn_length(self.unread_prefix)
        turn = self.unread_prefix[:length]
        self.tokens += turn
        self.unread_prefix = self.unread_prefix[len(turn) :]
        if length is None:
            return False
        turn_index = len(self.episode.turns)
        if self.parent is not None and self.parent.turn_tokens[turn_index : turn_index + 1] == (turn,):
            self._reseed(self.parent.turn_seeds[turn_index])
        else:
            self._leave_parent()
        self._record_turn(num_sampled=0, can_call=True)
        return True

    def append_turn(self, turn: Rollout, can_call: bool = True) -> None:
        """Appends tokens to train on. They complete the current turn, unless they are cut off."""
        self._leave_parent()
        unsampled = self.tokens[self._sampled_until :]
        if unsampled or self.episode.turns:
            num_sampled = sum(len(earlier.response_ids) for earlier in self._sampled)
            self._inserted.append(Inserted(num_sampled, unsampled, len(self.episode.turns)))
        self._sampled.append(turn)
        self.tokens += turn.response_ids
        self._sampled_until = len(self.tokens)
        if turn.finish_reason != "stop":
            self.finish_reason = "length"
        self._record_turn(len(turn.response_ids), can_call and self.finish_reason is None)

    def append_reply(self) -> None:
        """Appends the tool results or the reply that the last turn has got, or else ends the episode."""
        turn = self.episode.turns[-1]
        if self.episode.is_over or (not turn.calls and turn.reply is None):
            self.finish_reason = "stop"
        elif len(self.episode.turns) >= self._max_turns:
            self.finish_reason = "turns"
        else:
            end_token = self.tokens[-1] if self.tokens[-1] in self._rules.turn_end_tokens else None
            self.tokens += self._rules.dialogue.encode_between_turns(self.episode.problem, turn, end_token)
            self.turn_start = len(self.tokens)
            if len(self.tokens) >= self.max_tokens:
                self.finish_reason = "length"

    def to_rollout(self) -> Rollout:
        """The record of the episode, up to its last sampled token."""
        rules = self._rules
        episode = self.episode
        completion = self.tokens[len(self._prompt) : self._sampled_until]
        episode.transcript = episode.turns[0].text
        if len(episode.turns) > 1:
            episode.transcript = decode_transcript(rules.tokenizer, completion, rules.turn_end_tokens)
        history = self._make_history() if rules.has_environment else None
        return Rollout(
            problem=replace(
                episode.problem,
                thinking_tag=self._tagged.thinking_tag,
                thinking_marks=self._tagged.thinking_marks,
                episode_history=history,
            ),
            sample_index=self.sample_index,
            prompt_ids=self._prompt,
            response_ids=tuple(token for turn in self._sampled for token in turn.response_ids),
            response=episode.turns[-1].text,
            finish_reason=self.finish_reason or "stop",
            logprobs=_concatenate_or_none([turn.logprobs for turn in self._sampled]),
            entropies=_concatenate_or_none([turn.entropies for turn in self._sampled]),
            inserted=tuple(self._inserted),
            episode=episode if rules.has_environment or episode.problem.prefix else None,
        )

    def _make_history(self) -> EpisodeHistory:
        return EpisodeHistory(
            environment=environment_key(self.episode.problem),
            start_seed=self._start_seed,
            turns=self.episode.turns,
            turn_tokens=tuple(self._turn_tokens),
            turn_seeds=tuple(self._turn_seeds),
            observation=self.episode.observation,
        )

    def _record_turn(self, num_sampled: int, can_call: bool) -> None:
        rules = self._rules
        tokens = self.tokens[self.turn_start :]
        prompt = self.tokens[: self.turn_start]
        [self._tagged] = with_thinking_tags(rules.tokenizer, [self.episode.problem], [prompt])
        text = rules.decode_turn(tokens)
        forced = rules.decode_turn(tokens[: len(tokens) - num_sampled]) if num_sampled < len(tokens) else ""
        own_tokens = tokens[
            : len(first_turn_tokens(rules.tokenizer, tokens)) + 1
        ]  # not an invented message of the user
        turn = PlayedTurn(text, forced=forced, message=parse_message(rules.tokenizer, own_tokens, prompt))
        if rules.has_turns and can_call:
            call_text = cut_after_stop_string(text, rules.stops)
            turn = rules.dialogue.add_tool_calls(turn, self._tagged, call_text, own_tokens)
        self.episode.turns = (*self.episode.turns, turn)
        self._turn_tokens.append(tokens)
        self._turn_seeds.append(self.episode.seed)

    def _leave_parent(self) -> None:
        if self.parent is not None:
            self.parent = None
            self._reseed(self._own_seed)

    def _reseed(self, seed: int) -> None:
        if seed != self.episode.seed:
            self.episode.seed = seed
            self.episode.rng.seed(seed)  # in place, because the task's environment may hold this generator


@contextmanager
def start_episodes(rules: EpisodeRules, contexts: Sequence[EpisodeContext]) -> Iterator[None]:
    """Starts the episodes and plays their response prefixes, up to the first token that the policy writes.

    After an error, all episodes are closed. Otherwise they stay open until they are graded.
    """
    episodes = [context.episode for context in contexts]
    try:
        if rules.has_environment:
            rules.replies.start(episodes)
            for context in contexts:
                context.read_observation()
        _replay_response_prefixes(rules, contexts)
        yield
    except BaseException:
        close_episodes(episodes, after_error=True)
        raise


def reply_to_last_turns(rules: EpisodeRules, contexts: Sequence[EpisodeContext]) -> None:
    """Runs the tools or the task's `reply` for the last turn of each episode, and appends what the model reads next.

    The last turn that the limits allow is answered, too, because the task's state may depend on it.
    """
    if rules.has_turns and contexts:
        parent_turns = {
            context.episode: context.parent.turns[len(context.episode.turns) - 1]
            for context in contexts
            if context.parent is not None
        }
        rules.replies.answer_last_turns([context.episode for context in contexts], parent_turns)
    for context in contexts:
        context.append_reply()


def _replay_response_prefixes(rules: EpisodeRules, contexts: Sequence[EpisodeContext]) -> None:
    """The task answers each complete turn of a prefix again, so that the episode has the state for what follows."""
    while unread := [context for context in contexts if context.unread_prefix]:
        complete = []
        for context in unread:
            if context.read_prefix_turn():
                complete.append(context)
        reply_to_last_turns(rules, complete)
        for context in unread:
            if context.finish_reason is not None or len(context.tokens) >= context.max_tokens:
                raise ConfigError(
                    f"the prefix of problem {context.episode.problem.id} leaves nothing to sample, because the "
                    "response ends within it: shorten it"
                )


def _concatenate_or_none(parts: Sequence[tuple[float, ...] | None]) -> tuple[float, ...] | None:
    if None in parts:
        return None
    return tuple(value for part in parts for value in part or ())
