"""Converts settings that are given in Python to ``key=value``, and finds the custom code that they name."""

import os
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import is_dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name
from minrl.core.package import own_module
from minrl.sweeps.file.spec import CUSTOM_CODE_KEYS
from minrl.sweeps.grid.overrides import format_override_value
from minrl.trainer.custom_code.loading import find_module_file, is_python_file_name

Settings = str | Sequence[str] | Mapping[str, Any]
_OVERRIDE_PATTERN = re.compile(
    r"(algorithm|engine|evaluation|model|optim|resources|rollout|scale|seed|task|tracking|trainer)[\w./]*=[^'\"]+"
)


def as_overrides(settings: Iterable[Settings]) -> list[str]:
    """All settings as ``key=value``."""
    overrides: list[str] = []
    for setting in settings:
        plain = to_yaml_types(setting, "settings")
        if isinstance(plain, dict):
            overrides += (line for key, value in plain.items() for line in _flatten_to_overrides(key, value))
        elif isinstance(plain, list):
            overrides += map(str, plain)
        else:
            words = str(plain).split()  # as on a command line, if each word is a setting
            overrides += words if words and all(map(_OVERRIDE_PATTERN.fullmatch, words)) else [str(plain)]
    return overrides


def _flatten_to_overrides(key: str, value: Any) -> list[str]:
    """Returns one ``key=value`` for each setting, also in a section such as ``{"optim": {"lr": 1e-5}}``."""
    if not (isinstance(value, dict) and _is_config_section(key)):
        return [f"{key}={format_override_value(value)}"]
    return [line for name, item in value.items() for line in _flatten_to_overrides(f"{key}.{name}", item)]


def _is_config_section(key: str) -> bool:
    section: object = TrialConfig()
    for name in str(key).split("."):
        section = getattr(section, name, None)
    return is_dataclass(section)


def to_yaml_types(value: Any, label: str) -> Any:
    """Converts ranges and arrays to lists, paths to strings, and NumPy's numbers to Python's."""
    if isinstance(value, Mapping):
        return {to_yaml_types(key, label): to_yaml_types(item, f"{label}: {key}") for key, item in value.items()}
    if isinstance(value, str | os.PathLike):
        return str(os.fspath(value))
    value = value.tolist() if hasattr(value, "tolist") and not isinstance(value, type) else value
    if value is None or isinstance(value, bool | int | float):
        return value
    if isinstance(value, Iterable) and not isinstance(value, bytes | set | frozenset):
        return [to_yaml_types(item, label) for item in value]
    if callable(value):
        raise ConfigError(f"{label} is a function or class: trials run in other processes, so write 'module:name'")
    raise ConfigError(f"{label} is a {type(value).__name__}: write a text, a number, a list or a dict")


def find_custom_code_dirs(lines: Iterable[str]) -> list[Path]:
    """The folders of custom code that these settings name and the caller can import, such as that of its script."""
    keys = "|".join(map(re.escape, CUSTOM_CODE_KEYS))
    folders = []
    values = re.findall(rf"(?:{keys})\b((?:\W+[\w./~-]+:\w+)+)", "\n".join(lines))
    for module in re.findall(r"([\w./~-]+):\w", " ".join(values)):
        if module == "__main__":
            raise ConfigError(f"trials run in other processes and cannot import {module}: move the code to a file")
        if is_python_file_name(module):
            script = Path(sys.path[0] or ".")
            if find_module_file(module, Path()) is None and find_module_file(module, script):
                folders.append(script)
        elif is_module_name(module) and own_module(module) is None and find_module_file(module, Path()) is None:
            spec = find_spec(module.partition(".")[0])
            module_path = spec and next(iter(spec.submodule_search_locations or ()), spec.origin)
            if (
                module_path
                and not Path(module_path).is_relative_to(sys.prefix)
                and not Path(module_path).is_relative_to(sys.base_prefix)
            ):
                folders.append(Path(module_path).parent)
    return folders
