"""The keys and values of all rows that are being decoded, in memory that is allocated once."""

from __future__ import annotations

import torch
from torch import Tensor


class Cache:
    """A tensor [layers, 2, rows, Hkv, positions, d], with keys before values.

    It starts with zeros, because masked values must be finite.
    """

    def __init__(
        self,
        layers: int,
        rows: int,
        kv_heads: int,
        positions: int,
        head_dim: int,
        dtype: torch.dtype,
        device: torch.device,
    ) -> None:
        self._held = torch.zeros(layers, 2, rows, kv_heads, positions, head_dim, dtype=dtype, device=device)
        lines = torch.arange(2 * rows * kv_heads, device=device).view(2, rows, kv_heads).transpose(0, 1)
        self._lines = lines.flatten(1) * positions  # [rows, 2 Hkv]: where each line begins in a layer, as [..., d]

    def fill(self, layer: int, rows: Tensor, both: Tensor) -> None:
        """Writes keys and values [R, L, 2 Hkv, d] of positions 0 to L - 1 of `rows` [R]."""
        length, kv_heads = both.shape[1], self._held.shape[3]
        self._held[layer, :, rows, :, :length] = both.unflatten(2, (2, kv_heads)).permute(2, 0, 3, 1, 4)

    def at(self, places: Tensor) -> Tensor:
        """Where `append` writes the values at `places` [R] of the first R rows. It is the same for all layers."""
        return self._lines[: len(places)] + places[:, None]

    def append(self, layer: int, where: Tensor, both: Tensor, reach: int) -> tuple[Tensor, Tensor]:
        """Writes keys and values [R, 2 Hkv, d] at `where`, from `at`.

        Returns all keys and all values, [R, Hkv, reach, d].
        """
        held = self._held[layer]
        held.view(-1, held.shape[-1])[where] = both
        keys, values = held[:, : len(where), :, :reach]
        return keys, values

    def move(self, sources: Tensor, targets: Tensor, reach: int) -> None:
        """Copies the first `reach` positions of rows `sources` to rows `targets`, in all layers."""
        self._held[:, :, targets, :, :reach] = self._held[:, :, sources, :, :reach]
