"""Loads a model of any family with transformers, and accounts for each tensor of the model and of its files.

transformers only logs a tensor that is missing or left over. It then trains random weights, or another network.

So load models only here. `Engine.weights` includes stored buffers, and each copy and save checks that it is complete.
"""

import copy
import logging
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
import transformers
from huggingface_hub.errors import StrictDataclassError
from safetensors import SafetensorError
from transformers import AutoConfig, PreTrainedConfig, PreTrainedModel

from minrl.config.hub import is_in_hub_cache, must_load_from_cache
from minrl.core.errors import ConfigError, MissingError
from minrl.core.values import join_truncated
from minrl.trainer.models.weight_files import read_meta_tensors

DEQUANTIZABLE_METHODS = ("fp8", "mxfp4")  # transformers expands these without further packages


@dataclass(frozen=True)
class ModelInventory:
    """A model on torch's meta device, and the names of the tensors in its files that it does not use."""

    model: PreTrainedModel
    unused: tuple[str, ...]


def load_hf_config(path: Path | str) -> PreTrainedConfig:
    """Only the configuration of a model. Raises `ConfigError` if there is none."""
    with translate_loading_errors(path):
        return AutoConfig.from_pretrained(path, trust_remote_code=False, local_files_only=must_load_from_cache(path))


def load_checked_model(path: Path | str, dtype: torch.dtype, attention: str | None = None) -> PreTrainedModel:
    """The model in a folder or of a hub name, with only its language model trainable.

    Raises `ConfigError` if its tensors do not match its configuration.
    """
    model, _ = _load_pretrained(
        path, path, dtype=dtype, attn_implementation=attention, local_files_only=must_load_from_cache(path)
    )
    return model


def inspect_model(folder: Path) -> ModelInventory:
    """Makes the checks of `load_checked_model` from the headers of the files, without memory for any weight."""
    stored = read_meta_tensors(folder)
    # The meta device has no kernels, even if the user has turned them on.
    model, unexpected = _load_pretrained(
        folder, None, state_dict=dict(stored), device_map="meta", dtype=torch.float32, use_kernels=False
    )
    loaded = {name.removeprefix(f"{model.base_model_prefix}.") for name in model.state_dict()}
    others = [name for name in stored if name.removeprefix(f"{model.base_model_prefix}.") not in loaded]
    patterns = [*(model._keys_to_ignore_on_load_unexpected or ()), r"rotary_emb\.inv_freq$", r"\.position_ids$"]
    ignored = [name for name in others if any(re.search(pattern, name) for pattern in patterns)]
    return ModelInventory(model, tuple(sorted({*unexpected, *ignored})))


def build_meta_model(hf_config: PreTrainedConfig) -> PreTrainedModel:
    """The model of this configuration, without weights."""
    model_class, hf_config = _choose_model_class(hf_config)
    with translate_loading_errors(hf_config.name_or_path), torch.device("meta"):
        model: PreTrainedModel = model_class._from_config(
            hf_config, attn_implementation=choose_padded_attention(model_class)
        )
    _freeze_other_modalities(model)
    _keep_hooks_next_to_vllm(model)
    return model


def describe_trained_model(stored: PreTrainedConfig) -> PreTrainedConfig:
    """The configuration of the model that `load_checked_model` makes of files with this one."""
    model_class, hf_config = _choose_model_class(copy.deepcopy(stored))
    hf_config.architectures = [model_class.__name__]
    vars(hf_config).pop("quantization_config", None)
    return hf_config


def choose_padded_attention(model_class: type[PreTrainedModel]) -> str:
    """sdpa, unless the family needs more than it offers, such as the attention sinks of gpt-oss."""
    return "sdpa" if model_class._supports_sdpa else "eager"


def get_language_model(model: PreTrainedModel) -> PreTrainedModel:
    """The module with the layers that read text. For a model without images or audio, that is the model itself."""
    is_multimodal = model.config.get_text_config(decoder=True) is not model.config
    decoder: PreTrainedModel = model.get_decoder() if is_multimodal else model
    return decoder


def count_cached_values(model: PreTrainedModel) -> int:
    """The keys and values of one token in all layers. Recurrent layers, and those that read another's, have none."""
    decoder = get_language_model(model)
    if widths := [layer.out_features for name, layer in decoder.named_modules() if name.endswith(".k_proj")]:
        return int(2 * sum(widths))
    config = decoder.config
    head_size = getattr(config, "head_dim", None) or config.hidden_size // config.num_attention_heads
    kv_heads = getattr(config, "num_key_value_heads", None) or config.num_attention_heads
    return int(2 * config.num_hidden_layers * kv_heads * head_size)


def find_decoder_name(model: PreTrainedModel) -> str:
    """The name of the module with the layers that read text, such as ``model.language_model``."""
    decoder = get_language_model(model).base_model
    return str(next(name for name, module in model.named_modules() if module is decoder))


def read_quantization(hf_config: PreTrainedConfig) -> str | None:
    """The method with which the weights are quantized. Raises `ConfigError` if they cannot be dequantized."""
    quantization = getattr(hf_config, "quantization_config", None)
    if not quantization:
        return None
    method = str(quantization.get("quant_method", "an unknown method"))
    if method not in DEQUANTIZABLE_METHODS:
        raise ConfigError(
            f"the model at {hf_config.name_or_path} is quantized with {method}, which minrl cannot train: use the "
            "unquantized model"
        )
    return method


@contextmanager
def translate_loading_errors(path: Path | str) -> Iterator[None]:
    """Turns an error of transformers into a one-line `ConfigError`.

    transformers raises the same classes for a missing model and for its own faults. So only the files tell which it is.
    """
    try:
        yield
    except StrictDataclassError as error:
        raise ConfigError(f"the config.json of {path} is invalid: {' '.join(str(error).split())}") from error
    except (OSError, ValueError, KeyError, ImportError, SafetensorError) as error:
        reason = str(error).strip().partition("\n")[0].rstrip(".")
        if isinstance(error, OSError | ValueError) and not _has_config_file(path):
            raise ConfigError(f"no model at {path}: {reason}") from error
        if isinstance(error, OSError) and must_load_from_cache(path):
            raise MissingError(
                f"the cached copy of {path} is incomplete ({reason}): run `hf download {path}` with access to the "
                "Hugging Face Hub"
            ) from error
        raise ConfigError(
            f"transformers {transformers.__version__} cannot load the model at {path} ({type(error).__name__}: "
            f"{reason}). Check the model's files, and your packages with `pip check`"
        ) from error


def _has_config_file(path: Path | str) -> bool:
    return Path(path, "config.json").is_file() or is_in_hub_cache(str(path), "config.json")


def _choose_model_class(config: PreTrainedConfig) -> tuple[type[PreTrainedModel], PreTrainedConfig]:
    """The class of `AutoModelForCausalLM`, or else of `AutoModelForImageTextToText`, with its part of `config`."""
    for classes in (transformers.MODEL_FOR_CAUSAL_LM_MAPPING, transformers.MODEL_FOR_IMAGE_TEXT_TO_TEXT_MAPPING):
        if type(config) in classes and not config.is_encoder_decoder:
            model_class = classes[type(config)]
            is_text_only = model_class.config_class is config.sub_configs.get("text_config")
            return model_class, config.get_text_config() if is_text_only else config
    raise ConfigError(
        f"the model at {config.name_or_path} has the type {config.model_type}, which is not a causal language model: "
        "use a decoder-only model"
    )


def _load_pretrained(
    path: Path | str, weights_path: Path | str | None, **options: Any
) -> tuple[PreTrainedModel, Collection[str]]:
    """The model, and the harmless tensors that transformers has not expected."""
    stored_config = load_hf_config(path)
    is_quantized = read_quantization(stored_config) is not None
    model_class, hf_config = _choose_model_class(stored_config)
    if is_quantized:
        hf_config.quantization_config = {**stored_config.quantization_config, "dequantize": True}
    options["attn_implementation"] = options.get("attn_implementation") or choose_padded_attention(model_class)
    try:
        with translate_loading_errors(path), _without_load_report():
            model, report = model_class.from_pretrained(
                weights_path, config=hf_config, output_loading_info=True, ignore_mismatched_sizes=True, **options
            )
    except RuntimeError as error:
        if "conversion" not in str(error):
            raise
        raise _mismatch_error(path, "has tensors that cannot be joined, such as incomplete experts") from error
    _check_load_report(path, model, report)
    if is_quantized:
        _cast_dequantized(model, options["dtype"])
    _freeze_other_modalities(model)
    _keep_hooks_next_to_vllm(model)
    return model, report["unexpected_keys"]


def _check_load_report(path: Path | str, model: PreTrainedModel, report: Mapping[str, Any]) -> None:
    if missing := sorted(report["missing_keys"]):
        raise _mismatch_error(path, f"lacks {join_truncated(missing, 3)}")
    if mismatched := report["mismatched_keys"]:
        name, stored, needed = min(mismatched)
        raise _mismatch_error(path, f"has {name} with the shape {list(stored)} instead of {list(needed)}")
    if surplus := sorted(name for name in report["unexpected_keys"] if _is_language_model_tensor(name, model)):
        raise _mismatch_error(path, f"has no place for {join_truncated(surplus, 3)}")


def _mismatch_error(path: Path | str, problem: str) -> ConfigError:
    return ConfigError(
        f"the model at {path} {problem}. Its weights do not match its config.json: download or save the model again"
    )


def _is_language_model_tensor(name: str, model: PreTrainedModel) -> bool:
    """Whether a left-over tensor was part of the language model, such as a further layer, a bias or an adapter.

    Others are harmless, such as a value head next to the model, or a stored attention mask.
    """
    modules = dict(model.named_modules())
    prefix = find_decoder_name(model)
    owner, _, kind = name.rpartition(".")
    return hasattr(modules.get(owner), "weight") or (kind == "weight" and name.startswith(f"{prefix}."))


def _cast_dequantized(model: PreTrainedModel, dtype: torch.dtype) -> None:
    """transformers gives dequantized weights a type of its own choice."""
    for parameter in model.parameters():
        parameter.data = parameter.data.to(dtype)


def _keep_hooks_next_to_vllm(model: PreTrainedModel) -> None:
    """Once vLLM has run a class of transformers, it marks each new decoder of that class, and skips its hooks."""
    for module in model.modules():
        vars(module).pop("do_not_compile", None)


def _freeze_other_modalities(model: PreTrainedModel) -> None:
    """Freezes the parts for images and audio. Text gives them no gradient, but DeepSpeed would decay them."""
    text_parameters = {*get_language_model(model).parameters(), *model.get_output_embeddings().parameters()}
    for parameter in model.parameters():
        if parameter not in text_parameters:
            parameter.requires_grad_(False)


@contextmanager
def _without_load_report() -> Iterator[None]:
    """Hides transformers' table of tensors, because minrl reports them itself."""
    logger = logging.getLogger("transformers.modeling_utils")

    def is_other_message(record: logging.LogRecord) -> bool:
        return "LOAD REPORT" not in str(record.msg)

    logger.addFilter(is_other_message)
    try:
        yield
    finally:
        logger.removeFilter(is_other_message)
