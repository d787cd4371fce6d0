"""Makes custom code repeatable: fresh modules, seeded generators, and a warning about state that no checkpoint has.

In a sweep, each trial with custom code also has a new process, which undoes its changes to other packages.
"""

import random
import sys
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any
from weakref import WeakKeyDictionary

import numpy as np
import torch

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.seeds import derive_seed
from minrl.core.values import join_truncated
from minrl.trainer.custom_code.dependencies import FILE_KEY_PREFIX, hash_parameter_files, loaded_custom_modules
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.custom_code.stop_signals import let_children_be_terminated
from minrl.trainer.custom_code.trial_hashes import has_custom_code, list_custom_code_settings

VariableSnapshot = dict[str, object]  # a summary of each variable's value, by its name with the module

# Items at each end of a container; values and levels of a variable.
_EDGE_ITEMS, _MAX_VALUES, _MAX_DEPTH = (200, 20_000, 8)
_snapshots_at_import: WeakKeyDictionary[ModuleType, VariableSnapshot] = WeakKeyDictionary()


def seed_global_rngs(config: TrialConfig, *purpose: str | int) -> None:
    """Seeds `random`, NumPy and PyTorch for one step or evaluation, so that a resumed trial draws the same numbers."""
    if has_custom_code(config):
        _set_global_seed(derive_seed(config.seed, "generators", *purpose))


def _set_global_seed(seed: int) -> None:
    random.seed(seed)
    np.random.seed(seed % 2**32)
    torch.manual_seed(seed)


def reset_custom_modules(config: TrialConfig, force: bool = False) -> None:
    """Imports the trial's custom modules, and imports them again if their variables have changed since, or by `force`.

    Imports and a task's constructor draw the same random numbers for all seeds, so all get the same held-out problems.
    Errors are left to the code that uses the modules.
    """
    if not has_custom_code(config):
        return
    let_children_be_terminated()
    with suppress(ConfigError):
        _set_global_seed(0)
        modules = loaded_custom_modules(config)
        if force or any(
            _snapshots_at_import.get(module) not in (None, _snapshot_module(module, modules))
            for module in modules.values()
        ):
            for name in modules:
                package, _, last = name.rpartition(".")
                getattr(sys.modules.get(package), "__dict__", {}).pop(last, None)
                del sys.modules[name]
        for setting, name in list_custom_code_settings(config):
            import_custom_object(setting, name, "function")
        modules = loaded_custom_modules(config)
        for module in modules.values():
            _snapshots_at_import.setdefault(module, _snapshot_module(module, modules))
    _set_global_seed(0)


class SideEffectMonitor:
    """Notices what changes outside a checkpoint: variables of custom modules and tasks, and files in parameters."""

    def __init__(self, config: TrialConfig, task: object = None) -> None:
        self._config, self._task = config, task
        self._variables, self.files = self._take_snapshot(), hash_parameter_files(config)

    def _take_snapshot(self) -> VariableSnapshot:
        modules = loaded_custom_modules(self._config)
        snapshot = {
            name: summary for module in modules.values() for name, summary in _snapshot_module(module, modules).items()
        }
        if type(self._task).__module__ in modules:
            snapshot |= _snapshot_variables(
                f"{type(self._task).__name__}.", getattr(self._task, "__dict__", {}), modules
            )
        return snapshot

    def _is_changed(self, name: str, current: object) -> bool:
        """Whether a variable has changed since the first snapshot.

        A task's new attribute (a cached property) and a module that a function has imported do not count.
        """
        if name in self._variables:
            return self._variables[name] != current
        owner = name.rpartition(".")[0]
        return current is not None and owner != type(self._task).__name__ and f"{owner}." in self._variables

    def list_changed_files(self) -> list[str]:
        """The keys of `hash_parameter_files` that are new or have changed."""
        return [key for key, current in hash_parameter_files(self._config).items() if self.files.get(key) != current]

    def warnings(self, differs: Sequence[str] = ()) -> list[str]:
        """Warnings about changed variables and files. `differs` names what differed when a step was repeated."""
        lines = []
        if changed := [name for name, current in self._take_snapshot().items() if self._is_changed(name, current)]:
            lines.append(
                f"custom code changes {join_truncated(changed, 3)}, which no checkpoint has, so a resumed trial may "
                "differ. Keep such values in step.state of a step function (algorithm.step), or use functools.cache "
                "for a cache"
            )
        elif differs:
            lines.append(
                f"a step that was taken twice differs in {join_truncated(differs, 3)}, so a resumed trial may differ, "
                "too. Custom code must keep its values in step.state, and draw random numbers from step.rng"
            )
        return lines + [
            f"{key.removeprefix(FILE_KEY_PREFIX)} changed while the trial ran. If that was your edit, the trial may "
            "have read it"
            for key in self.list_changed_files()
        ]


def _snapshot_module(module: ModuleType, custom_modules: Collection[str]) -> VariableSnapshot:
    name = Path(module.__file__ or "").stem if "." not in module.__name__ else module.__name__
    return _snapshot_variables(f"{module.__name__ if name == '__init__' else name}.", vars(module), custom_modules)


def _snapshot_variables(prefix: str, values: Mapping[str, Any], custom_modules: Collection[str]) -> VariableSnapshot:
    """Summarizes each variable under its prefixed name. The key `prefix` marks that the module or object exists."""
    summaries = {
        prefix + name: _ValueSummarizer(custom_modules).summarize(value)
        for name, value in dict(values).items()
        if not name.startswith("__")
    }
    return {prefix: None, **summaries}


class _ValueSummarizer:
    """Turns a value into something small that can be compared.

    Objects of other packages than the custom modules all become None.
    """

    def __init__(self, custom_modules: Collection[str]) -> None:
        self._custom_modules = custom_modules
        self._values_left = _MAX_VALUES
        self._seen = dict[int, object]()

    def summarize(self, value: Any, depth: int = 0) -> object:
        self._values_left -= 1
        if isinstance(value, bool | int | float | np.generic | count):
            return repr(value)
        if isinstance(value, str | bytes):
            return hash(value)
        if self._values_left < 0 or depth > _MAX_DEPTH or id(value) in self._seen:
            return None
        self._seen[id(value)] = value
        if (state := _summarize_rng_or_array(value)) is not None:
            return state
        if (items := self._list_children(value)) is None:
            return None
        edge_items = items if len(items) <= 2 * _EDGE_ITEMS else items[:_EDGE_ITEMS] + items[-_EDGE_ITEMS:]
        return len(items), [self.summarize(item, depth + 1) for item in edge_items]

    def _list_children(self, value: Any) -> list[Any] | None:
        if isinstance(value, dict):
            return list(dict(value).items())
        if isinstance(value, list | tuple | deque | set | frozenset):
            return list(value)
        if isinstance(value, torch.nn.Module):
            return list(value.parameters())
        if isinstance(value, FunctionType):
            cells = [cell.cell_contents for cell in value.__closure__ or () if "empty" not in repr(cell)[-8:]]
            return (
                [vars(value), value.__defaults__, value.__kwdefaults__, cells]
                if value.__module__ in self._custom_modules
                else None
            )
        cls = value if isinstance(value, type) else type(value)
        if cls.__module__ in self._custom_modules or cls is SimpleNamespace:
            return [item for name, item in dict(getattr(value, "__dict__", {})).items() if not name.startswith("__")]
        return None


def _summarize_rng_or_array(value: Any) -> object:
    """The state of a generator, tensor or array; None for other values."""
    if isinstance(value, random.Random) and not isinstance(value, random.SystemRandom):
        return hash(value.getstate())
    if isinstance(value, np.random.Generator):
        return repr(value.bit_generator.state)
    if isinstance(value, np.random.RandomState):
        return repr(value.get_state()[2:]), hash(value.get_state()[1].tobytes())
    if isinstance(value, torch.Generator):
        return hash(value.get_state().numpy().tobytes())
    if isinstance(value, torch.Tensor):
        return id(value), 0 if value.is_inference() else value._version
    return hash(value.flat[:_MAX_VALUES].tobytes()) if isinstance(value, np.ndarray) else None
