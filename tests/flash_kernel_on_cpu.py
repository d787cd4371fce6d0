"""Gives PyTorch's flash kernel for packed sequences a stand-in on the CPU, so that the real `varlen_attn` runs there.

The stand-in follows the kernel's documented formula. It also takes float32, so that tests can be exact.
"""

from contextlib import contextmanager
from itertools import pairwise

import torch


def _compute_weights(query, key, boundaries, is_causal, scale, left, right):
    """[heads, tokens, tokens]: the softmax over the keys that each query may see."""
    places = torch.arange(len(query))
    sequences = torch.bucketize(places, boundaries, right=True)
    distance = places[:, None] - places
    allowed = sequences[:, None] == sequences
    if left >= 0:
        allowed &= distance <= left
    if is_causal or right >= 0:
        allowed &= -distance <= (0 if is_causal else right)
    return (scale * query.transpose(0, 1) @ key.permute(1, 2, 0)).masked_fill(~allowed, -torch.inf).softmax(-1)


def _expand_heads(query, *tensors):
    return [tensor.float().repeat_interleave(query.shape[1] // tensor.shape[1], 1) for tensor in (query, *tensors)]


def _forward(query, key, value, cu_q, cu_k, max_q, max_k, dropout, is_causal, debug, *, scale=None, **options):
    assert query.dtype == key.dtype == value.dtype
    assert query.shape[-1] == key.shape[-1] == value.shape[-1] <= 256
    assert query.shape[-1] % 8 == 0
    assert query.stride(-1) == key.stride(-1) == value.stride(-1) == 1
    assert cu_q.dtype == torch.int32
    assert torch.equal(cu_q, cu_k)
    assert cu_q[-1] == len(query)
    assert max_q == max_k == max(end - start for start, end in pairwise(cu_q.tolist()))
    with torch.autocast("cpu", enabled=False):
        queries, keys, values = _expand_heads(query, key, value)
        window = options["window_size_left"], options["window_size_right"]
        weights = _compute_weights(queries, keys, cu_q, is_causal, scale or query.shape[-1] ** -0.5, *window)
        output = (weights @ values.transpose(0, 1)).transpose(0, 1).to(query.dtype).contiguous()
    return output, torch.zeros(query.shape[1], len(query)), torch.empty(0), torch.empty(0), torch.empty(0)


def _backward(gradient, query, key, value, out, lse, cu_q, cu_k, max_q, max_k, dropout, is_causal, *_, **options):
    scale = options.get("scale") or query.shape[-1] ** -0.5
    queries, keys, values = _expand_heads(query, key, value)
    window = options["window_size_left"], options["window_size_right"]
    weights = _compute_weights(queries, keys, cu_q, is_causal, scale, *window)
    queries, keys, values, gradient = (tensor.transpose(0, 1) for tensor in (queries, keys, values, gradient.float()))
    of_weights = gradient @ values.mT
    of_logits = scale * weights * (of_weights - (weights * of_weights).sum(-1, keepdim=True))
    by_head = of_logits @ keys, of_logits.mT @ queries, weights.mT @ gradient
    return tuple(
        result.unflatten(0, (tensor.shape[1], -1)).sum(1).transpose(0, 1).to(tensor.dtype).contiguous()
        for result, tensor in zip(by_head, (query, key, value), strict=True)
    )


@contextmanager
def flash_kernel_on_cpu():
    with torch.library._scoped_library("aten", "IMPL") as library:
        library.impl("_flash_attention_forward", _forward, "CPU")
        library.impl("_flash_attention_backward", _backward, "CPU")
        yield
