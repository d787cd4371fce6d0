"""Sets a model's attention, and with it the layout of sequences in a pass: padded, packed, or as a prefix tree.

`attention_choice` has the kinds, and the rule that chooses one. This module tells it what the machine and the model
support.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import torch
from transformers import PreTrainedModel
from transformers.utils import is_flash_attn_2_available

from minrl.config import EngineConfig
from minrl.config.choices import Attention, Dtype
from minrl.config.device import hide_broken_flash_attn
from minrl.config.machine import MIN_CAPABILITY_BFLOAT16
from minrl.core.errors import ConfigError
from minrl.trainer.models.attention_choice import AttentionKind, choose_attention
from minrl.trainer.models.family import get_family
from minrl.trainer.models.loading import choose_padded_attention
from minrl.trainer.models.packing_check import FLASH_ATTENTION, find_packing_obstacle
from minrl.trainer.models.tree_attention import TREE_ATTENTION
from minrl.trainer.models.varlen_attention import VARLEN_ATTENTION

log = logging.getLogger(__name__)

SDPA = "sdpa"  # Hugging Face's name
PADDED_ATTENTIONS = (SDPA, "eager", TREE_ATTENTION)  # tree attention pads too if it gets no rows
_IMPLEMENTATIONS = {
    AttentionKind.flash: FLASH_ATTENTION,
    AttentionKind.tree: TREE_ATTENTION,
    AttentionKind.varlen: VARLEN_ATTENTION,
}


def get_compute_dtype(config: EngineConfig, device: torch.device) -> torch.dtype:
    """The dtype that `engine.dtype` means on this device."""
    return resolve_dtype(config.dtype, device)


def resolve_dtype(dtype: Dtype, device: torch.device) -> torch.dtype:
    """Converts the setting to a torch dtype. Auto is bfloat16 on a GPU and float32 on a CPU."""
    bf16 = dtype is Dtype.bfloat16 or (dtype is Dtype.auto and device.type == "cuda")
    return torch.bfloat16 if bf16 else torch.float32


def uses_packed_sequences(model: PreTrainedModel) -> bool:
    """Whether the model's attention supports packed sequences, which are concatenated in one row."""
    return model.config._attn_implementation not in PADDED_ATTENTIONS


def configure_attention(model: PreTrainedModel, config: EngineConfig, device: torch.device) -> None:
    """Sets the attention of `model` for `device`. Raises `ConfigError` if flash-attn is required but cannot run."""
    if config.attention is Attention.flash:
        if obstacle := _find_kernel_obstacle(config, device) or _find_flash_attn_obstacle():
            raise ConfigError(f"engine.attention=flash {obstacle}: set engine.attention=auto")
        require_flash_support(model)
    runs_kernels = _find_kernel_obstacle(config, device) is None
    has_flash_attn = runs_kernels and _find_flash_attn_obstacle() is None
    kind = choose_attention(config.attention, runs_kernels, has_flash_attn, partial(supports_attention, model))
    model.set_attn_implementation(_IMPLEMENTATIONS.get(kind) or choose_padded_attention(type(model)))


def supports_attention(model: PreTrainedModel, kind: AttentionKind) -> bool:
    """Whether this attention gives the model the results of padded sequences. Logs why a kernel cannot pack them."""
    if kind is AttentionKind.tree:
        return get_family(model.config.to_dict()).shares_prefixes
    if kind.packs and (obstacle := find_packing_obstacle(model, kind)):
        log.info("%s does not pack sequences for %s attention, because %s", type(model).__name__, kind, obstacle)
        return False
    return True


def require_flash_support(model: PreTrainedModel) -> None:
    """Raises `ConfigError` if the model cannot train with flash-attn."""
    if obstacle := find_packing_obstacle(model, AttentionKind.flash):
        name = type(model).__name__
        raise ConfigError(f"engine.attention=flash does not support {name}, because {obstacle}: set it to auto")


def uses_prefix_tree(model: PreTrainedModel) -> bool:
    """Whether sequences may share their common prefixes in a pass."""
    return bool(model.config._attn_implementation == TREE_ATTENTION)


@contextmanager
def use_padded_attention(model: PreTrainedModel) -> Iterator[None]:
    """Makes the model take padded sequences within the block: generation in float32 cannot use a flash kernel."""
    original = model.config._attn_implementation
    if original not in PADDED_ATTENTIONS:
        model.set_attn_implementation(choose_padded_attention(type(model)))
    try:
        yield
    finally:
        if original not in PADDED_ATTENTIONS:
            model.set_attn_implementation(original)


def _find_kernel_obstacle(config: EngineConfig, device: torch.device) -> str | None:
    """Why no flash kernel can run, be it flash-attn's or PyTorch's."""
    if device.type != "cuda":
        return "needs a CUDA device"
    if get_compute_dtype(config, device) is not torch.bfloat16:
        return "computes in bfloat16 only, and engine.dtype is float32"
    if torch.cuda.get_device_capability(device) < MIN_CAPABILITY_BFLOAT16:
        return "needs an Ampere GPU or a later one"
    return None


def _find_flash_attn_obstacle() -> str | None:
    if error := hide_broken_flash_attn():
        return f"needs flash-attn, which fails to import ({error})"
    if not is_flash_attn_2_available():
        return "needs the package flash-attn (`make flash-attn`)"
    return None
