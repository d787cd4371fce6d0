"""Writes the sweep file in which each variant has its own best settings."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import chain, count
from pathlib import Path

import yaml

from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.config.compose import override_key
from minrl.core.errors import ConfigError
from minrl.core.outputs import has_edits, write_output
from minrl.core.values import read_yaml
from minrl.sweeps.file.spec import SweepSpec, list_built_in_modules
from minrl.sweeps.grid.values import TuningRecord


def choose_tuned_file_path(spec: SweepSpec) -> Path:
    """NAME_tuned.yaml next to the sweep file, because it may use modules there, or here for a built-in sweep.

    If the user has edited that file, it is NAME_tuned_2.yaml, and so on.
    Raises `ConfigError` if it, or a module that it needs, would replace a file that `minrl tune` has not written.
    """
    folder = Path() if spec.is_built_in else spec.folder
    file = folder / f"{Path(spec.source).stem}{TUNED_SUFFIX}.yaml"
    if file.exists() and "tuned" not in (read_yaml(file) or {}):
        raise ConfigError(f"{file} was not written by `minrl tune`, which would overwrite it: rename it")
    for module in list_built_in_modules(spec):
        if (copy := folder / module.name).exists() and copy.read_bytes() != module.read_bytes():
            raise ConfigError(
                f"{copy} differs from the module of the built-in sweep {spec.name}, and {file} would run it: "
                f"tune in another folder, or copy {spec.source} here and tune the copy"
            )
    numbered = (file.with_stem(f"{file.stem}_{number}") for number in count(2))
    return next(path for path in chain([file], numbered) if not has_edits(path))


def write_tuned_sweep_file(
    spec: SweepSpec, file: Path, chosen: Mapping[str, Sequence[str]], tuned: TuningRecord
) -> None:
    """Writes the sweep of `spec` with the `chosen` overrides of each variant, and the record of the search."""
    content = read_yaml(Path(spec.source))
    content["name"] = f"{spec.name}{TUNED_SUFFIX}"
    content["variants"] = {
        label: _merge_overrides(spec.variants[label], overrides) for label, overrides in chosen.items()
    }
    if spec.program is not None and spec.overrides:  # as text, so that they keep their spelling
        content["overrides"] = list(map(str, spec.overrides))
    content.pop("axes", None)
    content["tuned"] = replace(tuned, variants=content["variants"]).to_dict()
    comment = f"# {spec.about}\n" if spec.about else ""
    text = yaml.safe_dump(content, sort_keys=False, allow_unicode=True, width=120, default_flow_style=None)
    for module in list_built_in_modules(spec):
        write_output(file.with_name(module.name), module.read_bytes())
    write_output(
        file, f"{comment}# Each variant has its best {' and '.join(tuned.over)}, chosen by `minrl tune`.\n{text}"
    )


def _merge_overrides(overrides: Sequence[str], chosen: Sequence[str]) -> list[str]:
    """The variant's overrides with the chosen ones in place of earlier values."""
    keys = {override_key(override) for override in chosen}
    return list(map(str, [*(override for override in overrides if override_key(override) not in keys), *chosen]))
