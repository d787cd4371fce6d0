"""Simulates a second device on a CPU, to find the operations that would fail on a GPU.

All tensors stay on the CPU. The storage of a tensor is marked if the tensor was moved to the pretended device, was
created there, or was computed from marked ones. Backward passes and compiled code are not seen.
"""

import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from weakref import WeakSet

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

NUMPY_OPS = ("numpy", "__array__")
_MOVE_OPS = ("to", "cpu", "cuda", "type", "type_as")
# These create a tensor on the CPU unless they get a device, even if a size or a value comes from another device.
_FACTORY_OPS = {"arange", "empty", "eye", "full", "linspace", "ones", "rand", "randint", "randn", "randperm", "zeros"}
# Only the first tensor decides the device. The others are copied, or give a shape or a size.
_FIRST_TENSOR_OPS = {
    "copy_",
    "_foreach_copy_",
    "new_tensor",
    "new_full",
    "new_zeros",
    "new_ones",
    "new_empty",
    "__set__",
    "expand",
    "expand_as",
    "view",
    "view_as",
    "reshape",
    "reshape_as",
    "resize_as_",
    "is_same_size",
    "repeat",
    "narrow",
    "select",
    "split",
    "tensor_split",
    "topk",
    "roll",
    "pad",
    "one_hot",
    "backward",
    "grad",
    "_has_compatible_shallow_copy_type",
    "_pack_padded_sequence",
    "__deepcopy__",
}
_DEVICE_TYPES = (torch.device, str, int)
_STACK_OPS = ("stack", "hstack", "vstack")  # these do not accept 0-dimensional CPU tensors
_IN_PLACE_OPS = ("__iadd__", "__isub__", "__imul__", "__itruediv__")


@dataclass(frozen=True)
class DeviceMismatch:
    """An operation that would fail, and the calls that led to it, the innermost last."""

    operation: str
    stack: traceback.StackSummary


class FakeDeviceMode(TorchFunctionMode):
    """Within this context, `device` is a separate device, and `found` collects the operations that would fail there.

    With ``cuda``, code that asks for the type of the device takes its path for GPUs. With ``cpu:1``, it takes the path
    for CPUs, so it may use autocast and random generators.
    """

    def __init__(self, device: str) -> None:
        super().__init__()
        self.device = torch.device(device)
        self.found: list[DeviceMismatch] = []
        self._marked: WeakSet[torch.UntypedStorage] = WeakSet()

    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        name, kwargs = getattr(func, "__name__", ""), dict(kwargs or {})
        if name == "__get__":
            return self._get_tensor_attribute(func, args[0])
        if name in _MOVE_OPS:
            return self._move_tensor(name, func, args, kwargs)
        if name == "get_device" and self._is_on_device(args[0]):
            return self.device.index
        tensors = list(_iter_tensors([args, kwargs]))
        if self._would_fail_on_gpu(name, args, kwargs, tensors):
            self.found.append(DeviceMismatch(name, traceback.extract_stack()))
        if name != "_parse_to" and kwargs.get("device") is not None:
            is_on_device = self._is_fake_device(kwargs["device"])
            return self._assign_device(
                func(*args, **({**kwargs, "device": "cpu"} if is_on_device else kwargs)), is_on_device, tensors
            )
        result = func(*args, **kwargs)
        if name in _FACTORY_OPS or (name in ("tensor", "as_tensor") and args and not isinstance(args[0], Tensor)):
            return result
        if any(map(self._is_on_device, tensors[:1] if name in _FIRST_TENSOR_OPS or name == "__getitem__" else tensors)):
            input_storages = {id(tensor.untyped_storage()) for tensor in tensors}
            self._marked.update(
                tensor.untyped_storage()
                for tensor in _iter_tensors(result)
                if id(tensor.untyped_storage()) not in input_storages
            )
        return result

    def _is_on_device(self, tensor: Tensor) -> bool:
        return tensor.untyped_storage() in self._marked

    def _is_fake_device(self, device: torch.device | str | int) -> bool:
        """Whether `device` means the pretended one. A number is that of a GPU."""
        return isinstance(device, int) or torch.device(device) == self.device or torch.device(device).type == "cuda"

    def _get_tensor_attribute(self, getter: Any, tensor: Tensor) -> Any:
        name = getattr(getter.__self__, "__name__", "")
        value = getter(tensor)
        if name not in ("device", "is_cuda", "is_cpu", "grad") or not self._is_on_device(tensor):
            return value
        if name == "grad":
            self._marked.update(gradient.untyped_storage() for gradient in _iter_tensors(value))
            return value
        return self.device if name == "device" else name == f"is_{self.device.type}"

    def _move_tensor(self, name: str, func: Callable[..., Any], args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
        source, targets = args[0], [*args[1:], *kwargs.values()]
        if name in ("cpu", "cuda"):
            return self._assign_device(source, name == "cuda", [source])
        is_on_device = self._is_on_device(source)
        if name == "type":  # a class such as torch.FloatTensor names the CPU, too
            is_on_device = is_on_device and not any(isinstance(argument, type) for argument in targets)
        elif (like := next(_iter_tensors(targets), None)) is not None:
            is_on_device = self._is_on_device(like)
        elif (device := next((argument for argument in targets if type(argument) in _DEVICE_TYPES), None)) is not None:
            is_on_device = self._is_fake_device(device)
            if is_on_device:
                args = [source, *("cpu" if argument is device else argument for argument in args[1:])]
                kwargs = {key: "cpu" if argument is device else argument for key, argument in kwargs.items()}
        return self._assign_device(func(*args, **kwargs), is_on_device, [source])

    def _assign_device(self, result: Any, is_on_device: bool, inputs: Sequence[Tensor]) -> Any:
        """`result` on the pretended device, or else on the CPU. An input that changes its device is copied."""
        if not isinstance(result, Tensor) or self._is_on_device(result) == is_on_device:
            return result
        if any(result.untyped_storage() is tensor.untyped_storage() for tensor in inputs):
            result = result.clone()
        if is_on_device:
            self._marked.add(result.untyped_storage())
        return result

    def _would_fail_on_gpu(
        self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any], tensors: Sequence[Tensor]
    ) -> bool:
        on_cpu = [tensor for tensor in tensors if not self._is_on_device(tensor)]
        if len(on_cpu) == len(tensors):
            return False
        if name in NUMPY_OPS:
            return not kwargs.get("force")
        if not on_cpu or name in _FIRST_TENSOR_OPS or name in _FACTORY_OPS or name in ("tensor", "as_tensor"):
            return False
        if name in ("__getitem__", "__setitem__", "index_put", "index_put_"):
            return self._would_indexing_fail(*args[:3])
        is_in_place = name in _IN_PLACE_OPS or (name.endswith("_") and not name.endswith("__"))
        if name in _STACK_OPS or (is_in_place and not self._is_on_device(tensors[0])):
            return True
        return any(tensor.dim() and tensor.numel() for tensor in on_cpu)

    def _would_indexing_fail(self, indexed: Tensor, index: Any = (), value: Any = None) -> bool:
        """Indices may be on the CPU for a tensor on a GPU, but not the reverse. Assignments to slices are copies."""
        indices = [tensor for tensor in _iter_tensors(index) if tensor.dim()]
        is_on_device = self._is_on_device(indexed)
        if not is_on_device and any(map(self._is_on_device, indices)):
            return True
        return (
            bool(indices)
            and isinstance(value, Tensor)
            and value.numel() > 1
            and self._is_on_device(value) != is_on_device
        )


def _iter_tensors(value: Any) -> Iterator[Tensor]:
    if isinstance(value, Tensor):
        yield value
    elif isinstance(value, list | tuple | dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _iter_tensors(item)
