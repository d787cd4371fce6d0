"""Proposes a description of files, folders and servers, and has the reader of study files read it."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path

from minrl.analysis.imports import FileProgress, LoggedRun
from minrl.analysis.imports.detection.doubts import collect_detection_doubts
from minrl.analysis.imports.detection.families import FamilySelection, select_file_families
from minrl.analysis.imports.detection.names import make_pattern_mismatch_error
from minrl.analysis.imports.detection.proposal import StudyFileDict, propose_study_file
from minrl.analysis.imports.detection.report import (
    collect_import_notes,
    format_detection_report,
    serialize_import_choices,
)
from minrl.analysis.imports.detection.sources import FILE_KINDS, SourceContents, read_sources
from minrl.analysis.imports.detection.tables import RUN_PER_COLUMN
from minrl.analysis.imports.formats.frame import ATTEMPT
from minrl.analysis.imports.formats.opener import FileOpener
from minrl.analysis.imports.study import ImportedStudy, ImportResult
from minrl.analysis.imports.study_file.description import STUDY_FILE_NAME, StudyDescription, parse_study_file
from minrl.analysis.imports.study_file.study import StudyReading, read_auto_runs, read_described_study
from minrl.analysis.measures.name_words import SETTING_NAME
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import join_truncated


def detect_study(
    sources: Sequence[str],
    options: ReadOptions,
    name: str,
    command: str = "compare",
    progress: FileProgress | None = None,
    folder: Path | None = None,
) -> ImportResult:
    """All of these sources as one study. Advice names `command`. Raises `ConfigError` if they form no study.

    folder: from which the paths in the description start. By default, it is the one above all sources.
    """
    opener = FileOpener(progress)
    contents = read_sources(sources, options, opener)
    selection = select_file_families(contents, options)
    _check_options_used(contents, selection, options)
    folder = folder or contents.root
    content = propose_study_file(selection.used, sources, options, folder, opener)
    opener.progress = None  # all files are open
    study, reading = read_described_study(_parse_proposal(content, folder), name, opener)
    guessed_axes = _list_guessed_axes(study, options)
    doubts = collect_detection_doubts(study, contents, selection, options, guessed_axes)
    notes = collect_import_notes(selection, reading.notes)
    metadata = study.metadata.copy()
    if guessed_axes:
        metadata["guessed_axes"] = guessed_axes
    if choices := serialize_import_choices(notes, selection):
        metadata["choices"] = choices
    study = replace(study, metadata=metadata)
    lines = format_detection_report(study, reading.headline, contents, selection, notes, [command, *sources], options)
    if options.variant is None and len(selection.used[0].variants) == 1:
        # One variant leaves nothing to compare, so the draft shows the other reading.
        for doubt, variant in product(doubts, (RUN_PER_COLUMN, ATTEMPT)):
            if f"--variant {variant}" in doubt.question:
                other = detect_study(sources, replace(options, variant=variant), name, command, progress, folder)
                return replace(other, doubts=[doubt, *other.doubts])
    description = {} if opener.servers else content
    return ImportResult(study, lines, reading.warnings, doubts, description)


def _parse_proposal(content: StudyFileDict, folder: Path) -> StudyDescription:
    return parse_study_file(content, folder / STUDY_FILE_NAME)


def _list_guessed_axes(study: ImportedStudy, options: ReadOptions) -> list[str]:
    """The axes that the user has not named, and that are no known settings."""
    spellings = {form for axis in options.axes for form in (axis, f"{axis}_name")}
    return sorted({axis for cell in study.cells for axis in cell.axes if not SETTING_NAME.search(axis)} - spellings)


def _check_options_used(contents: SourceContents, selection: FamilySelection, options: ReadOptions) -> None:
    """Raises `ConfigError` for an option that has had no effect."""
    used = {option for family in selection.used for option in family.used_options}
    if options.pattern and "--pattern" not in used:
        raise make_pattern_mismatch_error(selection.used[0].pieces[0].label, options.pattern)
    column_options = [
        ("--variant", options.variant),
        ("--seed", options.seed),
        *(("--axis", axis) for axis in options.axes),
    ]
    runs = [piece.run for part in contents.parts for piece in part.pieces]
    used |= {f"--step {part.roles.get('step')}".lower() for part in contents.parts} | {f"--step {ROW_NUMBER}"}
    for option, name in (*column_options, ("--step", options.step)):
        if name is not None and not {f"{option} {name}", f"{option} {name}".lower()} & used:
            names = list(dict.fromkeys(key for run in runs for key in (*run.settings, *run.tags, *run.metrics)))
            hint = f"; there are {join_truncated(names, 12)}" if names else ""
            raise ConfigError(f"{option} {name}: no such column or parameter{did_you_mean(name, names, 3)}{hint}")


def read_trainer_logs(path: Path, kind: str | None = None) -> list[LoggedRun]:
    """The runs in the logs of a trainer that may still be writing: only values with steps, of the first kind of files.

    Raises `ConfigError` if there are none.
    """
    options = ReadOptions(kind=kind)
    contents = read_sources([str(path)], options, FileOpener())
    parts = [part for part in contents.parts if any(piece.has_steps and piece.run.metrics for piece in part.pieces)]
    parts = [part for part in parts if not part.is_counted and part.kind != "markdown"]
    if not parts:
        raise ConfigError(f'{path} has no values with steps: add a whole number as "step" to each line or row')
    first = min((part.kind for part in parts), key=FILE_KINDS.index)
    contents.parts = [part for part in parts if part.kind == first]
    families, root, opener = select_file_families(contents, options).used, contents.root, contents.opener
    content = propose_study_file(families, [str(path)], replace(options, newest=True), root, opener)
    runs, *_ = read_auto_runs(_parse_proposal(content, root), opener, StudyReading())
    return [entry.run for entry in runs if entry.run.metrics]
