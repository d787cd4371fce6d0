"""Chooses a model's attention, and with it the layout of sequences in a pass: padded, packed, or as a prefix tree.

- flash: flash-attn's variable-length kernel, on a CUDA device in bfloat16. Sequences are concatenated in one row [1, N]
  without padding, and the kernel gets their boundaries. Not run on a GPU yet: packing is tested on a CPU, with an
  attention that takes the same arguments. Only models that pass `packing_check` get it.
- sdpa: torch's own fused attention, on any device. Llama, Qwen2 and Qwen3 models get a prefix tree, in which common
  prefixes appear once, and attention copies its tokens to rows (`tree_attention`). For other models, sequences are
  sorted by length and padded on the right to [B, L].
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import torch
from transformers import PreTrainedModel
from transformers.utils import is_flash_attn_2_available

from minrl.core.errors import ConfigError
from minrl.trainer.config import EngineConfig
from minrl.trainer.config.choices import Attention, Dtype
from minrl.trainer.config.device import hide_broken_flash_attn
from minrl.trainer.models.config_files import supports_prefix_tree
from minrl.trainer.models.loading import choose_padded_attention
from minrl.trainer.models.packing_check import FLASH_ATTENTION, find_packing_obstacle
from minrl.trainer.models.tree_attention import TREE_ATTENTION

log = logging.getLogger(__name__)

SDPA = "sdpa"  # Hugging Face's name
PADDED_ATTENTIONS = (SDPA, "eager", TREE_ATTENTION)  # ROWS pads too if it gets no rows


def get_compute_dtype(config: EngineConfig, device: torch.device) -> torch.dtype:
    """The dtype that `engine.dtype` means on this device."""
    return resolve_dtype(config.dtype, device)


def resolve_dtype(dtype: Dtype, device: torch.device) -> torch.dtype:
    """Converts the setting to a torch dtype. Auto is bfloat16 on a GPU and float32 on a CPU."""
    bf16 = dtype is Dtype.bfloat16 or (dtype is Dtype.auto and device.type == "cuda")
    return torch.bfloat16 if bf16 else torch.float32


def choose_attention_backend(config: EngineConfig, device: torch.device) -> str:
    """The attention to load a model with. Raises `ConfigError` if flash is required but cannot run."""
    if config.attention is Attention.sdpa:
        return SDPA
    obstacle = _find_flash_obstacle(config, device)
    if config.attention is Attention.flash and obstacle:
        raise ConfigError(f"engine.attention=flash {obstacle}: set engine.attention=auto, which then takes sdpa")
    return SDPA if obstacle else FLASH_ATTENTION


def uses_packed_sequences(model: PreTrainedModel) -> bool:
    """Whether the model's attention supports packed sequences, which are concatenated in one row."""
    return model.config._attn_implementation not in PADDED_ATTENTIONS


def configure_attention(model: PreTrainedModel, config: EngineConfig, device: torch.device) -> None:
    """Sets the attention of `model`: flash-attn, else tree attention if the model supports it, else padded.

    Models with sliding-window attention keep plain sdpa, because rows would ignore the window. Those that cannot
    train on packed sequences get no flash-attn.
    """
    if choose_attention_backend(config, device) == FLASH_ATTENTION and check_flash_support(model, config):
        model.set_attn_implementation(FLASH_ATTENTION)
    elif supports_prefix_tree(model.config.to_dict()):
        model.set_attn_implementation(TREE_ATTENTION)
    else:
        model.set_attn_implementation(choose_padded_attention(type(model)))


def check_flash_support(model: PreTrainedModel, config: EngineConfig) -> bool:
    """Whether the model can train with flash-attn. If not, raises `ConfigError` for engine.attention=flash."""
    obstacle = find_packing_obstacle(model)
    if obstacle is None:
        return True
    name = type(model).__name__
    if config.attention is Attention.flash:
        raise ConfigError(f"engine.attention=flash does not support {name}, because {obstacle}: set it to auto")
    log.info("%s trains on padded sequences, because %s", name, obstacle)
    return False


def uses_prefix_tree(model: PreTrainedModel) -> bool:
    """Whether sequences may share their common prefixes in a pass."""
    return bool(model.config._attn_implementation == TREE_ATTENTION)


@contextmanager
def use_padded_attention(model: PreTrainedModel) -> Iterator[None]:
    """Makes the model attend by sdpa within the block: generation in float32 cannot use a kernel for bfloat16."""
    original = model.config._attn_implementation
    if original not in PADDED_ATTENTIONS:
        model.set_attn_implementation(SDPA)
    try:
        yield
    finally:
        if original not in PADDED_ATTENTIONS:
            model.set_attn_implementation(original)


def _find_flash_obstacle(config: EngineConfig, device: torch.device) -> str | None:
    if device.type != "cuda":
        return "needs a CUDA device"
    if get_compute_dtype(config, device) is not torch.bfloat16:
        return "computes in bfloat16 only, and engine.dtype is float32"
    if error := hide_broken_flash_attn():
        return f"needs flash-attn, which fails to import ({error})"
    if not is_flash_attn_2_available():
        return "needs the package flash-attn (`make flash-attn`)"
    return None
