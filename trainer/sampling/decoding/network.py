"""A decoder of the Llama family as plain tensor operations, so that a step has no overhead from modules.

The formulas are those of transformers' Llama, Qwen2 and Qwen3: RMSNorm before attention and MLP, rotary positions,
grouped queries, and a gated SiLU. Projections of the same input are combined into one.
`find_unsupported_reason` checks that a model has exactly this form.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional
from transformers import PreTrainedModel

from minrl.trainer.models.adapter_weights import LoraAdapter, linear_with_adapter, stack_adapters
from minrl.trainer.models.cpu_kernels import multiply_by_weight, pack_weight
from minrl.trainer.models.family import get_family
from minrl.trainer.models.lora import get_weight_and_adapter, is_lora_layer
from minrl.trainer.models.prefix_tree import build_prefix_tree
from minrl.trainer.models.tree_attention import attend_to_ancestors, build_row_layout
from minrl.trainer.sampling.decoding.kv_cache import KVCache

ROPE_TYPES = ("default", "linear", "llama3", "yarn")  # types whose frequencies do not depend on the length of the text


class FusedLinear:
    """Computes several linear `layers` of the same input as one, in `dtype`. `order` rearranges their outputs."""

    def __init__(self, layers: Sequence[nn.Linear], dtype: torch.dtype, order: Tensor | None = None) -> None:
        rows = slice(None) if order is None else order
        weights, adapters = zip(*map(get_weight_and_adapter, layers), strict=True)
        self._weight = (weights[0] if len(weights) == 1 else torch.cat(weights)).to(dtype)[rows]
        self._bias = None
        if any(layer.bias is not None for layer in layers):
            self._bias = torch.cat([_bias_or_zeros(layer) for layer in layers]).to(dtype)[rows]
        self._adapter = None
        if adapters[0] is not None:
            down, up = stack_adapters(adapters)
            self._adapter = LoraAdapter(down, up[rows])
        if self._adapter is None:
            self._weight = pack_weight(self._weight)

    def __call__(self, x: Tensor) -> Tensor:
        if self._adapter is not None:
            return linear_with_adapter(x, self._weight, self._bias, self._adapter)
        return multiply_by_weight(x, self._weight, self._bias)


def _bias_or_zeros(layer: nn.Linear) -> Tensor:
    return layer.weight.new_zeros(layer.out_features) if layer.bias is None else layer.bias.detach()


@dataclass(frozen=True, slots=True)
class DecoderLayerWeights:
    """The weights of one layer.

    qkv: [(Hq + 2 Hkv) d, H], out: [H, Hq d], gate_up: [2 I, H], down: [H, I], norms: [H]. In each query and key head,
    values that are rotated together are next to each other. of_heads: Qwen3's norms of these, [Hq + Hkv, d].
    """

    before_attention: Tensor
    qkv: FusedLinear
    out: FusedLinear
    before_mlp: Tensor
    gate_up: FusedLinear
    down: FusedLinear
    of_heads: Tensor | None


def find_unsupported_reason(model: PreTrainedModel) -> str | None:
    """Why `NativeDecoder` does not support `model`, or None if it does."""
    config = model.config
    if not get_family(config.to_dict()).decodes_natively:
        return f"the layers of this {config.model_type} are not like Llama's"
    if config.rope_parameters["rope_type"] not in ROPE_TYPES:
        return f"its rotary positions are of the kind {config.rope_parameters['rope_type']!r}"
    for name, module in model.named_modules():
        if name.endswith("_proj") and type(module) is not nn.Linear and not is_lora_layer(module):
            return f"{name} is a {type(module).__name__}, no plain layer"
    return None


class NativeDecoder:
    """The weights of `model` in `dtype`, copied once. Create a new object after each update.

    `positions` is the number of positions available.
    """

    def __init__(self, model: PreTrainedModel, dtype: torch.dtype, positions: int) -> None:
        config, body = model.config, model.base_model
        self.heads = config.num_attention_heads
        self.kv_heads = config.num_key_value_heads
        self.head_dim = body.layers[0].self_attn.head_dim
        self.eps = config.rms_norm_eps
        self._eps = torch.tensor(self.eps, dtype=torch.float32, device=body.norm.weight.device)
        self.dtype = dtype
        self.embedding = body.embed_tokens.weight.detach()
        self.norm = body.norm.weight.detach().float()
        head = model.get_output_embeddings()
        self.vocabulary_size = len(head.weight)
        self._head = FusedLinear((head,), dtype)
        position_ids = torch.arange(positions, device=self.embedding.device)[None]
        cos, sin = body.rotary_emb(self.norm[None].float(), position_ids)
        half = self.head_dim // 2
        rotated = (self.heads + self.kv_heads) * self.head_dim
        rows = torch.arange(rotated + self.kv_heads * self.head_dim, device=self.embedding.device)
        paired = rows[:rotated].view(-1, 2, half).transpose(1, 2).flatten()
        order = torch.cat((paired, rows[rotated:]))
        self.layers = [_extract_layer_weights(layer, dtype, order) for layer in body.layers]
        self._rotations = torch.complex(cos[0, :, :half], sin[0, :, :half])
        self._scales = torch.ones(self.heads + self.kv_heads, 1, device=self.embedding.device)
        self._scales[: self.heads] = self.head_dim**-0.5  # scales the attention scores, by scaling the queries

    def prefill(self, prompts: Sequence[tuple[int, ...]], cache: KVCache, rows: Tensor) -> Tensor:
        """[P, H]: the last state of each prompt. Common prefixes, such as a system text, are computed once.

        Writes the keys and values of prompt p to the cache's row `rows[p]`.
        """
        device, tree = self.embedding.device, build_prefix_tree(prompts)
        layout = build_row_layout(tree, device)
        columns = np.arange(max(map(len, prompts)))
        padded = np.stack([path.take(columns, mode="clip") for path in tree.paths])  # `step` hides the padding
        tokens, depths, nodes = (torch.from_numpy(array).to(device) for array in (tree.tokens, tree.depths, padded))

        def attend(layer_index: int, queries: Tensor, keys_values: Tensor) -> Tensor:
            cache.fill(layer_index, rows, keys_values[nodes])
            keys, values = keys_values.chunk(2, 1)
            if keys.is_cuda and keys.dtype is torch.float32:  # no kernel has groups in float32
                keys, values = (tensor.repeat_interleave(self.heads // self.kv_heads, 1) for tensor in (keys, values))
            return attend_to_ancestors(queries, keys, values, layout, scale=1.0)

        return self._forward(tokens, self._rotations[depths], attend)[nodes[:, -1]]

    def step(self, tokens: Tensor, position_ids: Tensor, cache: KVCache, max_length: int) -> Tensor:
        """[R, H]: the states after one more token per row.

        `tokens` [R] are at positions `position_ids` [R], all below `max_length`.
        """
        rows = len(tokens)
        is_future = torch.arange(max_length, device=position_ids.device) > position_ids[:, None]
        mask = torch.zeros(rows, 1, 1, max_length, dtype=self.dtype, device=position_ids.device)
        mask = mask.masked_fill_(is_future[:, None, None], -torch.inf)
        write_indices = cache.compute_write_indices(position_ids)
        value_indices = None
        if self.dtype is torch.float32 and not mask.is_cuda:
            value_indices = cache.compute_value_indices(rows, self.heads // self.kv_heads, max_length)

        def attend(layer_index: int, queries: Tensor, keys_values: Tensor) -> Tensor:
            """Treats the queries of a group like a sequence, because all of them use the same keys.

            So no keys are copied. For so few float32 queries on a CPU, separate operations are faster than torch's
            fused kernel. Other types need that kernel, which computes scores in float32.
            """
            keys, values = cache.append(layer_index, write_indices, keys_values, max_length)
            queries = queries.unflatten(1, (self.kv_heads, -1))
            if value_indices is None:
                return functional.scaled_dot_product_attention(queries, keys, values, mask, scale=1.0).flatten(1, 2)
            scores = torch.matmul(queries, keys.transpose(-1, -2)).add_(mask)
            return cache.sum_values(layer_index, torch.softmax(scores, -1), value_indices)

        return self._forward(tokens, self._rotations[position_ids], attend)

    def logits(self, states: Tensor) -> Tensor:
        """float32 logits [R, V] for states [R, H]."""
        return self._head(states.to(self.dtype)).float()

    def _forward(self, tokens: Tensor, rotations: Tensor, attend: Callable[[int, Tensor, Tensor], Tensor]) -> Tensor:
        """States [N, H] of `tokens` [N], whose positions are rotated by `rotations` [N, d / 2].

        `attend` gets queries [N, Hq, d], and keys and values together as [N, 2 Hkv, d].
        """
        states = functional.embedding(tokens, self.embedding).float()
        rotations = rotations[:, None] * self._scales
        for layer_index, layer in enumerate(self.layers):
            qkv = layer.qkv(self._rms_norm(states, layer.before_attention))
            qkv = self._apply_rope(qkv.view(*tokens.shape, -1, self.head_dim), rotations, layer.of_heads)
            attended = attend(layer_index, qkv[..., : self.heads, :], qkv[..., self.heads :, :])
            states += layer.out(attended.reshape(*tokens.shape, -1))
            gate_up = layer.gate_up(self._rms_norm(states, layer.before_mlp))
            gate, up = gate_up.chunk(2, -1)
            states += layer.down(functional.silu(gate).mul_(up))
        return self._rms_norm(states, self.norm)

    def _apply_rope(self, qkv: Tensor, rotations: Tensor, norms: Tensor | None) -> Tensor:
        """Rotates the queries and keys in `qkv` in place. A rotation is a product of complex numbers, in float32."""
        queries_keys = qkv[..., : len(self._scales), :]
        upcast = queries_keys.float()
        if norms is not None:
            upcast.mul_(upcast.square().mean(-1, keepdim=True).add_(self.eps).rsqrt_()).mul_(norms)
        torch.view_as_complex(upcast.unflatten(-1, (-1, 2))).mul_(rotations)
        if upcast.dtype is not qkv.dtype:
            queries_keys.copy_(upcast)
        return qkv

    def _rms_norm(self, states: Tensor, weight: Tensor) -> Tensor:
        if states.is_cuda:
            return functional.rms_norm(states, weight.shape, weight, self.eps).to(self.dtype)
        # A CPU has no fused kernel for it, and PyTorch's own formula has twice as many operations.
        lengths = torch.linalg.vector_norm(states, dim=-1, keepdim=True)
        scales = torch.addcmul(self._eps, lengths, lengths, value=1 / len(weight)).rsqrt_()
        return (states * scales).mul_(weight).to(self.dtype)


def _extract_layer_weights(layer: Any, dtype: torch.dtype, order: Tensor) -> DecoderLayerWeights:
    """The weights of one layer. `order` is the new order of the rows of queries, keys and values."""
    attention, mlp = layer.self_attn, layer.mlp
    of_heads = None
    if hasattr(attention, "q_norm"):
        norms = ((attention.q_norm, attention.q_proj), (attention.k_norm, attention.k_proj))
        weights = torch.cat([norm.weight.repeat(linear.out_features // attention.head_dim) for norm, linear in norms])
        of_heads = weights.detach()[order[: len(weights)]].float().view(-1, attention.head_dim)
    return DecoderLayerWeights(
        before_attention=layer.input_layernorm.weight.detach().float(),
        qkv=FusedLinear((attention.q_proj, attention.k_proj, attention.v_proj), dtype, order),
        out=FusedLinear((attention.o_proj,), dtype),
        before_mlp=layer.post_attention_layernorm.weight.detach().float(),
        gate_up=FusedLinear((mlp.gate_proj, mlp.up_proj), dtype),
        down=FusedLinear((mlp.down_proj,), dtype),
        of_heads=of_heads,
    )
