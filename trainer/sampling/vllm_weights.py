"""Checks that vLLM has the weights that it was given, for any family, and frees them at its end.

The log-probabilities of `trainer.step.sync_check` show a wrong model. But in bfloat16 they miss old weights, because
rounding differs as much as a policy that is a hundred steps old. So each transfer is checked in two ways:

- Each row of vLLM's weights gets a NaN beforehand, which the transfer must overwrite.
- vLLM renames, joins and rearranges some weights. The others are compared in a few columns.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import compress
from typing import Any

import torch
from torch import Tensor

NUM_COLUMNS = 4


class TransferCheck:
    """For all transfers to one engine, whose weights are in `dtype`. The first one shows which stay comparable."""

    def __init__(self, dtype: torch.dtype) -> None:
        self._dtype = dtype
        self._values: dict[str, Tensor] = {}
        self._rearranged: set[str] | None = None

    @torch.inference_mode()
    def mark_weights(self, model: Any) -> None:
        """Call it with vLLM's `model` before a transfer."""
        self._values.clear()
        for weight in _list_weights(model).values():
            _first_columns(weight, 1).fill_(torch.nan)

    def record_weights(self, weights: Iterable[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
        for name, weight in weights:
            self._values[strip_owners(name)] = _first_columns(weight.detach()).to(self._dtype, copy=True)
            yield name, weight

    @torch.inference_mode()
    def find_mismatched_weights(self, model: Any) -> list[str]:
        """The weights of vLLM's `model` that the transfer has not reached, or that have other values than it had."""
        weights, differs = _list_weights(model), dict[str, Tensor]()
        for name, weight in weights.items():
            sources = [self._values.get(source) for source in list_source_names(name, model)]
            parts = [
                part for part in sources if part is not None and part.shape[1:] == _first_columns(weight).shape[1:]
            ]
            if len(parts) == len(sources) and sum(map(len, parts)) <= len(weight):  # vLLM pads the vocabulary
                expected = torch.cat(parts).to(weight.device)
                differs[name] = (_first_columns(weight)[: len(expected)] != expected).any()
        missed = _select_true({name: _first_columns(weight, 1).isnan().any() for name, weight in weights.items()})
        differing = _select_true(differs)
        if self._rearranged is None:
            self._rearranged = set(differing)
        return list(dict.fromkeys([*missed, *(name for name in differing if name not in self._rearranged)]))


def _list_weights(model: Any) -> dict[str, Tensor]:
    """Without vLLM's own numbers, such as the scales of its cache."""
    return {name: weight for name, weight in model.named_parameters() if weight.dim() and weight.is_floating_point()}


def _first_columns(weight: Tensor, count: int = NUM_COLUMNS) -> Tensor:
    return weight[..., :count] if weight.dim() > 1 else weight.reshape(-1)


def _select_true(flags: Mapping[str, Tensor]) -> list[str]:
    """With one read from the device."""
    return list(compress(flags, torch.stack(list(flags.values())).tolist() if flags else ()))


def strip_owners(name: str) -> str:
    """A weight's name without the modules around the decoder, which vLLM and transformers nest differently."""
    return ".".join(part for part in name.split(".") if part not in ("model", "language_model"))


def list_source_names(name: str, model: Any) -> list[str]:
    """What transformers calls a weight of vLLM's `model`, such as q_proj, k_proj and v_proj for its qkv_proj."""
    layer = model.get_submodule(name.rpartition(".")[0])
    for original, renamed in getattr(getattr(model, "hf_to_vllm_mapper", None), "orig_to_new_substr", {}).items():
        name = name.replace(renamed, original) if renamed else name
    *path, kind = strip_owners(name).split(".")
    packed = getattr(model, "packed_modules_mapping", {}).get(path[-1] if path else None)
    parts = getattr(layer, "lora_packed_modules", packed)  # in some layers of Gemma 4, the keys are also the values
    return [".".join([*path[:-1], part, kind]) for part in parts] if parts else [strip_owners(name)]


def release_weights(model: Any) -> None:
    """Empties the weights and adapters of a model that is no longer used, because compiled code may keep its layers.

    Buffers stay, because vLLM shares the rotary embedding between models.
    """
    for layer in model.modules():
        weights = list(layer.parameters(recurse=False))
        if hasattr(layer, "adapter_sources"):
            weights += [layer.adapter_down, layer.adapter_up]
        for weight in weights:
            weight.data = weight.data.new_empty(0)
