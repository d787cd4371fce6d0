"""Writes the sweep file with the search."""

from itertools import chain, count
from pathlib import Path
from typing import Any

import yaml

from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.config.compose import override_key
from minrl.core.errors import ConfigError
from minrl.core.outputs import has_edits, write_output
from minrl.core.values import UnquotedScalar, format_scalar, read_yaml
from minrl.sweeps.file.search_keys import filter_axes
from minrl.sweeps.file.spec import SweepSpec, list_built_in_modules

_MARKER = "chosen by `minrl tune`"


class _VerbatimDumper(yaml.SafeDumper):
    """Writes values as their file had them, with or without quotes. A command gets each number in its spelling."""

    def represent_data(self, data: Any) -> yaml.Node:
        if isinstance(data, list | dict):
            return super().represent_data(data)
        if isinstance(data, str) and not isinstance(data, UnquotedScalar):
            return yaml.ScalarNode("tag:yaml.org,2002:str", str(data), style='"')
        text = str(data if isinstance(data, str) else format_scalar(data)) or "null"
        return yaml.ScalarNode(self.resolve(yaml.ScalarNode, text, (True, False)), text)

    def represent_dict(self, data: Any) -> yaml.MappingNode:
        node = super().represent_dict(data)
        for key, _ in node.value:
            key.style = None
        return node


_VerbatimDumper.add_representer(dict, _VerbatimDumper.represent_dict)


def choose_tuned_file_path(spec: SweepSpec) -> Path:
    """NAME_tuned.yaml next to the sweep file, because it may use modules there, or here for a built-in sweep.

    If the user has edited that file, it is NAME_tuned_2.yaml, and so on.
    Raises `ConfigError` if it, or a module that it needs, would replace a file that `minrl tune` has not written.
    """
    folder = Path() if spec.is_built_in else spec.folder
    file = folder / f"{Path(spec.source).stem}{TUNED_SUFFIX}.yaml"
    if file.exists() and _MARKER.encode() not in file.read_bytes():
        raise ConfigError(f"{file} was not written by `minrl tune`, which would overwrite it: rename it")
    for module in list_built_in_modules(spec):
        if (copy := folder / module.name).exists() and copy.read_bytes() != module.read_bytes():
            raise ConfigError(
                f"{copy} differs from the module of the built-in sweep {spec.name}, and {file} would run it: "
                f"tune in another folder, or copy {spec.source} here and tune the copy"
            )
    numbered = (file.with_stem(f"{file.stem}_{number}") for number in count(2))
    return next(path for path in chain([file], numbered) if not has_edits(path))


def write_tuned_sweep_file(spec: SweepSpec, file: Path) -> None:
    """Writes the file that `spec` has come from, with what `search.add_search` has changed."""
    assert spec.search is not None
    settings, content = spec.search["settings"], read_yaml(Path(spec.source), as_text=True)
    axes = content.pop("axes", None)
    content |= {
        "name": UnquotedScalar(spec.name),
        "variants": {label: _remove_settings(entry, settings) for label, entry in content["variants"].items()},
        "seeds": list(spec.seeds),
        "search": filter_axes(spec.axes_to_dict(), settings, keep=True),
    }
    if isinstance(axes, dict) and (other_axes := filter_axes(axes, settings, keep=False)):
        content["axes"] = other_axes
    if spec.search["by"] is not None:
        content["search_by"] = spec.search["by"]
    text = yaml.dump(
        content, Dumper=_VerbatimDumper, sort_keys=False, allow_unicode=True, width=120, default_flow_style=None
    )
    for module in list_built_in_modules(spec):
        write_output(file.with_name(module.name), module.read_bytes())
    about = f"# {spec.about}\n" if spec.about else ""
    write_output(file, f"{about}# Each variant gets its best value of the search, {_MARKER}.\n{text}")


def _remove_settings(variant: Any, settings: list[str]) -> Any:
    """A variant is a list of overrides, a mapping or null."""
    if isinstance(variant, dict):
        return {name: value for name, value in variant.items() if name not in settings}
    if isinstance(variant, list):
        return [override for override in variant if override_key(override) not in settings]
    return variant
