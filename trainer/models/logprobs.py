"""Exact log-probabilities and entropies of sampled responses, computed in chunks. All engines use this.

The head turns hidden states into logits over V entries. As float32 [B, L, V], they would be by far a trial's largest
tensor. So only response positions reach the head, at most `chunk_tokens` at once. If there are several chunks, the
backward pass computes their logits again. At most chunk_tokens * V logits exist, in one float32 tensor
(see below). The head's gradient takes the size of the head once more, or twice while it is added
up.

Liger-Kernel offers the same as one function (LigerFusedLinearScaledCrossEntropyFunction, since 0.8.2: a kernel on
Hopper, chunks of 512 tokens elsewhere). It takes the head's weight as a tensor of the same type as the states. That
bypasses autocast, a bias, adapters, and the hooks that gather a sharded head (ZeRO-3), which all work when the head is
called. On a CPU with a vocabulary of 151,936, chunks of 256 tokens peak at 0.6 GiB, and Liger-Kernel at 1.9 GiB.
torch's linear_cross_entropy and cut-cross-entropy return no entropy.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.autograd.function import once_differentiable
from torch.utils.checkpoint import checkpoint
from transformers import PreTrainedModel

from minrl.trainer.models.collate import TokenBatch
from minrl.trainer.models.gradient_checkpointing import checkpoint_activations
from minrl.trainer.models.logit_transforms import get_logit_transform
from minrl.trainer.models.tree_attention import TreeRowLayout


def logprobs_and_entropies(
    model: PreTrainedModel,
    batch: TokenBatch,
    chunk_tokens: int,
    entropy_grad: bool = False,
    agree: Callable[[int], int] = lambda chunks: chunks,
    temperature: float = 1.0,
) -> tuple[Tensor, Tensor]:
    """Log-probability of each response token and entropy of the distribution that it was sampled from, in nats.

    The distribution is softmax(logits / temperature). Both are float32 [B, T], zero outside `batch.mask`. Gradients
    flow through the log-probabilities when grad mode is on, and through the entropies only with `entropy_grad`.

    `agree` takes the number of chunks and returns one that is at least as large. It is needed if ranks share the head's
    weights: each call of the head is then a collective, and a rank with fewer calls would leave the others waiting.
    """
    return score_hidden_states(
        model, response_hidden_states(model, batch), batch, chunk_tokens, entropy_grad, agree, temperature
    )


def score_hidden_states(
    model: PreTrainedModel,
    hidden: Tensor,
    batch: TokenBatch,
    chunk_tokens: int,
    entropy_grad: bool = False,
    agree: Callable[[int], int] = lambda chunks: chunks,
    temperature: float = 1.0,
) -> tuple[Tensor, Tensor]:
    """Log-probabilities and entropies, [B, T] each, from the hidden states [R, H] of the response tokens.

    The other arguments are those of `logprobs_and_entropies`. Each result allows only one backward pass.
    """
    head = model.get_output_embeddings()
    min_chunks = -(-len(hidden) // chunk_tokens)
    num_chunks = agree(min_chunks)
    split_sizes = (
        chunk_tokens if num_chunks == min_chunks else [len(part) for part in batch.targets.tensor_split(num_chunks)]
    )
    recompute = torch.is_grad_enabled() and num_chunks > 1
    parts = [
        checkpoint(_score_chunk, head, states, targets, entropy_grad, temperature, use_reentrant=False)
        if recompute
        else _score_chunk(head, states, targets, entropy_grad, temperature)
        for states, targets in zip(hidden.split(split_sizes), batch.targets.split(split_sizes), strict=True)
    ]
    return scatter_to_padded_rows([part[0] for part in parts], batch), scatter_to_padded_rows(
        [part[1] for part in parts], batch
    )


@torch.no_grad()
def compute_logprobs_no_grad(
    model: PreTrainedModel, batch: TokenBatch, chunk_tokens: int, temperature: float = 1.0
) -> Tensor:
    """The log-probabilities of `logprobs_and_entropies`, bit for bit, without gradients.

    For references, which need no entropies.
    """
    chunks = zip(
        response_hidden_states(model, batch).split(chunk_tokens), batch.targets.split(chunk_tokens), strict=True
    )
    head = model.get_output_embeddings()
    logprobs = [target_logprobs(_compute_logits(head, hidden, temperature), targets) for hidden, targets in chunks]
    return scatter_to_padded_rows(logprobs, batch)


def response_hidden_states(model: PreTrainedModel, batch: TokenBatch) -> Tensor:
    """[R, hidden size]: the last layer's state at the position before each of `batch.targets`."""
    arguments: dict[str, Tensor | TreeRowLayout | int] = {}
    if batch.packing is not None:
        packing = batch.packing
        arguments = {
            "position_ids": packing.position_ids,
            "cu_seq_lens_q": packing.boundaries,
            "cu_seq_lens_k": packing.boundaries,
            "max_length_q": packing.longest,
            "max_length_k": packing.longest,
        }
    elif batch.sharing is not None:
        arguments = {
            "position_ids": batch.sharing.position_ids,
            "rows": batch.sharing.rows,
            "attention_mask": batch.mask.new_empty(1, 1, 0, 0),  # a 4D mask is passed on, so that none is created
        }
    with checkpoint_activations(model):
        hidden: Tensor = model.base_model(input_ids=batch.input_ids, use_cache=False, **arguments).last_hidden_state
    # This uses an embedding, not an index: a shared state may be taken several times, and the gradients of an
    # index are summed in a random order of threads.
    return torch.nn.functional.embedding(batch.positions, hidden.flatten(0, 1))


def scatter_to_padded_rows(parts: Sequence[Tensor], batch: TokenBatch) -> Tensor:
    """One value per target, given in chunks, as float32 [B, T]; zero outside the mask."""
    values = torch.cat(list(parts)).float()
    if batch.sharing is not None:  # an embedding for the same reason as in `response_hidden_states`
        values = torch.nn.functional.embedding(batch.sharing.picks, values[:, None])
    return values.new_zeros(batch.mask.shape).masked_scatter(batch.mask, values.flatten())


def _score_chunk(
    head: torch.nn.Module, hidden: Tensor, targets: Tensor, entropy_grad: bool, temperature: float
) -> tuple[Tensor, Tensor]:
    return target_logprobs_and_entropies(_compute_logits(head, hidden, temperature), targets, entropy_grad)


def _compute_logits(head: torch.nn.Module, hidden: Tensor, temperature: float) -> Tensor:
    """The logits divided by the temperature, in place: a second tensor of this size would be a trial's largest."""
    logits = get_logit_transform(head)(head(hidden).float())
    return logits if temperature == 1 else logits.div_(temperature)


# --- distribution -----------------------------------------------------------------------------------------------------
# Log-probabilities and entropies of tokens, with little more memory than their logits.
#
# Plain autograd keeps the logits, the log-probabilities and a gradient of the same size, all in float32. Here the log-
# probabilities overwrite the logits, and the gradient overwrites them. Only a few rows are processed at a time. That
# limits temporary memory, and on a CPU it stays in the cache.


LOGITS_PER_SLICE_CPU = 2**19  # logits, so each temporary tensor has 2 MiB
LOGITS_PER_SLICE_GPU = 2**25  # there, starting a kernel costs more than a cache saves


def target_logprobs_and_entropies(logits: Tensor, targets: Tensor, entropy_grad: bool = False) -> tuple[Tensor, Tensor]:
    """Log-probability of each target and entropy of its distribution, in nats, both [R]. Overwrites `logits`.

    logits: float32 [R, V]. Nothing else may use them, so pass the fresh output of a linear layer. targets: [R].
    Gradients flow through the log-probabilities, and through the entropies if `entropy_grad`.
    """
    logprobs, entropies = _TargetLogprobs.apply(logits, targets, entropy_grad)
    return logprobs, entropies if entropy_grad else entropies.detach()


@torch.no_grad()
def target_logprobs(logits: Tensor, targets: Tensor) -> Tensor:
    """The log-probabilities [R] of `targets` [R] under `logits` [R, V].

    They equal those of `target_logprobs_and_entropies` bit for bit. Entropies would read all logits three more times.
    """
    logprobs = [
        torch.log_softmax(logits[rows], -1).gather(-1, targets[rows, None]) for rows in _iter_row_slices(logits)
    ]
    return torch.cat(logprobs).squeeze(-1)


class _TargetLogprobs(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, logits: Tensor, targets: Tensor, entropy_grad: bool) -> tuple[Tensor, Tensor]:
        buffer, entropies = logits.detach(), torch.empty_like(logits[:, 0])
        for rows in _iter_row_slices(buffer):
            log_probs = torch.log_softmax(buffer[rows], -1)
            torch.sum(log_probs.exp().mul_(log_probs), -1, out=entropies[rows])
            buffer[rows] = log_probs
        entropies.neg_()
        ctx.save_for_backward(buffer, targets, entropies)
        ctx.entropy_grad = entropy_grad
        return buffer.gather(-1, targets[:, None]).squeeze(-1), entropies

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, grad_logprobs: Tensor, grad_entropies: Tensor) -> tuple[Tensor, None, None]:
        """d log p(t) / d logit i = [i = t] - p(i); d H / d logit i = -p(i) (log p(i) + H)."""
        buffer, targets, entropies = ctx.saved_tensors
        for rows in _iter_row_slices(buffer):
            log_probs, weight = buffer[rows], grad_logprobs[rows, None]
            if ctx.entropy_grad:
                weight = weight + grad_entropies[rows, None] * (log_probs + entropies[rows, None])
            log_probs.exp_().mul_(weight.neg())
        buffer.scatter_add_(-1, targets[:, None], grad_logprobs[:, None])
        return buffer, None, None


def _iter_row_slices(logits: Tensor) -> Iterator[slice]:
    """Slices of a few rows each, at least one."""
    rows = max(1, (LOGITS_PER_SLICE_GPU if logits.is_cuda else LOGITS_PER_SLICE_CPU) // logits.shape[-1])
    for first in range(0, len(logits), rows):
        yield slice(first, first + rows)
