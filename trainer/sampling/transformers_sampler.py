"""Samples with Hugging Face's `generate`, on the model that the engine trains or on a copy of it."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import torch
from torch import Tensor
from transformers import (
    GenerationConfig,
    LogitsProcessorList,
    PreTrainedModel,
    PreTrainedTokenizerBase,
    StoppingCriteriaList,
    TopPLogitsWarper,
)

from minrl.config import RolloutConfig
from minrl.config.sampling import DEFAULT_SAMPLING, GREEDY, SamplingOptions
from minrl.core.errors import DivergedError
from minrl.core.rollout import Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.models.attention import use_padded_attention
from minrl.trainer.models.eos_tokens import decode_response, get_eos_token_ids
from minrl.trainer.models.lora import adapter_autocast, copy_weights
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.models.prompt_lengths import compute_length_limits, encode_problems, get_context_length
from minrl.trainer.sampling import SampledGroups, SampleRequest
from minrl.trainer.sampling.multi_turn.stopping import StopCheck, make_stop_check


@dataclass(frozen=True)
class _Block:
    """Responses of one request that draw from one random generator: `n` to each of `problems`, with `limit` tokens.

    problems: each with its prompt, by its index in the request.
    """

    request: int
    problems: dict[int, tuple[Problem, tuple[int, ...]]]
    n: int
    limit: int
    seed: int
    options: SamplingOptions

    @property
    def prompts(self) -> list[tuple[int, ...]]:
        """The prompt of each response."""
        return [prompt for _, prompt in self.problems.values() for _ in range(self.n)]


class TransformersSampler:
    """Samples from `policy`. If that is the engine's own model (`shared`), no weights need to be copied.

    A response depends on the other problems of its request, and on no other request.

    A response stops at any of the model's EOS tokens. Raises `ConfigError` for a model without any.
    """

    def __init__(
        self,
        policy: PreTrainedModel,
        tokenizer: PreTrainedTokenizerBase,
        config: RolloutConfig,
        shared: bool = True,
        prompt_tokens: int = 0,
    ) -> None:
        self._policy = policy
        self._shared = shared
        self._tokenizer = tokenizer
        self._config = config
        self._eos_ids = get_eos_token_ids(policy.generation_config, policy.config, tokenizer)
        self._pad_id = self._eos_ids[0] if tokenizer.pad_token_id is None else tokenizer.pad_token_id
        self._length_limits = compute_length_limits(
            config, get_context_length(policy.config), tokenizer.name_or_path or "the model", prompt_tokens
        )

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        return self.sample_together([SampleRequest(problems, n, seed, sampling)])[0]

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        batches: list[list[_Block]] = []
        for request_index, request in enumerate(requests):
            for block in self._split_into_blocks(request_index, request):
                batch = next((batch for batch in batches if self._can_join(batch, block)), None)
                if batch is None:
                    batches.append([block])
                else:
                    batch.append(block)
        sampled: list[SampledGroups] = [[[] for _ in request.problems] for request in requests]
        for batch in batches:
            responses = self._generate(batch)
            for block in batch:
                for row, pair in block.problems.items():
                    group = [self._build_rollout(*pair, index, *next(responses)) for index in range(block.n)]
                    sampled[block.request][row] = group
        return sampled

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        """Copies the weights, unless sampler and engine share one model."""
        if not self._shared:
            copy_weights(self._policy, weights)

    def close(self) -> None:
        """There is nothing to release."""

    def _split_into_blocks(self, request_index: int, request: SampleRequest) -> list[_Block]:
        """Each block fits into a batch."""
        options = request.sampling or SamplingOptions(self._config.temperature)
        length_limits = self._length_limits.raised_to(options.max_tokens)
        encoded = encode_problems(self._tokenizer, self._length_limits, request.problems)
        token_counts = [request.n * (len(prompt) + length_limits.response) for _, prompt in encoded]
        blocks: list[_Block] = []
        for rows in pack_by_token_budget(token_counts, self._config.max_tokens_in_flight):
            by_limit: dict[int, dict[int, tuple[Problem, tuple[int, ...]]]] = {}
            for row in sorted(rows):
                by_limit.setdefault(length_limits.max_new_tokens(*encoded[row]), {})[row] = encoded[row]
            for limit, problems in by_limit.items():
                seed = derive_seed(request.seed, "chunk", len(blocks))
                blocks.append(_Block(request_index, problems, request.n, limit, seed, options))
        return blocks

    def _can_join(self, batch: Sequence[_Block], block: _Block) -> bool:
        """Whether the block has the batch's limit, and fits into it. It must be of another request."""
        if batch[0].limit != block.limit or batch[-1].request == block.request:
            return False
        lengths = [len(prompt) for member in (*batch, block) for prompt in member.prompts]
        return len(lengths) * (max(lengths) + block.limit) <= self._config.max_tokens_in_flight

    @torch.no_grad()
    def _generate(self, blocks: Sequence[_Block]) -> Iterator[tuple[list[int], int | None]]:
        """The new tokens of each response, with padding, and where its check has stopped it."""
        settings = build_generation_config(self._config, self._eos_ids, self._pad_id, GREEDY)  # see `_TokenChooser`
        settings.max_new_tokens = blocks[0].limit
        if not blocks[0].options.stops:
            settings.min_new_tokens = settings.max_new_tokens
        prompts = [prompt for block in blocks for prompt in block.prompts]
        checks = [
            make_stop_check(self._tokenizer, problem, block.options)
            for block in blocks
            for problem, _ in block.problems.values()
            for _ in range(block.n)
        ]
        criterion = _StopCriterion(checks, self._eos_ids)
        device = self._policy.device
        longest = max(map(len, prompts))
        input_ids = torch.tensor(
            [[self._pad_id] * (longest - len(prompt)) + list(prompt) for prompt in prompts], device=device
        )
        mask = torch.tensor([[0] * (longest - len(prompt)) + [1] * len(prompt) for prompt in prompts], device=device)
        was_training = self._policy.training
        self._policy.eval()
        autocast = adapter_autocast(self._policy, device)
        with autocast, use_padded_attention(self._policy), _use_generation_config(self._policy, settings):
            tokens = self._policy.generate(
                input_ids=input_ids,
                attention_mask=mask,
                logits_processor=LogitsProcessorList([_require_finite_logits, _TokenChooser(blocks, device)]),
                stopping_criteria=StoppingCriteriaList([criterion] if any(checks) else []),
            )
        self._policy.train(was_training)
        yield from zip(tokens[:, longest:].tolist(), criterion.lengths, strict=True)

    def _build_rollout(
        self, problem: Problem, prompt_ids: tuple[int, ...], index: int, tokens: list[int], length: int | None
    ) -> Rollout:
        if length is None:
            length = next((position + 1 for position, token in enumerate(tokens) if token in self._eos_ids), None)
        response_ids = tuple(tokens[:length])
        return Rollout(
            problem=problem,
            sample_index=index,
            prompt_ids=prompt_ids,
            response_ids=response_ids,
            response=decode_response(self._tokenizer, response_ids, self._eos_ids),
            finish_reason="length" if length is None else "stop",
        )


class _TokenChooser:
    """A logits processor of `generate` that samples each block's tokens, and gives only these a score.

    `generate` itself has one temperature and one random generator for a batch. A block gets the tokens that it would
    sample for that block alone.
    """

    def __init__(self, blocks: Sequence[_Block], device: torch.device) -> None:
        self._options = [block.options for block in blocks]
        self._sizes = [len(block.prompts) for block in blocks]
        self._generators = [torch.Generator(device).manual_seed(block.seed) for block in blocks]

    def __call__(self, input_ids: Tensor, logits: Tensor) -> Tensor:
        tokens = []
        for scores, options, generator in zip(logits.split(self._sizes), self._options, self._generators, strict=True):
            if options.is_greedy:
                tokens.append(scores.argmax(-1, keepdim=True))
                continue
            shaped = scores if options.temperature == 1 else scores / options.temperature
            if options.top_p < 1:
                shaped = TopPLogitsWarper(options.top_p)(input_ids, shaped)
            tokens.append(torch.multinomial(shaped.softmax(-1), 1, generator=generator))
        return torch.zeros_like(logits).scatter_(-1, torch.cat(tokens), 1.0)


class _StopCriterion:
    """A stopping criterion of `generate`. `lengths` has the length of each response that has ended."""

    def __init__(self, checks: Sequence[StopCheck | None], eos_ids: Sequence[int]) -> None:
        self._checks = checks
        self._eos_ids = eos_ids
        self._sampled: list[list[int]] = [[] for _ in checks]
        self.lengths: list[int | None] = [None] * len(checks)

    def __call__(self, input_ids: Tensor, scores: object, **kwargs: object) -> Tensor:
        """bool [R]: which responses have ended. input_ids: [R, L]."""
        for row, token in enumerate(input_ids[:, -1].tolist()):
            check = self._checks[row]
            if check is not None and self.lengths[row] is None:
                self._sampled[row].append(token)
                if token in self._eos_ids or check(self._sampled[row]):
                    self.lengths[row] = len(self._sampled[row])
        return torch.tensor([length is not None for length in self.lengths], device=input_ids.device)


def _require_finite_logits(input_ids: Tensor, logits: Tensor) -> Tensor:
    """Returns the logits unchanged, or raises `DivergedError` if they give no probabilities.

    Otherwise torch would fail to sample from them, and on a GPU the process could then compute nothing more.
    """
    if not logits.logsumexp(-1).isfinite().all():
        raise DivergedError("the policy's logits are not finite")
    return logits


def build_generation_config(
    config: RolloutConfig, eos_ids: Sequence[int], pad: int, sampling: SamplingOptions = DEFAULT_SAMPLING
) -> GenerationConfig:
    """Settings for sampling until one of `eos_ids` or the maximum length."""
    random_options = {"do_sample": True, "temperature": sampling.temperature, "top_k": 0, "top_p": sampling.top_p}
    return GenerationConfig(
        **({"do_sample": False} if sampling.is_greedy else random_options),
        max_new_tokens=config.max_response_length,
        eos_token_id=eos_ids[0] if len(eos_ids) == 1 else list(eos_ids),
        pad_token_id=pad,
    )


@contextmanager
def _use_generation_config(policy: PreTrainedModel, settings: GenerationConfig) -> Iterator[None]:
    """Replaces the model's generation settings during the block.

    Passing `settings` to generate() is not enough. It takes missing values from the model, and a repetition penalty or
    top-p from there would change the distribution. The model's own settings are restored, because the policy is saved
    with them.
    """
    original = policy.generation_config
    policy.generation_config = settings
    try:
        yield
    finally:
        policy.generation_config = original
