"""The built-in sampler, for decoders of the Llama family. It does not use `generate`.

Responses to one prompt share a row until their tokens differ, so the network computes common text only once. When a
response ends, a waiting one takes its place. Each response has its own random numbers, so other responses in the batch
change it only by rounding. In float32 that almost never changes a token, in bfloat16 it sometimes does. In contrast,
`generate` (`trainer.sampling.transformers_sampler`) computes every row until the last one has ended.
"""

from collections import Counter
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
from minrl.trainer.models.prompt_lengths import compute_length_limits, encode_problems, get_context_length
from minrl.trainer.sampling import SampledGroups, SampleRequest
from minrl.trainer.sampling.decoding.network import NativeDecoder
from minrl.trainer.sampling.decoding.scheduler import CacheRow, DecodeScheduler, DecodingResponse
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

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        return self.sample_together([SampleRequest(problems, n, seed, sampling)])[0]

    @torch.no_grad()
    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        """Responses of different requests to the same prompt share a row, too."""
        prepared = [self._prepare_responses(request) for request in requests]
        rows: dict[tuple[tuple[int, ...], int], list[DecodingResponse]] = {}
        for groups in prepared:
            repeats = Counter[tuple[int, ...]]()
            for _, group in groups:
                repeats[group[0].prompt] += 1
                rows.setdefault((group[0].prompt, repeats[group[0].prompt]), []).extend(group)
        if rows:
            self._decode(list(rows.values()), [request.sampling for request in requests])
        return [
            [[self._build_rollout(problem, response) for response in group] for problem, group in groups]
            for groups in prepared
        ]

    def _prepare_responses(self, request: SampleRequest) -> list[tuple[Problem, list[DecodingResponse]]]:
        """Each problem with its responses, which have no tokens yet."""
        options = request.sampling or SamplingOptions(self._config.temperature)
        length_limits = self._length_limits.raised_to(options.max_tokens)
        groups = []
        for problem, prompt in encode_problems(self._tokenizer, self._length_limits, request.problems):
            limit = length_limits.max_new_tokens(problem, prompt)
            check = make_stop_check(self._tokenizer, problem, options)
            seeds = [derive_seed(request.seed, problem.id + problem.draw, i) for i in range(request.n)]
            group = [DecodingResponse(i, prompt, seed, limit, options, check) for i, seed in enumerate(seeds)]
            groups.append((problem, group))
        return groups

    def _decode(self, rows: Sequence[CacheRow], options: Sequence[SamplingOptions | None]) -> None:
        """Samples the tokens of these responses. `options` are those of their requests."""
        responses = [response for row in rows for response in row]
        max_length = max(len(response.prompt) + response.limit for response in responses)
        DecodeScheduler(
            NativeDecoder(self._policy, self._dtype, max_length),
            self._eos_ids if responses[0].sampling.stops else (),
            max(1, min(len(responses), self._config.max_tokens_in_flight // max_length)),
            max_length,
            max(response.limit for response in responses),
            self._policy.device,
            entropies=self._matches_engine and not any(options),
        ).run(rows)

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
