"""Lists the sweeps of a runs folder, newest first, with their notes and submissions."""

import logging
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path

from minrl.core.addresses import default_tracking_uri, parse_sqlite_path, redact_credentials
from minrl.core.encodings import fix_surrogates
from minrl.core.errors import ConfigError, DamagedError
from minrl.records.directory import MIRROR_FILE
from minrl.records.plan import read_plan
from minrl.records.submissions import read_submissions
from minrl.sweeps.planning.ledger import TrialRow, list_sweep_names, read_needed_rows

NOTES_FILE = "notes.md"  # one line per note; users may edit this file

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class SubmittedSweep:
    """A sweep in a runs folder, with its notes and the states of its trials.

    Attributes:
        submitted_at: Seconds since the epoch.
        about: The description in its file.
        notes: The users' notes, oldest first.
        problem: Why its plan cannot be read. There are then no rows.
    """

    name: str
    submitted_at: float = 0.0
    about: str = ""
    notes: Sequence[str] = ()
    rows: Sequence[TrialRow] = ()
    problem: str | None = None

    @property
    def date(self) -> str:
        """The date of the last submission."""
        return format_utc_time(self.submitted_at)


def format_utc_time(seconds: float) -> str:
    """``2026-03-01 14:30 UTC`` for seconds since the epoch; "" for 0, which means unknown."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M UTC") if seconds else ""


def list_submitted_sweeps(runs_dir: Path, glance: bool = False) -> list[SubmittedSweep]:
    """All sweeps that were submitted to the folder. `glance` is as in `sweeps.planning.ledger.read_trial_rows`."""
    sweeps = (_read_submitted_sweep(runs_dir / name, glance) for name in list_sweep_names(runs_dir))
    return sorted(sweeps, key=lambda sweep: -sweep.submitted_at)


def _read_submitted_sweep(folder: Path, glance: bool) -> SubmittedSweep:
    notes = read_notes(folder)
    try:
        plan = read_plan(folder)
    except DamagedError as error:
        return SubmittedSweep(folder.name, notes=notes, problem=str(error))
    assert plan is not None, "a sweep is known by its plan"
    rows = read_needed_rows(folder, plan, glance)
    return SubmittedSweep(folder.name, plan["submitted_at"], plan.get("about", ""), notes, rows)


def describe_submissions(sweep_dir: Path, limit: int | None = None) -> list[str]:
    """One line for each of the newest submissions, oldest first."""
    lines = []
    for record in reversed(read_submissions(sweep_dir, limit)):
        parts = [f"submission {record.number}", format_utc_time(record.plan["submitted_at"]), f"by {record.user}"]
        if record.commit:
            parts.append(f"commit {record.commit[:8]}{' with changes' if record.dirty else ''}")
        lines.append(f"{', '.join(parts)}: {record.changes}")
    return lines


def read_notes(folder: Path) -> list[str]:
    """The notes on the sweep in `folder`, oldest first."""
    try:
        text = (folder / NOTES_FILE).read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return []
    return [line for line in text.splitlines() if line.strip()]


def add_note(folder: Path, text: str) -> None:
    """Appends a note with today's date. Raises `ConfigError` if it is empty."""
    note = " ".join(fix_surrogates(text).split())
    if not note:
        raise ConfigError('the note is empty: write for example "no gain from longer responses"')
    existing = (
        (folder / NOTES_FILE).read_text(encoding="utf-8", errors="replace") if (folder / NOTES_FILE).exists() else ""
    )
    separator = "" if existing.endswith("\n") or not existing else "\n"  # an editor may not end the last line
    with (folder / NOTES_FILE).open("a", encoding="utf-8") as file:
        file.write(f"{separator}{datetime.now(UTC):%Y-%m-%d} {note}\n")


def send_notes_to_mlflow(folder: Path, tracking_uri: str | None) -> None:
    """Updates the notes of the sweep's run, or warns. Does nothing for a sweep that is not in MLflow."""
    if not any(folder.glob(f"*/{MIRROR_FILE}")):
        return
    uri = tracking_uri or default_tracking_uri(folder.parent)
    file = parse_sqlite_path(uri)
    reason = f"{redact_credentials(uri)} has no run of this sweep"
    if find_spec("mlflow") is None:
        reason = "its package is not installed"
    elif file is None or file.is_file():
        # Only here, because `minrl status` does not need them.
        from minrl.core.addresses import format_store_error
        from minrl.records.tracking.parent import send_sweep_notes
        from minrl.records.tracking.store import store_error_types

        try:
            if send_sweep_notes(uri, folder, read_notes(folder)):
                return
        except store_error_types() as error:
            reason = format_store_error(error, uri)
    log.warning("the note is saved, but MLflow lacks it (%s): `minrl sync` sends it", reason)
