"""`minrl report`: writes the dashboard to a file, and can store that in MLflow."""

from collections.abc import Sequence
from pathlib import Path

from minrl.api.notes import NoteLogger
from minrl.api.runs_request import RunsRequest, report_how_files_were_read, report_import_warnings
from minrl.core.errors import ConfigError
from minrl.core.installation import require_full_install
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.report import choose_report_path, write_html_report


def write_report(
    runs: RunsRequest,
    out: Path | None,
    against: str | None,
    metrics: Sequence[str],
    accept_differences: bool,
    logs_to_mlflow: bool,
    notes: NoteLogger,
) -> None:
    """Prints the file's path. Raises `ConfigError` if a source that is no sweep would be logged to MLflow."""
    if logs_to_mlflow:
        require_full_install("minrl report --log")
    sources = runs.find(notes)
    report_how_files_were_read(sources, notes)
    session = DashboardSession(sources, runs.runs_dir, runs.tracking_uri, accept_differences, against, metrics)
    if logs_to_mlflow and len(session.live_sweep_names) < len(runs.names):
        raise ConfigError("--log: archives and files have no run in MLflow; name sweeps alone, or leave --log out")
    notes.add_draft(session.static_runs[: len(session.static_runs) - len(sources.others)])
    report_import_warnings(session.static_runs, notes)
    file = choose_report_path(session, out)
    write_html_report(session, file)
    print(file)
    if logs_to_mlflow:
        for sweep in session.live_sweep_names:
            _log_report_and_figures(file, runs.runs_dir / sweep, session.tracking_uri)


def _log_report_and_figures(report: Path, sweep_dir: Path, uri: str) -> None:
    from minrl.records.tracking.parent import log_sweep_artifacts  # only here, because MLflow takes seconds

    log_sweep_artifacts(uri, sweep_dir.name, [report], sweep_dir=sweep_dir)
    log_sweep_artifacts(uri, sweep_dir.name, sorted((sweep_dir / "figures").glob("*.png")), "figures", sweep_dir)
