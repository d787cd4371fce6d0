"""Samples the next token of each response, with a random number that depends only on the response and the position."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import torch
from numpy.random import Generator, Philox
from torch import Tensor

from trainer.config.sampling import Sampling


def uniforms(seeds: Sequence[int], length: int) -> Tensor:
    """Random numbers [R, length] in [0, 1), float64. Each row depends only on its response's seed.

    They equal those of ``Generator(Philox(key=seed))``. Creating such an object for each seed would be slower, because
    each would first ask the system for entropy.
    """
    bits = Philox(key=0)
    generator, beginning = Generator(bits), bits.state
    drawn = np.empty((len(seeds), length))
    for line, seed in zip(drawn, seeds, strict=True):
        beginning["state"]["key"][0] = seed
        bits.state = beginning
        generator.random(out=line)
    return torch.from_numpy(drawn)


def shaped(logits: Tensor, sampling: Sampling) -> Tensor:
    """The logits [R, V] after temperature and top-p."""
    if sampling.temperature not in (0, 1):
        logits = logits / sampling.temperature
    if sampling.top_p < 1 and not sampling.is_greedy:
        probabilities, order = torch.softmax(logits, -1).sort(descending=True)
        before = probabilities.cumsum(-1, dtype=torch.float64) - probabilities  # of all more likely tokens
        logits = logits.masked_fill((before >= sampling.top_p).gather(-1, order.argsort(-1)), -torch.inf)
    return logits


def draw(logits: Tensor, uniform: Tensor, entropies: bool, greedy: bool = False) -> tuple[Tensor, ...]:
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
    found = tokens, logprobs.gather(-1, tokens)
    return (*found, -(probabilities * logprobs).sum(-1, keepdim=True).expand_as(tokens)) if entropies else found
