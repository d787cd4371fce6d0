"""A decoder's sizes, and what follows from them: parameters, operations and bytes per token.

The formulas are for Qwen2 and Llama in Hugging Face's implementation, and the number of parameters is exact. Other
families are built on torch's meta device, which needs no memory. Their parameters are counted there. Their activations
and their cache are those of a Llama with as many operations for each token, and so only approximate.

A pretrained model's sizes come only from its config.json. `model_configs/` has the sizes from that file for the models
of presets, under their names on the Hub, so that built-in sweeps are planned without a network.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, MissingError
from minrl.core.files import parse_user_path
from minrl.trainer.config import ModelConfig
from minrl.trainer.config.check_cache import run_cached_check
from minrl.trainer.config.choices import Architecture
from minrl.trainer.config.hub import download_model_config, find_cached_file, is_hub_name
from minrl.trainer.config.model import list_model_paths
from minrl.trainer.config.run_names import TOY_VOCAB_SIZE
from minrl.trainer.models.config_files import supports_prefix_tree

SHIPPED_CONFIGS_DIR = Path(__file__).with_name("model_configs")
_SIZE_KEYS = {
    "hidden_size",
    "intermediate_size",
    "num_hidden_layers",
    "num_attention_heads",
    "vocab_size",
    "max_position_embeddings",
}


@dataclass(frozen=True, slots=True)
class DecoderShape:
    """The sizes of a decoder.

    - attention_width: query heads * head size
    - kv_width: key (or value) heads * head size
    - tied: the head shares the weights of the embedding
    - shares_prompts: a pass can hold a prompt once for all its responses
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

    def activation_bytes(self, compute: int, residual: int, rank: int = 0) -> float:
        """Bytes that a token stores in one layer for the backward pass, in Hugging Face's modules with fused attention.

        compute: bytes per value in matrix products. residual: bytes per value between the layers. With autocast these
        are 2 and 4: normalised values stay in float32, and each projection stores a bfloat16 copy of its input. With
        adapters of a `rank`, frozen norms store less. In float32, each of the seven adapters also stores its small
        intermediate values.
        """
        full, frozen = {(4, 4): (32, 24), (2, 4): (30, 22), (2, 2): (20, 16)}[compute, residual]
        stream = (frozen if rank else full) * self.hidden_size + (7 * compute * rank if compute == 4 else 0)
        return stream + 2 * compute * self.kv_width + 4 * compute * self.intermediate_size

    def attention_bytes(self, compute: int) -> int:
        """The part of `activation_bytes` that fused attention stores: queries, keys, values and its result."""
        return 2 * compute * (self.attention_width + self.kv_width)


def read_decoder_shape(model: ModelConfig) -> DecoderShape:
    """The shape of a toy model from its settings, or that of a pretrained one from its config.json.

    Raises `MissingError` if that file is not available, and `ConfigError` if it does not describe a decoder.
    """
    if model.path is None:
        return _shape_from_settings(model)
    file = _require_model_config_file(model.path)
    try:
        content = json.loads(file.read_text())
        family, has_all_sizes = content.get("model_type"), content.keys() >= _SIZE_KEYS
        if family is None or (family in list(Architecture) and has_all_sizes):
            return _shape_from_json(content)
        return _shape_from_meta_model(file, file.stat().st_mtime_ns)
    except ConfigError:
        raise
    except (KeyError, ValueError, TypeError, AttributeError, ZeroDivisionError) as error:
        raise ConfigError(f"{file} does not give the shape of a decoder: {error} is missing or no number") from error


def find_model_config_file(path: str) -> Path | None:
    """The config.json of a model: in its folder, in the Hub's cache, shipped with minrl, or else from the Hub."""
    local = parse_user_path(path, "model.path") / "config.json"
    if local.is_file():
        return local
    return find_cached_file(path, "config.json") or find_shipped_config_file(path) or download_model_config(path)


def find_shipped_config_file(path: str) -> Path | None:
    """The sizes from the config.json of a model that has a preset; None for other models."""
    file = SHIPPED_CONFIGS_DIR / f"{path.replace('/', '--')}.json"
    return file if is_hub_name(path) and file.is_file() else None


def list_unknown_sizes(models: Iterable[ModelConfig]) -> list[str]:
    """Those of `list_model_paths` whose config.json is not available."""
    return [path for path in list_model_paths(models) if find_model_config_file(path) is None]


def describe_unknown_size(path: str) -> str:
    return f"the size of {path} is unknown, because its config.json is not available here"


def _require_model_config_file(path: str) -> Path:
    if (file := find_model_config_file(path)) is None:
        raise MissingError(f"{describe_unknown_size(path)}: download the model, or give a folder with that file")
    return file


def has_exact_shape(model: ModelConfig) -> bool:
    """Whether this is a pretrained model of known size, and the formulas cover its family."""
    file = None if model.path is None else find_model_config_file(model.path)
    return file is not None and json.loads(file.read_text()).get("model_type") in list(Architecture)


@cache
def _shape_from_meta_model(file: Path, modified_ns: int) -> DecoderShape:
    return DecoderShape(**run_cached_check("shape", [file.read_bytes()], lambda: asdict(_measure_meta_model(file))))


def _measure_meta_model(file: Path) -> DecoderShape:
    """The shape of a model of another family, or with default sizes, which is built on the meta device.

    transformers knows where each family keeps its sizes, and the defaults of those that config.json leaves out.
    """
    from minrl.trainer.models.loading import build_meta_model, get_language_model, load_hf_config
    from minrl.trainer.models.lora import list_linear_layers
    from minrl.trainer.models.prompt_lengths import get_context_length

    model = build_meta_model(load_hf_config(file))
    decoder = get_language_model(model)
    text_config = decoder.config
    # Not by attributes, because transformers rejects those that differ between layers.
    sizes = text_config.to_dict()
    sizes |= {name: sizes.get(alias) for name, alias in text_config.attribute_map.items() if sizes.get(name) is None}
    sizes |= {"intermediate_size": 0, "max_position_embeddings": get_context_length(model.config) or 2**20}
    without_mlp = _shape_from_json(sizes)
    matrices = [layer.get_parameter("weight") for layer in list_linear_layers(decoder).values()]
    experts = [weight for name, weight in decoder.named_parameters() if ".experts." in name and weight.dim() == 3]
    experts_per_token = sizes.get("num_experts_per_tok") or sizes.get("top_k_experts") or 1
    active = sum(matrix.numel() for matrix in matrices) + experts_per_token * sum(stack[0].numel() for stack in experts)
    mlp_width = (active - without_mlp.body_parameters) / (3 * without_mlp.hidden_size * without_mlp.num_layers)
    return replace(
        without_mlp,
        intermediate_size=max(0, round(mlp_width)),
        tied=model.get_output_embeddings().weight is model.get_input_embeddings().weight,
        counted_parameters=sum(parameter.numel() for parameter in model.parameters()),
        counted_adapter=sum(sum(matrix.shape) for matrix in matrices),
        shares_prompts=supports_prefix_tree(model.config.to_dict()),
    )


def _shape_from_settings(model: ModelConfig) -> DecoderShape:
    head_size = model.hidden_size // model.num_heads
    return DecoderShape(
        hidden_size=model.hidden_size,
        intermediate_size=model.intermediate_size,
        num_layers=model.num_layers,
        attention_width=model.hidden_size,
        kv_width=(model.num_kv_heads or model.num_heads) * head_size,
        vocab_size=TOY_VOCAB_SIZE,
        max_positions=model.max_positions,
        tied=model.tie_embeddings,
        qkv_bias=model.architecture is Architecture.qwen2,
    )


def _shape_from_json(content: Mapping[str, Any]) -> DecoderShape:
    heads = int(content["num_attention_heads"])
    head_size = int(content.get("head_dim") or content["hidden_size"] // heads)
    return DecoderShape(
        hidden_size=int(content["hidden_size"]),
        intermediate_size=int(content["intermediate_size"]),
        num_layers=int(content["num_hidden_layers"]),
        attention_width=heads * head_size,
        kv_width=int(content.get("num_key_value_heads") or heads) * head_size,
        vocab_size=int(content["vocab_size"]),
        max_positions=int(content["max_position_embeddings"]),
        tied=bool(content.get("tie_word_embeddings", False)),
        qkv_bias=bool(content.get("attention_bias", content.get("model_type") == "qwen2")),
        shares_prompts=supports_prefix_tree(content),
    )
