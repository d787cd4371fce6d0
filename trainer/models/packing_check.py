"""Checks whether a model keeps packed sequences apart.

flash-attn gets the boundaries of the sequences. A convolution or a recurrent layer does not, and so it silently mixes
the end of one sequence into the start of the next.
"""

from itertools import pairwise
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.functional import scaled_dot_product_attention
from transformers import AttentionInterface, PreTrainedModel

from minrl.trainer.models.loading import get_language_model

FLASH_ATTENTION = "flash_attention_2"  # Hugging Face's name
MAX_FLASH_HEAD_SIZE = 256
_PROBE_ATTENTION = "minrl_by_boundaries"
_PROBE_LENGTH = 3  # of the two sequences of the check


def find_packing_obstacle(model: PreTrainedModel) -> str | None:
    """Why the model cannot train on packed sequences with flash-attn; None if it can.

    A model with weights must also pass a measurement. One on the meta device is judged by its modules alone.
    """
    modules = list(get_language_model(model).modules())
    kernels = getattr(model, "_compatible_flash_implementations", None) or [FLASH_ATTENTION]
    if not model._supports_flash_attn or FLASH_ATTENTION not in kernels:
        return "flash-attn lacks its kind of attention"
    if any(isinstance(module, nn.Conv1d) for module in modules):
        return "its convolutions would mix packed sequences"
    if any((getattr(module, "head_dim", None) or 0) > MAX_FLASH_HEAD_SIZE for module in modules):
        return f"flash-attn supports no heads larger than {MAX_FLASH_HEAD_SIZE}"
    if model.device.type == "meta":
        return None
    try:
        return "it mixes packed sequences" if leaks_between_sequences(model) else None
    except (RuntimeError, TypeError, ValueError, LookupError) as error:
        return f"it raises {type(error).__name__} on packed sequences"


@torch.no_grad()
def leaks_between_sequences(model: PreTrainedModel) -> bool:
    """Packs two sequences, and sets the embeddings of the first to NaN. Any leak then shows, however small it is."""

    def poison_first(_: nn.Module, tokens: object, states: Tensor) -> Tensor:
        return torch.cat([states[:, :_PROBE_LENGTH] * torch.nan, states[:, _PROBE_LENGTH:]], dim=1)

    decoder = get_language_model(model)
    original = decoder.config._attn_implementation
    positions = torch.arange(_PROBE_LENGTH, device=model.device).repeat(1, 2)
    boundaries = torch.tensor([0, _PROBE_LENGTH, 2 * _PROBE_LENGTH], dtype=torch.int32, device=model.device)
    decoder.set_attn_implementation(_PROBE_ATTENTION)
    try:
        with model.get_input_embeddings().register_forward_hook(poison_first):
            output = model.base_model(
                input_ids=positions,
                position_ids=positions,
                cu_seq_lens_q=boundaries,
                cu_seq_lens_k=boundaries,
                max_length_q=_PROBE_LENGTH,
                max_length_k=_PROBE_LENGTH,
                use_cache=False,
            )
    finally:
        decoder.set_attn_implementation(original)
    return bool(output.last_hidden_state[:, _PROBE_LENGTH:].isnan().any())


def _attend_by_boundaries(
    module: nn.Module, query: Tensor, key: Tensor, value: Tensor, *_: object, cu_seq_lens_q: Tensor, **options: Any
) -> tuple[Tensor, None]:
    """Stands in for flash-attn, because the model is not on its GPU yet. Tensors are [1, heads, tokens, head size]."""
    outputs = []
    for start, end in pairwise(cu_seq_lens_q.tolist()):
        queries, keys, values = (tensor[:, :, start:end] for tensor in (query, key, value))
        outputs.append(scaled_dot_product_attention(queries, keys, values, is_causal=True, enable_gqa=True))
    return torch.cat(outputs, dim=2).transpose(1, 2), None


AttentionInterface.register(_PROBE_ATTENTION, _attend_by_boundaries)
