"""Reads files by their study file, or else by detection. A detected reading that is in doubt becomes a draft."""

from __future__ import annotations

import os
import shlex
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from minrl.analysis.imports.detection.account import headline_keys
from minrl.analysis.imports.detection.proposal import as_yaml, propose
from minrl.analysis.imports.detection.reading import read_study
from minrl.analysis.imports.formats.sheet import shown
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.study import Imported, Reading
from minrl.analysis.imports.study_file.description import NAME, load_description, study_file_of
from minrl.analysis.imports.study_file.rows import Progress
from minrl.analysis.imports.study_file.study import read_described
from minrl.analysis.runs import IMPORTED
from minrl.core.addresses import public
from minrl.core.errors import ConfigError
from minrl.core.files import local_path, write_atomically
from minrl.core.terminal import escape_all


def read(given: Sequence[str], options: ReadOptions, name: str, command: str, progress: Progress | None) -> Reading:
    """These sources as one study. Advice names `command`. Raises `ConfigError` if they form none."""
    files = {each: None if "://" in each else study_file_of(local_path(each, "SOURCE")) for each in given}
    if described := [file for file in files.values() if file is not None]:
        if other := next((each for each, file in files.items() if file is None), None):
            raise ConfigError(
                f"{public(other)} is not part of {described[0]}: add it there under sources, or leave it out"
            )
        return read_described(load_description(described, options), name, progress)
    found = read_study(given, options, name, command, progress)
    if not found.doubts or options.accept_draft:
        return found
    content = propose(found, found.root)
    arguments = shlex.join([*map(public, given), *options.arguments()])
    doubts = [{"question": escape_all(it.question), "variants": [*it.variants]} for it in found.doubts]
    draft = {
        "doubts": doubts,
        "description": as_yaml(content),
        "command": f"minrl describe {arguments}" * bool(content),
    }
    return replace(found, study=replace(found.study, plan={IMPORTED: {**found.study.plan[IMPORTED], "draft": draft}}))


def describe(
    given: Sequence[str], options: ReadOptions, out: Path | None = None, force: bool = False
) -> tuple[Path, list[str]]:
    """Saves how minrl reads these files as a study file, by default in their folder. Returns it, and lines to show.

    Raises `ConfigError` if the files form no study, and if the study file exists and `force` is not set.
    """
    found = read_study(given, options, "study", "describe")
    target = Path(shown(found.root / NAME)) if out is None else out / NAME if out.is_dir() else out
    if target.suffix not in (".yaml", ".yml") or (target.exists() and not force):
        cause = "exists: edit it, or give --force to replace it" if target.exists() else "must end in .yaml"
        raise ConfigError(f"{target} {cause}")
    if not (content := propose(found, Path(os.path.abspath(target.parent)))):
        raise ConfigError("a study file names only files: use `minrl import` for a server")
    text = "".join(f"# {escape_all(each.question)}\n" for each in found.doubts) + as_yaml(content)
    write_atomically(target, text)
    return target, [*text.splitlines(), "", f"Saved as {target}. {_checked(target, found)}"]


def _checked(file: Path, detected: Reading) -> str:
    then = f"`minrl compare {shlex.quote(str(file))}`"
    try:
        described = read_described(load_description([file], ReadOptions()), "study")
    except ConfigError as error:
        return f"It needs an edit before {then}: {str(error).removeprefix(f'{file}: ')}."
    first, second = _results(detected.study), _results(described.study)
    if first.keys() == second.keys() and all(_are_close(first[name], second[name]) for name in first):
        return f"It gives the same results as minrl's own reading. Check it, then run {then}."
    return f"Its results differ from those of minrl's own reading. {described.lines[0]} Edit it, then run {then}."


def _results(study: Imported) -> dict[str, list[float]]:
    """For each variant, the last value of the main metrics in each run, sorted."""
    main, by_variant = headline_keys(study), defaultdict(list)
    for cell in study.cells:
        for key in (key for key in main if key in cell.run.metrics):
            by_variant[cell.variant].append(float(cell.run.metrics[key][1][-1]))
    return {variant: sorted(values) for variant, values in by_variant.items()}


def _are_close(first: Sequence[float], second: Sequence[float]) -> bool:
    return len(first) == len(second) and np.allclose(first, second)
