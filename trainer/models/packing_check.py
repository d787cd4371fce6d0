"""Checks whether a kernel for packed sequences gives a model the results of padded ones.

A kernel gets the boundaries of the sequences. A convolution or a recurrent layer does not, and so it silently mixes the
end of one sequence into the start of the next. A kernel also silently ignores an unknown mask or option.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.functional import scaled_dot_product_attention
from transformers import AttentionInterface, AttentionMaskInterface, PreTrainedModel

from minrl.trainer.models.attention_choice import AttentionKind
from minrl.trainer.models.loading import get_language_model
from minrl.trainer.models.varlen_attention import DeferredMask, defer_mask

FLASH_ATTENTION = "flash_attention_2"  # Hugging Face's name
HEAD_SIZES = {
    AttentionKind.flash: range(1, 257),
    # On some GPUs, such as the RTX 4090, PyTorch has no backward pass for the sizes between these.
    AttentionKind.varlen: (*range(8, 193, 8), *range(232, 257, 8)),
}
_KERNEL_NAMES = {AttentionKind.flash: "flash-attn", AttentionKind.varlen: "PyTorch's flash kernel"}
_PROBE_ATTENTION = "minrl_by_boundaries"
_PROBE_LENGTH = 3  # of each sequence of the check
_FIRST_PROBE_TOKEN = 10  # lower ones are often padding
_PROBE_TOLERANCE = 0.01  # relative; equal sequences may round differently at different places
# Besides its tensors, attention may only get tensors that it does not need. Others are sinks, biases or chosen keys.
_HARMLESS_TENSORS = ("position_ids", "cache_position", "cu_seq_lens_k")


@dataclass(frozen=True, slots=True)
class AttentionCall:
    """What one layer asks of its attention."""

    query: Tensor
    value_size: int
    is_causal: bool
    mask: object
    options: dict[str, Any]


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """Whether one packed sequence has influenced the next, and the calls of all layers."""

    leaks: bool
    calls: list[AttentionCall]


def find_packing_obstacle(model: PreTrainedModel, kind: AttentionKind) -> str | None:
    """Why the model cannot train on packed sequences with this kernel; None if it can.

    A model with weights must also pass a measurement. One on the meta device is judged by its modules alone.
    """
    obstacle = next(_iter_module_obstacles(model, kind), None)
    if obstacle or model.device.type == "meta":
        return obstacle
    try:
        packed = probe_packed_sequences(model)
        if packed.leaks:
            return "it mixes packed sequences"
        if not _has_right_positions(packed, probe_packed_sequences(model, with_positions=False)):
            return "it gives packed sequences other positions"
    except (RuntimeError, TypeError, ValueError, LookupError, AttributeError) as error:
        return f"it raises {type(error).__name__} on packed sequences"
    return next((obstacle for call in packed.calls for obstacle in _iter_call_obstacles(call, kind)), None)


def _iter_module_obstacles(model: PreTrainedModel, kind: AttentionKind) -> Iterator[str]:
    decoder = get_language_model(model)
    # transformers forbids flash-attn for some models only because of their images.
    declared = model if kind is AttentionKind.flash else decoder
    kernels = getattr(declared, "_compatible_flash_implementations", None) or [FLASH_ATTENTION]
    if not (declared._supports_flash_attn and FLASH_ATTENTION in kernels and decoder._can_set_attn_implementation()):
        yield f"{_KERNEL_NAMES[kind]} lacks its kind of attention"
    if kind is AttentionKind.varlen and not decoder._supports_sdpa:
        yield "its attention needs more than PyTorch's kernels offer, such as a cap on its logits"
    for module in decoder.modules():
        if isinstance(module, nn.Conv1d):
            yield "its convolutions would mix packed sequences"
        if (size := getattr(module, "head_dim", None)) and size not in HEAD_SIZES[kind]:
            yield f"{_KERNEL_NAMES[kind]} supports no heads of size {size}"


def _iter_call_obstacles(call: AttentionCall, kind: AttentionKind) -> Iterator[str]:
    kernel, head_size = _KERNEL_NAMES[kind], call.query.shape[-1]
    if head_size not in HEAD_SIZES[kind] or call.value_size > head_size:
        yield f"{kernel} supports no heads of size {head_size} with values of size {call.value_size}"
    for name, value in call.options.items():
        if isinstance(value, Tensor) and name not in _HARMLESS_TENSORS:
            yield f"{kernel} lacks the option {name} of its attention"
    if kind is AttentionKind.varlen and call.options.get("softcap") is not None:
        yield f"{kernel} lacks the option softcap of its attention"
    if not (call.is_causal and isinstance(call.mask, DeferredMask) and _is_causal_mask(call.mask)):
        yield f"{kernel} lacks its attention mask"
    elif kind is AttentionKind.flash and call.mask.window != call.options.get("sliding_window"):
        yield f"transformers does not pass its sliding window to {kernel}"


def _is_causal_mask(mask: DeferredMask) -> bool:
    """Whether the mask of the first sequence is causal, within its window."""
    if (allowed := mask.build()) is None:
        return True
    first = allowed[0, 0, :_PROBE_LENGTH, :_PROBE_LENGTH]
    return torch.equal(first, torch.ones_like(first).tril().triu(1 - (mask.window or _PROBE_LENGTH)))


def _has_right_positions(packed: ProbeResult, plain: ProbeResult) -> bool:
    """Whether each packed sequence gets the queries of one at the start of a row without `position_ids`.

    Some families ignore `position_ids`, and others count from 2. Only the first layer is compared, because in bfloat16
    the rounding grows with each one.
    """
    expected, _, _ = plain.calls[0].query.float().chunk(3, dim=2)
    first, _, last = packed.calls[0].query.float().chunk(3, dim=2)
    return all((found - expected).norm() <= _PROBE_TOLERANCE * expected.norm() for found in (first, last))


@torch.no_grad()
def probe_packed_sequences(model: PreTrainedModel, with_positions: bool = True) -> ProbeResult:
    """Packs three equal sequences. The embeddings of the middle one are NaN, so any leak shows, however small it is."""

    def poison_middle(_: nn.Module, tokens: object, states: Tensor) -> Tensor:
        first, middle, last = states.chunk(3, dim=1)
        return torch.cat([first, middle * torch.nan, last], dim=1)

    decoder = get_language_model(model)
    original = decoder.config._attn_implementation
    positions = torch.arange(_PROBE_LENGTH, device=model.device).repeat(1, 3)
    boundaries = _PROBE_LENGTH * torch.arange(4, dtype=torch.int32, device=model.device)
    calls: list[AttentionCall] = []
    decoder.set_attn_implementation(_PROBE_ATTENTION)
    try:
        with model.get_input_embeddings().register_forward_hook(poison_middle):
            output = model.base_model(
                input_ids=positions + _FIRST_PROBE_TOKEN,
                position_ids=positions if with_positions else None,
                cu_seq_lens_q=boundaries,
                cu_seq_lens_k=boundaries,
                max_length_q=_PROBE_LENGTH,
                max_length_k=_PROBE_LENGTH,
                use_cache=False,
                attention_calls=calls,
            )
    finally:
        decoder.set_attn_implementation(original)
    return ProbeResult(bool(output.last_hidden_state[:, -_PROBE_LENGTH:].isnan().any()), calls)


def _attend_by_boundaries(
    module: nn.Module,
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attention_mask: object,
    *,
    cu_seq_lens_q: Tensor,
    attention_calls: list[AttentionCall],
    **options: Any,
) -> tuple[Tensor, None]:
    """Stands in for the kernels, because the model is not on its GPU yet. Tensors are [1, heads, tokens, head size]."""
    is_causal = options.get("is_causal") is not False and getattr(module, "is_causal", True)
    attention_calls.append(AttentionCall(query, value.shape[-1], is_causal, attention_mask, options))
    outputs = []
    for start, end in pairwise(cu_seq_lens_q.tolist()):
        queries, keys, values = (tensor[:, :, start:end] for tensor in (query, key, value))
        outputs.append(scaled_dot_product_attention(queries, keys, values, is_causal=True, enable_gqa=True))
    return torch.cat(outputs, dim=2).transpose(1, 2).contiguous(), None


AttentionInterface.register(_PROBE_ATTENTION, _attend_by_boundaries)
AttentionMaskInterface.register(_PROBE_ATTENTION, defer_mask)
