"""Reads files that a test has written."""

from __future__ import annotations

from pathlib import Path

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.assemble import assemble
from minrl.analysis.imports.detection.detect import read_study
from minrl.analysis.imports.detection.families import choose
from minrl.analysis.imports.detection.joining import join
from minrl.analysis.imports.detection.sources import SourceContents, read_sources
from minrl.analysis.imports.formats.trackers import part_of
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.study import Imported


def read(*sources: Path | str, **options) -> tuple[Imported, list[str]]:
    """The study, and all of its warnings."""
    reading = read_study([str(source) for source in sources], ReadOptions(**options), "study")
    return reading.study, [*reading.warnings, *reading.study.plan["imported"]["warnings"]]


def of_runs(runs: list[LoggedRun], **options) -> tuple[Imported, list[str]]:
    """Like `read`, for the runs of a tracker."""
    read_options = ReadOptions(**options)
    families = choose(SourceContents(parts=[part_of("wandb", runs)]), read_options).used
    study, warnings, _ = assemble("study", join(families, read_options.newest), read_options.until)
    return study, [*warnings, *study.plan["imported"]["warnings"]]


def logged_runs(source: str, **options) -> list[LoggedRun]:
    """The runs as the reader of a tracker gives them."""
    return [piece.run for part in read_sources([source], ReadOptions(**options)).parts for piece in part.pieces]
