"""Shows a running sweep, from its driver or another process: a live table on a terminal, otherwise plain lines."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Self, cast

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from minrl.core.durations import format_duration
from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.core.nonfatal import open_display, warn_on_error
from minrl.core.run_score import CURVE_NAME, choose_measure
from minrl.records.directory import TrialRecord
from minrl.records.runners import ProgressTiming
from minrl.sweeps.planning.estimate.duration import estimate_seconds_left
from minrl.sweeps.planning.ledger import FINISHED_OR_FAILED, FINISHED_STATES, MAIN_RESULT, TrialRow, TrialState
from minrl.sweeps.progress.matrix import (
    compute_fraction_done,
    format_summary_metrics,
    render_status_matrix,
)
from minrl.sweeps.progress.stalls import StallDetector
from minrl.sweeps.progress.table import (
    describe_failure,
    format_progress_headline,
    format_trial_details,
    format_trial_warnings,
)
from minrl.sweeps.progress.variant_scores import list_summary_metrics, measure_named_scores
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY

SUMMARY_EVERY_S = 30.0
MAX_DETAIL_LINES = 5  # maximum number of details in a live display
RESERVED_LINES = 5  # its other lines: two for the heading of the table, two for the legend, one for the cursor
PROGRESS_FILE = ".progress.json"
ReadRows = Callable[[], list[TrialRow]]


class SweepProgress:
    """The data for a display: the sweep's rows, read at most once per second, and the estimated time.

    at_a_time: how many trials run at the same time; if None, the running ones are counted.
    since: when this submission started.
    expected: the estimated duration in seconds, from earlier sweeps.
    done_before: the share of steps that were completed before this submission.
    """

    def __init__(
        self,
        read: ReadRows,
        sweep: str,
        description: str,
        at_a_time: int | None = None,
        since: float = 0.0,
        expected: float | None = None,
        done_before: float | None = None,
    ) -> None:
        self.description = description
        self._read_rows = read
        self._sweep = sweep
        self._concurrency = at_a_time
        self._since = since
        self._expected = expected
        self._done_before = done_before
        self._rows: list[TrialRow] = []
        self._read_at = -1.0
        self._warned: set[str] = set()
        self._trials_with_read_report: set[Path] = set()
        self._report_headings: set[str] = set()
        self._stalls = StallDetector()

    def save_timing(self, sweep_dir: Path) -> None:
        """Saves the inputs of the time estimate, so that other processes show the same remaining time."""
        self._done_before = compute_fraction_done(self.rows())
        timing = ProgressTiming(
            at_a_time=self._concurrency, since=self._since, expected=self._expected, done_before=self._done_before
        )
        write_checksummed_json(sweep_dir / PROGRESS_FILE, timing)

    def rows(self, now: bool = False) -> list[TrialRow]:
        if now or self._read_at < 0 or time.monotonic() - self._read_at >= 1.0:
            self._rows = self._read_rows()
            self._read_at = time.monotonic()
        return self._rows

    def has_started(self) -> bool:
        """Whether any trial has reported progress since this submission started."""
        rows = self.rows()
        return bool(self._select_started(rows)) or any(row.pending_evaluations and row.phase for row in rows)

    def take_new_reward_reports(self) -> list[Text]:
        """The first trial's report for each set of reward functions, unless an earlier call has returned it."""
        reports = []
        for row in self._select_started(self.rows()):
            if row.metrics and row.path not in self._trials_with_read_report:
                self._trials_with_read_report.add(row.path)
                report = TrialRecord(row.path).read_reward_report()
                heading = report.partition("\n")[0]
                if report and heading not in self._report_headings:
                    self._report_headings.add(heading)
                    reports.append(Text(f"{row.name}: {report}"))
        return reports

    def take_new_warnings(self) -> list[Text]:
        """The warnings that no earlier call has returned."""
        lines = format_trial_warnings(self.rows())
        new = [line for warning, line in lines.items() if warning not in self._warned]
        self._warned.update(lines)
        stalls = self._stalls.report_new_stalls(self.rows(), time.monotonic())
        return new + [Text(f"warning: {line}", "yellow") for line in stalls]

    def format_headline(self) -> str:
        """How many trials and steps are done, and how much time is left."""
        rows = self.rows()
        seconds_left = None
        with warn_on_error("the estimate of the remaining time"):
            seconds_left = self._estimate_seconds_left(rows)
        return format_progress_headline(
            rows, self._sweep, f"about {format_duration(seconds_left)} left" if seconds_left else ""
        )

    def _estimate_seconds_left(self, rows: Sequence[TrialRow]) -> float | None:
        """Uses the expected time until a trial has ended, because first steps do not include loading and evaluation."""
        if self._expected is not None and not any(
            row.state in FINISHED_OR_FAILED for row in self._select_started(rows)
        ):
            done = compute_fraction_done(rows)
            self._done_before = done if self._done_before is None else self._done_before
            return self._expected * (1 - done) / max(1 - self._done_before, 1e-9)
        running = sum(row.state is TrialState.running for row in rows)
        return estimate_seconds_left(rows, self._concurrency or max(running, 1), self._since)

    def _select_started(self, rows: Sequence[TrialRow]) -> list[TrialRow]:
        """The trials that have reported progress since this submission started."""
        return [row for row in rows if (row.updated_at or 0.0) > self._since]


def load_progress_timing(sweep_dir: Path) -> ProgressTiming:
    """The arguments of `SweepProgress` in the process that runs the sweep; empty if it has not stored any."""
    try:
        return cast(ProgressTiming, read_checksummed_json(sweep_dir / PROGRESS_FILE))
    except FileNotFoundError, DamagedError:
        return {}


class LiveView:
    """A table that a thread redraws every second, because the driver is blocked while Ray starts.

    activity, here and below: what all trials are waiting for, if anything. Its progress follows after a colon.
    """

    def __init__(self, console: Console, progress: SweepProgress, activity: str = "") -> None:
        self._console, self._progress = console, progress
        self._activity = activity
        self._since = time.monotonic()
        self._live = Live(console=console, get_renderable=self._render, refresh_per_second=1, transient=True)

    def __enter__(self) -> Self:
        self._live.start(refresh=True)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._live.stop()
        self._progress.rows(now=True)
        _print_new_warnings(self._console, self._progress)

    def refresh(self, activity: str = "") -> None:
        if _strip_progress(activity) != _strip_progress(self._activity):
            self._since = time.monotonic()
        self._activity = activity
        _print_new_warnings(self._console, self._progress)

    def print_line(self, text: str) -> None:
        self._console.print(text)

    def _render(self) -> RenderableType:
        with warn_on_error(PROGRESS_DISPLAY):  # an error would end the thread that redraws
            return self._build_table()
        return Text()

    def _build_table(self) -> RenderableType:
        rows = self._progress.rows()
        waited = f"{self._activity}, for {format_duration(time.monotonic() - self._since)}" if self._activity else ""
        detail_lines = format_trial_details(rows)
        below = detail_lines[:MAX_DETAIL_LINES]
        if len(detail_lines) > MAX_DETAIL_LINES:
            below.append(Text(f"and {len(detail_lines) - MAX_DETAIL_LINES} more"))
        heading = [Text(self._progress.format_headline(), "bold"), Text(self._progress.description, "dim")]
        if waited:
            heading.append(Text(waited, "cyan"))
        size = self._console.size
        used_lines = sum(len(text.wrap(self._console, size.width)) for text in (*heading, *below))
        return Group(
            *heading, render_status_matrix(rows, size.width, max(3, size.height - used_lines - RESERVED_LINES)), *below
        )


class PlainView:
    """The view for logs: one line for each trial that ends, and a summary every half minute."""

    def __init__(
        self, console: Console, progress: SweepProgress, activity: str = "", prints_warnings: bool = True
    ) -> None:
        self._console, self._progress = console, progress
        self._activity = activity
        self._prints_warnings = prints_warnings
        self._first_with_error: dict[str, str] = {}
        self._last_summary_at = time.monotonic()
        self._printed_states: dict[str, TrialState] = {}  # by trial id
        self._added_evaluations: dict[str, tuple[str, ...]] = {}  # by the id of a trial that is only evaluated

    def __enter__(self) -> Self:
        rows = self._progress.rows()
        self._printed_states = {row.trial_id: row.state for row in rows}
        self._added_evaluations = {row.trial_id: row.pending_evaluations for row in rows if row.pending_evaluations}
        if self._activity:
            self.print_line(_strip_progress(self._activity))
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._print_ended_trials(self._progress.rows(now=True))
        if self._prints_warnings:
            _print_new_warnings(self._console, self._progress)

    def refresh(self, activity: str = "") -> None:
        """Prints immediately what all trials are waiting for. Its progress is part of the next summary."""
        if activity and _strip_progress(activity) != _strip_progress(self._activity):
            self.print_line(_strip_progress(activity))
        self._activity = activity
        self._print_ended_trials(self._progress.rows())
        if self._prints_warnings:
            _print_new_warnings(self._console, self._progress)
        if time.monotonic() - self._last_summary_at >= SUMMARY_EVERY_S:
            self._last_summary_at = time.monotonic()
            phase = activity or _describe_running_phases(self._progress.rows())
            self.print_line(" · ".join(filter(None, (self._progress.format_headline(), phase))))

    def print_line(self, text: str) -> None:
        self._console.print(text, soft_wrap=True)

    def _print_ended_trials(self, rows: Sequence[TrialRow]) -> None:
        """Prints trials that have ended. One that failed earlier is printed again after this submission has run it."""
        for row in rows:
            if row.state not in FINISHED_OR_FAILED:
                had_ended = self._printed_states.pop(row.trial_id, None) in FINISHED_STATES
                if had_ended and row.pending_evaluations:  # a later submission has added them
                    self._added_evaluations[row.trial_id] = row.pending_evaluations
            elif self._printed_states.get(row.trial_id) is not row.state:
                self._printed_states[row.trial_id] = row.state
                if row.state in FINISHED_STATES and (names := self._added_evaluations.pop(row.trial_id, ())):
                    self.print_line(_describe_evaluated_trial(row, names))
                else:
                    self.print_line(_describe_ended_trial(self._shorten_known_error(row)))

    def _shorten_known_error(self, row: TrialRow) -> TrialRow:
        if row.state is not TrialState.failed:
            return row
        first = self._first_with_error.setdefault(describe_failure(row), row.name)
        return row if first == row.name else replace(row, reason=f"with the same error as {first}")


def make_progress_view(
    console: Console, progress: SweepProgress, activity: str = ""
) -> AbstractContextManager[LiveView | PlainView]:
    """The view for this kind of output."""
    if console.is_terminal:
        return LiveView(console, progress, activity)
    return PlainView(console, progress, activity)


class NonfatalView:
    """The view of a process that runs trials. Its errors are only warnings."""

    def __init__(self, opened: LiveView | PlainView | None, log: PlainView | None = None) -> None:
        self._view, self._log = opened, log

    def refresh(self, activity: str = "") -> None:
        for view in (self._view, self._log):
            if view is not None:
                with warn_on_error(PROGRESS_DISPLAY):
                    view.refresh(activity)

    def print_line(self, text: str) -> None:
        if self._view is not None:
            with warn_on_error(PROGRESS_DISPLAY):
                self._view.print_line(text)


@contextmanager
def open_nonfatal_view(
    console: Console, progress: SweepProgress, activity: str = "", log: Console | None = None
) -> Iterator[NonfatalView]:
    """Opens the view. If it is a live table, the `log` gets plain lines instead."""
    with ExitStack() as stack:
        plain = None
        if log is not None and console.is_terminal:
            make_view = partial(PlainView, log, progress, activity, prints_warnings=False)  # the table's reach the log
            plain = stack.enter_context(open_display(PROGRESS_DISPLAY, make_view))
        with open_display(PROGRESS_DISPLAY, lambda: make_progress_view(console, progress, activity)) as opened:
            yield NonfatalView(opened, plain)


def watch_sweep(console: Console, progress: SweepProgress, is_running: Callable[[], bool]) -> None:
    """Shows a sweep that another process runs, until it has ended or the user presses Ctrl-C."""
    with make_progress_view(console, progress) as display:
        while is_running():
            display.refresh()
            time.sleep(1.0)


def _print_new_warnings(console: Console, progress: SweepProgress) -> None:
    for line in (*progress.take_new_reward_reports(), *progress.take_new_warnings()):
        console.print(line, soft_wrap=True)


def _describe_running_phases(rows: Sequence[TrialRow]) -> str:
    """What the first running trials are doing, such as loading the model."""
    running = [row for row in rows if row.state is TrialState.running and row.phase]
    return "; ".join(f"{row.name}: {row.phase}" for row in running[:2])


def _strip_progress(activity: str) -> str:
    """The activity without its progress."""
    return activity.partition(":")[0]


def _describe_evaluated_trial(row: TrialRow, names: Sequence[str]) -> str:
    """The results of these named evaluations. That of the training has not changed."""
    measure = choose_measure(row.metrics)
    scores = {name: by_label.get(row.label) for name, by_label in measure_named_scores([row], measure).items()}
    scores[MAIN_RESULT] = row.score
    results = [f"{name} {measure.format(scores.get(name))}".strip() for name in names]
    return f"{row.name}: evaluated, {', '.join(results)}"


def _describe_ended_trial(row: TrialRow) -> str:
    measure = choose_measure(row.metrics)
    training, entropy, kl = format_summary_metrics(map(row.metrics.get, list_summary_metrics(measure)), measure)
    if row.score is None:
        label, held_out = CURVE_NAME, measure.format(measure.read(row.metrics))
    else:
        label, held_out = measure.name if row.has_final_evaluation else measure.late_name, measure.format(row.score)
    result = f"{label} {held_out}" if held_out else f"{measure.training_name} {training}"
    optional_metrics = {"last entropy": entropy, "last KL": kl}  # other trainers may not log them
    numbers = [result, *(f"{name} {value}" for name, value in optional_metrics.items() if value)]
    summary = ", ".join(numbers) if training or held_out else "no steps"
    return f"{row.name}: {row.state_name} at step {row.progress}, {row.reason or summary}"
