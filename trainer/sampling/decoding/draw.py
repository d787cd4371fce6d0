"""Samples the next token of each response, with a random number that depends only on the response and the position."""

from collections.abc import Sequence

import numpy as np
import torch
from numpy.random import Generator, Philox
from torch import Tensor

from minrl.config.sampling import SamplingOptions
from minrl.trainer.models.head import compute_entropies

MAX_LOGITS = 2**24  # logits at once; with their float64 sums about 300 MiB


def draw_with_each_sampling(
    logits: Tensor, uniform: Tensor, indices: Tensor, samplings: Sequence[SamplingOptions], entropies: bool = False
) -> Sequence[Tensor]:
    """`sample_next_tokens`, where each response has the temperature and top-p that `indices` [R, K] name.

    `entropies` need all responses to have the same.
    """

    def sample_rows(sampling: SamplingOptions, rows: Tensor | slice) -> tuple[Tensor, ...]:
        shaped = shape_logits(logits[rows], sampling)
        return sample_next_tokens(shaped, uniform[rows], entropies, sampling.is_greedy)

    if len(samplings) == 1:
        return sample_rows(samplings[0], slice(None))
    outputs = torch.zeros_like(indices), torch.zeros_like(indices, dtype=logits.dtype)
    for index, sampling in enumerate(samplings):
        has_sampling = indices == index
        rows = has_sampling.any(1).nonzero()[:, 0]
        for output, drawn in zip(outputs, sample_rows(sampling, rows), strict=True):
            output[rows] = torch.where(has_sampling[rows], drawn, output[rows])
    return outputs


def draw_seeded_uniforms(seeds: Sequence[int], length: int) -> Tensor:
    """Random numbers [R, length] in [0, 1), float64. Each row depends only on its response's seed.

    They equal those of ``Generator(Philox(key=seed))``. Creating such an object for each seed would be slower, because
    each would first ask the system for entropy.
    """
    bits = Philox(key=0)
    generator = Generator(bits)
    initial_state = bits.state
    drawn = np.empty((len(seeds), length))
    for row, seed in zip(drawn, seeds, strict=True):
        initial_state["state"]["key"][0] = seed
        bits.state = initial_state
        generator.random(out=row)
    return torch.from_numpy(drawn)


def shape_logits(logits: Tensor, sampling: SamplingOptions) -> Tensor:
    """The logits [R, V] after temperature, top-k and top-p."""
    if sampling.temperature not in (0, 1):
        logits = logits / sampling.temperature
    if 0 < sampling.top_k < logits.shape[-1]:
        logits = logits.masked_fill(logits < logits.topk(sampling.top_k).values[:, -1:], -torch.inf)
    if sampling.top_p < 1 and not sampling.is_greedy:
        probabilities, order = torch.softmax(logits, -1).sort(descending=True)
        before = probabilities.cumsum(-1, dtype=torch.float64) - probabilities  # of all more likely tokens
        logits = logits.masked_fill((before >= sampling.top_p).gather(-1, order.argsort(-1)), -torch.inf)
    return logits


def sample_next_tokens(logits: Tensor, uniform: Tensor, entropies: bool, greedy: bool = False) -> tuple[Tensor, ...]:
    """Samples tokens [R, K] by inverting the cumulative probabilities, and returns their log-probabilities.

    logits: [R, V], float32. uniform: [R, K], for K responses that share a row. With `entropies`, it also returns these,
    in nats. Both results are float32 [R, K]. Sums are float64, because over a large vocabulary float32 would lose rare
    tokens. Tokens with probability zero are never sampled. `greedy` takes the most likely token instead.
    """
    logprobs = torch.log_softmax(logits, -1)
    probabilities = logprobs.exp()
    if greedy:
        tokens = logprobs.argmax(-1, keepdim=True).expand_as(uniform)
    else:
        cumulated = probabilities.cumsum(-1, dtype=torch.float64)
        target = uniform * cumulated[:, -1:]
        tokens = torch.searchsorted(cumulated, target, right=True).clamp_(max=logits.shape[-1] - 1)
    outputs = tokens, logprobs.gather(-1, tokens)
    return (*outputs, compute_entropies(logprobs, probabilities)[:, None].expand_as(tokens)) if entropies else outputs
