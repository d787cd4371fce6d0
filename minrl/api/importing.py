"""`minrl import`: stores the runs of other tools as a study, and prints how they were read."""

import shlex
from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.imports.study import ImportResult
from minrl.analysis.imports.summary import build_last_step_table, describe_metric_renames
from minrl.analysis.imports.writing import resolve_import_target, write_imported_study
from minrl.analysis.runs.read_options import ReadOptions
from minrl.api.notes import NoteLogger
from minrl.api.sources import derive_study_name, read_external_sources
from minrl.core.commands import format_cli_command
from minrl.core.terminal import open_console


def import_and_report(
    sources: Sequence[str],
    options: ReadOptions,
    name: str | None,
    runs_dir: Path,
    force: bool,
    is_dry_run: bool,
    notes: NoteLogger,
) -> None:
    """Raises `ConfigError` if the sources form no study, or if the name is taken and `force` is not set."""
    title = name or derive_study_name(sources, options)
    target = resolve_import_target(title, runs_dir, force or is_dry_run)
    with notes.progress() as progress:
        reading = read_external_sources(sources, options, title, "import", progress)
    _print_reading(reading, notes)
    console = open_console()
    if is_dry_run:
        console.print("Dry run: nothing was written.")
        return
    write_imported_study(reading.study, target, force)
    next_command = format_cli_command(f"compare {shlex.quote(title)}", runs_dir)
    console.print(f"Imported as {title}. Next: {next_command}", soft_wrap=True)


def _print_reading(reading: ImportResult, notes: NoteLogger) -> None:
    if reading.doubts:
        notes.add_draft([reading.study.runs()])
    notes.add_paragraph(reading.lines)
    for line in (*reading.warnings, *reading.study.metadata["warnings"]):
        notes.warn(line)
    console = open_console()
    console.print(build_last_step_table(reading.study.cells))
    for line in describe_metric_renames(reading.study):
        console.print(line, soft_wrap=True)
