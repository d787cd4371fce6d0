"""How long prompts may be, and which prompts of a task are longer."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from minrl.core.errors import ConfigError
from minrl.trainer.config import RolloutConfig, TrialConfig, every_rank_samples
from minrl.trainer.config.choices import GeneratorBackend
from minrl.trainer.policy.prompts import encode_prompts, encode_texts, prompt_texts
from minrl.trainer.rollout import Problem

if TYPE_CHECKING:
    from transformers import PreTrainedConfig, PreTrainedTokenizerBase


SPECIALS = 16  # more than any tokenizer adds to a text by itself
LEFT_OUT = 0.01  # share of training problems that may be too long for the model
LONGEST = 256  # texts with the most characters, which are always tokenized: the longest prompt is among them


@dataclass(frozen=True, slots=True)
class PromptRoom:
    """The most tokens that a prompt may have, and a text on what limits them and what to change."""

    tokens: int
    bound: str


def prompt_room(config: RolloutConfig, positions: int | None, model: str) -> PromptRoom:
    """How long prompts may be, by `rollout.max_prompt_length` and by the positions that the longest response leaves.

    Raises `ConfigError` if the longest response leaves nothing.
    """
    left = None if positions is None else positions - config.max_response_length
    if left is not None and left < 1:
        raise ConfigError(
            f"rollout.max_response_length={config.max_response_length} leaves no room for a prompt in the "
            f"{positions} positions of {model}: set it lower"
        )
    if left is None or config.max_prompt_length <= left:
        upto = "" if left is None else f" (up to {left}, for the model's positions)"
        bound = f"rollout.max_prompt_length allows {config.max_prompt_length}: raise it{upto}"
        return PromptRoom(config.max_prompt_length, f"{bound}, or leave long problems out")
    bound = f"the {positions} positions of {model} leave {left} after rollout.max_response_length"
    return PromptRoom(
        left,
        f"{bound}={config.max_response_length}: lower that, shorten the instruction, or leave "
        "long problems out (`minrl data prepare` with --max-prompt-tokens)",
    )


def positions_of(config: PreTrainedConfig) -> int | None:
    """The most tokens that prompt and response may have together; None for a model without a limit."""
    positions = getattr(config.get_text_config(decoder=True), "max_position_embeddings", None)
    return int(positions) if positions else None


def tokens_at_once(config: TrialConfig, prompt_tokens: int) -> int:
    """The most tokens that one rank's generator ever holds, with prompts of `prompt_tokens` and the longest responses.

    `rollout.max_tokens_in_flight` limits them, but a step or an evaluation may not have as many. Example: 8 problems
    with 4 responses of at most 64 tokens and prompts of 16 tokens have 8 * 4 * 80. The limit can be exceeded:
    ``generate`` always samples all n responses to a problem together, and the other samplers at least one response.
    """
    rollout, evaluation = config.rollout, config.evaluation
    length = prompt_tokens + rollout.max_response_length
    alone = rollout.backend is not GeneratorBackend.transformers
    ranks = config.engine.ranks if every_rank_samples(config) else 1

    def held(problems: int, n: int) -> int:
        bound = max(rollout.max_tokens_in_flight, length if alone else n * length)
        return min(bound, math.ceil(problems / ranks) * n * length)

    return max(held(rollout.prompts_per_step, rollout.n), held(evaluation.problems, evaluation.k))


def encode_within(tokenizer: PreTrainedTokenizerBase, room: PromptRoom, problems: Sequence[Problem]) -> list[list[int]]:
    """`encode_prompts`, but raises `ConfigError` if a prompt is longer than `room` allows."""
    encoded = encode_prompts(tokenizer, problems)
    _refuse_longer(room, {"": list(zip(map(len, encoded), problems, strict=True))})
    return encoded


@dataclass(frozen=True, slots=True)
class Fitting:
    """The training problems whose prompts fit, the approximate length of the longest, and a note on the others."""

    training: Sequence[Problem]
    longest: int
    left_out: str | None


def fit_prompts(
    tokenizer: PreTrainedTokenizerBase, room: PromptRoom, training: Sequence[Problem], heldout: Sequence[Problem]
) -> Fitting:
    """Leaves out training problems whose prompts are too long for the model.

    Raises `ConfigError` if more than `LEFT_OUT` of the training problems are too long, or any held-out problem:
    accuracy on a part of them would not be comparable.
    """
    measured = {"training": _lengths(tokenizer, room, training), "held-out": _lengths(tokenizer, room, heldout)}
    long = [row for row, length in enumerate(measured["training"]) if length > room.tokens]
    problems = {"training": training, "held-out": heldout}
    if len(long) > LEFT_OUT * len(training) or max(measured["held-out"], default=0) > room.tokens:
        _refuse_longer(room, {kind: list(zip(measured[kind], problems[kind], strict=True)) for kind in measured})
    longest = max((length for lengths in measured.values() for length in lengths if length <= room.tokens), default=0)
    if not long:
        return Fitting(training, longest, None)
    bound = room.bound.partition(":")[0]  # without the advice
    said = f"leaving out {len(long)} of {len(training)} training problems with too long a prompt: {bound}"
    rows = set(long)
    return Fitting([problem for row, problem in enumerate(training) if row not in rows], longest, said)


def _lengths(tokenizer: PreTrainedTokenizerBase, room: PromptRoom, problems: Sequence[Problem]) -> list[int]:
    """The number of tokens of each prompt; 0 for prompts that certainly fit and are not among the longest texts.

    An ASCII text never has more tokens than characters, so only long texts need tokenizing. For 40,000 problems with a
    chat template, this takes 1.2 s of processor time instead of 6.6 s.
    """
    prompts = prompt_texts(tokenizer, problems)
    order = sorted(range(len(prompts)), key=lambda row: -len(prompts[row].text))
    doubtful = [*order[:LONGEST], *(row for row in order[LONGEST:] if not _surely_fits(prompts[row].text, room))]
    encoded = dict(zip(doubtful, encode_texts(tokenizer, [prompts[row] for row in doubtful]), strict=True))
    return [len(encoded.get(row, ())) for row in range(len(problems))]


def _surely_fits(text: str, room: PromptRoom) -> bool:
    return text.isascii() and len(text) + SPECIALS <= room.tokens


def _refuse_longer(room: PromptRoom, kinds: Mapping[str, Sequence[tuple[int, Problem]]]) -> None:
    """Raises `ConfigError` for prompts that are too long. `kinds` has their lengths and problems."""
    longer = {kind: [each for each in lengths if each[0] > room.tokens] for kind, lengths in kinds.items()}
    counts = [f"{len(longer[kind])} of {len(kinds[kind])} {kind}".rstrip() for kind in kinds if longer[kind]]
    if counts:
        length, problem = max((each for long in longer.values() for each in long), key=lambda each: each[0])
        raise ConfigError(
            f"{' and '.join(counts)} problems have too long a prompt; the longest, of problem {problem.id}, has "
            f"{length} tokens, and {room.bound}"
        )
