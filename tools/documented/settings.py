"""Every setting of a trial, and every preset but the algorithms'."""

import enum
import inspect
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import Any, get_args, get_type_hints

from minrl.config import TrialConfig
from minrl.config.choices import OPERATIONAL
from minrl.config.preset_files import PRESET_GROUPS, PRESETS_DIR, list_presets
from minrl.core.values import read_yaml
from tools.documented.texts import ROOT, format_table, link_arxiv_ids, read_attribute_docstrings, read_first_comment

HEAD = ("Setting", "Default", "Meaning")
SCALE_SETTINGS = ("optim.lr", "rollout.prompts_per_step", "rollout.n", "rollout.max_response_length", "trainer.steps")


def format_reference() -> str:
    """A table of the top-level settings, and then a table for each section."""
    parts = [format_table(HEAD, list(_iter_setting_rows(TrialConfig, "")))]
    for name, section in _walk_sections(TrialConfig, ""):
        description = inspect.cleandoc(section.__doc__ or "")
        parts.append(
            f"## {name}\n\n{description}\n\n{format_table(HEAD, list(_iter_setting_rows(section, f'{name}.')))}"
        )
    return "\n\n".join(parts)


def format_presets_table() -> str:
    """All presets but the algorithms, which have their own page."""
    rows = [
        (
            f"`{group}={name}`",
            link_arxiv_ids(read_first_comment(PRESETS_DIR / group / f"{name}.yaml")),
        )
        for group in PRESET_GROUPS
        if group != "algorithm"
        for name in list_presets(group)
    ]
    return format_table(("Preset", "Content"), rows)


def format_scales_table() -> str:
    """A table of the main settings of each scale, as its preset file sets them."""
    rows = []
    for name in list_presets("scale"):
        values = read_yaml(PRESETS_DIR / "scale" / f"{name}.yaml")
        [sampler] = [entry["override /rollout"] for entry in values["defaults"] if "override /rollout" in entry]
        cells = [
            f"{values[section][key]:g}" for section, _, key in (setting.partition(".") for setting in SCALE_SETTINGS)
        ]
        rows.append((f"`{name}`", *cells, sampler))
    return format_table(("Scale", *(f"`{setting}`" for setting in SCALE_SETTINGS), "Sampler"), rows)


def list_setting_names() -> list[str]:
    """The dotted name of every setting."""
    sections = [("", TrialConfig), *((f"{name}.", section) for name, section in _walk_sections(TrialConfig, ""))]
    return [f"{prefix}{item}" for prefix, section in sections for item in _list_leaf_fields(section)]


def _walk_sections(schema: Any, prefix: str) -> Iterator[tuple[str, Any]]:
    hints = get_type_hints(schema)
    for item in fields(schema):
        if is_dataclass(hints[item.name]):
            yield f"{prefix}{item.name}", hints[item.name]
            yield from _walk_sections(hints[item.name], f"{prefix}{item.name}.")


def _list_leaf_fields(schema: Any) -> list[str]:
    hints = get_type_hints(schema)
    return [item.name for item in fields(schema) if not is_dataclass(hints[item.name])]


def _iter_setting_rows(schema: Any, prefix: str) -> Iterator[tuple[str, ...]]:
    hints, default = get_type_hints(schema), schema()
    metadata = {item.name: item.metadata for item in fields(schema)}
    source = str(inspect.getsourcefile(schema)).removeprefix(f"{ROOT}/")
    for name in _list_leaf_fields(schema):
        text = read_attribute_docstrings(source)[f"{schema.__name__}.{name}"]
        if metadata[name] == OPERATIONAL:
            text += " †"
        yield f"`{prefix}{name}`", f"`{_format_as_yaml(getattr(default, name))}`", text + _format_choices(hints[name])


def _format_choices(annotation: Any) -> str:
    """The values that a setting takes, each with its meaning."""
    for cls in (annotation, *get_args(annotation)):
        if isinstance(cls, type) and issubclass(cls, enum.Enum):
            docstrings = read_attribute_docstrings("minrl/config/choices.py")
            return "".join(f"<br>`{choice.value}`: {docstrings[f'{cls.__name__}.{choice.name}']}" for choice in cls)
    return ""


def _format_as_yaml(value: Any) -> str:
    """The value as text, with YAML's spelling of None and booleans."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    return str(value)
