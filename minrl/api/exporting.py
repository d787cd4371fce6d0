"""`minrl export`: writes runs to an archive, and prints what it holds."""

from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.runs import ALL_KEYS
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
from minrl.api.notes import NoteLogger
from minrl.api.runs_request import RunsRequest, describe_incomplete_sweeps, read_runs, report_how_files_were_read
from minrl.api.study import Study, check_archive_path
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.values import pluralize


def export_and_report(
    runs: RunsRequest,
    archive_name: str,
    keys: Sequence[str] | None,
    notes: NoteLogger,
    *,
    samples: bool,
    logs: bool,
    code: bool,
    weights: bool,
    force: bool,
) -> None:
    """Takes the options of `Study.export`. Raises `ConfigError` for a wrong archive name before it reads any run."""
    target = parse_user_path(archive_name, "FILE")
    if target.suffix != ARCHIVE_SUFFIX or not runs.names:
        given = [*runs.names, archive_name]
        example = " ".join([*given, f"{Path(given[0]).stem}{ARCHIVE_SUFFIX}"])
        raise ConfigError(f"the archive to write is named last: minrl export {example}")
    check_archive_path(target, force)

    sources = runs.find(notes)
    report_how_files_were_read(sources, notes)
    sweeps = read_runs(sources, ALL_KEYS, notes, environments=True)
    manifest = Study(sweeps).export(
        target, keys=keys, samples=samples, force=force, logs=logs, code=code, weights=weights
    )

    for line in describe_incomplete_sweeps(sweeps):
        print(line)
    for entry in manifest["sweeps"]:
        models = f", the weights of {pluralize(len(entry['weights']), 'trial')}" if weights else ""
        print(f"{entry['name']}: {entry['trials']} trials, {entry['points']:,} points{models}")
    print(f"{target} ({target.stat().st_size / 1e6:.2f} MB)")
