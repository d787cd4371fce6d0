"""The keys and values of all rows that are being decoded, in memory that is allocated once."""

import torch
from torch import Tensor


class KVCache:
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
        self._keys_values = torch.zeros(layers, 2, rows, kv_heads, positions, head_dim, dtype=dtype, device=device)
        heads = torch.arange(2 * rows * kv_heads, device=device).view(2, rows, kv_heads).transpose(0, 1)
        # [rows, 2 Hkv]: where each head's keys or values begin in a layer that is viewed as [-1, d]
        self._head_offsets = heads.flatten(1) * positions

    def fill(self, layer: int, rows: Tensor, keys_values: Tensor) -> None:
        """Writes keys and values [R, L, 2 Hkv, d] of positions 0 to L - 1 of `rows` [R]."""
        length, kv_heads = keys_values.shape[1], self._keys_values.shape[3]
        self._keys_values[layer, :, rows, :, :length] = keys_values.unflatten(2, (2, kv_heads)).permute(2, 0, 3, 1, 4)

    def compute_write_indices(self, positions: Tensor) -> Tensor:
        """The indices [R, 2 Hkv] for `append`, for `positions` [R] of the first R rows. All layers share them."""
        return self._head_offsets[: len(positions)] + positions[:, None]

    def append(self, layer: int, indices: Tensor, keys_values: Tensor, length: int) -> tuple[Tensor, Tensor]:
        """Writes one token's keys and values [R, 2 Hkv, d] at `indices` [R, 2 Hkv].

        Returns all keys and all values, [R, Hkv, length, d] each.
        """
        layer_cache = self._keys_values[layer]
        layer_cache.view(-1, layer_cache.shape[-1])[indices] = keys_values
        keys, values = layer_cache[:, : len(indices), :, :length]
        return keys, values

    def compute_value_indices(self, rows: int, group_size: int, length: int) -> tuple[Tensor, Tensor]:
        """For `sum_values`: where the values of each query are, and where each query's begin. All layers share them."""
        kv_heads, device = self._keys_values.shape[3], self._keys_values.device
        starts = self._head_offsets[:rows, kv_heads:].int().repeat_interleave(group_size)
        indices = (starts[:, None] + torch.arange(length, dtype=torch.int32, device=device)).flatten()
        return indices, torch.arange(0, len(indices), length, dtype=torch.int32, device=device)

    def sum_values(self, layer: int, weights: Tensor, indices: tuple[Tensor, Tensor]) -> Tensor:
        """[R, Hkv G, d]: the sums of each head's values, with `weights` [R, Hkv, G, L] for their positions.

        It equals `weights @ values`. On a CPU, this takes half the time of so many small matrix products.
        """
        vectors = self._keys_values[layer].flatten(0, -2)
        sums, *_ = torch.embedding_bag(vectors, *indices, per_sample_weights=weights.flatten())
        return sums.view(len(weights), -1, vectors.shape[-1])

    def move(self, sources: Tensor, targets: Tensor, max_length: int) -> None:
        """Copies the first `max_length` positions of rows `sources` to rows `targets`, in all layers."""
        self._keys_values[:, :, targets, :, :max_length] = self._keys_values[:, :, sources, :, :max_length]
