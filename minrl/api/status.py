"""Prints the results of `minrl status`, which come from the trials' folders and from Slurm."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.filesize import decimal

from minrl.core.addresses import redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.file_sizes import measure_size
from minrl.core.installation import require_full_install
from minrl.core.terminal import open_console
from minrl.core.text_table import Cell, StyledText, TextTable
from minrl.records.plan import EMPTY_PLAN, DroppedValue, read_plan
from minrl.records.runners import ProgressTiming
from minrl.sweeps.planning.ledger import (
    TrialRow,
    list_sweep_names,
    make_following_ledger,
    make_no_sweep_error,
    read_dropped_values,
    read_ledger,
)
from minrl.sweeps.progress.history import describe_submissions, list_submitted_sweeps
from minrl.sweeps.progress.matrix import render_status_matrix
from minrl.sweeps.progress.table import (
    build_trial_table,
    format_state_counts,
    print_dropped_values,
    print_trial_details,
)
from minrl.sweeps.progress.views import SweepProgress, load_progress_timing, watch_sweep
from minrl.sweeps.running.activity import (
    describe_sweep_activity,
    read_waiting_lines,
    summarize_slurm_jobs,
    watch_sweep_activity,
)
from minrl.sweeps.running.killed_jobs import correct_killed_trials
from minrl.sweeps.running.repair.disk_space import describe_disk_use
from minrl.sweeps.running.start_log import describe_failed_starts, read_start_log, summarize_failed_starts
from minrl.sweeps.storage.choice import choose_storage
from minrl.sweeps.storage.shared_folder import SharedFolder


@dataclass(frozen=True)
class StatusRequest:
    """The options of `minrl status`, by their names."""

    sweep: str | None
    trials: bool
    watch: bool
    as_json: bool
    runs_dir: Path
    address: str | None
    storage: str | None
    tracking_uri: str | None


def print_status(request: StatusRequest) -> int:
    """Prints one sweep or all, from wherever they are. Returns the exit code, which only a cluster sets."""
    sweep, runs_dir, console = request.sweep, request.runs_dir, open_console()
    if request.address is not None:
        return _print_cluster_status(request, request.address, console)
    if sweep is None and request.storage is not None:
        raise ConfigError("--storage needs a sweep's name")
    if sweep is not None and _is_archive(sweep, runs_dir):
        print_archive_status(sweep, runs_dir, request.trials, request.as_json, console)
    elif request.tracking_uri is not None and request.storage is None and not _is_in_runs_dir(sweep, runs_dir):
        _print_store_status(request, request.tracking_uri, console)
    elif sweep is None:
        _print_all_sweeps(request, console)
    else:
        _print_one_sweep(request, choose_storage(request.storage).open_existing_sweep(sweep, runs_dir), console)
    return 0


def _is_archive(source: str, runs_dir: Path) -> bool:
    """Whether `source` is an archive or an imported study. A sweep's name needs no `analysis`, and so no pandas."""
    if ".zip" not in source and source in list_sweep_names(runs_dir):
        return False
    from minrl.analysis.runs.source import parse_archive_source

    return parse_archive_source(source, runs_dir)[0] is not None


def _list_imported_studies(runs_dir: Path) -> list[str]:
    from minrl.analysis.runs import IMPORTED

    return sorted(file.stem for file in (runs_dir / IMPORTED).glob("*.zip"))


def _is_in_runs_dir(sweep: str | None, runs_dir: Path) -> bool:
    """Whether the runs folder has this sweep. Without a name, whether it has any sweep or imported study."""
    from minrl.analysis.runs import IMPORTED
    from minrl.analysis.runs.source import resolve_sweep_name

    names = list_sweep_names(runs_dir)
    if sweep is None:
        return bool(names) or (runs_dir / IMPORTED).is_dir()
    return resolve_sweep_name(sweep) in names or Path(sweep).name in names


def _print_cluster_status(request: StatusRequest, address: str, console: Console) -> int:
    require_full_install("minrl status --address")
    from minrl.sweeps.ray_tune.clusters.jobs import connect_to_job_server, run_status_on_cluster

    if request.sweep is None:
        raise ConfigError("--address needs a sweep's name")
    if request.watch:
        raise ConfigError("--watch: `minrl logs` follows it")
    flags = [name for name, is_set in {"--trials": request.trials, "--json": request.as_json}.items() if is_set]
    return run_status_on_cluster(connect_to_job_server(address), request.sweep, flags, console)


def _print_store_status(request: StatusRequest, uri: str, console: Console) -> None:
    """Prints a sweep that only MLflow has. Without a name, it lists the store's sweeps."""
    from minrl.analysis.runs.manifest import is_safe_folder_name
    from minrl.analysis.runs.stores.open import open_store, translate_store_errors  # only here, because it needs NumPy

    if request.watch:
        raise ConfigError(f"--watch needs the sweep in {request.runs_dir}: `minrl dashboard` follows it in MLflow")
    if request.sweep is not None:
        print_archive_status(request.sweep, request.runs_dir, request.trials, request.as_json, console, uri)
        return
    with translate_store_errors(uri):
        names = [name for name in open_store(uri).list_sweeps() if is_safe_folder_name(name)]
    if not names:
        raise make_no_sweep_error(request.runs_dir)
    if request.trials or request.as_json:
        raise ConfigError(f"{'--json' if request.as_json else '--trials'} needs a sweep's name: {', '.join(names)}")
    console.print(f"sweeps in {redact_credentials(uri)}: {', '.join(names)}", soft_wrap=True)


def _print_all_sweeps(request: StatusRequest, console: Console) -> None:
    runs_dir = request.runs_dir
    names, imported = list_sweep_names(runs_dir), _list_imported_studies(runs_dir)
    if imported and not request.as_json:
        console.print(f"imported: {', '.join(imported)}")
    if not names and not imported:
        raise make_no_sweep_error(runs_dir)
    if request.trials or request.watch:
        raise ConfigError(f"{'--watch' if request.watch else '--trials'} needs a sweep's name: {', '.join(names)}")
    if request.as_json:
        records = [record for name in names for record in list_status_records(SharedFolder(runs_dir / name))]
        print(json.dumps(records, indent=1))
    elif names:
        print_sweep_history(runs_dir, console)


def _print_one_sweep(request: StatusRequest, shared: SharedFolder, console: Console) -> None:
    if request.as_json:
        print(json.dumps(list_status_records(shared), indent=1))
    elif not request.watch or watch_until_finished(shared, console):
        print_sweep_status(shared.path, request.trials, console)
        for line in describe_failed_starts(read_start_log(shared)):
            console.print(line, soft_wrap=True)
        for line in describe_sweep_activity(shared):
            console.print(line, soft_wrap=True)


def print_sweep_history(runs_dir: Path, console: Console) -> None:
    """Prints all sweeps, newest first, with their purpose and notes."""
    rows: list[list[Cell]] = []
    for sweep in list_submitted_sweeps(runs_dir):
        trials = (
            StyledText(sweep.problem, "red")
            if sweep.problem
            else format_state_counts(correct_killed_trials(sweep.rows))
        )
        size = decimal(measure_size([runs_dir / sweep.name]))
        rows.append([sweep.date, sweep.name, trials, size, "\n".join(filter(None, [sweep.about, *sweep.notes]))])
    console.print(TextTable(["submitted", "sweep", "trials", "size", "notes"], rows))


def print_sweep_status(sweep_dir: Path, trials: bool, console: Console) -> None:
    """Prints a table of variants and seeds, or one line per trial with `trials`, and further details below."""
    rows, plan = correct_killed_trials(read_ledger(sweep_dir)), read_plan(sweep_dir) or EMPTY_PLAN
    print_trial_rows(sweep_dir.name, plan.get("of", ""), rows, trials, console)
    print_dropped_values(read_dropped_values(sweep_dir), console)
    for line in (describe_disk_use(sweep_dir, rows), *describe_submissions(sweep_dir, limit=None if trials else 1)):
        console.print(line, style="dim", soft_wrap=True)


def list_status_records(shared: SharedFolder) -> list[dict[str, Any]]:
    """The trials of a sweep for JSON. Each also has what concerns the whole sweep."""
    rows = correct_killed_trials(read_ledger(shared.path))
    starts = summarize_failed_starts(read_start_log(shared), [row.path.name for row in rows])
    activity = {"waiting": read_waiting_lines(shared), "slurm_jobs": summarize_slurm_jobs(shared)}
    dropped = read_dropped_values(shared.path)
    return [
        {"sweep": shared.path.name, **row.to_dict(), **starts[row.path.name], **activity}
        | _find_drop_reason(row, dropped)
        for row in rows
    ]


def _find_drop_reason(row: TrialRow, dropped: Sequence[DroppedValue]) -> dict[str, str]:
    """The JSON field of a trial whose value a search has dropped."""
    own = (value for value in dropped if value["variant"] == row.variant)
    reasons = [value["reason"] for value in own if value["values"].items() <= row.axes.items()]
    return {"dropped": reasons[0]} if reasons else {}


def print_archive_status(
    source: str, runs_dir: Path, trials: bool, as_json: bool, console: Console, uri: str | None = None
) -> None:
    """Prints an archive, an imported study or a sweep in the store `uri`, like `print_sweep_status` or as JSON."""
    from minrl.analysis.runs.searches import list_dropped_values  # only here, because pandas takes a second to import
    from minrl.analysis.runs.setups import describe_table_setup
    from minrl.analysis.runs.source import find_imported_archive, open_sources
    from minrl.sweeps.progress.imported import build_archive_trial_rows

    sweeps = open_sources([source], runs_dir, uri)
    if as_json:
        records = [{"sweep": runs.sweep, **row.to_dict()} for runs in sweeps for row in build_archive_trial_rows(runs)]
        print(json.dumps(records, indent=1))
        return
    for runs in sweeps:
        description = "imported" if find_imported_archive(runs_dir, source) else describe_table_setup(runs.runs)
        print_trial_rows(runs.sweep, description, build_archive_trial_rows(runs), trials, console)
        print_dropped_values(list_dropped_values(runs), console)


def print_trial_rows(name: str, description: str, rows: Sequence[TrialRow], trials: bool, console: Console) -> None:
    """Prints the trials of a sweep, or the runs of an imported study. `description` names their models and tasks."""
    console.print(f"{name}: {format_state_counts(rows)}", style="bold")
    if description:
        console.print(description, style="dim", soft_wrap=True)
    console.print(build_trial_table(rows) if trials else render_status_matrix(rows, console.width))
    print_trial_details(rows, console)


def watch_until_finished(shared: SharedFolder, console: Console) -> bool:
    """Shows a sweep's progress until no process runs it any more. Returns False if Ctrl-C ended it earlier."""
    sweep_dir = shared.path
    plan = read_plan(sweep_dir)
    assert plan is not None, "who names a sweep has found its plan"
    progress_options: ProgressTiming = {"since": plan["submitted_at"], **load_progress_timing(sweep_dir)}
    progress = SweepProgress(make_following_ledger(sweep_dir), sweep_dir.name, plan.get("of", ""), **progress_options)
    if progress.description and not console.is_terminal:  # the live table has it as a heading
        console.print(progress.description, soft_wrap=True)
    try:
        with shared.keep_refreshed():
            watch_sweep(console, progress, watch_sweep_activity(shared))
    except KeyboardInterrupt:
        return False
    return True
