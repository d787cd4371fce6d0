"""Every setting of a trial, and every preset but the algorithms'."""

from __future__ import annotations

import enum
import inspect
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import Any, get_args, get_type_hints

from minrl.core.values import read_yaml
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.choices import OPERATIONAL
from minrl.trainer.config.preset_files import PRESET_GROUPS, PRESETS_DIR, list_presets
from tools.documented.texts import ROOT, first_comment, linked, table, texts

HEAD = ("Setting", "Default", "Meaning")
NO_GPU = " Not tested on a GPU yet."  # the README and gpu.md say it for all presets
OF_SCALES = ("optim.lr", "rollout.prompts_per_step", "rollout.n", "rollout.max_response_length", "trainer.steps")


def reference() -> str:
    """A table of the top-level settings, and then a table for each section."""
    parts = [table(HEAD, list(_rows(TrialConfig, "")))]
    for name, section in _sections(TrialConfig, ""):
        description = inspect.cleandoc(section.__doc__ or "")
        parts.append(f"## {name}\n\n{description}\n\n{table(HEAD, list(_rows(section, f'{name}.')))}")
    return "\n\n".join(parts)


def presets_reference() -> str:
    """All presets but the algorithms, which have their own page."""
    rows = [
        (f"`{group}={name}`", linked(first_comment(PRESETS_DIR / group / f"{name}.yaml")).removesuffix(NO_GPU))
        for group in PRESET_GROUPS
        if group != "algorithm"
        for name in list_presets(group)
    ]
    return table(("Preset", "Content"), rows)


def scales() -> str:
    """A table of the main settings of each scale, as its preset file sets them."""
    rows = []
    for name in list_presets("scale"):
        values = read_yaml(PRESETS_DIR / "scale" / f"{name}.yaml")
        [sampler] = [entry["override /rollout"] for entry in values["defaults"] if "override /rollout" in entry]
        cells = [f"{values[section][key]:g}" for section, _, key in (setting.partition(".") for setting in OF_SCALES)]
        rows.append((f"`{name}`", *cells, sampler))
    return table(("Scale", *(f"`{setting}`" for setting in OF_SCALES), "Sampler"), rows)


def names() -> list[str]:
    """The dotted name of every setting."""
    sections = [("", TrialConfig), *((f"{name}.", section) for name, section in _sections(TrialConfig, ""))]
    return [f"{prefix}{item}" for prefix, section in sections for item in _own(section)]


def _sections(schema: Any, prefix: str) -> Iterator[tuple[str, Any]]:
    hints = get_type_hints(schema)
    for item in fields(schema):
        if is_dataclass(hints[item.name]):
            yield f"{prefix}{item.name}", hints[item.name]
            yield from _sections(hints[item.name], f"{prefix}{item.name}.")


def _own(schema: Any) -> list[str]:
    hints = get_type_hints(schema)
    return [item.name for item in fields(schema) if not is_dataclass(hints[item.name])]


def _rows(schema: Any, prefix: str) -> Iterator[tuple[str, ...]]:
    hints, default = get_type_hints(schema), schema()
    metadata = {item.name: item.metadata for item in fields(schema)}
    source = str(inspect.getsourcefile(schema)).removeprefix(f"{ROOT}/")
    for name in _own(schema):
        text = texts(source)[f"{schema.__name__}.{name}"]
        if metadata[name] == OPERATIONAL:
            text += " †"
        yield f"`{prefix}{name}`", f"`{_written(getattr(default, name))}`", text + _choices(hints[name])


def _choices(annotation: Any) -> str:
    """The values that a setting takes, each with its meaning."""
    for cls in (annotation, *get_args(annotation)):
        if isinstance(cls, type) and issubclass(cls, enum.Enum):
            docstrings = texts("trainer/config/choices.py")
            return "".join(f"<br>`{choice.value}`: {docstrings[f'{cls.__name__}.{choice.name}']}" for choice in cls)
    return ""


def _written(value: Any) -> str:
    """The value as text, with YAML's spelling of None and booleans."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    return str(value)
