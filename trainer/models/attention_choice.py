"""The rule for which attention a model gets. A trial and its forecast both ask it, so it imports no PyTorch."""

from collections.abc import Callable
from enum import StrEnum
from importlib.util import find_spec

from minrl.config.choices import Attention


class AttentionKind(StrEnum):
    """An attention kernel with its layout of sequences, in the order of preference.

    - flash: flash-attn's kernel. Sequences are packed: concatenated in one row [1, N], each with its own prompt.
    - tree: PyTorch's sdpa, on a prefix tree in which common prefixes appear once (`tree_attention`).
    - varlen: PyTorch's flash kernel, on packed sequences (`varlen_attention`).
    - padded: PyTorch's sdpa or plain operations, on sequences that are padded on the right to [B, L].
    """

    flash = "flash"
    tree = "tree"
    varlen = "varlen"
    padded = "padded"

    @property
    def packs(self) -> bool:
        return self in (AttentionKind.flash, AttentionKind.varlen)


def choose_attention(
    setting: Attention, runs_flash_kernels: bool, has_flash_attn: bool, supports: Callable[[AttentionKind], bool]
) -> AttentionKind:
    """The first attention that the setting, the machine and the model allow.

    runs_flash_kernels: the model computes in bfloat16, on an Ampere GPU or a later one.
    supports: whether an attention is right for the model. It is only asked about those that could be chosen.
    """
    if setting is Attention.flash:
        return AttentionKind.flash
    may_pack = setting is Attention.auto and runs_flash_kernels
    if may_pack and has_flash_attn and supports(AttentionKind.flash):
        return AttentionKind.flash
    if supports(AttentionKind.tree):
        return AttentionKind.tree
    if may_pack and supports(AttentionKind.varlen):
        return AttentionKind.varlen
    return AttentionKind.padded


def is_flash_attn_installed() -> bool:
    """For forecasts, which may run without a GPU. A trial also checks that the package imports."""
    return find_spec("flash_attn_2_cuda") is not None
