"""Checks that vLLM has the weights that it was given, and frees them at its end.

The check compares a few columns of every matrix. The log-probabilities of `trainer.step.sync_check` cannot replace it
in bfloat16. There, rounding differs as much as a policy that is a hundred steps old.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import compress
from typing import Any

import torch
from torch import Tensor

NUM_COLUMNS = 4


class WeightFingerprint:
    """Some values of each weight that passes through `record_weights`, in the sampler's `dtype`."""

    def __init__(self, dtype: torch.dtype) -> None:
        self._dtype = dtype
        self._values: dict[str, Tensor] = {}

    def record_weights(self, weights: Iterable[tuple[str, Tensor]]) -> Iterator[tuple[str, Tensor]]:
        for name, weight in weights:
            self._values[name] = _first_columns(weight.detach()).to(self._dtype, copy=True)
            yield name, weight

    @torch.no_grad()
    def find_mismatched_weights(self, model: Any) -> list[str]:
        """The weights of vLLM's `model` that have other values than those noted, or were not among them."""
        packed_modules = getattr(model, "packed_modules_mapping", {})
        names, differs = [], dict[str, Tensor]()
        for name, parameter in model.named_parameters(remove_duplicate=False):
            if not name.endswith((".weight", ".bias")):  # vLLM's own, such as the scales of its cache
                continue
            sources = to_hf_weight_names(name, packed_modules)
            if any(source not in self._values for source in sources):
                names.append(name)
                continue
            expected = torch.cat([self._values[source] for source in sources])
            actual = _first_columns(parameter)[: len(expected)]  # vLLM pads the vocabulary
            if actual.shape == expected.shape:
                differs[name] = (actual != expected.to(actual.device)).any()
            else:
                names.append(name)
        return names + list(compress(differs, torch.stack(list(differs.values())).tolist() if differs else ()))


def _first_columns(weight: Tensor) -> Tensor:
    return weight[:, :NUM_COLUMNS] if weight.dim() == 2 else weight


def to_hf_weight_names(name: str, packed_modules: Mapping[str, list[str]]) -> list[str]:
    """The names in transformers, such as q_proj, k_proj and v_proj for vLLM's qkv_proj."""
    *path, module, kind = name.split(".")
    return [".".join([*path, part, kind]) for part in packed_modules.get(module, [module])]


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
