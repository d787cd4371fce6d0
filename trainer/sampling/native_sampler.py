"""The built-in sampler, for decoders of the Llama family. It does not use `generate`.

Responses to one prompt share a row until their tokens differ, so the network computes common text only once. When a
response ends, a waiting one takes its place. Each response has its own random numbers, so other responses in the batch
change it only by rounding. In float32 that almost never changes a token, in bfloat16 it sometimes does. In contrast,
`generate` (`trainer.sampling.transformers_sampler`) computes every row until the last one has ended.
"""

from collections.abc import Iterable, Sequence

import torch
from torch import Tensor
from transformers import PreTrainedModel, PreTrainedTokenizerBase

from minrl.config import RolloutConfig
from minrl.config.sampling import SamplingOptions
from minrl.core.rollout import Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.models.eos_tokens import decode_response, get_eos_token_ids
from minrl.trainer.models.lora import copy_weights
from minrl.trainer.models.prompt_lengths import compute_length_limits, encode_prompts_within_limit, get_context_length
from minrl.trainer.models.prompts import with_thinking_tags
from minrl.trainer.sampling.decoding.network import NativeDecoder
from minrl.trainer.sampling.decoding.scheduler import DecodeScheduler, DecodingResponse
from minrl.trainer.sampling.multi_turn.stopping import make_stop_check


class NativeSampler:
    """Samples from `policy`. If that is the engine's own model (`shared`), no weights need to be copied.

    It computes in `dtype`, whatever the type of the policy's weights. A response stops at any of the model's EOS
    tokens. Raises `ConfigError` for a model without any. Check the model with `find_unsupported_reason` first.
    """

    def __init__(
        self,
        policy: PreTrainedModel,
        tokenizer: PreTrainedTokenizerBase,
        config: RolloutConfig,
        dtype: torch.dtype,
        shared: bool = True,
        prompt_tokens: int = 0,
    ) -> None:
        self._policy = policy
        self._shared = shared
        self._dtype = dtype
        self._matches_engine = shared and dtype is policy.dtype is torch.float32
        self._tokenizer = tokenizer
        self._config = config
        self._eos_ids = get_eos_token_ids(policy.generation_config, policy.config, tokenizer)
        self._length_limits = compute_length_limits(
            config, get_context_length(policy.config), tokenizer.name_or_path or "the model", prompt_tokens
        )

    @torch.no_grad()
    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        if not problems:
            return []
        prompts = [tuple(ids) for ids in encode_prompts_within_limit(self._tokenizer, self._length_limits, problems)]
        problems = with_thinking_tags(self._tokenizer, problems, prompts)
        length_limits = self._length_limits.raised_to(sampling.max_tokens if sampling else None)
        limits = list(map(length_limits.max_new_tokens, problems, prompts, strict=True))
        max_length = max(len(prompt) + limit for prompt, limit in zip(prompts, limits, strict=True))
        eos_ids = self._eos_ids if sampling is None or sampling.stops else ()
        network = NativeDecoder(self._policy, self._dtype, max_length)
        max_responses = max(1, min(n * len(prompts), self._config.max_tokens_in_flight // max_length))
        scheduler = DecodeScheduler(
            network,
            eos_ids,
            max_responses,
            max_length,
            length_limits.response,
            self._policy.device,
            entropies=self._matches_engine and sampling is None,
            sampling=sampling or SamplingOptions(self._config.temperature),
        )
        groups = []
        for problem, prompt, limit in zip(problems, prompts, limits, strict=True):
            check = make_stop_check(self._tokenizer, problem, sampling)
            seeds = [derive_seed(seed, problem.id + problem.draw, i) for i in range(n)]
            groups.append([DecodingResponse(i, prompt, seeds[i], limit, stop_check=check) for i in range(n)])
        scheduler.run(groups)
        return [
            [self._build_rollout(problem, response) for response in group]
            for problem, group in zip(problems, groups, strict=True)
        ]

    def load_weights(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        """Copies the weights, unless sampler and engine share one model."""
        if not self._shared:
            copy_weights(self._policy, weights)

    def close(self) -> None:
        """There is nothing to release."""

    def _build_rollout(self, problem: Problem, response: DecodingResponse) -> Rollout:
        ended = response.is_stopped or response.tokens[-1] in self._eos_ids
        return Rollout(
            problem=problem,
            sample_index=response.index,
            prompt_ids=response.prompt,
            response_ids=tuple(response.tokens),
            response=decode_response(self._tokenizer, response.tokens, self._eos_ids),
            finish_reason="stop" if ended else "length",
            logprobs=tuple(response.logprobs),
            entropies=tuple(response.entropies) or None,
        )
