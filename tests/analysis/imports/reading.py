"""Reads files that a test has written."""

from pathlib import Path

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.assemble import assemble_study
from minrl.analysis.imports.detection.detect import detect_study
from minrl.analysis.imports.detection.families import select_file_families
from minrl.analysis.imports.detection.joining import join_run_pieces
from minrl.analysis.imports.detection.sources import SourceContents, read_sources
from minrl.analysis.imports.formats.trackers import build_tracker_part
from minrl.analysis.imports.study import ImportedStudy
from minrl.analysis.runs.read_options import ReadOptions


def read(*sources: Path | str, **options) -> tuple[ImportedStudy, list[str]]:
    """The study, and all of its warnings."""
    reading = detect_study([str(source) for source in sources], ReadOptions(**options), "study")
    return reading.study, [*reading.warnings, *reading.study.metadata["warnings"]]


def of_runs(runs: list[LoggedRun], **options) -> tuple[ImportedStudy, list[str]]:
    """Like `read`, for the runs of a tracker."""
    read_options = ReadOptions(**options)
    selection = select_file_families(SourceContents(parts=[build_tracker_part("wandb", runs)]), read_options)
    study, warnings, _ = assemble_study("study", join_run_pieces(selection, read_options.newest), read_options.until)
    return study, [*warnings, *study.metadata["warnings"]]


def logged_runs(source: str, **options) -> list[LoggedRun]:
    """The runs as the reader of a tracker gives them."""
    return [piece.run for part in read_sources([source], ReadOptions(**options)).parts for piece in part.pieces]
