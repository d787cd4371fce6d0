"""Saves `Step.state` in a checkpoint, and restores it.

`Step.state` is pickled, so that it comes back with the same types and with the same objects shared. A checkpoint may
be from someone else, so reading it can create only the classes below and those of the trial's custom code.
"""

import copy
import io
import pickle
from collections.abc import Collection, Mapping
from typing import Any

import torch
from torch import Tensor

from minrl.core.errors import ConfigError
from minrl.records.upgrade import MOVED_MODULES
from minrl.trainer.custom_code.dependencies import find_custom_module_files, loaded_custom_modules
from minrl.trainer.engines.sharded_checkpoints import STEP_STATE_KEY
from minrl.trainer.step.components import TrialComponents

_BUILT_IN_TYPES = (set, frozenset, complex, range, slice, list, dict, tuple, int, float, bool, str)
_ALLOWED_NAMES = {
    "builtins": tuple(kind.__name__ for kind in _BUILT_IN_TYPES),
    "collections": ("defaultdict", "deque", "Counter", "OrderedDict"),
    "random": ("Random",),
    "types": ("SimpleNamespace",),
    "numpy": ("dtype", "ndarray"),
    "numpy._core.multiarray": ("_reconstruct", "scalar"),
    "numpy.core.multiarray": ("_reconstruct", "scalar"),
}
_ALLOWED_MODULE_PREFIXES = ("minrl.core.rollout", "minrl.trainer.step.response", "torch.nn.modules.", "torch.optim.")
_ADVICE = "keep numbers, texts, containers, tensors, arrays, responses, problems, torch modules or your own classes"


def serialize_step_state(components: TrialComponents) -> dict[str, Any]:
    """The entries to add to the engine's state. They are copies. Raises `ConfigError` for what cannot be saved."""
    if components.config.algorithm.step is None:
        return {}
    assert components.frozen is not None
    try:
        saved = _pickle_state(components.state, "step.state", components)
    except ConfigError:
        for key, value in components.state.items():
            _pickle_state(value, f"step.state[{key!r}]", components)
        raise
    return {STEP_STATE_KEY: saved | {"of": components.config.algorithm.step, "reference": components.frozen.state()}}


def _pickle_state(value: object, name: str, components: TrialComponents) -> dict[str, Any]:
    buffer = io.BytesIO()
    tensors: list[Tensor] = []
    try:
        _StepStatePickler(buffer, tensors).dump(value)
        saved = {"state": torch.frombuffer(bytearray(buffer.getvalue()), dtype=torch.uint8), "tensors": tensors}
        _unpickle_state(saved, components)  # fails now, and not when the trial resumes
    except (pickle.PickleError, TypeError, AttributeError, RecursionError) as error:
        raise ConfigError(f"{name} cannot be saved in a checkpoint ({error}): {_ADVICE}") from error
    return saved


def restore_step_state(components: TrialComponents, state: Mapping[str, Any]) -> None:
    """Restores what `serialize_step_state` returned.

    The state of another function, as in a trunk, is not taken over.
    """
    saved = state.get(STEP_STATE_KEY)
    is_same_function = saved is not None and saved["of"] == components.config.algorithm.step
    components.state.clear()
    if saved is not None and is_same_function:
        try:
            components.state.update(_unpickle_state(saved, components))
        except pickle.UnpicklingError as error:
            raise ConfigError(f"step.state cannot be read from the checkpoint ({error})") from error
    if components.frozen is not None:
        components.frozen.load_state(saved["reference"] if saved is not None and is_same_function else {})


def _unpickle_state(saved: Mapping[str, Any], components: TrialComponents) -> Any:
    custom_modules = {*find_custom_module_files(components.config), *loaded_custom_modules(components.config)}
    return _StepStateUnpickler(io.BytesIO(saved["state"].numpy().tobytes()), saved["tensors"], custom_modules).load()


class _StepStatePickler(pickle.Pickler):
    """Leaves tensors to `torch.save`, whose files are safe to read."""

    def __init__(self, file: io.BytesIO, tensors: list[Tensor]) -> None:
        super().__init__(file, protocol=4)
        self._tensors = tensors
        self._by_id = dict[int, tuple[int, Tensor]]()

    def persistent_id(self, value: Any) -> tuple[int, str, bool, bool] | None:
        if not isinstance(value, Tensor):
            return None
        if id(value) not in self._by_id:
            self._by_id[id(value)] = len(self._tensors), value  # the tensor stays alive, so its id stays its own
            self._tensors.append(value.detach().to("cpu", copy=True))
        is_parameter = isinstance(value, torch.nn.Parameter)
        return self._by_id[id(value)][0], str(value.device), is_parameter, value.requires_grad and value.is_leaf


class _StepStateUnpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, tensors: list[Tensor], custom_modules: Collection[str]) -> None:
        super().__init__(file)
        self._tensors = tensors
        self._custom_modules = custom_modules
        self._loaded = dict[int, Tensor]()

    def persistent_load(self, saved: tuple[int, str, bool, bool]) -> Tensor:
        index, device, is_parameter, requires_grad = saved
        if index not in self._loaded:
            tensor = copy.deepcopy(self._tensors[index]).to(device)
            if is_parameter:
                tensor = torch.nn.Parameter(tensor, requires_grad=False)
            self._loaded[index] = tensor.requires_grad_(requires_grad)
        return self._loaded[index]

    def find_class(self, module: str, name: str) -> Any:
        module = MOVED_MODULES.get(module, module)
        if name in _ALLOWED_NAMES.get(module, ()):
            return super().find_class(module, name)
        if (module in self._custom_modules or module.startswith(_ALLOWED_MODULE_PREFIXES)) and "." not in name:
            loaded = super().find_class(module, name)
            if isinstance(loaded, type) and loaded.__module__ == module:
                return loaded
        raise pickle.UnpicklingError(f"it contains {module}.{name}")
