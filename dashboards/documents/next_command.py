"""The command that follows, resumes or extends the sweep that the page shows."""

import shlex
from pathlib import Path

from minrl.analysis.runs.completeness import get_trial_states
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys
from minrl.core.commands import format_cli_command
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot
from minrl.sweeps.file.spec import list_built_in_sweeps
from minrl.sweeps.progress.conclusion import suggest_add_seeds_command


def suggest_next_command(snapshot: RunsSnapshot, session: DashboardSession) -> dict[str, str] | None:
    """Returns command and what (its description). None for several sweeps, without a sweep file, and at the end."""
    if (file := _find_sweep_file(snapshot, session)) is None:
        return None
    [source] = snapshot.sources
    num_left = sum(state not in keys.ENDED for state in get_trial_states(source)["standing"])
    arguments: str | None = None
    if snapshot.is_running:
        arguments, what = f"status {shlex.quote(source.sweep)} --watch", "shows the time left"
    elif num_left:
        arguments = f"sweep {shlex.quote(file)}"
        what = f"trains the {'trial that is' if num_left == 1 else f'{num_left} trials that are'} left"
    elif snapshot.result.against and not snapshot.result.is_tested:
        arguments = suggest_add_seeds_command(source.runs["seed"].astype(int).tolist(), file)
        what = f"adds seeds: {MIN_UNITS} or more for each variant give an interval"
    if arguments is None:
        return None
    if session.sent:
        return {"command": f"minrl {arguments}", "what": what}
    return {"command": format_cli_command(arguments, session.runs_dir, session.tracking_uri), "what": what}


def _find_sweep_file(snapshot: RunsSnapshot, session: DashboardSession) -> str | None:
    """The page's only sweep, as an argument of `minrl sweep`. None if there is none."""
    if (
        len(session.given) != 1
        or len(session.live_sweep_names) != 1
        or len(snapshot.sources) != 1
        or not snapshot.sources[0].are_trials
    ):
        return None
    if "confirms" in (snapshot.sources[0].plan or {}):  # its file is that of the first sweep
        return None
    recorded_file = str((snapshot.sources[0].plan or {}).get("file", ""))
    if recorded_file in list_built_in_sweeps():
        return recorded_file
    return next((name for name in (session.given[0], recorded_file) if name and Path(name).is_file()), None)
