"""How long prompts may be, and which prompts of a task are longer."""

from __future__ import annotations

import heapq
import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from minrl.config import RolloutConfig, TrialConfig, every_rank_samples
from minrl.config.evaluation import count_greedy_responses
from minrl.config.sampling import longest_response_limit, problems_per_sampler_call
from minrl.core.errors import ConfigError
from minrl.core.rollout import Continuation, Problem
from minrl.trainer.models.prompts import (
    TOKENIZER_BATCH_SIZE,
    encode_prompts,
    one_problem_per_chat_layout,
    render_prompts,
    with_thinking_tags,
)

if TYPE_CHECKING:
    from transformers import PreTrainedConfig, PreTrainedTokenizerBase


MAX_SPECIAL_TOKENS = 16  # more than any tokenizer adds to a text by itself
MAX_DROPPED_SHARE = 0.01  # share of training problems that may be too long for the model
MAX_FULLY_TOKENIZED = 10_000  # problems; a set of this size is tokenized completely
NUM_LONGEST = 256  # texts with the most characters, which are always tokenized: the longest prompt is among them


@dataclass(frozen=True, slots=True)
class LengthLimits:
    """The limits on the lengths of prompts and responses.

    Attributes:
        tokens: The maximum length of a prompt.
        bound: For messages: what sets that maximum, and how to change it.
        response: `rollout.max_response_length`.
        positions: The model's context length, for prompt and response together; None if it has no limit.
    """

    tokens: int
    bound: str
    response: int
    positions: int | None

    @property
    def max_sequence_length(self) -> int:
        """The most tokens of a prompt with its response."""
        return self.tokens + self.response_limit(self.tokens)

    def raised_to(self, response: int | None) -> LengthLimits:
        """The limits for an evaluation whose responses may have so many tokens, if that is more than in training."""
        return replace(self, response=max(self.response, response or 0))

    def with_response(self, response: int | None) -> LengthLimits:
        return self if response is None else replace(self, response=response)

    def response_limit(self, prompt_tokens: int) -> int:
        """The most tokens of a response. A long held-out prompt gets the positions that remain."""
        if self.positions is None:
            return self.response
        return min(self.response, self.positions - prompt_tokens)

    def max_new_tokens(self, problem: Problem, prompt: Sequence[int]) -> int:
        """The most tokens that a sampler may sample for this problem, whose encoded prompt is `prompt`."""
        return problem.limit if isinstance(problem, Continuation) else self.response_limit(len(prompt))


def compute_length_limits(config: RolloutConfig, positions: int | None, model: str, longest: int = 0) -> LengthLimits:
    """How long prompts may be, by `rollout.max_prompt_length` and by the positions that the longest response leaves.

    longest: the tokens of the longest held-out prompt, which a sampler must take even if it is beyond both limits.
    Raises `ConfigError` if the longest response leaves nothing.
    """
    tokens, response = config.max_prompt_length, config.max_response_length
    bound = f"rollout.max_prompt_length allows {tokens}: raise it"
    if positions is not None:
        left = positions - response
        if left < 1:
            raise ConfigError(
                f"rollout.max_response_length={response} leaves no room for a prompt in the {positions} positions of "
                f"{model}: set it lower"
            )
        if tokens < left:
            bound += f" (up to {left}, for the model's positions)"
        else:
            extra_advice = " and raise rollout.max_prompt_length" if tokens == left else ""
            bound = (
                f"the {positions} positions of {model} leave {left} after rollout.max_response_length={response}: "
                f"lower that{extra_advice}, shorten the instruction"
            )
        tokens, longest = min(tokens, left), min(longest, positions - 1)
    bound += ", or leave long problems out (`minrl data prepare` with --max-prompt-tokens)"
    return LengthLimits(max(tokens, longest), bound, response, positions)


def get_context_length(config: PreTrainedConfig) -> int | None:
    """The context length, for prompt and response together; None for a model without a limit."""
    positions = getattr(config.get_text_config(decoder=True), "max_position_embeddings", None)
    return int(positions) if positions else None


def peak_tokens_in_flight(config: TrialConfig, prompt_tokens: int) -> int:
    """The most tokens that one rank's sampler ever holds, with prompts of `prompt_tokens` and the longest responses.

    `rollout.max_tokens_in_flight` limits them, but a step or an evaluation may not have as many. Example: 8 problems
    with 4 responses of at most 64 tokens and prompts of 16 tokens have 8 * 4 * 80. A single response may exceed it.
    """
    rollout, evaluation = config.rollout, config.evaluation
    ranks = config.engine.ranks if every_rank_samples(config) else 1
    final_problems = problems_per_sampler_call(config, evaluation.final_k or 1)
    final_problems = min(final_problems, evaluation.final_problems or final_problems)
    final_responses = (evaluation.final_k or 0) + count_greedy_responses(evaluation)  # they share their batches

    def tokens_in_flight(problems: int, n: int, response_tokens: int) -> int:
        length = prompt_tokens + response_tokens
        bound = max(rollout.max_tokens_in_flight, length)
        return min(bound, math.ceil(problems / ranks) * n * length)

    return max(
        tokens_in_flight(rollout.prompts_per_step, rollout.n, rollout.max_response_length),
        tokens_in_flight(evaluation.problems, evaluation.k, longest_response_limit(config)),
        tokens_in_flight(final_problems * final_responses, 1, longest_response_limit(config)),
    )


def encode_problems(
    tokenizer: PreTrainedTokenizerBase, limits: LengthLimits, problems: Sequence[Problem]
) -> list[tuple[Problem, tuple[int, ...]]]:
    """Each problem as its responses have it, and its prompt. Raises `ConfigError` if a prompt is too long."""
    if not problems:
        return []
    prompts = [tuple(ids) for ids in encode_prompts_within_limit(tokenizer, limits, problems)]
    return list(zip(with_thinking_tags(tokenizer, problems, prompts), prompts, strict=True))


def encode_prompts_within_limit(
    tokenizer: PreTrainedTokenizerBase, limits: LengthLimits, problems: Sequence[Problem]
) -> list[list[int]]:
    """`encode_prompts`, but raises `ConfigError` if a prompt is longer than `limits` allows.

    Continuations have their tokens already. A call has only those, or none.
    """
    if continued := [list(problem.tokens) for problem in problems if isinstance(problem, Continuation)]:
        return continued
    encoded = encode_prompts(tokenizer, problems)
    _check_prompt_lengths(limits, "problems", [len(prompt) for prompt in encoded], problems)
    return encoded


@dataclass(frozen=True, slots=True)
class FilteredPrompts:
    """The training problems whose prompts fit, and notes on long prompts.

    longest: the approximate number of tokens in the longest prompt that is used.
    longest_training, longest_heldout: the problems with the longest prompts that are used, the longest first.
    """

    training: Sequence[Problem]
    longest: int
    notes: Sequence[str]
    longest_training: Sequence[Problem]
    longest_heldout: Sequence[Problem]


def filter_overlong_prompts(
    tokenizer: PreTrainedTokenizerBase | None,
    limits: LengthLimits,
    training: Sequence[Problem],
    heldout: Sequence[Problem],
) -> FilteredPrompts:
    """Leaves out training problems whose prompts are too long. Held-out problems stay, so a benchmark is complete.

    tokenizer: None for the toy model, which has a token for each character.
    Raises `ConfigError` if more than `MAX_DROPPED_SHARE` of the training problems are too long, and if a held-out
    prompt leaves no position for a response.
    """
    lengths = _count_prompt_tokens(tokenizer, limits, training)
    heldout_lengths = _count_prompt_tokens(tokenizer, limits, heldout)
    too_long = sum(length > limits.tokens for length in lengths)
    if too_long > MAX_DROPPED_SHARE * len(training):
        _check_prompt_lengths(limits, "training problems", lengths, training)
    notes = []
    if too_long:
        limit = limits.bound.partition(":")[0]  # without the advice
        notes.append(f"leaving out {too_long} of {len(training)} training problems with too long a prompt: {limit}")
        training = [problem for problem, length in zip(training, lengths, strict=True) if length <= limits.tokens]
        lengths = [length for length in lengths if length <= limits.tokens]
    if max(heldout_lengths, default=0) > limits.tokens:
        notes.append(_describe_long_heldout(limits, heldout_lengths, heldout))
    longest = max(lengths + heldout_lengths, default=0)
    return FilteredPrompts(
        training,
        longest,
        notes,
        _select_longest_problems(lengths, training),
        _select_longest_problems(heldout_lengths, heldout),
    )


def _describe_long_heldout(limits: LengthLimits, lengths: Sequence[int], heldout: Sequence[Problem]) -> str:
    longest = max(lengths)
    problem = heldout[lengths.index(longest)]
    limit = limits.response_limit(longest)
    if limit < 1:
        raise ConfigError(
            f"held-out problem {problem.id} has too long a prompt: its {longest} tokens leave none of the model's "
            f"{limits.positions} positions for a response. Take a model with more positions, or leave the problem out "
            "(`minrl data prepare` with --max-prompt-tokens)"
        )
    count = sum(length > limits.tokens for length in lengths)
    note = f"keeping {count} of {len(heldout)} held-out problems with a prompt above {limits.tokens} tokens"
    if limit == limits.response:
        return f"{note}: the longest, {problem.id}, has {longest}, and the model has enough positions"
    return (
        f"{note}: responses get the positions that remain, {limit} instead of {limits.response} tokens for the longest "
        f"({problem.id}, {longest} tokens)"
    )


def _longest_rows(sizes: Sequence[int]) -> list[int]:
    return heapq.nlargest(NUM_LONGEST, range(len(sizes)), key=sizes.__getitem__)


def _select_longest_problems(lengths: Sequence[int], problems: Sequence[Problem]) -> list[Problem]:
    return [problems[row] for row in _longest_rows(lengths)]


def _count_prompt_tokens(
    tokenizer: PreTrainedTokenizerBase | None, limits: LengthLimits, problems: Sequence[Problem]
) -> list[int]:
    """The number of tokens of each prompt; 0 for prompts that certainly fit and are not among the longest texts.

    A text has no more tokens than bytes, and a chat template adds the same to all problems of a kind. So only long
    problems need the template and the tokenizer, which would take minutes for a million.
    """
    if tokenizer is None:
        return [len(problem.prompt) for problem in problems]
    sizes = [_count_prompt_bytes(problem) for problem in problems]
    rows = set(_longest_rows(sizes))
    examples = one_problem_per_chat_layout(problems) + [problems[row] for row in rows]
    texts = render_prompts(tokenizer, examples)
    added = [
        len(prompt.text.encode()) - _count_prompt_bytes(problem)
        for prompt, problem in zip(texts, examples, strict=True)
    ]
    surely_fits = limits.tokens - max(added, default=0) - MAX_SPECIAL_TOKENS
    rows_to_tokenize = [
        row for row, size in enumerate(sizes) if size > surely_fits or row in rows or len(sizes) <= MAX_FULLY_TOKENIZED
    ]
    lengths = [0] * len(problems)
    for start in range(0, len(rows_to_tokenize), TOKENIZER_BATCH_SIZE):
        batch = rows_to_tokenize[start : start + TOKENIZER_BATCH_SIZE]
        for row, tokens in zip(batch, encode_prompts(tokenizer, [problems[row] for row in batch]), strict=True):
            lengths[row] = len(tokens)
    return lengths


def _count_prompt_bytes(problem: Problem) -> int:
    earlier = "".join(content for _, content in problem.turns)
    return len(f"{problem.system or ''}{earlier}{problem.prompt}".encode())


def _check_prompt_lengths(limits: LengthLimits, kind: str, lengths: Sequence[int], problems: Sequence[Problem]) -> None:
    """Raises `ConfigError` if prompts with these lengths are too long."""
    count = sum(length > limits.tokens for length in lengths)
    if count:
        longest = max(lengths)
        raise ConfigError(
            f"{count} of {len(problems)} {kind} have too long a prompt; the longest, of problem "
            f"{problems[lengths.index(longest)].id}, has {longest} tokens, and {limits.bound}"
        )
