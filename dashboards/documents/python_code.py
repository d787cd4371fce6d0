"""Writes the Python call that opens the runs of the page."""

import json
import os
from dataclasses import asdict
from pathlib import Path

from minrl.analysis.runs.source import parse_archive_source
from minrl.core.addresses import default_tracking_uri, redact_credentials
from minrl.dashboards.documents.session import DashboardSession


def format_open_study_call(session: DashboardSession) -> str | None:
    """The call works in any folder. That of a report names no folder of this machine. None if the runs have no file."""
    if not session.names:
        return None
    options = {name: value for name, value in asdict(session.read_options).items() if value not in (None, False, ())}
    if "axes" in options:
        options["axis"] = options.pop("axes")
    if not session.sent:
        options["runs_dir"] = os.path.abspath(session.runs_dir)
        if session.tracking_uri != default_tracking_uri(session.runs_dir):
            options["tracking_uri"] = redact_credentials(session.tracking_uri)
    sources = json.dumps([_locate_source(name, session) for name in session.names], ensure_ascii=False)
    return f"minrl.open_study({', '.join([sources, *(f'{name}={value!r}' for name, value in options.items())])})"


def _locate_source(name: str, session: DashboardSession) -> str:
    """Files and folders get their whole path, or in a report a relative one. Other names stay as they are."""
    archive, sweep = parse_archive_source(name)
    file = name.removesuffix(f":{sweep}") if archive and sweep else name
    if name in session.live_sweep_names or not Path(file).exists():
        return name
    if session.sent:
        return Path(name).name if Path(file).is_absolute() else name
    return os.path.abspath(file) + name.removeprefix(file)
