"""Reads files that a test has written."""

from pathlib import Path
from unittest.mock import patch

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.detect import detect_study
from minrl.analysis.imports.detection.sources import read_sources
from minrl.analysis.imports.formats import opener
from minrl.analysis.imports.read_files import read_or_detect_study, write_detected_study_file
from minrl.analysis.imports.study import ImportedStudy, ImportResult
from minrl.analysis.runs.read_options import ReadOptions


def read(*sources: Path | str, **options) -> tuple[ImportedStudy, list[str]]:
    """The study, and all of its warnings."""
    reading = detect_study([str(source) for source in sources], ReadOptions(**options), "study")
    return reading.study, [*reading.warnings, *reading.study.metadata["warnings"]]


def read_and_describe(folder: Path, **options) -> ImportResult:
    """What detection reads, after a check that the file of `minrl describe` gives the same runs and values."""
    detected = detect_study([str(folder)], ReadOptions(**options), "study")
    file, _ = write_detected_study_file([str(folder)], ReadOptions(**options), folder.parent / "saved.yaml", force=True)
    saved = read_or_detect_study([str(file)], ReadOptions(), "study", "compare", None).study
    assert saved.table.equals(detected.study.table)
    assert saved.runs().metrics.equals(detected.study.runs().metrics)
    assert saved.problems() == detected.study.problems()
    return detected


def of_runs(runs: list[LoggedRun], **options) -> tuple[ImportedStudy, list[str]]:
    """Like `read`, for the runs of a tracker."""
    with patch.object(opener, "read_wandb_project", return_value=runs):
        return read("wandb:team/project", **options)


def logged_runs(source: str, **options) -> list[LoggedRun]:
    """The runs as the reader of a tracker gives them."""
    contents = read_sources([source], ReadOptions(**options), opener.FileOpener())
    return [piece.run for part in contents.parts for piece in part.pieces]
