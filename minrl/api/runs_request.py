"""Finds and reads runs, with the same notes and warnings for commands and Python."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.analysis.compare.user_names import filter_by_seeds
from minrl.analysis.measures.outcomes import has_single_runs
from minrl.analysis.runs import Runs
from minrl.analysis.runs.completeness import describe_unfinished_trials
from minrl.analysis.runs.frames import SYSTEM_TEXT
from minrl.analysis.runs.read_options import ReadOptions
from minrl.analysis.runs.resolved_sources import ResolvedSources, list_stored_import_warnings
from minrl.api.notes import NoteLogger
from minrl.api.sources import resolve_sources


@dataclass(frozen=True)
class RunsRequest:
    """The sources that a user has named, where minrl's runs are, and how to read files. Advice names `command`."""

    command: str
    names: Sequence[str]
    runs_dir: Path
    tracking_uri: str | None
    reading: ReadOptions

    def find(self, notes: NoteLogger) -> ResolvedSources:
        """Raises `ConfigError` if a source is not found or cannot be read."""
        with notes.progress() as progress:
            return resolve_sources(self.names, self.runs_dir, self.tracking_uri, self.reading, self.command, progress)


def report_how_files_were_read(sources: ResolvedSources, notes: NoteLogger, announces_draft: bool = True) -> None:
    """Notes how files were read. announces_draft: False if the result itself shows a draft, or rejects it."""
    if announces_draft:
        notes.add_draft(sources.others)
    notes.add_paragraph(sources.lines)
    for line in sources.warnings:
        notes.warn(line)


def read_runs(
    sources: ResolvedSources, metric_keys: Sequence[str], notes: NoteLogger, environments: bool = False
) -> list[Runs]:
    """The runs of all sources. Notes the warnings that imported runs keep."""
    with notes.progress() as progress:
        sweeps = sources.runs(metric_keys, progress, environments)
    report_import_warnings(sweeps, notes)
    return sweeps


def report_import_warnings(sweeps: Sequence[Runs], notes: NoteLogger) -> None:
    for line in list_stored_import_warnings(sweeps):
        notes.warn(line)


def filter_runs_by_seeds(sweeps: Sequence[Runs], seeds: str | None, notes: NoteLogger) -> list[Runs]:
    """Keeps only the runs with these seeds; None keeps all. Raises `ConfigError` if there are none."""
    if seeds is None:
        return list(sweeps)
    selected, lost_variants = filter_by_seeds(sweeps, seeds)
    if lost_variants:
        notes.warn(f"--only-seeds {seeds} leaves no run of {', '.join(lost_variants)}")
    return selected


def describe_incomplete_sweeps(sweeps: Sequence[Runs]) -> list[str]:
    """A line for each sweep that lacks trials. Single imported runs have no seeds to name; tables mark their rows."""
    lines = (describe_unfinished_trials(runs) for runs in sweeps if runs.are_trials or not has_single_runs(runs))
    return [line for line in lines if line is not None]


def report_sweep_caveats(sweeps: Sequence[Runs], notes: NoteLogger) -> None:
    """Notes which trials a sweep lacks, and whether chat templates add different system texts to the same prompts."""
    for runs in sweeps:
        for line in describe_incomplete_sweeps([runs]):
            notes.add(line)
        if SYSTEM_TEXT in runs.runs and runs.runs[SYSTEM_TEXT].nunique() > 1:
            variants = runs.runs.groupby(SYSTEM_TEXT)["variant"].unique()
            texts = "; ".join(f"{', '.join(names)}: {text!r}" for text, names in variants.items())
            notes.warn(
                f"the models' chat templates add different system texts ({texts}): a difference may come from there"
            )
