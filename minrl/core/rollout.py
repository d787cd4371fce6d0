"""Defines problems, sampled responses with their turns, and groups of responses.

Letters for dimensions in the whole package: P problems in a step, n responses per problem (a group), G = P * n
responses, L tokens in a padded row, T tokens in one response, V entries in the vocabulary.

Checkpoints restore these classes by position. So add fields only at their end, with defaults.

`Rollout.response_ids` has only the policy's own tokens, of all turns. Replies and a response prefix are in
`Rollout.inserted`, and only `trainer.models.collate` puts them into the sequence. So no loss or metric needs a mask.
Sampled tokens are never decoded and encoded again.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Flag, StrEnum, auto
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, Self

from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.positional import PickledByPosition

if TYPE_CHECKING:
    from torch import Tensor


class Verdict(StrEnum):
    """The answer checker's result for a response.

    Only `correct` gets the positive reward. The others are counted separately.

    Attributes:
        correct: The answer is right.
        wrong: The answer is not right.
        unparsable: The response has no answer that can be read.
        timed_out: The check took too long.
    """

    correct = "correct"
    wrong = "wrong"
    unparsable = "unparsable"
    timed_out = "timed_out"


@dataclass(frozen=True, slots=True)
class Graded(PickledByPosition):
    """A verdict with a score, for a task that gives partial credit.

    Such a task declares a ``threshold``. If it is a number, exactly the responses with at least this score are correct.

    Attributes:
        verdict: Whether the response is correct.
        score: A finite number that is higher for a better response.
        parts: The named components of the score, before weighting. Each is logged.

    Example:
        >>> minrl.Graded(minrl.Verdict.wrong, score=0.5).score
        0.5
    """

    verdict: Verdict
    score: float
    parts: Mapping[str, float] = field(default_factory=dict, hash=False)

    @classmethod
    def weighted(cls, verdict: Verdict, parts: Mapping[str, float], weights: Mapping[str, float] | None = None) -> Self:
        """Builds a result whose score is the weighted sum of its parts.

        Args:
            verdict: Whether the response is correct.
            parts: The components of the score, by name.
            weights: The weights by name. A part without one has weight 1.

        Returns:
            The result, which keeps the unweighted parts.

        Raises:
            ConfigError: If a weight names an unknown part.

        Example:
            >>> parts = {"right": 1.0, "short": 0.5}
            >>> minrl.Graded.weighted(minrl.Verdict.correct, parts, {"short": 0.2}).score
            1.1
        """
        part_weights = weights or {}
        for name in part_weights:
            if name not in parts:
                raise ConfigError(f"unknown part {name!r} of the score in the weights{did_you_mean(name, list(parts))}")
        return cls(verdict, sum(value * part_weights.get(name, 1.0) for name, value in parts.items()), parts)


class Turn(NamedTuple):
    """A message of a chat. `role` is as chat templates name it: "user", "assistant", "tool", "system"."""

    role: str
    content: str


@dataclass(frozen=True, slots=True)
class Problem(PickledByPosition):
    """One question with its reference answer.

    Attributes:
        id: The problem's identifier.
        prompt: The question. In a chat, it is the user's last message.
        answer: The reference answer.
        split_set: The benchmark that the problem belongs to, such as "math500".
        difficulty: Its difficulty in that set, as free text. Reports are grouped by it.
        system: The system message, if there is one.
        chat: True applies the model's chat template, and rejects models without one. False gives the model plain text
            to continue. None applies the template if the model has one.
        expects: The kind of answer, such as "number" or "expression", for an answer checker that uses it.
        tolerance: How far a numeric answer may be from the reference, for an answer checker that uses it.
        turns: Earlier chat messages as (role, content), between `system` and `prompt`.
        thinking_tag: Set by the sampler if the full prompt ends with a tag such as ``<think>``, which responses then
            lack.
        prefix: A response prefix, as text or token ids. It is graded, but not trained on.
        hidden: What only the task's tools and replies reveal, such as a secret word. Problems that differ in it are
            different problems, even with the same prompt.
        draw: Set by minrl, so that two requests for one problem get different random numbers.
        episode_history: Set by minrl in a response's problem, so that a branch from that response has the earlier
            turns.
        thinking_marks: Set by the sampler for a model with unusual marks around its thinking.

    Example:
        >>> problem = minrl.Problem("1", "What is 2 + 3?", "5", "sums", "easy")
        >>> problem.messages
        [{'role': 'user', 'content': 'What is 2 + 3?'}]
    """

    id: str
    prompt: str
    answer: str
    split_set: str
    difficulty: str
    system: str | None = None
    chat: bool | None = None
    expects: str = ""
    tolerance: str = ""
    turns: tuple[Turn, ...] = ()
    thinking_tag: str = field(default="", compare=False)
    prefix: str | tuple[int, ...] = ""
    hidden: str = ""
    draw: str = field(default="", compare=False, repr=False)
    episode_history: EpisodeHistory | None = field(default=None, compare=False, repr=False, kw_only=True)
    thinking_marks: tuple[tuple[str, str], ...] = field(default=(), compare=False, repr=False, kw_only=True)

    @property
    def asked(self) -> tuple[object, ...]:
        """A key that is equal for problems with the same question and context."""
        visible = self.system, tuple(self.turns), self.prompt
        return (*visible, self.hidden) if self.hidden else visible

    @property
    def messages(self) -> list[dict[str, str]]:
        """The whole chat, as chat templates take it. `prompt` is the user's last message."""
        system = [] if self.system is None else [("system", self.system)]
        return [{"role": role, "content": text} for role, text in (*system, *self.turns, ("user", self.prompt))]


def append_observation(problem: Problem, observation: str) -> Problem:
    """The problem as the model reads it. As in TRL, nothing separates the first observation from the prompt."""
    return replace(problem, prompt=problem.prompt + observation) if observation else problem


@dataclass(frozen=True, slots=True)
class Continuation(Problem):
    """A request to a sampler for at most `limit` tokens after `tokens`, which replace the prompt.

    - `turn_start`: the index in `tokens` at which the current turn begins
    - `stop_tokens`, `stop_strings`: end the turn, like the model's EOS tokens
    - `problem_index`: the same in all turns of a problem, so that they go to the rank that has their prefix cache
    """

    tokens: tuple[int, ...] = ()
    limit: int = 0
    turn_start: int = 0
    stop_tokens: tuple[int, ...] = ()
    stop_strings: tuple[str, ...] = ()
    problem_index: int = 0


class ToolError(Exception):
    """Raise it in a tool to report a mistake of the model. The model reads the text, and the episode continues."""


class CallError(StrEnum):
    """Why a call of a tool has no result."""

    malformed = "malformed"  # it cannot be read, names an unknown tool, or has wrong arguments
    rejected = "rejected"  # the tool raised `ToolError`
    crashed = "crashed"  # it raised anything else
    timed_out = "timed_out"


@dataclass(frozen=True, slots=True)
class ToolCall(PickledByPosition):
    """One tool call by the model.

    Attributes:
        name: The tool's name. It is empty if the call cannot be parsed, or no tool has that name.
        arguments: The arguments by name.
        result: The text that the model reads next, also after an error.
        error: None, "malformed", "rejected" (by `ToolError`), "crashed" or "timed_out".
        items: What the tool returned, if that is a list. TRL's reward functions get it instead of `result`.
    """

    name: str
    arguments: Mapping[str, Any] = field(default_factory=dict, hash=False)
    result: str | None = None
    error: CallError | None = None
    items: tuple[Any, ...] | None = field(default=None, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class PlayedTurn(PickledByPosition):
    """One message of the model, with the tool results or the reply that it got.

    Attributes:
        text: What the model wrote, including the response prefix.
        calls: The tool calls in the message, with their results.
        reply: What the task's ``reply`` returned for it.
        forced: The start of `text` that comes from `Problem.prefix`.
        message: The turn as a response template has parsed it, with its thinking apart from its ``content``.
    """

    text: str
    calls: tuple[ToolCall, ...] = ()
    reply: str | None = None
    forced: str = ""
    message: Mapping[str, Any] | None = field(default=None, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class EpisodeHistory(PickledByPosition):
    """What a branch needs to repeat the first turns of a finished episode.

    - `environment`: identifies the problem
    - `turn_tokens`: the model's tokens in each turn, including those of a response prefix
    - `start_seed`, `turn_seeds`: `Episode.seed` at the start and in each turn. It changes where a branch forks.
    """

    environment: tuple[str, ...]
    start_seed: int
    turns: tuple[PlayedTurn, ...]
    turn_tokens: tuple[tuple[int, ...], ...]
    turn_seeds: tuple[int, ...]
    observation: str = ""


@dataclass(eq=False)
class Episode:
    """One attempt at a problem.

    Tools, reward functions, and a task's ``reply`` and ``verify`` can all receive it.

    Attributes:
        problem: The problem.
        turns: The turns so far.
        state: A dictionary for your values. It starts empty in each episode.
        seed: Derived from the trial's seed, the step, the problem and the response's index in its group.
        is_over: Whether the current turn is the last one. `end` sets it.
        transcript: The text of all turns, with the tool results and replies between them. It is set before grading.
        observation: The text that ``start_episode`` or ``reset`` returned. The model reads it after the prompt's text.
        environment: This episode's instance of the class in ``task.environment``.

    Example:
        >>> def submit(answer: str, episode: minrl.Episode) -> str:
        ...     episode.state["answer"] = answer
        ...     episode.end()
        ...     return "submitted"
        >>> episode = minrl.Episode(minrl.Problem("1", "2 + 3?", "5", "sums", "easy"))
        >>> submit("5", episode), episode.is_over
        ('submitted', True)
    """

    problem: Problem
    turns: tuple[PlayedTurn, ...] = ()
    state: dict[Any, Any] = field(default_factory=dict)
    seed: int = 0
    is_over: bool = False
    transcript: str = ""
    observation: str = ""
    environment: Any = None

    @cached_property
    def rng(self) -> random.Random:
        """A random generator from `seed`. Unlike the global one, it does not depend on other episodes."""
        return random.Random(self.seed)

    def end(self) -> None:
        """Makes the current turn the last one. Call it in a tool that submits the answer, for example."""
        self.is_over = True

    def on_close(self, callback: Callable[[], object]) -> None:
        """Registers a cleanup function. Use it in a tool that opens a resource.

        Args:
            callback: Called without arguments after grading, or after an error.
        """
        self.close_callbacks.append(callback)

    @cached_property
    def close_callbacks(self) -> list[Callable[[], object]]:
        """The functions that `on_close` has registered."""
        return []


class Inserted(NamedTuple):
    """Tokens that the policy has read but not sampled: a response prefix, or a reply between two turns.

    They come just before ``response_ids[at]``, which belongs to the turn with the index `turn`.
    """

    at: int
    tokens: tuple[int, ...]
    turn: int


@dataclass(frozen=True, slots=True)
class Rollout(PickledByPosition):
    """One sampled response, as the sampler returns it.

    - prompt_ids, response_ids: token ids without padding. If finish_reason is "stop", response_ids ends with one of the
      model's EOS tokens (`trainer.models.eos_tokens`). If it is "length", the limit on tokens was reached,
      and if it is "turns", that on turns. response_ids are only the tokens that the policy has sampled, in all its
      turns.
    - response: the text of the last turn, without the EOS token
    - logprobs: log-probability of each response token under the policy, unless the sampler was asked for none
    - entropies: entropy in nats of the distribution that each token was sampled from. Only from samplers that compute
      exactly what the engine would, with the same float32 weights. The engine then uses these values.
    - inserted: a response prefix and the replies between turns, in order
    - episode: None for a single turn without a response prefix
    """

    problem: Problem
    sample_index: int
    prompt_ids: tuple[int, ...]
    response_ids: tuple[int, ...]
    response: str
    finish_reason: str
    logprobs: tuple[float, ...] | None = None
    entropies: tuple[float, ...] | None = None
    inserted: tuple[Inserted, ...] = ()
    episode: Episode | None = field(default=None, compare=False)

    @property
    def num_tokens(self) -> int:
        """The length of `sequence`."""
        count = len(self.prompt_ids) + len(self.response_ids)
        for insertion in self.inserted:
            count += len(insertion.tokens)
        return count

    @property
    def sequence(self) -> tuple[int, ...]:
        """All tokens in the order in which the model reads them."""
        tokens = self.prompt_ids
        start = 0
        for insertion in self.inserted:
            tokens += self.response_ids[start : insertion.at] + insertion.tokens
            start = insertion.at
        return tokens + self.response_ids[start:]

    @property
    def completion_ids(self) -> tuple[int, ...]:
        """All tokens after the prompt: the response prefix, the turns and the replies."""
        return self.sequence[len(self.prompt_ids) :]

    @property
    def transcript(self) -> str:
        """The text of `completion_ids`, without the tokens that begin and end messages."""
        return self.episode.transcript if self.episode and len(self.episode.turns) > 1 else self.response

    @property
    def observation(self) -> str:
        """The episode's first observation. It is a part of `prompt_ids`, but not of `problem`."""
        return self.episode.observation if self.episode else ""

    @property
    def token_turns(self) -> list[int]:
        """For each of `response_ids`, the number of its turn, from 0."""
        turns = [0] * len(self.response_ids)
        for insertion in self.inserted:
            turns[insertion.at :] = [insertion.turn] * (len(turns) - insertion.at)
        return turns

    def as_episode(self) -> Episode:
        """The rollout's episode. A single-turn rollout gets a new one with that turn."""
        return self.episode or Episode(self.problem, (PlayedTurn(self.response),), transcript=self.response)


@dataclass(frozen=True, slots=True)
class Group(PickledByPosition):
    """The n responses to one problem with their verdicts, in sample order, and `scores` if the task grades.

    `parts` are the named parts of each score, if the task returns any. `greedy` is a group with only the greedy
    response, for algorithms that use it as a baseline. `unscored` are the responses for which all reward functions
    returned None: they count as unparsable, have the score 0, and are not trained on. `rewards`, if set, replace those
    that `algorithm.reward` defines. `undecided` are those for which the function that decides what is correct has
    abstained. `guess_reason` is set if the rule for "correct" is a guess (`trainer.rewards.correctness`).

    Example: with n = 4 and verdicts (correct, wrong, wrong, unparsable), `num_correct` is 1 and `mixed` is True.
    """

    problem: Problem
    rollouts: tuple[Rollout, ...]
    verdicts: tuple[Verdict, ...]
    scores: tuple[float, ...] | None = None
    greedy: Group | None = None
    parts: tuple[Mapping[str, float], ...] = ()
    unscored: frozenset[int] = frozenset()
    rewards: tuple[float, ...] | None = None
    undecided: frozenset[int] = field(default=frozenset(), compare=False)
    guess_reason: str = field(default="", compare=False)

    @property
    def num_correct(self) -> int:
        return sum(verdict is Verdict.correct for verdict in self.verdicts)

    @property
    def all_correct(self) -> bool:
        return self.num_correct == len(self.verdicts)

    @property
    def all_wrong(self) -> bool:
        return self.num_correct == 0

    @property
    def mixed(self) -> bool:
        return not (self.all_correct or self.all_wrong)


class Scoring(Flag):
    """The models that score responses."""

    policy = auto()
    reference = auto()
    both = policy | reference


def is_scored(row: Tensor) -> bool:
    """Whether a row of `Scores` was computed. Every response has at least one token."""
    return len(row) > 0


@dataclass(frozen=True, slots=True)
class Scores(PickledByPosition):
    """Scores of sampled responses by the policy and the reference (the base model): float32, one value per token.

    All fields have one tensor of shape [T] per response, on the CPU. `logprobs` and `entropies` are under the policy at
    the time of scoring. Scored before the first update of a step, they are the old log-probabilities. `values` are a
    critic's predictions of the return. The responses in `from_sampler` have the sampler's log-probabilities and
    entropies. A score that nothing needs may be an empty tensor (`trainer.step.partial_scoring`).
    """

    logprobs: Sequence[Tensor]
    entropies: Sequence[Tensor]
    ref_logprobs: Sequence[Tensor]
    values: Sequence[Tensor] | None = None
    from_sampler: frozenset[int] = frozenset()

    def of_rows(self, rows: Sequence[int]) -> Scores:
        """The scores of these responses, in this order."""
        logprobs, entropies, references = (
            [tensors[row] for row in rows] for tensors in (self.logprobs, self.entropies, self.ref_logprobs)
        )
        return Scores(logprobs, entropies, references, self.values and [self.values[row] for row in rows])
