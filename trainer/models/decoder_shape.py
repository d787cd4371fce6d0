"""A decoder's sizes, and what follows from them: parameters, operations and bytes per token.

The formulas are for Llama, Qwen2 and Qwen3 in Hugging Face's implementation. A trial sizes its passes by them, and so
does its forecast, which must not import PyTorch.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from minrl.config import EngineConfig
from minrl.trainer.models.family import get_family


@dataclass(frozen=True, slots=True)
class Precision:
    """What decides the size of a pass's values, besides the model's shape.

    compute: bytes per value in matrix products. weights: bytes per weight, which matters only without adapters.
    """

    compute: int
    weights: int
    lora_rank: int = 0

    @property
    def residual(self) -> int:
        """Bytes per value between the layers. With adapters, all engines have float32 there."""
        return 4 if self.lora_rank else self.weights

    def norm_bytes(self, input_bytes: int) -> int:
        """A norm stores each input in float32, and also the normalised value if its weight is trained."""
        return 4 if self.lora_rank else 4 + input_bytes


@dataclass(frozen=True, slots=True)
class DecoderShape:
    """The sizes of a decoder.

    - attention_width: query heads * head size
    - kv_width: key (or value) heads * head size
    - tied: the head shares the weights of the embedding
    - shares_prompts: a pass can hold a prompt once for all its responses
    - extra_norm_width: a token's values in a layer's norms beyond Llama's two, such as those of queries and keys
    - counted_parameters, counted_adapter: of another family, all parameters and those of an adapter of rank 1
    """

    hidden_size: int
    intermediate_size: int
    num_layers: int
    attention_width: int
    kv_width: int
    vocab_size: int
    max_positions: int
    tied: bool
    qkv_bias: bool
    counted_parameters: int | None = None
    counted_adapter: int | None = None
    shares_prompts: bool = True
    extra_norm_width: int = 0

    @property
    def head_parameters(self) -> int:
        """Parameters of the matrix that turns a hidden state into logits."""
        return self.vocab_size * self.hidden_size

    @property
    def body_parameters(self) -> int:
        """Parameters of the matrices that every token is multiplied with, in all layers."""
        attention = 2 * self.hidden_size * (self.attention_width + self.kv_width)
        return self.num_layers * (attention + 3 * self.hidden_size * self.intermediate_size)

    @property
    def parameters(self) -> int:
        if self.counted_parameters is not None:
            return self.counted_parameters
        bias = self.num_layers * (self.attention_width + 2 * self.kv_width) if self.qkv_bias else 0
        norms = (2 * self.num_layers + 1) * self.hidden_size
        return self.body_parameters + bias + norms + self.head_parameters * (1 if self.tied else 2)

    def adapter_parameters(self, rank: int) -> int:
        """Parameters of LoRA's two matrices next to each linear layer except the head; 0 for rank 0."""
        if self.counted_adapter is not None:
            return rank * self.counted_adapter
        attention = 2 * (2 * self.hidden_size + self.attention_width + self.kv_width)
        return self.num_layers * rank * (attention + 3 * (self.hidden_size + self.intermediate_size))

    def forward_flops(self, tokens: float, predicted: float, context: float) -> float:
        """Operations for `tokens` tokens that attend to `context` others on average. `predicted` of them need logits.

        There is one multiplication and one addition for each weight of a matrix. For each pair of tokens, there are
        those of queries * keys and of scores * values.
        """
        pairs = 4 * self.num_layers * self.attention_width * context
        return tokens * (2 * self.body_parameters + pairs) + predicted * 2 * self.head_parameters

    def cache_bytes(self, width: int) -> int:
        """Bytes for a token's keys and values in all layers, at `width` bytes per value."""
        return 2 * self.num_layers * self.kv_width * width

    def activation_bytes(self, precision: Precision) -> float:
        """Bytes that a token stores in one layer for the backward pass, in Hugging Face's modules with fused attention.

        Five projections read the results of the two norms. With autocast, each stores its own bfloat16 copy. In
        float32, each of the seven adapters also stores its small intermediate values.
        """
        compute, residual = precision.compute, precision.residual
        norms = 2 * self.hidden_size * precision.norm_bytes(residual)
        norms += self.extra_norm_width * precision.norm_bytes(compute)
        inputs = (2 if compute == residual else 5) * compute * self.hidden_size
        adapters = 7 * compute * precision.lora_rank if compute == 4 else 0
        return norms + inputs + adapters + self.attention_bytes(compute) + 4 * compute * self.intermediate_size

    def attention_bytes(self, compute: int) -> int:
        """The part of `activation_bytes` that fused attention stores: queries, keys, values and its result."""
        return 2 * compute * (self.attention_width + self.kv_width)


def parse_decoder_shape(content: Mapping[str, Any]) -> DecoderShape:
    """The shape in a config.json that has all sizes. The experts that a token visits count as one MLP."""
    heads = int(content["num_attention_heads"])
    head_size = int(content.get("head_dim") or content["hidden_size"] // heads)
    kv_heads = int(content.get("num_key_value_heads") or heads)
    family = content.get("model_type")
    experts_width = content["num_experts_per_tok"] * content["moe_intermediate_size"] if family == "qwen3_moe" else 0
    return DecoderShape(
        hidden_size=int(content["hidden_size"]),
        intermediate_size=int(experts_width or content["intermediate_size"]),
        num_layers=int(content["num_hidden_layers"]),
        attention_width=heads * head_size,
        kv_width=kv_heads * head_size,
        vocab_size=int(content["vocab_size"]),
        max_positions=int(content["max_position_embeddings"]),
        tied=bool(content.get("tie_word_embeddings", False)),
        qkv_bias=bool(content.get("attention_bias", family == "qwen2")),
        shares_prompts=get_family(content).shares_prefixes,
        extra_norm_width=(heads + kv_heads) * head_size if family in ("qwen3", "qwen3_moe") else 0,
    )


def count_recomputed_layers(engine: EngineConfig, shape: DecoderShape) -> int:
    return max(0, shape.num_layers - engine.stored_layers) if engine.gradient_checkpointing else 0


@dataclass(frozen=True, slots=True)
class StoredBytes:
    """What a pass stores for its backward pass, in all layers: for a token, and for each further copy of a token.

    Only tree attention has such copies (`trainer.models.tree_attention`).
    """

    token: float
    copy: float

    @property
    def copy_weight(self) -> float:
        """How many tokens of a pass's budget one copy takes. So a full pass stores as much whatever its lengths."""
        return self.copy / self.token


def estimate_stored_bytes(
    shape: DecoderShape, engine: EngineConfig, precision: Precision, is_tree: bool
) -> StoredBytes:
    """A recomputed layer stores only its input. If all are recomputed, one at a time has its activations."""
    recomputed = count_recomputed_layers(engine, shape)
    layers = max(1, shape.num_layers - recomputed)
    layer_bytes = shape.activation_bytes(precision)
    if is_tree:  # attention stores its result in rows, and the next projection stores it by token
        layer_bytes += precision.compute * shape.attention_width
    outside = shape.hidden_size * (recomputed * precision.residual + precision.norm_bytes(precision.residual))
    return StoredBytes(layers * layer_bytes + outside, layers * shape.attention_bytes(precision.compute) * is_tree)
