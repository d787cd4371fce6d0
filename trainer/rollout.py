"""Defines problems, sampled responses with their turns, and groups of responses.

Letters for dimensions in the whole package: P problems in a step, n responses per problem (a group), G = P * n
responses, L tokens in a padded row, T tokens in one response, V entries in the vocabulary.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Flag, StrEnum, auto
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, Self

from minrl.core.errors import ConfigError, nearest
from minrl.core.positional import PickledByPosition

if TYPE_CHECKING:
    from torch import Tensor


class Verdict(StrEnum):
    """The answer checker's result for a response.

    Only `correct` gets the positive reward; the others are counted separately.
    """

    correct = "correct"
    wrong = "wrong"
    unparsable = "unparsable"
    timed_out = "timed_out"


@dataclass(frozen=True, slots=True)
class Graded(PickledByPosition):
    """The result of a task that grades. `score` is finite, and higher for a better response.

    Such a task declares a `threshold` (`trainer.custom_code.task_protocols.GradingTask`). If it is a number, exactly
    the responses with at least this score are correct. `parts` are the named scores that `score` consists of, before
    weighting. Each is logged.
    """

    verdict: Verdict
    score: float
    parts: Mapping[str, float] = field(default_factory=dict, hash=False)

    @classmethod
    def weighted(cls, verdict: Verdict, parts: Mapping[str, float], weights: Mapping[str, float] | None = None) -> Self:
        """A result whose score is the weighted sum of its parts. A part without a weight has weight 1.

        >>> Graded.weighted(Verdict.correct, {"right": 1.0, "short": 0.5}, {"short": 0.2}).score
        1.1
        """
        given = weights or {}
        for name in given:
            if name not in parts:
                raise ConfigError(f"unknown part {name!r} of the score in the weights{nearest(name, list(parts))}")
        return cls(verdict, sum(value * given.get(name, 1.0) for name, value in parts.items()), parts)


class Turn(NamedTuple):
    """A message of a chat. `role` is as chat templates name it: "user", "assistant", "tool", "system"."""

    role: str
    content: str


@dataclass(frozen=True, slots=True)
class Problem(PickledByPosition):
    """One question with its reference answer.

    - `split_set`: the held-out set that the problem belongs to ("within_reach", "math500")
    - `difficulty`: its difficulty in that set, free text; reports are grouped by it
    - `chat`: True for a message that needs the model's chat template, after the `system` text if there is one; models
      without a template are rejected. False for plain text to continue. None for the model's template if it has one.
    - `expects`, `tolerance`: see `trainer.rewards.answers.Reference`, for an answer checker that uses them
    - `turns`: the earlier messages of a chat as (role, content), between `system` and `prompt`
    - `thinking_tag`: set by samplers if the whole prompt ends with a tag such as ``<think>``, so that responses lack it
    - `prefix`: a forced beginning of the response, as text or as token ids. It is graded, but not trained on.
    - `hidden`: what only the task's tools and replies reveal, such as a secret word. Problems that differ in it are
      different problems, even with the same prompt.
    - `draw`: set by minrl, so that two requests for one problem get different random numbers
    - `episode_history`: set by minrl in a response's problem, so that a branch from that response has its past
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

    @property
    def asked(self) -> tuple[object, ...]:
        """The question with its context. It is equal for two problems that ask the same."""
        shown = self.system, tuple(self.turns), self.prompt
        return (*shown, self.hidden) if self.hidden else shown

    @property
    def messages(self) -> list[dict[str, str]]:
        """The whole chat, as chat templates take it. `prompt` is the user's last message."""
        system = [] if self.system is None else [("system", self.system)]
        return [{"role": role, "content": text} for role, text in (*system, *self.turns, ("user", self.prompt))]


@dataclass(frozen=True, slots=True)
class Continuation(Problem):
    """Asks a generator for at most `limit` tokens after `tokens`, which take the place of a prompt.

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
    """One call of a tool by the model.

    - `name`: empty if the call cannot be read, or if no tool has that name
    - `result`: the text that the model reads next, also after an error
    - `error`: None, or "malformed", "rejected" (by `ToolError`), "crashed" or "timed_out"
    """

    name: str
    arguments: Mapping[str, Any] = field(default_factory=dict, hash=False)
    result: str | None = None
    error: CallError | None = None


@dataclass(frozen=True, slots=True)
class PlayedTurn(PickledByPosition):
    """One message of the model, and what it got back.

    - `text`: what the model wrote, including its `forced` beginning if the problem has a `prefix`
    - `calls`: the calls of tools in it, with their results
    - `reply`: what the task's `reply` returned for it
    """

    text: str
    calls: tuple[ToolCall, ...] = ()
    reply: str | None = None
    forced: str = ""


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


@dataclass(eq=False)
class Episode:
    """One attempt at a problem. A task's `reply` and `verify`, its tools and reward functions can all get it.

    - `turns`: the turns so far
    - `state`: a dictionary for your values. It starts empty in each episode.
    - `seed`: follows from the trial's seed, the step, the problem and the response's number in its group
    - `transcript`: the text of all turns with the results and replies between them. It is set before grading.
    """

    problem: Problem
    turns: tuple[PlayedTurn, ...] = ()
    state: dict[Any, Any] = field(default_factory=dict)
    seed: int = 0
    is_over: bool = False
    transcript: str = ""

    @cached_property
    def rng(self) -> random.Random:
        """Random numbers from `seed`. Unlike the global ones, they do not depend on other episodes."""
        return random.Random(self.seed)

    def end(self) -> None:
        """Makes the current turn the last one. Call it in a tool that submits the answer, for example."""
        self.is_over = True

    def on_close(self, callback: Callable[[], object]) -> None:
        """Registers a function to call after grading, or after an error. Use it in a tool that opens something."""
        self.close_callbacks.append(callback)

    @cached_property
    def close_callbacks(self) -> list[Callable[[], object]]:
        """The functions that `on_close` has registered."""
        return []


class Inserted(NamedTuple):
    """Tokens that the policy has read, and not sampled. Its token number `at` follows, and belongs to `turn`."""

    at: int
    tokens: tuple[int, ...]
    turn: int


@dataclass(frozen=True, slots=True)
class Rollout(PickledByPosition):
    """One sampled response, as the generator returns it.

    - prompt_ids, response_ids: token ids without padding. If finish_reason is "stop", response_ids ends with one of the
      model's end-of-sequence tokens (`trainer.models.eos_tokens`). If it is "length", the limit on tokens was reached,
      and if it is "turns", that on turns. response_ids are only the tokens that the policy has sampled, in all its
      turns.
    - response: the text of the last turn, without the end-of-sequence token
    - logprobs: log-probability of each response token under the policy, from generators that return it (vLLM and
      `native`)
    - entropies: entropy in nats of the distribution that each token was sampled from. Only from generators that compute
      exactly what the engine would, with the same float32 weights. The engine then uses these values (`Scores.told`).
    - inserted: a forced beginning and the replies between turns, in order
    - episode: None for a single turn without a forced beginning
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
        for each in self.inserted:
            count += len(each.tokens)
        return count

    @property
    def sequence(self) -> tuple[int, ...]:
        """All tokens in the order in which the model reads them."""
        tokens, start = self.prompt_ids, 0
        for each in self.inserted:
            tokens += self.response_ids[start : each.at] + each.tokens
            start = each.at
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
    def token_turns(self) -> list[int]:
        """For each of `response_ids`, the number of its turn, from 0."""
        turns = [0] * len(self.response_ids)
        for each in self.inserted:
            turns[each.at :] = [each.turn] * (len(turns) - each.at)
        return turns

    def as_episode(self) -> Episode:
        """Its episode, or else a new one with its only turn."""
        return self.episode or Episode(self.problem, (PlayedTurn(self.response),), transcript=self.response)


@dataclass(frozen=True, slots=True)
class Group(PickledByPosition):
    """The n responses to one problem with their verdicts, in sample order, and `scores` if the task grades.

    `parts` are the named parts of each score, if the task returns any. `greedy` is a group with only the greedy
    response, for algorithms that use it as a baseline. `unscored` are the responses for which all reward functions
    returned None: they count as unparsable, have the score 0, and are not trained on. `rewards`, if set, replace those
    that `algorithm.reward` defines. `undecided` are those for which the function that decides what is correct has
    abstained.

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
    critic's predictions of the return. For the responses in `told`, log-probabilities and entropies come from the
    generator. A score that nothing needs may be an empty tensor (`trainer.step.partial_scoring`).
    """

    logprobs: Sequence[Tensor]
    entropies: Sequence[Tensor]
    ref_logprobs: Sequence[Tensor]
    values: Sequence[Tensor] | None = None
    told: frozenset[int] = frozenset()

    def of_rows(self, rows: Sequence[int]) -> Scores:
        """The scores of these responses, in this order."""
        logprobs, entropies, references = (
            [tensors[row] for row in rows] for tensors in (self.logprobs, self.entropies, self.ref_logprobs)
        )
        return Scores(logprobs, entropies, references, self.values and [self.values[row] for row in rows])
