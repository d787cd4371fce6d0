"""The backend for any model: `generate` of transformers computes the logits, and minrl draws and ends the responses."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import torch
from torch import Tensor
from transformers import GenerationConfig, LogitsProcessorList, PreTrainedModel, StoppingCriteriaList

from minrl.trainer.models.attention import use_padded_attention
from minrl.trainer.models.lora import adapter_autocast
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.sampling.backend import ModelBackend, SampledTokens, TokenRequest
from minrl.trainer.sampling.decoding.draw import MAX_LOGITS, draw_seeded_uniforms, draw_with_each_sampling
from minrl.trainer.sampling.decoding.scheduler import DecodingResponse

PADDING = 0  # any token will do, because the mask hides it


class TransformersBackend(ModelBackend):
    """It uses the same random numbers as the native backend, so both give the same tokens except for rounding."""

    def generate(self, requests: Sequence[TokenRequest]) -> list[SampledTokens]:
        responses = list(map(DecodingResponse, requests))
        for limit in dict.fromkeys(request.limit for request in requests):  # a longer one may exceed a row's positions
            alike = [response for response in responses if response.request.limit == limit]
            for rows in pack_by_token_budget([len(each.request.prompt) + limit for each in alike], self._max_tokens):
                self._decode([alike[row] for row in rows], limit)
        return [response.to_answer() for response in responses]

    @torch.no_grad()
    def _decode(self, responses: Sequence[DecodingResponse], limit: int) -> None:
        model, device = self._model, self._model.device
        prompts = [response.request.prompt for response in responses]
        longest = max(map(len, prompts))
        input_ids = torch.tensor([(PADDING,) * (longest - len(prompt)) + prompt for prompt in prompts], device=device)
        mask = torch.tensor([[0] * (longest - len(prompt)) + [1] * len(prompt) for prompt in prompts], device=device)
        chooser = _TokenChooser(responses, limit, device)
        settings = GenerationConfig(do_sample=False, max_new_tokens=limit, pad_token_id=PADDING)
        with adapter_autocast(model, device), use_padded_attention(model), _use_for_generation(model, settings):
            model.generate(
                input_ids=input_ids,
                attention_mask=mask,
                logits_processor=LogitsProcessorList([chooser.choose]),
                stopping_criteria=StoppingCriteriaList([chooser.mark_finished]),
            )


class _TokenChooser:
    """Samples the tokens for `generate`, which itself has one temperature and one random generator for a batch."""

    def __init__(self, responses: Sequence[DecodingResponse], limit: int, device: torch.device) -> None:
        self._responses = responses
        self._is_finished = [False] * len(responses)
        samplings = [response.request.sampling for response in responses]
        self._samplings = list(dict.fromkeys(samplings))
        self._sampling_indices = torch.tensor(list(map(self._samplings.index, samplings)), device=device)[:, None]
        uniforms = draw_seeded_uniforms([response.request.seed for response in responses], limit)
        self._uniforms = iter(uniforms.to(device).split(1, dim=1))

    def choose(self, input_ids: Tensor, logits: Tensor) -> Tensor:
        """The logits processor. Only the sampled tokens get a score, so that a greedy search takes them."""
        rows = max(1, MAX_LOGITS // logits.shape[1])
        chunks = zip(
            *(each.split(rows) for each in (logits, next(self._uniforms), self._sampling_indices)), strict=True
        )
        drawn = [draw_with_each_sampling(part, uniform, indices, self._samplings) for part, uniform, indices in chunks]
        tokens, logprobs = (torch.cat(parts) for parts in zip(*drawn, strict=True))
        for row, ([token], [logprob]) in enumerate(zip(tokens.tolist(), logprobs.tolist(), strict=True)):
            if not self._is_finished[row]:
                self._is_finished[row] = self._responses[row].append(token, logprob)
        return torch.zeros_like(logits).scatter_(-1, tokens, 1.0)

    def mark_finished(self, input_ids: Tensor, scores: object, **kwargs: object) -> Tensor:
        """The stopping criterion: bool [R]."""
        return torch.tensor(self._is_finished, device=input_ids.device)


@contextmanager
def _use_for_generation(model: PreTrainedModel, settings: GenerationConfig) -> Iterator[None]:
    """Turns dropout off, and replaces the model's generation settings during the block.

    Passing `settings` to generate() is not enough. It takes missing values from the model, and a repetition penalty or
    top-p from there would change the distribution. The model's own are restored, because the policy is saved with them.
    """
    original, was_training = model.generation_config, model.training
    model.eval().generation_config = settings
    try:
        yield
    finally:
        model.train(was_training).generation_config = original
