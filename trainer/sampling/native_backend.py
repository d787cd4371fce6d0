"""The built-in backend, for decoders of the Llama family. It does not use `generate`.

Responses to one prompt share a row until their tokens differ, so the network computes common text only once. When a
response ends, a waiting one takes its place. In contrast, `generate` computes every row until the last one has ended.
"""

from collections.abc import Sequence

import torch
from transformers import PreTrainedModel

from minrl.trainer.sampling.backend import ModelBackend, SampledTokens, TokenRequest
from minrl.trainer.sampling.decoding.network import NativeDecoder
from minrl.trainer.sampling.decoding.scheduler import DecodeScheduler, DecodingResponse


class NativeBackend(ModelBackend):
    """Computes in `dtype`, whatever the type of the weights. Check the model with `find_unsupported_reason` first."""

    def __init__(self, model: PreTrainedModel, max_tokens: int, dtype: torch.dtype, is_shared: bool = True) -> None:
        super().__init__(model, max_tokens, is_shared)
        self._dtype = dtype
        self._matches_engine = is_shared and dtype is model.dtype is torch.float32

    @torch.no_grad()
    def generate(self, requests: Sequence[TokenRequest]) -> list[SampledTokens]:
        if not requests:
            return []
        responses = list(map(DecodingResponse, requests))
        by_prompt: dict[tuple[int, ...], list[DecodingResponse]] = {}
        for response in responses:
            by_prompt.setdefault(response.request.prompt, []).append(response)
        max_length = max(len(request.prompt) + request.limit for request in requests)
        DecodeScheduler(
            NativeDecoder(self._model, self._dtype, max_length),
            max(1, min(len(requests), self._max_tokens // max_length)),
            max_length,
            max(request.limit for request in requests),
            self._model.device,
            entropies=self._matches_engine and all(request.wants_entropies for request in requests),
        ).run(list(by_prompt.values()))
        return [response.to_answer() for response in responses]
