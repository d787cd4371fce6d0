"""Reads the shape of a model before it is loaded.

For Qwen2 and Llama, the number of parameters follows from the sizes. Other families are built on torch's meta device,
which needs no memory. Their parameters and norms are counted there. Their other activations and their cache are those
of a Llama with as many operations for each token, and so only approximate.

A pretrained model's sizes come only from its config.json. `model_configs/` has the sizes from that file for the models
of presets, under their names on the Hub, so that built-in sweeps are planned without a network.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict, replace
from functools import cache
from pathlib import Path

from minrl.config import ModelConfig
from minrl.config.check_cache import run_cached_check
from minrl.config.choices import Architecture
from minrl.config.hub import download_model_config, find_cached_file, is_hub_name
from minrl.config.model import list_model_paths
from minrl.config.run_names import TOY_VOCAB_SIZE
from minrl.core.errors import ConfigError, MissingError
from minrl.core.files import parse_user_path
from minrl.trainer.models.decoder_shape import DecoderShape, parse_decoder_shape
from minrl.trainer.models.family import get_family

SHIPPED_CONFIGS_DIR = Path(__file__).with_name("model_configs")
_SIZE_KEYS = {
    "hidden_size",
    "intermediate_size",
    "num_hidden_layers",
    "num_attention_heads",
    "vocab_size",
    "max_position_embeddings",
}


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
            return parse_decoder_shape(content)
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
    from minrl.trainer.models.lora import list_adapted_layers, list_linear_layers
    from minrl.trainer.models.prompt_lengths import get_context_length

    model = build_meta_model(load_hf_config(file))
    decoder = get_language_model(model)
    text_config = decoder.config
    # Not by attributes, because transformers rejects those that differ between layers.
    sizes = text_config.to_dict()
    sizes |= {name: sizes.get(alias) for name, alias in text_config.attribute_map.items() if sizes.get(name) is None}
    sizes["num_hidden_layers"] = text_config.num_hidden_layers  # some families calculate it
    sizes |= {"intermediate_size": 0, "max_position_embeddings": get_context_length(model.config) or 2**20}
    without_mlp = replace(parse_decoder_shape(sizes), intermediate_size=0)
    matrices = [layer.get_parameter("weight") for layer in list_linear_layers(decoder).values()]
    experts = [weight for name, weight in decoder.named_parameters() if ".experts." in name and weight.dim() == 3]
    experts_per_token = sizes.get("num_experts_per_tok") or sizes.get("top_k_experts") or 1
    active = sum(matrix.numel() for matrix in matrices) + experts_per_token * sum(stack[0].numel() for stack in experts)
    mlp_width = (active - without_mlp.body_parameters) / (3 * without_mlp.hidden_size * without_mlp.num_layers)
    per_head = {"q_norm": without_mlp.attention_width, "k_norm": without_mlp.kv_width}
    normed = sum(
        per_head.get(name.rpartition(".")[2]) or module.weight.numel()
        for name, module in decoder.named_modules()
        if "." in name and type(module).__name__.endswith("Norm") and getattr(module, "weight", None) is not None
    )
    return replace(
        without_mlp,
        extra_norm_width=max(0, normed // without_mlp.num_layers - 2 * without_mlp.hidden_size),
        intermediate_size=max(0, round(mlp_width)),
        tied=model.get_output_embeddings().weight is model.get_input_embeddings().weight,
        counted_parameters=sum(parameter.numel() for parameter in model.parameters()),
        counted_adapter=sum(
            sum(layer.get_parameter("weight").shape) for layer in list_adapted_layers(decoder).values()
        ),
        shares_prompts=get_family(model.config.to_dict()).shares_prefixes,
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
