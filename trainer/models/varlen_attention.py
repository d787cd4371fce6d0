"""Attention on packed sequences with PyTorch's flash kernel, `varlen_attn`, which needs no build.

The kernel takes grouped heads, a scale and a sliding window. `packing_check` keeps models that need more away from it.

`set_attn_implementation(VARLEN_ATTENTION)` makes a model use this. Called without boundaries, it is plain sdpa.
"""

from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.attention.varlen import varlen_attn
from transformers import AttentionInterface, AttentionMaskInterface
from transformers.integrations.sdpa_attention import sdpa_attention_forward
from transformers.masking_utils import sdpa_mask

VARLEN_ATTENTION = "minrl_varlen"  # its name in transformers


@dataclass(frozen=True, slots=True)
class DeferredMask:
    """The arguments of a layer's mask. N packed tokens need no mask, and it would have N * N entries."""

    arguments: dict[str, Any]

    @property
    def window(self) -> int | None:
        """How many tokens each one attends to, including itself; None for all.

        Some families, such as Qwen2-MoE, give their sliding window only to the mask.
        """
        return self.arguments.get("local_size")

    def build(self) -> Tensor | None:
        """bool [B, 1, queries, keys]; None for plain causal attention."""
        mask: Tensor | None = sdpa_mask(**self.arguments)
        return mask


def defer_mask(**arguments: Any) -> DeferredMask:
    return DeferredMask(arguments)


def varlen_attention_forward(
    module: nn.Module,
    query: Tensor,
    key: Tensor,
    value: Tensor,
    attention_mask: DeferredMask | Tensor | None,
    *,
    cu_seq_lens_q: Tensor | None = None,
    max_length_q: int = 0,
    **options: Any,
) -> tuple[Tensor, None]:
    """The attention function as transformers calls it.

    query: [1, Hq, N, d], key: [1, Hkv, N, d], value: [1, Hkv, N, dv] with dv <= d. Returns [1, N, Hq, dv].
    """
    if cu_seq_lens_q is None:
        mask = attention_mask.build() if isinstance(attention_mask, DeferredMask) else attention_mask
        padded: tuple[Tensor, None] = sdpa_attention_forward(module, query, key, value, mask, **options)
        return padded
    if options.get("dropout") or not isinstance(attention_mask, DeferredMask):
        raise ValueError("attention on packed sequences supports neither dropout nor a custom mask")
    # Autocast does not know this operator, and rotary embeddings and norms return float32.
    device_type = query.device.type
    dtype = torch.get_autocast_dtype(device_type) if torch.is_autocast_enabled(device_type) else value.dtype
    query, key, value = (tensor.squeeze(0).transpose(0, 1).to(dtype) for tensor in (query, key, value))
    value_size = value.shape[-1]
    if value_size < query.shape[-1]:  # as in DeepSeek's latent attention; the kernel has one head size
        value = nn.functional.pad(value, (0, query.shape[-1] - value_size))
    window = attention_mask.window
    states = varlen_attn(
        query,
        key,
        value,
        cu_seq_lens_q,
        cu_seq_lens_q,
        max_length_q,
        max_length_q,
        scale=options.get("scaling"),
        window_size=(-1 if window is None else window - 1, 0),  # tokens before and after each one
        enable_gqa=query.shape[1] != key.shape[1],
    )
    assert isinstance(states, Tensor)
    return states.narrow(-1, 0, value_size).unsqueeze(0), None


AttentionInterface.register(VARLEN_ATTENTION, varlen_attention_forward)
AttentionMaskInterface.register(VARLEN_ATTENTION, defer_mask)
