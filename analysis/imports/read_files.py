"""Reads files by their study file, or else by detection. A detected reading that is in doubt becomes a draft."""

import os
import shlex
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from minrl.analysis.imports import FileProgress
from minrl.analysis.imports.detection.detect import detect_study
from minrl.analysis.imports.detection.proposal import (
    StudyFileDict,
    format_draft_yaml,
    format_study_yaml,
    list_proposed_metrics,
    propose_study_file,
)
from minrl.analysis.imports.detection.report import list_main_metric_keys
from minrl.analysis.imports.formats.sheet import format_relative_path
from minrl.analysis.imports.study import ImportedStudy, ImportResult
from minrl.analysis.imports.study_file.description import (
    STUDY_FILE_NAME,
    find_study_file,
    list_nested_study_files,
    load_study_files,
    parse_study_file,
)
from minrl.analysis.imports.study_file.study import read_described_study
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.addresses import redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path, write_atomically
from minrl.core.terminal import escape_unprintable
from minrl.core.values import pluralize
from minrl.records.imported import StoredDoubt, StoredDraft


def read_or_detect_study(
    sources: Sequence[str], options: ReadOptions, name: str, command: str, progress: FileProgress | None
) -> ImportResult:
    """These sources as one study. Advice names `command`. Raises `ConfigError` if they form none."""
    files = {
        source: None if "://" in source else find_study_file(parse_user_path(source, "SOURCE")) for source in sources
    }
    if study_files := [file for file in files.values() if file is not None]:
        if other := next((source for source, file in files.items() if file is None), None):
            raise ConfigError(
                f"{redact_credentials(other)} is not part of {study_files[0]}: add it there under sources, or leave "
                "it out"
            )
        return read_described_study(load_study_files(study_files, options), name, progress)
    unused = list(dict.fromkeys(filter(None, map(_check_unused_study_file, sources))))
    detected = detect_study(sources, options, name, command, progress)
    detected = replace(detected, warnings=[*unused, *detected.warnings])
    if not detected.doubts or options.accept_draft:
        return detected
    content = propose_study_file(detected, detected.root)
    arguments = shlex.join([*map(redact_credentials, sources), *options.arguments()])
    doubts = [
        StoredDoubt(
            question=escape_unprintable(doubt.question),
            variants=doubt.variants,
            axis=doubt.axis,
            is_of_headline=doubt.is_of_headline,
            ambiguous=doubt.ambiguous,
        )
        for doubt in detected.doubts
    ]
    draft: StoredDraft = {
        "doubts": doubts,
        "description": format_draft_yaml(content),
        "command": f"minrl describe {arguments}" if content else "",
    }
    metadata = detected.study.metadata | {"draft": draft}
    return replace(detected, study=replace(detected.study, metadata=metadata))


def _check_unused_study_file(source: str) -> str | None:
    """A warning if the user has named a file next to a study file. Raises `ConfigError` for one in a subfolder."""
    if "://" in source:
        return None
    path = parse_user_path(source, "SOURCE")
    if path.is_dir() and (nested := list_nested_study_files(path)):
        raise ConfigError(
            f"{nested[0]} describes a part of {source}: name that file, or write {path / STUDY_FILE_NAME} for all"
        )
    if path.is_file() and (sibling := find_study_file(path.parent)):
        return f"{sibling} is not applied, because you have named another file: name it or its folder instead"
    return None


def write_detected_study_file(
    sources: Sequence[str], options: ReadOptions, out: Path | None = None, force: bool = False
) -> tuple[Path, list[str]]:
    """Saves how minrl reads these files as a study file, by default in their folder. Returns it, and lines to show.

    Raises `ConfigError` if the files form no study, if the study file would not load, and if the study file exists and
    `force` is not set.
    """
    detected = detect_study(sources, options, "study", "describe")
    if out is None:
        target = Path(format_relative_path(detected.root / STUDY_FILE_NAME))
    elif out.is_dir():
        target = out / STUDY_FILE_NAME
    else:
        target = out
    if target.suffix not in (".yaml", ".yml") or (target.exists() and not force):
        cause = "exists: edit it, or give --force to replace it" if target.exists() else "must end in .yaml"
        raise ConfigError(f"{target} {cause}")
    if not (content := propose_study_file(detected, Path(os.path.abspath(target.parent)))):
        raise ConfigError("a study file names only files: use `minrl import` for a server")
    described = _read_proposal(content, target)
    comments = [escape_unprintable(doubt.question) for doubt in detected.doubts]
    command = f"`minrl compare {shlex.quote(str(target))}`"
    if _has_same_results(detected, described):
        left_out = _describe_omitted_metrics(detected, described)
        message = f"It gives the same results as minrl's own reading. {left_out}Check it, then run {command}."
    else:
        comments.append("Check this file: its results differ from those of minrl's own reading.")
        message = (
            f"Its results differ from those of minrl's own reading. {described.lines[0]} Edit it, then run {command}."
        )
    text = "".join(f"# {comment}\n" for comment in comments) + format_study_yaml(content)
    write_atomically(target, text)
    return target, [*text.splitlines(), "", f"Saved as {target}. {message}"]


def _read_proposal(content: StudyFileDict, target: Path) -> ImportResult:
    """Raises `ConfigError` if this content of `target` would not load."""
    try:
        return read_described_study(parse_study_file(content, target), "study")
    except ConfigError as error:
        cause = str(error).removeprefix(f"{target}: ")
        raise ConfigError(
            f"{target} was not saved, because it would not load: {cause}. Write this study file yourself"
        ) from error


def _has_same_results(detected: ImportResult, described: ImportResult) -> bool:
    expected = _collect_main_curves(detected.study, list_proposed_metrics(detected))
    return _curves_match(expected, _collect_main_curves(described.study, list_main_metric_keys(described.study)))


def _describe_omitted_metrics(detected: ImportResult, described: ImportResult) -> str:
    """A sentence on the metrics that detection reads and the study file does not; "" if there are none."""
    detected_keys, described_keys = (
        {key for cell in result.study.cells for key in cell.run.metrics} for result in (detected, described)
    )
    missing = detected_keys - described_keys - set(list_proposed_metrics(detected))
    if not missing:
        return ""
    return f"It leaves out {pluralize(len(missing), 'other metric')}: add those that you need under `metrics`. "


def _collect_main_curves(study: ImportedStudy, main: Sequence[str]) -> dict[str, list[list[float]]]:
    """For each variant, all values of the main metrics: a list for each run and metric, sorted."""
    by_variant: dict[str, list[list[float]]] = defaultdict(list)
    for cell in study.cells:
        by_variant[cell.variant] += [cell.run.metrics[key][1].tolist() for key in main if key in cell.run.metrics]
    return {variant: sorted(curves) for variant, curves in by_variant.items() if curves}


def _curves_match(first: Mapping[str, list[list[float]]], second: Mapping[str, list[list[float]]]) -> bool:
    return first.keys() == second.keys() and all(
        list(map(len, first[name])) == list(map(len, second[name]))
        and np.allclose(np.concatenate(first[name]), np.concatenate(second[name]))
        for name in first
    )
