"""The arithmetic of a LoRA adapter in bfloat16, which the trainer and all samplers share.

bfloat16 has 8 significant bits. A small number that is added to a bfloat16 value is therefore lost. This happens if an
adapter is merged into its weight W. It also happens if the adapter's output is added to the rounded W x, as peft and
vLLM do. `linear_with_adapter` adds it to the float32 sum of that product instead, before the only rounding.

For the same reason, optimizers and averages keep float32 weights.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.nn import functional

from minrl.core.values import join_truncated

NamedWeights = Iterable[tuple[str, Tensor]]

# In `NamedWeights`, the adapter of "layer.weight" comes just before it, as "layer.weight.down" and "layer.weight.up".
DOWN_SUFFIX, UP_SUFFIX = ".down", ".up"


class LoraAdapter(NamedTuple):
    """A change of `up` [rows, rank] @ `down` [rank, columns] to a weight. These include LoRA's alpha / rank."""

    down: Tensor
    up: Tensor

    def weight_change(self) -> Tensor:
        """[rows, columns] in float32."""
        return self.up.float() @ self.down.float()

    def transposed(self) -> LoraAdapter:
        """The adapter of the transposed weight."""
        return LoraAdapter(self.up.T, self.down.T)


def linear_with_adapter(x: Tensor, weight: Tensor, bias: Tensor | None, adapter: LoraAdapter | None) -> Tensor:
    """Like `functional.linear` with the changed weight. An adapter of zeros gives the same result as none.

    In bfloat16 on a GPU, it has no gradient.
    """
    rows = x.reshape(-1, x.shape[-1])
    change = None if adapter is None else functional.linear(functional.linear(rows, adapter.down), adapter.up)
    if rows.is_cuda and weight.dtype is torch.bfloat16:  # there, addmm rounds the product before it adds
        product = torch.mm(rows, weight.T, out_dtype=torch.float32)
        output = (product if change is None else product.add_(change)).bfloat16()
    else:
        output = functional.linear(rows, weight) if change is None else torch.addmm(change, rows, weight.T)
    if bias is not None:  # last, because the small change would be lost in it
        output += bias
    return output if x.dim() == 2 else output.view(*x.shape[:-1], len(weight))


def stack_adapters(adapters: Sequence[LoraAdapter]) -> LoraAdapter:
    """The adapter of weights whose rows are concatenated, such as those of queries, keys and values."""
    down = torch.cat([adapter.down for adapter in adapters])
    return LoraAdapter(down, torch.block_diag(*(adapter.up for adapter in adapters)))


def get_base_tensors(model: nn.Module) -> dict[str, Tensor]:
    """The parameters and stored buffers of the model without its adapters, under the base model's names."""
    return {
        name.replace(".base_layer.", "."): tensor
        for name, tensor in model.state_dict(keep_vars=True).items()
        if ".lora_A." not in name and ".lora_B." not in name
    }


def check_tensor_names(model: nn.Module, names: Collection[str]) -> None:
    """Raises `RuntimeError` unless `names` are exactly the `get_base_tensors`. A tied weight needs one of its names."""
    tensors = get_base_tensors(model)
    covered = {tensors[name] for name in names if name in tensors}
    missing = [name for name, tensor in tensors.items() if tensor not in covered]
    unknown = [name for name in names if name not in tensors]
    if missing or unknown:
        problem = (
            f"lacks {join_truncated(missing, 3)}"
            if missing
            else f"has the unknown tensors {join_truncated(unknown, 3)}"
        )
        raise RuntimeError(f"a copy of {type(model).__name__} {problem}: please report this as a bug of minrl")


def iter_weight_entries(name: str, weight: Tensor, adapter: LoraAdapter | None) -> Iterator[tuple[str, Tensor]]:
    """The entries of `NamedWeights` for one weight."""
    if adapter is not None:
        yield name + DOWN_SUFFIX, adapter.down
        yield name + UP_SUFFIX, adapter.up
    yield name, weight


def pair_with_adapters(weights: NamedWeights) -> Iterator[tuple[str, Tensor, LoraAdapter | None]]:
    """Each weight of the base model, with its name and its adapter. The inverse of `iter_weight_entries`."""
    matrices: dict[str, Tensor] = {}
    for name, tensor in weights:
        if name.endswith((".weight" + DOWN_SUFFIX, ".weight" + UP_SUFFIX)):
            matrices[name] = tensor
        elif matrices:
            yield name, tensor, LoraAdapter(matrices.pop(name + DOWN_SUFFIX), matrices.pop(name + UP_SUFFIX))
        else:
            yield name, tensor, None


def merge_adapters(weights: NamedWeights) -> Iterator[tuple[str, Tensor]]:
    """Adds each adapter to its weight, which becomes float32."""
    for name, weight, adapter in pair_with_adapters(weights):
        yield name, weight if adapter is None else weight + adapter.weight_change()
