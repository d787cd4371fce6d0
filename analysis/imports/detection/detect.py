"""Reads files, folders and servers of other tools as one study."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path

from minrl.analysis.imports import FileProgress, LoggedRun
from minrl.analysis.imports.detection.assemble import assemble_study
from minrl.analysis.imports.detection.doubts import collect_detection_doubts
from minrl.analysis.imports.detection.families import FamilySelection, select_file_families
from minrl.analysis.imports.detection.joining import join_run_pieces
from minrl.analysis.imports.detection.names import make_pattern_mismatch_error
from minrl.analysis.imports.detection.report import (
    collect_import_notes,
    format_detection_report,
    serialize_import_choices,
)
from minrl.analysis.imports.detection.sources import FILE_KINDS, SourceContents, read_sources
from minrl.analysis.imports.detection.tables import ATTEMPT, RUN_PER_COLUMN
from minrl.analysis.imports.study import ImportResult
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import join_truncated


def detect_study(
    sources: Sequence[str],
    options: ReadOptions,
    name: str,
    command: str = "compare",
    progress: FileProgress | None = None,
) -> ImportResult:
    """All of these sources as one study. Advice names `command`. Raises `ConfigError` if they form no study."""
    contents = read_sources(sources, options, progress)
    selection = select_file_families(contents, options)
    _check_options_used(contents, selection, options)
    joined = join_run_pieces(selection, options.newest)
    study, warnings, notes = assemble_study(name, joined, options.until, options.axes)
    notes = collect_import_notes(selection, notes)
    if choices := serialize_import_choices(notes, selection):
        study = replace(study, metadata=study.metadata | {"choices": choices})
    lines = format_detection_report(study, contents, selection, notes, [command, *sources], options)
    doubts = collect_detection_doubts(study, contents, selection, options)
    if options.variant is None and len(selection.used[0].variants) == 1:
        # One variant leaves nothing to compare, so the draft shows the other reading.
        for doubt, variant in product(doubts, (RUN_PER_COLUMN, ATTEMPT)):
            if f"--variant {variant}" in doubt.question:
                other = detect_study(sources, replace(options, variant=variant), name, command, progress)
                return replace(other, doubts=[doubt, *other.doubts])
    return ImportResult(study, lines, warnings, doubts, selection.used, contents.root)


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
    used |= {f"--step {part.counter}".lower() for part in contents.parts} | {f"--step {ROW_NUMBER}"}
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
    contents = read_sources([str(path)], options)
    parts = [replace(part, pieces=[piece for piece in part.pieces if piece.has_steps]) for part in contents.parts]
    parts = [part for part in parts if part.metrics and not part.is_counted and part.kind != "markdown"]
    if not parts:
        raise ConfigError(f'{path} has no values with steps: add a whole number as "step" to each line or row')
    first = min((part.kind for part in parts), key=FILE_KINDS.index)
    contents.parts = [part for part in parts if part.kind == first]
    return [entry.run for entry in join_run_pieces(select_file_families(contents, options), newest=True).runs.values()]
