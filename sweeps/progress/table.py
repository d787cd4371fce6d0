"""Describes a sweep's trials in tables and lines, while it runs and after it has ended."""

import statistics
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from rich.console import Console
from rich.text import Text

from minrl.core.durations import format_duration
from minrl.core.terminal import escape_unprintable
from minrl.core.text_table import Cell, StyledText, TextTable
from minrl.core.values import join_truncated
from minrl.records.plan import DroppedValue
from minrl.records.reevaluation import EVALUATION_FAILED, TO_EVALUATE
from minrl.records.search import describe_dropped_values
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.planning.plan_changes import format_trial_names
from minrl.sweeps.progress.matrix import (
    STATE_COLOURS,
    compute_fraction_done,
    format_summary_metrics,
    format_two_line_heading,
)
from minrl.sweeps.progress.variant_scores import choose_sweep_measure, list_summary_metrics

LONG_STEP_S = 10.0  # after this time in a step, a running trial is shown with its current activity
MAX_LISTED_TRIALS = 4  # maximum number of trials that are described individually


def build_trial_table(rows: Sequence[TrialRow]) -> TextTable:
    """One row per trial: state, step, result, the newest training metrics, and the time left."""
    measure = choose_sweep_measure(rows)
    headings = [
        "\nvariant",
        "\nseed",
        "\nstate",
        "\nstep",
        format_two_line_heading(measure.name),
        format_two_line_heading(measure.training_name),
        "last\nentropy",
        "last\nKL",
    ]
    if any(row.state is TrialState.running for row in rows):
        headings.append("\ntime left")
    lines: list[list[Cell]] = []
    for row in rows:
        cells: list[Cell] = [
            row.label,
            row.seed,
            StyledText(_describe_state(row), STATE_COLOURS.get(row.state, "dim")),
            row.progress,
            measure.format(row.read_result(measure)),
            *format_summary_metrics(map(row.metrics.get, list_summary_metrics(measure)), measure),
        ]
        if row.state is TrialState.running:
            cells.append(format_duration(row.seconds_left))
        lines.append(cells)
    return TextTable(headings, lines, "lrlr")


def _describe_state(row: TrialRow) -> str:
    """The current activity if a step takes long. Otherwise nothing in the table would change for minutes."""
    silent_s = time.time() - (row.updated_at or 0.0)
    return row.phase if row.phase and silent_s > LONG_STEP_S else row.state_name


def describe_trials_not_done(rows: Sequence[TrialRow]) -> dict[str, str]:
    """``1 interrupted, 2 diverged``, for each variant that has trials which are not done."""
    by_label: dict[str, list[TrialRow]] = {}
    for row in rows:
        if row.state is not TrialState.done:
            by_label.setdefault(row.label, []).append(row)
    return {label: format_state_counts(variant_rows) for label, variant_rows in by_label.items()}


def print_differing_settings(by_variant: Mapping[str, Mapping[str, str]], console: Console) -> None:
    """Prints one line per variant with the settings that differ."""
    settings_by_label = format_settings_by_variant(by_variant)
    if not settings_by_label:
        return
    console.print("settings that differ", style="italic")
    if console.is_terminal:
        console.print(
            TextTable(["", "", ""], [("", label, settings or "-") for label, settings in settings_by_label.items()])
        )
        return
    width = max(map(len, settings_by_label))
    for label, settings in settings_by_label.items():  # files get complete lines
        console.print(f"  {label:{width}}  {settings or '-'}", soft_wrap=True)


def format_settings_by_variant(by_variant: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
    """For each variant, the settings that differ from most others, and the most frequent values under "most have".

    With two variants, both get all settings. `by_variant` contains the values of settings that are not the same for
    all. Empty if there are none.
    """
    names = list(next(iter(by_variant.values())))
    if not names:
        return {}
    most_common = {name: statistics.mode(values[name] for values in by_variant.values()) for name in names}
    common = {"most have": most_common} if len(by_variant) > 2 else {}
    return {
        label: "  ".join(
            f"{name}={value}"
            for name, value in values.items()
            if not common or label in common or value != most_common[name]
        )
        for label, values in {**common, **by_variant}.items()
    }


def format_state_counts(rows: Sequence[TrialRow]) -> str:
    """``3 done, 2 running, 7 planned``, in the order of `TrialState`."""
    states = (*TrialState, TO_EVALUATE, EVALUATION_FAILED)
    counts = {state: sum(row.state_name == state for row in rows) for state in states}
    return ", ".join(f"{count} {state}" for state, count in counts.items() if count) or "no trials"


def format_progress_headline(rows: Sequence[TrialRow], sweep: str, rest: str) -> str:
    """``quickstart: 2 done, 2 running, 4 planned · 130 of 400 steps · about 3 min left``. `rest` is the last part."""
    steps_done = sum(row.step for row in rows)
    steps = sum(row.steps for row in rows)
    total = f" of {steps:,}" if all(row.steps for row in rows) else ""
    done = f"{steps_done:,}{total} steps" if steps_done and compute_fraction_done(rows) < 1 else ""
    return " · ".join(filter(None, (f"{sweep}: {format_state_counts(rows)}", done, rest)))


def format_trial_details(rows: Sequence[TrialRow]) -> list[Text]:
    """What does not fit into the matrix: the progress of running and interrupted trials, and why others ended early.

    Failed trials are shown with their log.
    """
    lines = _describe_trials_in_state(rows, TrialState.running, _describe_progress) + _describe_trials_in_state(
        rows, TrialState.interrupted, _describe_step_and_reason
    )
    early = (TrialState.diverged, TrialState.stopped)
    lines += [Text(f"{row.state}: {row.name}: {_describe_step_and_reason(row)}") for row in rows if row.state in early]
    lines += _describe_restarts([row for row in rows if row.crash_count and row.state is not TrialState.failed])
    num_outdated = sum(bool(row.is_outdated) for row in rows)
    if num_outdated:
        lines.append(
            Text(f"{num_outdated} trained by an earlier minrl, whose numbers may differ: see docs/upgrading.md")
        )
    by_error: dict[str, list[TrialRow]] = {}
    for row in rows:
        if row.state is TrialState.failed:
            by_error.setdefault(describe_failure(row), []).append(row)
    for first, *others in by_error.values():
        names = f"{len(others) + 1} trials ({format_trial_names([first, *others])})" if others else first.name
        log = f"\n  log: {first.path / 'log.txt'}" if _is_in_runs_folder(first) else ""
        places = list(dict.fromkeys(str(row.place) for row in (first, *others) if row.place is not None))
        where = f"\n  on: {join_truncated(places, MAX_LISTED_TRIALS, '; ')}" if places else ""
        reason = first.reason or _describe_step_and_reason(first)
        lines.append(Text(f"{first.state_name}: {names}: {reason}{log}{where}", "red"))
    return lines


def describe_failure(row: TrialRow) -> str:
    """The error without the trial's folder, so that it is equal for trials that share it."""
    return (row.reason or _describe_step_and_reason(row)).replace(row.path.name, "")


def _describe_trials_in_state(
    rows: Sequence[TrialRow], state: str, describe_row: Callable[[TrialRow], str]
) -> list[Text]:
    """Lines for the first trials with this state, and the number of the others."""
    matching = [row for row in rows if row.state_name == state]
    lines = [Text(f"{state}: {row.name}: {describe_row(row)}") for row in matching[:MAX_LISTED_TRIALS]]
    return lines + (
        [Text(f"{state}: {len(matching) - MAX_LISTED_TRIALS} more")] if len(matching) > MAX_LISTED_TRIALS else []
    )


def _describe_progress(row: TrialRow) -> str:
    """``step 12/50, 1 min left``, or the trial's current activity before its first step and in long steps."""
    if not row.step or _describe_state(row) == row.phase:
        return row.phase or "starting"
    left = format_duration(row.seconds_left)
    return f"step {row.progress}" + (f", {left} left" if left else "")


def _describe_restarts(rows: Sequence[TrialRow]) -> list[Text]:
    """A single line for all, because a machine that fails can affect many trials."""
    names = [row.name + (f", {row.crash_count} times" if row.crash_count > 1 else "") for row in rows]
    return [Text(f"resumed after a process had died: {join_truncated(names, MAX_LISTED_TRIALS, '; ')}")] if rows else []


def _describe_step_and_reason(row: TrialRow) -> str:
    if row.ended_at is not None and row.state is TrialState.interrupted:
        return f"step {row.progress}, was done there, and waits for its further steps"
    return f"step {row.progress}" + (f", {row.reason}" if row.reason else "")


def format_trial_warnings(rows: Sequence[TrialRow]) -> dict[str, Text]:
    """One line for each distinct warning, with the trials that have it."""
    trials_by_warning = group_trials_by_warning((row.name, row.warnings) for row in rows)
    return {warning: Text(f"warning: {names}: {warning}", "yellow") for warning, names in trials_by_warning.items()}


def group_trials_by_warning(warnings: Iterable[tuple[str, Sequence[str]]]) -> dict[str, str]:
    """From the name and the warnings of each trial: each warning, with ``grpo, seed 0; grpo, seed 1 and 4 more``."""
    names: dict[str, list[str]] = {}
    for name, lines in warnings:
        for line in lines:
            names.setdefault(line, []).append(name)
    return {line: join_truncated(trial_names, 2, "; ") for line, trial_names in names.items()}


def print_trial_details(rows: Sequence[TrialRow], console: Console) -> None:
    for line in (*format_trial_details(rows), *format_trial_warnings(rows).values()):
        console.print(line, soft_wrap=True)


def print_dropped_values(dropped: Sequence[DroppedValue], console: Console) -> None:
    if dropped:
        console.print("the search has dropped:")
    for line in describe_dropped_values(dropped):
        console.print(f"  {escape_unprintable(line)}", soft_wrap=True, markup=False)


def _is_in_runs_folder(row: TrialRow) -> bool:
    """Otherwise its path is an archive, or the address of an MLflow store."""
    return not row.path.is_file() and not row.path.parts[0].endswith(":")
