"""The head: from hidden states to exact log-probabilities and entropies. Every model that scores uses this.

As float32 [B, L, V], logits would be by far a trial's largest tensor. So only response positions reach the head, in
chunks. If there are several, the backward pass computes their logits again. Two kernels turn logits into results:

- plain: one float32 tensor holds the logits, then their log-probabilities, and then their gradient.
- fused (`engine.fused`): compiled code reads the logits as the head returns them. No float32 copy exists.

Both call the head's module, so autocast, a bias, and the hooks that gather a sharded head (ZeRO-3) work. Liger-Kernel
takes only the head's weight, which bypasses these. torch's linear_cross_entropy and cut-cross-entropy have no entropy.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor
from torch.autograd.function import once_differentiable
from torch.utils.checkpoint import checkpoint

from minrl.trainer.models.fused_kernels import compile_once
from minrl.trainer.models.logit_transforms import LogitTransform, get_logit_transform

LOGITS_PER_SLICE_CPU = 2**19  # the plain kernel takes so many at a time, so that they stay in the cache
LOGITS_PER_SLICE_GPU = 2**25  # there, starting a kernel costs more than a cache saves


@dataclass(frozen=True, slots=True)
class HeadOptions:
    """How the head scores tokens.

    Attributes:
        chunk_tokens: The most tokens whose logits exist at once.
        temperature: The distribution is softmax(logits / temperature).
        with_entropies: Without them, the log-probabilities have the same bits, and no gradient.
        sync_num_chunks: Takes the number of chunks, and returns one that is at least as large. If ranks share the
            head's weights, each call is a collective, and a rank with fewer would leave the others waiting.
    """

    chunk_tokens: int
    temperature: float = 1.0
    with_entropies: bool = True
    is_fused: bool = False
    sync_num_chunks: Callable[[int], int] | None = None


def score_targets(head: torch.nn.Module, hidden: Tensor, targets: Tensor, options: HeadOptions) -> tuple[Tensor, ...]:
    """The log-probabilities of `targets` [R] after the states `hidden` [R, H], and the entropies there.

    Both are float32 [R], in nats. They allow one backward pass, in which an unused result costs nothing.
    """
    fewest = -(-len(hidden) // options.chunk_tokens)
    num_chunks = fewest if options.sync_num_chunks is None else options.sync_num_chunks(fewest)
    sizes = options.chunk_tokens if num_chunks == fewest else [len(part) for part in targets.tensor_split(num_chunks)]
    is_recomputed = torch.is_grad_enabled() and num_chunks > 1
    chunks = [
        checkpoint(_score_chunk, head, *chunk, options, use_reentrant=False)
        if is_recomputed
        else _score_chunk(head, *chunk, options)
        for chunk in zip(hidden.split(sizes), targets.split(sizes), strict=True)
    ]
    return tuple(torch.cat(parts) for parts in zip(*chunks, strict=True))


def _score_chunk(head: torch.nn.Module, hidden: Tensor, targets: Tensor, options: HeadOptions) -> tuple[Tensor, ...]:
    transform = get_logit_transform(head)
    if options.is_fused:
        results = tuple(FusedKernel.apply(head(hidden), targets, transform.at_temperature(options.temperature)))
        return results if options.with_entropies else (results[0].detach(),)
    logits = transform(head(hidden).float())
    if options.temperature != 1:
        logits.div_(options.temperature)
    if options.with_entropies:
        return tuple(PlainKernel.apply(logits, targets))
    slices = _iter_row_slices(logits := logits.detach())
    return (torch.cat([torch.log_softmax(logits[rows], -1).gather(-1, targets[rows, None])[:, 0] for rows in slices]),)


def compute_entropies(logprobs: Tensor, probabilities: Tensor) -> Tensor:
    """[R] in nats, of distributions [R, V]. Overwrites `probabilities`."""
    return probabilities.mul_(logprobs).sum(-1).neg_()


def _weigh_logits(logprobs: Tensor, entropies: Tensor, by_logprobs: Tensor, by_entropies: Tensor | None) -> Tensor:
    """The gradient of logit i is [i = target] * by_logprobs - p(i) * this. by_...: the gradients of both results, [R].

    For d log p(t) / d logit i = [i = t] - p(i), and d H / d logit i = -p(i) (log p(i) + H).
    """
    if by_entropies is None:
        return by_logprobs[:, None]
    return by_logprobs[:, None] + by_entropies[:, None] * (logprobs + entropies[:, None])


class PlainKernel(torch.autograd.Function):
    """Log-probabilities and entropies from float32 logits [R, V], which it overwrites, and targets [R]."""

    @staticmethod
    def forward(ctx: Any, logits: Tensor, targets: Tensor) -> tuple[Tensor, Tensor]:
        buffer, entropies = logits.detach(), torch.empty_like(logits[:, 0])
        for rows in _iter_row_slices(buffer):
            buffer[rows] = logprobs = torch.log_softmax(buffer[rows], -1)
            entropies[rows] = compute_entropies(logprobs, logprobs.exp())
        ctx.save_for_backward(buffer, targets, entropies)
        ctx.set_materialize_grads(False)
        return buffer.gather(-1, targets[:, None]).squeeze(-1), entropies

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, by_logprobs: Tensor | None, by_entropies: Tensor | None) -> tuple[Tensor, None]:
        buffer, targets, entropies = ctx.saved_tensors
        by_logprobs = torch.zeros_like(entropies) if by_logprobs is None else by_logprobs
        for rows in _iter_row_slices(buffer):
            of_rows = None if by_entropies is None else by_entropies[rows]
            weights = _weigh_logits(buffer[rows], entropies[rows], by_logprobs[rows], of_rows)
            buffer[rows].exp_().mul_(weights.neg())
        buffer.scatter_add_(-1, targets[:, None], by_logprobs[:, None])
        return buffer, None


def _iter_row_slices(logits: Tensor) -> Iterator[slice]:
    """Slices of a few rows each, at least one."""
    rows = max(1, (LOGITS_PER_SLICE_GPU if logits.is_cuda else LOGITS_PER_SLICE_CPU) // logits.shape[-1])
    for first in range(0, len(logits), rows):
        yield slice(first, first + rows)


class FusedKernel(torch.autograd.Function):
    """Log-probabilities and entropies from the head's output [R, V] in any type, targets [R] and a `LogitTransform`."""

    @staticmethod
    def forward(ctx: Any, output: Tensor, targets: Tensor, transform: LogitTransform) -> tuple[Tensor, Tensor]:
        logprobs, entropies, log_sums = compile_once(_reduce_logits)(output.detach(), targets, transform)
        ctx.save_for_backward(output, targets, log_sums, entropies)
        ctx.transform = transform
        ctx.set_materialize_grads(False)
        return logprobs, entropies

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, by_logprobs: Tensor | None, by_entropies: Tensor | None) -> tuple[Tensor, None, None]:
        saved = [tensor.detach() for tensor in ctx.saved_tensors]
        by_logprobs = torch.zeros_like(saved[-1]) if by_logprobs is None else by_logprobs
        return compile_once(_differentiate_logits)(*saved, by_logprobs, by_entropies, ctx.transform), None, None


def _reduce_logits(output: Tensor, targets: Tensor, transform: LogitTransform) -> tuple[Tensor, Tensor, Tensor]:
    logits = transform(output.float())
    log_sums = logits.logsumexp(-1)
    logprobs = logits - log_sums[:, None]
    chosen = transform(output.gather(-1, targets[:, None])[:, 0].float()) - log_sums
    return chosen, compute_entropies(logprobs, logprobs.exp()), log_sums


def _differentiate_logits(
    output: Tensor,
    targets: Tensor,
    log_sums: Tensor,
    entropies: Tensor,
    by_logprobs: Tensor,
    by_entropies: Tensor | None,
    transform: LogitTransform,
) -> Tensor:
    logits = transform(output.float())
    logprobs = logits - log_sums[:, None]
    is_target = torch.arange(output.shape[1], device=output.device) == targets[:, None]
    weights = _weigh_logits(logprobs, entropies, by_logprobs, by_entropies)
    return ((is_target * by_logprobs[:, None] - logprobs.exp() * weights) * transform.slope(logits)).to(output.dtype)
