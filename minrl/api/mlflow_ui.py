"""`minrl ui`: opens a sweep in MLflow. A local store first gets what it lacks of the sweep or archive."""

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from rich.console import Console

from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.analysis.runs.source import parse_archive_source, resolve_sweep_name
from minrl.api.mlflow_pages import write_mlflow_pages
from minrl.core.addresses import default_tracking_uri, format_store_error, parse_sqlite_path, redact_credentials
from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.terminal import open_console
from minrl.dashboards.mlflow_app import make_mlflow_app, read_index_page
from minrl.dashboards.mlflow_start import add_start_page
from minrl.dashboards.serving import listen_on_free_port, serve_with_token
from minrl.records.plan import EMPTY_PLAN, read_intact_plan, read_sweep_id
from minrl.records.search import select_needed_trials
from minrl.records.tracking.parent import update_moved_run_pages
from minrl.records.tracking.store import explain_store_errors, prepare_mlflow_store, store_error_types
from minrl.records.tracking.view import RUNS_PER_PAGE, SweepPage, list_planned_cells, name_cells, prepare_sweep_page
from minrl.sweeps.planning.ledger import find_newest_sweep, list_sweep_names, list_trial_folders
from minrl.sweeps.running.locks import is_sweep_running
from minrl.sweeps.running.mlflow_archive import find_archive_page, send_archive_to_mlflow
from minrl.sweeps.running.repair.syncing import list_syncable_sweeps, sync_to_mlflow
from minrl.sweeps.storage.shared_folder import SharedFolder

DEFAULT_PORT = 5000


def show_in_mlflow(source: str | None, runs_dir: Path, tracking_uri: str | None, port: int | None) -> None:
    """Prints the sweep's address. A store that is no server itself is served until Ctrl-C."""
    console = open_console()
    print_line = partial(console.print, soft_wrap=True)  # so that addresses can be copied from a narrow terminal
    uri = tracking_uri or default_tracking_uri(runs_dir)
    if uri.startswith(("http://", "https://")):
        print_line(f"The store is a server with its own pages: {find_server_address(uri, source, runs_dir, console)}")
        return

    def announce(address: str) -> None:
        print_line(f"MLflow's pages: {address}")
        print_line(f"They show {redact_credentials(uri)} until Ctrl-C.")

    with listen_on_free_port(port, DEFAULT_PORT) as listener:
        find_page = open_in_local_store(uri, source, runs_dir, console)
        app = make_mlflow_app(uri)
        serve_with_token(add_start_page(app, read_index_page(), find_page), listener, announce)


def find_server_address(uri: str, source: str | None, runs_dir: Path, console: Console) -> str:
    """The address of the sweep on a team's server, which gets no runs from this. Raises `ConfigError` if it lacks them.

    If the server cannot be read, this is its start page: the user's browser may still be able to open it.
    """
    archive, sweep = _resolve_source(source, runs_dir)
    try:
        page = _read_sweep_page(uri, sweep, runs_dir) if archive is None else find_archive_page(uri, archive, sweep)
    except store_error_types() as error:
        console.print(f"MLflow cannot show the sweep: {format_store_error(error, uri)}", soft_wrap=True)
        return f"{redact_credentials(uri).rstrip('/')}/"
    if source and not page.trials:
        if archive is None and sweep not in list_syncable_sweeps(runs_dir):
            raise _make_unknown_sweep_error(source, runs_dir, uri)
        if archive is not None or list_trial_folders(runs_dir / str(sweep)):
            raise ConfigError(f"{redact_credentials(uri)} has no trial of {source!r}: `minrl sync` sends it")
        console.print(_describe_wait(str(sweep), runs_dir), soft_wrap=True)
    _report_hidden_trials(page, console)
    return f"{redact_credentials(uri).rstrip('/')}/{page.path}"


def open_in_local_store(uri: str, source: str | None, runs_dir: Path, console: Console) -> Callable[[], SweepPage]:
    """A function that returns the sweep's current page, and raises `ConfigError` until a trial has started.

    A missing store is created only if there is something to show. Raises `ConfigError` otherwise.
    """
    archive, sweep = _resolve_source(source, runs_dir)
    file, is_local = parse_sqlite_path(uri), sweep in list_syncable_sweeps(runs_dir)
    if file is not None and not file.is_file() and archive is None and not is_local:
        raise _make_unknown_sweep_error(source, runs_dir, uri)
    if file is not None and file.is_file() and not (os.access(file, os.W_OK) and os.access(file.parent, os.W_OK)):
        return _open_read_only_store(uri, archive, sweep, runs_dir, console)
    prepare_mlflow_store(uri)
    with explain_store_errors(uri):
        if archive is not None:
            page = send_archive_to_mlflow(uri, archive, sweep)[0]
        else:
            page = _read_sweep_page(uri, sweep, runs_dir)
    _report_hidden_trials(page, console)
    if archive is not None or sweep is None:
        return lambda: page
    if not is_local and not page.trials:
        raise _make_unknown_sweep_error(source, runs_dir, uri)
    sweep_dir = runs_dir / sweep
    if page.trials:
        with explain_store_errors(uri):
            update_moved_run_pages(uri, page.trials, sweep_dir)
    elif list_trial_folders(sweep_dir) and not is_sweep_running(SharedFolder(sweep_dir)):
        sync_to_mlflow([sweep], runs_dir, uri, console, write_pages=write_mlflow_pages)
    else:
        console.print(_describe_wait(sweep, runs_dir), soft_wrap=True)

    def find_current_page() -> SweepPage:
        with explain_store_errors(uri):
            current = _read_sweep_page(uri, sweep, runs_dir)
        if not any(run.data.metrics for run in current.trials) and not _has_ended_trial(current):
            raise ConfigError(_describe_wait(sweep, runs_dir))
        return current

    return find_current_page


def _open_read_only_store(
    uri: str, archive: Path | None, sweep: str | None, runs_dir: Path, console: Console
) -> Callable[[], SweepPage]:
    """A colleague's store can be browsed, but it gets no runs and no new view."""
    try:
        page = _read_sweep_page(uri, sweep, runs_dir) if archive is None else find_archive_page(uri, archive, sweep)
    except store_error_types() as error:
        console.print(f"MLflow cannot show the sweep: {format_store_error(error, uri)}", soft_wrap=True)
        return lambda: SweepPage("")
    if (archive or sweep) and not page.trials:
        raise ConfigError(f"the MLflow store {redact_credentials(uri)} lacks {archive or sweep}, and is read-only")
    return lambda: page


def _has_ended_trial(page: SweepPage) -> bool:
    return any(run.info.status != "RUNNING" for run in page.trials)


def _resolve_source(source: str | None, runs_dir: Path) -> tuple[Path | None, str | None]:
    """The archive, if it is one, and the sweep's name. It is None for all sweeps of an archive, and without sweeps."""
    if not source:
        return None, find_newest_sweep(runs_dir) if list_sweep_names(runs_dir) else None
    archive, sweep = parse_archive_source(source, runs_dir)
    if archive is None:
        return None, resolve_sweep_name(source)
    read_archive(archive, sweep, ())  # so that a wrong name creates no store
    return archive, sweep


def _read_sweep_page(uri: str, sweep: str | None, runs_dir: Path) -> SweepPage:
    if sweep is None:
        return prepare_sweep_page(uri, None)
    plan = read_intact_plan(runs_dir / sweep) or EMPTY_PLAN
    page = prepare_sweep_page(uri, sweep, read_sweep_id(runs_dir / sweep), list_planned_cells(plan))
    return name_cells(page, select_needed_trials(plan, runs_dir / sweep))


def _describe_wait(sweep: str, runs_dir: Path) -> str:
    status = format_cli_command(f"status {sweep}", runs_dir)
    return f"No trial of {sweep} has sent a step to MLflow yet. `{status}` shows the trials."


def _report_hidden_trials(page: SweepPage, console: Console) -> None:
    if len(page.trials) > RUNS_PER_PAGE:
        shown = f"{RUNS_PER_PAGE} of the {len(page.trials)} trials"
        console.print(f"MLflow draws {shown} until you click `Load more` below their list.", soft_wrap=True)


def _make_unknown_sweep_error(source: str | None, runs_dir: Path, uri: str) -> ConfigError:
    store = redact_credentials(uri)
    if not source:
        return ConfigError(
            f"there is no MLflow store {store}: run `minrl sweep demo` first, or open an included study with "
            "`minrl ui ablations_asdiv.zip`"
        )
    if resolve_sweep_name(source) != source:
        return ConfigError(f"{source} has not run in {runs_dir} yet: start it with `minrl sweep {source}`")
    names = [*list_syncable_sweeps(runs_dir), *(file.name for file in BUILT_IN_ARCHIVES_DIR.glob(f"*{ARCHIVE_SUFFIX}"))]
    return ConfigError(f"no sweep {source!r} in {runs_dir} or in {store}{did_you_mean(source, names)}")
