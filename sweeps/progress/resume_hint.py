"""Writes the command that resumes a sweep which nothing runs, as after a reboot."""

import shlex
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from minrl.core.commands import format_cli_command
from minrl.core.errors import DamagedError
from minrl.core.terminal import escape_unprintable
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.records.submissions import get_submission_file, read_submission
from minrl.sweeps.file.spec import list_built_in_sweeps
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState, read_ledger
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import list_job_scripts


def describe_how_to_resume(shared: SharedFolder, rows: Sequence[TrialRow] = ()) -> list[str]:
    """A line for a sweep without a runner; empty if a trial still runs, or if all that were to run are finished."""
    sweep_dir = shared.path
    plan, rows = read_plan(sweep_dir) or EMPTY_PLAN, rows or read_ledger(sweep_dir)
    unfinished = [row for row in rows if row.state not in FINISHED_STATES]
    if "file" not in plan or any(row.state is TrialState.running for row in rows):
        return []
    argument, verb = plan["file"], "sweep"
    with suppress(FileNotFoundError, DamagedError):  # earlier releases recorded no submissions
        record = read_submission(get_submission_file(sweep_dir, plan.get("submission", "")))
        selected = {name for name, trial in record.trials.items() if trial.is_selected}
        unfinished = [row for row in unfinished if row.path.name in selected]
        verb = "work" if record.by_worker else "sweep"
        if sweep_dir.name not in list_built_in_sweeps() and not Path(sweep_dir.name).is_file():
            argument = sweep_dir.name
        elif argument not in list_built_in_sweeps():  # the sweep's name would mean something else
            argument = str(Path(record.folder, argument))
    if not unfinished:
        return []
    words = [verb, argument, *shared.command_options]
    arguments = shlex.join(["submit", argument, "--slurm"] if list_job_scripts(sweep_dir) else words)
    return [
        escape_unprintable(f"nothing runs this sweep: `{format_cli_command(arguments, sweep_dir.parent)}` resumes it")
    ]
