"""Samples with Hugging Face's `generate`, on the model that the engine trains or on a copy of it."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

import torch
from torch import Tensor
from transformers import (
    GenerationConfig,
    LogitsProcessorList,
    PreTrainedModel,
    PreTrainedTokenizerBase,
    StoppingCriteriaList,
)

from minrl.config import RolloutConfig
from minrl.config.sampling import DEFAULT_SAMPLING, SamplingOptions
from minrl.core.errors import DivergedError
from minrl.core.rollout import Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.models.attention import use_padded_attention
from minrl.trainer.models.eos_tokens import decode_response, get_eos_token_ids
from minrl.trainer.models.lora import adapter_autocast, copy_weights
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.models.prompt_lengths import compute_length_limits, encode_prompts_within_limit, get_context_length
from minrl.trainer.models.prompts import with_thinking_tags
from minrl.trainer.sampling.multi_turn.stopping import StopCheck, make_stop_check


class TransformersSampler:
    """Samples from `policy`. If that is the engine's own model (`shared`), no weights need to be copied.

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
        options = sampling or SamplingOptions(self._config.temperature)
        settings = build_generation_config(self._config, self._eos_ids, self._pad_id, options)
        prompts = [tuple(ids) for ids in encode_prompts_within_limit(self._tokenizer, self._length_limits, problems)]
        problems = with_thinking_tags(self._tokenizer, problems, prompts)
        sampled: dict[int, list[Rollout]] = {}
        length_limits = self._length_limits.raised_to(options.max_tokens)
        limits = list(map(length_limits.max_new_tokens, problems, prompts, strict=True))
        for chunk_index, rows in enumerate(self._split_into_batches(prompts, limits, length_limits.response, n)):
            settings.max_new_tokens = limits[rows[0]]
            if not options.stops:
                settings.min_new_tokens = settings.max_new_tokens
            checks = [make_stop_check(self._tokenizer, problems[row], options) for row in rows for _ in range(n)]
            chunk_seed = derive_seed(seed, "chunk", chunk_index)
            responses = self._generate([prompts[row] for row in rows], n, chunk_seed, settings, checks)
            for row in rows:
                sampled[row] = [self._build_rollout(problems[row], prompts[row], i, *next(responses)) for i in range(n)]
        return [sampled[row] for row in range(len(problems))]

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        """Copies the weights, unless sampler and engine share one model."""
        if not self._shared:
            copy_weights(self._policy, weights)

    def close(self) -> None:
        """There is nothing to release."""

    def _split_into_batches(
        self, prompts: Sequence[tuple[int, ...]], limits: Sequence[int], longest: int, n: int
    ) -> Iterator[list[int]]:
        """The rows that are sampled together. They have the same limit on the length of responses."""
        token_counts = [n * (len(prompt) + longest) for prompt in prompts]
        for rows in pack_by_token_budget(token_counts, self._config.max_tokens_in_flight):
            by_limit: dict[int, list[int]] = {}
            for row in sorted(rows):
                by_limit.setdefault(limits[row], []).append(row)
            yield from by_limit.values()

    @torch.no_grad()
    def _generate(
        self,
        prompts: Sequence[tuple[int, ...]],
        n: int,
        seed: int,
        settings: GenerationConfig,
        checks: Sequence[StopCheck | None],
    ) -> Iterator[tuple[list[int], int | None]]:
        """The new tokens of n responses to each prompt, with padding, and where its check has stopped each."""
        criterion = _StopCriterion(checks, self._eos_ids)
        device = self._policy.device
        longest = max(map(len, prompts))
        input_ids = torch.tensor(
            [[self._pad_id] * (longest - len(prompt)) + list(prompt) for prompt in prompts], device=device
        )
        mask = torch.tensor([[0] * (longest - len(prompt)) + [1] * len(prompt) for prompt in prompts], device=device)
        was_training = self._policy.training
        self._policy.eval()
        rng = torch.random.fork_rng(devices=[device] if device.type == "cuda" else [])
        autocast = adapter_autocast(self._policy, device)
        with rng, autocast, use_padded_attention(self._policy), _use_generation_config(self._policy, settings):
            torch.manual_seed(seed)
            tokens = self._policy.generate(
                input_ids=input_ids,
                attention_mask=mask,
                num_return_sequences=n,
                logits_processor=LogitsProcessorList([_require_finite_logits]),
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
