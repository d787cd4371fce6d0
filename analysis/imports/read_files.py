"""Reads files by their study file, or else by one that detection proposes. A proposal in doubt gives a draft."""

import os
import shlex
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.imports import FileProgress
from minrl.analysis.imports.detection.detect import detect_study
from minrl.analysis.imports.detection.proposal import format_draft_yaml, format_study_yaml
from minrl.analysis.imports.detection.sources import find_common_folder
from minrl.analysis.imports.formats.sheet import format_relative_path
from minrl.analysis.imports.study import ImportResult
from minrl.analysis.imports.study_file.description import (
    STUDY_FILE_NAME,
    find_study_file,
    list_nested_study_files,
    load_study_files,
)
from minrl.analysis.imports.study_file.study import read_study_file
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.addresses import redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path, write_atomically
from minrl.core.terminal import escape_unprintable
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
        return read_study_file(load_study_files(study_files, options), name, progress)
    unused = list(dict.fromkeys(filter(None, map(_check_unused_study_file, sources))))
    detected = detect_study(sources, options, name, command, progress)
    detected = replace(detected, warnings=[*unused, *detected.warnings])
    if not detected.doubts or options.accept_draft:
        return detected
    content = detected.description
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

    Raises `ConfigError` if the files form no study, and if the study file exists and `force` is not set.
    """
    if out is None:
        target = Path(format_relative_path(find_common_folder(sources) / STUDY_FILE_NAME))
    else:
        target = out / STUDY_FILE_NAME if out.is_dir() else out
    if target.suffix not in (".yaml", ".yml") or (target.exists() and not force):
        cause = "exists: edit it, or give --force to replace it" if target.exists() else "must end in .yaml"
        raise ConfigError(f"{target} {cause}")
    detected = detect_study(sources, options, "study", "describe", folder=Path(os.path.abspath(target.parent)))
    if not detected.description:
        raise ConfigError("a study file names only files: use `minrl import` for a server")
    comments = "".join(f"# {escape_unprintable(doubt.question)}\n" for doubt in detected.doubts)
    text = comments + format_study_yaml(detected.description)
    write_atomically(target, text)
    advice = "Answer its questions by editing it" if comments else "Check it"
    message = f"minrl reads your files in this way. {advice}, then run `minrl compare {shlex.quote(str(target))}`."
    return target, [*text.splitlines(), "", f"Saved as {target}. {message}"]
