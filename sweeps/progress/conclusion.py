"""Ends a submission: stores its results in MLflow, and prints them with commands for the next steps."""

from __future__ import annotations

import html
import re
import shlex
import statistics
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from rich.console import Console
from rich.text import Text

from minrl.core import keys
from minrl.core.commands import format_cli_command
from minrl.core.nonfatal import warn_on_error
from minrl.core.text_table import Cell, StyledText, TextTable
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.planning.trials import PlannedTrial, find_differing_settings
from minrl.sweeps.progress.late_metrics import HELD_OUT_PREFIX, LateMeansByLabel, compute_late_means
from minrl.sweeps.progress.table import (
    SweepComparison,
    build_sweep_summary_table,
    describe_trials_not_done,
    format_settings_by_variant,
    format_state_counts,
    print_trial_details,
)
from minrl.sweeps.storage.stopping import StopRequest
from minrl.trainer.config.run_names import append_final_problem_count
from minrl.trainer.records.directory import LifecycleState, TrialRecord
from minrl.trainer.records.tracking.parent import SweepRunSummary, finish_sweep_run, sync_sweep_to_mlflow
from minrl.trainer.records.tracking.store import MlflowTarget

RECOMMENDED_SEEDS = 5  # enough to show a large difference


def finish_mlflow_sweep_run(
    rows: Sequence[TrialRow], trials: Sequence[PlannedTrial], description: str, tracking: MlflowTarget | None
) -> None:
    """Sends missing results to MLflow, and ends the sweep's run there with a summary."""
    if tracking is None or tracking.parent_run_id is None:
        return
    sweep = trials[0].identity.sweep
    sync_sweep_to_mlflow(tracking, sweep, (TrialRecord(row.path) for row in rows))
    summary = None
    with warn_on_error("the summary for MLflow"):
        summary = build_mlflow_summary(rows, sweep, description, find_differing_settings(trials))
    finish_sweep_run(
        tracking.uri, tracking.parent_run_id, {row.path.name: get_final_mlflow_state(row) for row in rows}, summary
    )


def print_sweep_summary(
    rows: Sequence[TrialRow],
    description: str,
    stop: StopRequest,
    runs_dir: Path,
    uri: str | None,
    console: Console,
    sweep_argument: str,
    outcome: SweepComparison | None,
    test: str | None = None,
    is_selection_done: bool = False,
) -> None:
    """Prints the summary, failed trials with their logs, and how to continue.

    test: the arguments of minrl that test the claims, if the sweep is a confirmation.
    is_selection_done: whether the trials of ``--seeds`` and ``--variants`` are finished.
    """
    sweep = rows[0].path.parent.name
    console.print(f"{sweep}: {format_state_counts(rows)}", style="bold")
    with warn_on_error("the table of results"):
        final = (row.metrics.get(keys.final_key(keys.VAL_ALL, keys.PROBLEMS)) for row in rows)
        console.print(append_final_problem_count(description, final), style="dim", soft_wrap=True)
        console.print(build_sweep_summary_table(rows, outcome))
    print_trial_details(rows, console)
    if outcome is not None:
        print_sweep_finding(outcome, console)
    has_failed = any(row.standing is TrialState.failed for row in rows)
    num_left = sum(row.standing not in FINISHED_STATES for row in rows)
    if stop.exit_code is not None:
        console.print(f"stopped with {num_left} of {len(rows)} trials left: run the same command again to resume")
    elif stop.over_budget and num_left:
        console.print(
            f"the budget is used up with {num_left} of {len(rows)} trials left: run the same command again to resume"
        )
    elif is_selection_done and num_left:
        console.print(f"{num_left} of {len(rows)} trials left: run the sweep without --seeds and --variants for them")
    elif has_failed:
        console.print("next: read the logs, then run the same command again for the failed trials")
    elif num_left:
        console.print(f"{num_left} of {len(rows)} trials left: run the same command again to resume")
    elif test is not None:
        print_next_commands([(test, "the verdicts")], runs_dir, uri, console)
    elif (
        first := _find_started(rows)
    ) and not first.config().evaluation.tuning:  # `minrl tune` prints its own next step
        print_next_commands(
            suggest_next_commands(rows, sweep_argument, uri is not None, outcome), runs_dir, uri, console
        )


def _find_started(rows: Sequence[TrialRow]) -> TrialRecord | None:
    return next((record for row in rows if (record := TrialRecord(row.path)).exists), None)


def print_sweep_finding(outcome: SweepComparison, console: Console) -> None:
    """Prints the answer and its table, as `minrl compare` does."""
    console.print(f"\n{outcome.finding}", style="bold", soft_wrap=True)
    console.print("\n".join(["", *outcome.lines]).rstrip() + "\n", soft_wrap=True)


def mark_failed_if_error(row: TrialRow, error: str | None) -> TrialRow:
    """Adds an error that Tune reported, because a process that died (out of memory, a crash) wrote no status."""
    if error is None or row.standing in FINISHED_STATES or row.standing is TrialState.failed:
        return row
    return replace(row, standing=TrialState.failed, reason=error)


def get_final_mlflow_state(row: TrialRow) -> LifecycleState:
    """The final state for MLflow. Trials that have not started or not ended are interrupted."""
    return (
        LifecycleState(row.standing.value)
        if row.standing in (*FINISHED_STATES, TrialState.failed)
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
    rows: Sequence[TrialRow], sweep_argument: str, tracked: bool, outcome: SweepComparison | None
) -> Iterator[tuple[str, str]]:
    """Arguments of minrl, with a description of each. tracked: whether MLflow has the results."""
    from minrl.analysis.claims.claims_file import list_sweep_claims_files  # only here, because pandas is slow to import

    sweep = rows[0].path.parent.name
    if (
        outcome is not None
        and not outcome.is_tested
        and (add_seeds := suggest_add_seeds_command([row.seed for row in rows], sweep_argument))
    ):
        yield add_seeds, "to test the difference"
    if sweep in list_sweep_claims_files():
        yield f"claims {sweep}", "the planned tests"
    yield f"report {sweep}", "result, curves and responses"
    yield f"figures {sweep}", "figures as files"
    if len({row.variant for row in rows}) > 1:
        baseline_option = "" if outcome is None else f" --against {shlex.quote(outcome.against)}"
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


# --- results ----------------------------------------------------------------------------------------------------------
# Writes the description of a finished sweep's run in MLflow: results of its variants, and how they differ.
#
# Text from models and sweep files is escaped, so that it contains no markup.


HEADINGS = {
    keys.REWARD_ACCURACY: "training accuracy",
    keys.ROLLOUT_ENTROPY: "entropy (nats)",
    keys.ROLLOUT_KL_K1: "KL to the base model (nats)",
}
_MAX_LIST_CHARS = 3000  # characters for each of two lists, because MLflow cuts descriptions at 8000
_MARKUP = re.compile(r"([\\`*_{}\[\]()#+.!~=|:-])")


def build_mlflow_summary(
    rows: Sequence[TrialRow], sweep: str, description: str, differing: Mapping[str, Mapping[str, str]]
) -> SweepRunSummary:
    """The results of trials that have ended.

    differing: from `sweeps.planning.trials.find_differing_settings`.
    description: names the trials' models and tasks.
    """
    late = compute_late_means(rows)
    means = {
        keys.late_mean_key(key, label): statistics.fmean(values)
        for label, metrics in late.items()
        for key, values in metrics.items()
    }
    num_finished = sum(row.standing in FINISHED_STATES for row in rows)
    resume_hint = "" if num_finished == len(rows) else " Run the same `minrl sweep` again to continue the others."
    parts = [
        escape_markup(description),
        f"{num_finished} of {len(rows)} trials have ended ({format_state_counts(rows)}).{resume_hint}",
    ]
    if means:
        parts += [
            "Means over the last quarter of the steps:",
            "\n".join(_format_means_table(late, describe_trials_not_done(rows))),
        ]
    parts += [
        "What differs:",
        "\n".join(_truncate_lines([f"- {line}" for line in _format_differing_settings(differing)])),
        f"Next: `minrl report {sweep}` writes the result, the curves and the models' responses to one HTML file.",
    ]
    return SweepRunSummary("\n\n".join(parts), means)


def escape_markup(text: str) -> str:
    """Escapes text for Markdown and HTML."""
    return _MARKUP.sub(r"\\\1", html.escape(text, quote=False)).replace("@", "&#64;")


def _format_means_table(late: LateMeansByLabel, marks: Mapping[str, str]) -> list[str]:
    logged = {key: None for metrics in late.values() for key in metrics}
    headings = [HEADINGS.get(key, f"held-out accuracy, average@{key.removeprefix(HELD_OUT_PREFIX)}") for key in logged]
    rows = [_build_means_row(label, metrics, list(logged), marks.get(label)) for label, metrics in late.items()]
    head, rule, *lines = TextTable(["variant", "seeds", *headings], rows, "lr").markdown().split("\n")
    return [head, rule, *_truncate_lines(lines)]


def _build_means_row(
    label: str, metrics: Mapping[str, Sequence[float]], logged: Sequence[str], mark: str | None
) -> list[Cell]:
    seeds = str(max(map(len, metrics.values()), default=0)) + (f" ({mark})" if mark else "")
    cells = [f"{statistics.fmean(metrics[key]):.3f}" if key in metrics else "-" for key in logged]
    return [
        StyledText(escape_markup(label), "markdown"),
        seeds,
        *cells,
    ]  # `escape_markup` also prevents mentions and bare links


def _format_differing_settings(differing: Mapping[str, Mapping[str, str]]) -> list[str]:
    return [
        f"**{escape_markup(label)}**: {escape_markup(settings) or '-'}"
        for label, settings in format_settings_by_variant(differing).items()
    ]


def _truncate_lines(lines: Sequence[str]) -> list[str]:
    """As many complete lines as fit."""
    fitting_lines: list[str] = []
    chars_left = _MAX_LIST_CHARS
    for line in lines:
        chars_left -= len(line) + 1
        if chars_left < 0:
            return [*fitting_lines, f"\nand {len(lines) - len(fitting_lines)} more"]
        fitting_lines.append(line)
    return fitting_lines
