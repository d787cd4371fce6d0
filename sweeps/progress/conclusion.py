"""Prints the results at the end of a submission, with commands for the next steps."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console
from rich.text import Text

from minrl.config.run_names import append_final_problem_count
from minrl.core import keys
from minrl.core.commands import format_cli_command
from minrl.core.nonfatal import warn_on_error
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.origin import read_origin
from minrl.records.origin_differences import TrialOrigin, find_origin_differences, read_accepted_edits
from minrl.records.plan import read_plan
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.progress.sweep_result import build_sweep_summary_table
from minrl.sweeps.progress.table import (
    format_state_counts,
    print_trial_details,
)
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import list_job_scripts, read_stop_time
from minrl.sweeps.storage.stopping import StopRequest

if TYPE_CHECKING:
    from minrl.analysis.compare.brief import Brief

RECOMMENDED_SEEDS = 5  # enough to show a large difference


def print_sweep_summary(
    rows: Sequence[TrialRow],
    description: str,
    stop: StopRequest,
    runs_dir: Path,
    uri: str | None,
    console: Console,
    sweep_argument: str,
    outcome: Brief | None,
    test: str | None = None,
    is_selection_done: bool = False,
    is_job: bool = False,
) -> None:
    """Prints the summary, failed trials with their logs, and how to continue.

    test: the arguments of minrl that test the claims, if the sweep is a confirmation.
    is_selection_done: whether the trials of ``--seeds`` and ``--variants`` are finished.
    is_job: whether a scheduler has started this process.
    """
    sweep = rows[0].path.parent.name
    console.print(f"{sweep}: {format_state_counts(rows)}", style="bold")
    with warn_on_error("the table of results"):
        final = (row.metrics.get(keys.final_key(keys.VAL_ALL, keys.PROBLEMS)) for row in rows)
        console.print(append_final_problem_count(description, final), style="dim", soft_wrap=True)
        console.print(build_sweep_summary_table(rows, outcome))
    print_trial_details(rows, console)
    if outcome is not None and outcome.against is not None:
        print_sweep_finding(outcome, console)
    elif names := _list_origin_differences(rows):  # a finding has its own line on these
        console.print(escape_unprintable(f"warning: the trials differ in {join_truncated(names, 4)}"), soft_wrap=True)
    has_failed = any(row.state is TrialState.failed for row in rows)
    num_left = sum(row.state not in FINISHED_STATES for row in rows)
    again = "submit the sweep again" if is_job else "run the same command again"
    if stop.exit_code is not None:
        by_scheduler = is_job and read_stop_time(SharedFolder(rows[0].path.parent)) is None
        unless = ", unless this job is requeued" if by_scheduler else ""
        console.print(f"stopped with {num_left} of {len(rows)} trials left: {again} to resume{unless}")
    elif stop.over_budget and num_left:
        console.print(f"the budget is used up with {num_left} of {len(rows)} trials left: {again} to resume")
    elif is_selection_done and num_left:
        console.print(f"{num_left} of {len(rows)} trials left: run the sweep without --seeds and --variants for them")
    elif has_failed:
        failed = "the failed trials" if any(row.state_name == TrialState.failed for row in rows) else "the evaluations"
        console.print(f"next: read the logs, then {again} for {failed}")
    elif num_left:
        console.print(f"{num_left} of {len(rows)} trials left: {again} to resume")
    elif test is not None:
        print_next_commands([(test, "the verdicts")], runs_dir, uri, console)
    elif (first := _find_started(rows)) and not first.config().evaluation.tuning:  # such runs test nothing
        print_next_commands(
            suggest_next_commands(rows, sweep_argument, uri is not None, outcome), runs_dir, uri, console
        )


def _list_origin_differences(rows: Sequence[TrialRow]) -> list[str]:
    """What the finished trials have had in different versions."""
    origins = ((row.trial_id, read_origin(row.path)) for row in rows if row.state in FINISHED_STATES)
    trials = [TrialOrigin(trial_id, origin) for trial_id, origin in origins if origin is not None]
    found = find_origin_differences(trials, read_accepted_edits(read_plan(rows[0].path.parent)))
    return [*found.unequal, *found.changed] if len(trials) > 1 else []


def _find_started(rows: Sequence[TrialRow]) -> TrialRecord | None:
    return next((record for row in rows if (record := TrialRecord(row.path)).exists), None)


def print_sweep_finding(outcome: Brief, console: Console) -> None:
    """Prints the answer and its table, as `minrl compare` does."""
    console.print(f"\n{outcome.answer}", style="bold", soft_wrap=True)
    lines = replace(outcome, columns=outcome.select_columns("main")).body  # the table of means has the other columns
    console.print("\n".join(["", *lines]).rstrip() + "\n", soft_wrap=True)


def mark_failed_if_error(row: TrialRow, error: str | None) -> TrialRow:
    """Adds an error that Tune reported, because a process that died (out of memory, a crash) wrote no status."""
    if error is None or row.state in FINISHED_STATES or row.state is TrialState.failed:
        return row
    return replace(row, state=TrialState.failed, reason=error)


def get_final_mlflow_state(row: TrialRow) -> LifecycleState:
    """The final state for MLflow. Trials that have not started or not ended are interrupted."""
    return (
        LifecycleState(row.state.value)
        if row.state in (*FINISHED_STATES, TrialState.failed)
        else LifecycleState.interrupted
    )


def suggest_add_seeds_command(seeds: Collection[int], sweep_argument: str) -> str | None:
    """The arguments of minrl that add seeds up to `RECOMMENDED_SEEDS`. None if the sweep has enough."""
    existing = set(seeds)
    first = max(existing) + 1
    last = max(existing) + RECOMMENDED_SEEDS - len(existing)
    if last < first:
        return None
    return f"sweep {shlex.quote(sweep_argument)} --add-seeds {first if first == last else f'{first}-{last}'}"


def suggest_next_commands(
    rows: Sequence[TrialRow], sweep_argument: str, tracked: bool, outcome: Brief | None
) -> Iterator[tuple[str, str]]:
    """Arguments of minrl, with a description of each. tracked: whether MLflow has the results."""
    from minrl.analysis.claims.claims_file import list_sweep_claims_files  # only here, because pandas is slow to import

    sweep = rows[0].path.parent.name
    if (
        outcome is not None
        and outcome.against is not None
        and not outcome.is_tested
        and (add_seeds := suggest_add_seeds_command([row.seed for row in rows], sweep_argument))
    ):
        if list_job_scripts(rows[0].path.parent):
            add_seeds = f"submit {add_seeds.removeprefix('sweep ')} --slurm"
        yield add_seeds, "to test the difference"
    if sweep in list_sweep_claims_files():
        yield f"claims {sweep}", "the planned tests"
    yield f"report {sweep}", "result, curves and responses"
    yield f"figures {sweep}", "figures as files"
    if len({row.variant for row in rows}) > 1:
        baseline_option = f" --against {shlex.quote(outcome.against)}" if outcome and outcome.against else ""
        yield f"compare {sweep}{baseline_option} --details", "all metrics, with the methods"
    if not tracked:
        yield f"sync {sweep}", "only to browse the results in MLflow"


def print_next_commands(steps: Iterable[tuple[str, str]], runs_dir: Path, uri: str | None, console: Console) -> None:
    """Prints each command on one line, so that it can be copied."""
    commands = {format_cli_command(arguments, runs_dir, uri): purpose for arguments, purpose in steps}
    width = max(map(len, commands))
    console.print("next:")
    for text, purpose in commands.items():
        console.print(Text.assemble("  ", (text.ljust(width), "bold"), (f"  # {purpose}", "dim")), soft_wrap=True)
