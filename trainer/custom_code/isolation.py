"""Makes custom code repeatable: fresh modules, seeded generators, and a warning about state that no checkpoint has.

In a sweep, each trial with custom code also has a new process, which undoes its changes to other packages.
"""

from __future__ import annotations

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

from minrl.core.errors import ConfigError
from minrl.core.seeds import derive
from minrl.core.values import few
from minrl.trainer.config import TrialConfig
from minrl.trainer.custom_code.dependencies import FILE, imported_modules, parameter_hashes
from minrl.trainer.custom_code.loading import load_custom
from minrl.trainer.custom_code.trial_hashes import custom_settings, has_custom_code

Variables = dict[str, object]  # a summary of each variable's value, by its name with the module

_ENDS, _MOST_VALUES, _DEEPEST = 200, 20_000, 8  # items at each end of a container; values and levels of a variable
_as_imported: WeakKeyDictionary[ModuleType, Variables] = WeakKeyDictionary()


def seed_generators(config: TrialConfig, *purpose: str | int) -> None:
    """Seeds `random`, NumPy and PyTorch for one step or evaluation, so that a resumed trial draws the same numbers."""
    if has_custom_code(config):
        _seed(derive(config.seed, "generators", *purpose))


def _seed(seed: int) -> None:
    random.seed(seed)
    np.random.seed(seed % 2**32)
    torch.manual_seed(seed)


def fresh_code(config: TrialConfig, force: bool = False) -> None:
    """Imports the trial's custom modules, and imports them again if their variables have changed since, or by `force`.

    Imports and a task's constructor draw the same random numbers for all seeds, so all get the same held-out problems.
    Errors are left to the code that uses the modules.
    """
    if not has_custom_code(config):
        return
    with suppress(ConfigError):
        _seed(0)
        modules = imported_modules(config)
        if force or any(_as_imported.get(it) not in (None, _variables(it, modules)) for it in modules.values()):
            for name in modules:
                package, _, last = name.rpartition(".")
                getattr(sys.modules.get(package), "__dict__", {}).pop(last, None)
                del sys.modules[name]
        for setting, name in custom_settings(config):
            load_custom(setting, name, "function")
        modules = imported_modules(config)
        for module in modules.values():
            _as_imported.setdefault(module, _variables(module, modules))
    _seed(0)


class Watch:
    """Notices what changes outside a checkpoint: variables of custom modules and tasks, and files in parameters."""

    def __init__(self, config: TrialConfig, task: object = None) -> None:
        self._config, self._task = config, task
        self._variables, self._files = self._now(), parameter_hashes(config)

    def _now(self) -> Variables:
        modules = imported_modules(self._config)
        found = {name: it for module in modules.values() for name, it in _variables(module, modules).items()}
        if type(self._task).__module__ in modules:
            found |= _summaries(f"{type(self._task).__name__}.", getattr(self._task, "__dict__", {}), modules)
        return found

    def _is_changed(self, name: str, now: object) -> bool:
        """A new attribute of a task is a cached property, and a new module was imported within a function."""
        if name in self._variables:
            return self._variables[name] != now
        owner = name.rpartition(".")[0]
        return now is not None and owner != type(self._task).__name__ and f"{owner}." in self._variables

    def written_files(self) -> list[str]:
        """The keys of `parameter_hashes` that are new or have changed."""
        return [key for key, now in parameter_hashes(self._config).items() if self._files.get(key) != now]

    def warnings(self, differs: Sequence[str] = ()) -> list[str]:
        """differs: what two equal steps have not agreed in."""
        lines = []
        if changed := [name for name, now in self._now().items() if self._is_changed(name, now)]:
            lines.append(
                f"custom code changes {few(changed, 3)}, which no checkpoint has, so a resumed trial may differ. Keep "
                "such values in step.state of a step function (algorithm.step), or use functools.cache for a cache"
            )
        elif differs:
            lines.append(
                f"a step that was taken twice differs in {few(differs, 3)}, so a resumed trial may differ, too. Custom "
                "code must keep its values in step.state, and draw random numbers from step.rng"
            )
        return lines + [
            f"{key.removeprefix(FILE)} changed while the trial ran. It counts as an output, so later changes to it "
            "start no new trial"
            for key in self.written_files()
        ]


def _variables(module: ModuleType, own: Collection[str]) -> Variables:
    name = Path(module.__file__ or "").stem if "." not in module.__name__ else module.__name__
    return _summaries(f"{module.__name__ if name == '__init__' else name}.", vars(module), own)


def _summaries(prefix: str, values: Mapping[str, Any], own: Collection[str]) -> Variables:
    """The prefix alone marks that the module or object is there."""
    named = {prefix + name: _Summary(own).of(it) for name, it in dict(values).items() if not name.startswith("__")}
    return {prefix: None, **named}


class _Summary:
    """Turns a value into something small that can be compared. Objects of other packages are all None.

    own: the names of the custom modules.
    """

    def __init__(self, own: Collection[str]) -> None:
        self._own = own
        self._left = _MOST_VALUES
        self._seen = dict[int, object]()

    def of(self, value: Any, depth: int = 0) -> object:
        self._left -= 1
        if isinstance(value, bool | int | float | np.generic | count):
            return repr(value)
        if isinstance(value, str | bytes):
            return hash(value)
        if self._left < 0 or depth > _DEEPEST or id(value) in self._seen:
            return None
        self._seen[id(value)] = value
        if (numbers := _numbers(value)) is not None:
            return numbers
        if (items := self._items(value)) is None:
            return None
        ends = items if len(items) <= 2 * _ENDS else items[:_ENDS] + items[-_ENDS:]
        return len(items), [self.of(each, depth + 1) for each in ends]

    def _items(self, value: Any) -> list[Any] | None:
        if isinstance(value, dict):
            return list(dict(value).items())
        if isinstance(value, list | tuple | deque | set | frozenset):
            return list(value)
        if isinstance(value, torch.nn.Module):
            return list(value.parameters())
        if isinstance(value, FunctionType):
            cells = [each.cell_contents for each in value.__closure__ or () if "empty" not in repr(each)[-8:]]
            return (
                [vars(value), value.__defaults__, value.__kwdefaults__, cells]
                if value.__module__ in self._own
                else None
            )
        kind = value if isinstance(value, type) else type(value)
        if kind.__module__ in self._own or kind is SimpleNamespace:
            return [it for name, it in dict(getattr(value, "__dict__", {})).items() if not name.startswith("__")]
        return None


def _numbers(value: Any) -> object:
    """The state of a generator, tensor or array; None for other values."""
    if isinstance(value, random.Random) and not isinstance(value, random.SystemRandom):
        return hash(value.getstate())
    if isinstance(value, np.random.Generator):
        return repr(value.bit_generator.state)
    if isinstance(value, np.random.RandomState):
        return repr(value.get_state()[2:]), hash(value.get_state()[1].tobytes())  # type: ignore[index]
    if isinstance(value, torch.Generator):
        return hash(value.get_state().numpy().tobytes())
    if isinstance(value, torch.Tensor):
        return id(value), 0 if value.is_inference() else value._version
    return hash(value.flat[:_MOST_VALUES].tobytes()) if isinstance(value, np.ndarray) else None
