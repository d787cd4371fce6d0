"""Shows a running sweep, from its driver or another process: a live table on a terminal, otherwise plain lines."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.text import Text

from minrl.core.durations import duration
from minrl.core.errors import DamagedError
from minrl.core.files import read_sealed, write_sealed
from minrl.core.nonfatal import open_display, warn_on_error
from minrl.sweeps.planning.estimate.pace import time_left
from minrl.sweeps.planning.ledger import ENDED, TrialRow, TrialState
from minrl.sweeps.progress.late import SHOWN
from minrl.sweeps.progress.matrix import matrix, metric, share_done
from minrl.sweeps.progress.stalls import StallWatch
from minrl.sweeps.progress.table import details, headline, warning_lines
from minrl.trainer.trial.display.progress import PROGRESS_DISPLAY, held_out_accuracy

SUMMARY_EVERY_S = 30.0
DETAILS = 5  # maximum number of details in a live display
AROUND = 4  # its other lines: the heading of the table, two for the legend, one for the cursor
NOTED = ".progress.json"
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
        of: str,
        at_a_time: int | None = None,
        since: float = 0.0,
        expected: float | None = None,
        done_before: float | None = None,
    ) -> None:
        self.of = of
        self._read = read
        self._sweep = sweep
        self._at_a_time = at_a_time
        self._since = since
        self._expected = expected
        self._done_before = done_before
        self._rows: list[TrialRow] = []
        self._read_at = -1.0
        self._warned: set[str] = set()
        self._stalls = StallWatch()

    def note(self, sweep_dir: Path) -> None:
        """Stores the arguments for `noted`, so that other processes show the same remaining time."""
        self._done_before = share_done(self.rows())
        told = {"at_a_time": self._at_a_time, "since": self._since, "expected": self._expected}
        write_sealed(sweep_dir / NOTED, {**told, "done_before": self._done_before})

    def rows(self, now: bool = False) -> list[TrialRow]:
        if now or self._read_at < 0 or time.monotonic() - self._read_at >= 1.0:
            self._rows = self._read()
            self._read_at = time.monotonic()
        return self._rows

    def begun(self) -> bool:
        """Whether any trial has reported progress since this submission started."""
        return bool(self._begun(self.rows()))

    def new_warnings(self) -> list[Text]:
        """The warnings that no earlier call has returned."""
        lines = warning_lines(self.rows())
        new = [line for warning, line in lines.items() if warning not in self._warned]
        self._warned.update(lines)
        stalls = self._stalls.report_new_stalls(self.rows(), time.monotonic())
        return new + [Text(f"warning: {line}", "yellow") for line in stalls]

    def headline(self) -> str:
        """How many trials and steps are done, and how much time is left."""
        rows = self.rows()
        left = None
        with warn_on_error("the estimate of the remaining time"):
            left = self._seconds_left(rows)
        return headline(rows, self._sweep, f"about {duration(left)} left" if left else "")

    def _seconds_left(self, rows: Sequence[TrialRow]) -> float | None:
        """Uses the expected time until a trial has ended, because first steps do not include loading and evaluation."""
        if self._expected is not None and not any(row.standing in ENDED for row in self._begun(rows)):
            done = share_done(rows)
            self._done_before = done if self._done_before is None else self._done_before
            return self._expected * (1 - done) / max(1 - self._done_before, 1e-9)
        running = sum(row.standing is TrialState.running for row in rows)
        return time_left(rows, self._at_a_time or max(running, 1), self._since)

    def _begun(self, rows: Sequence[TrialRow]) -> list[TrialRow]:
        """The trials that have reported progress since this submission started."""
        return [row for row in rows if (row.updated_at or 0.0) > self._since]


def noted(sweep_dir: Path) -> dict[str, Any]:
    """The arguments of `SweepProgress` in the process that runs the sweep; empty if it has not stored any."""
    try:
        return read_sealed(sweep_dir / NOTED)
    except (FileNotFoundError, DamagedError):
        return {}


class LiveView:
    """A table that a thread redraws every second, because the driver is blocked while Ray starts.

    doing, here and below: what all trials are waiting for, if anything. Its progress follows after a colon.
    """

    def __init__(self, console: Console, following: SweepProgress, doing: str = "") -> None:
        self._console, self._following = console, following
        self._doing, self._since = doing, time.monotonic()
        self._live = Live(console=console, get_renderable=self._draw, refresh_per_second=1, transient=True)

    def __enter__(self) -> Self:
        self._live.start(refresh=True)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._live.stop()
        self._following.rows(now=True)
        _warn(self._console, self._following)

    def tick(self, doing: str = "") -> None:
        if _kind(doing) != _kind(self._doing):
            self._since = time.monotonic()
        self._doing = doing
        _warn(self._console, self._following)

    def notice(self, text: str) -> None:
        self._console.print(text)

    def _draw(self) -> RenderableType:
        with warn_on_error(PROGRESS_DISPLAY):  # an error would end the thread that redraws
            return self._build_table()
        return Text()

    def _build_table(self) -> RenderableType:
        rows = self._following.rows()
        waited = f"{self._doing}, for {duration(time.monotonic() - self._since)}" if self._doing else ""
        detail_lines = details(rows)
        below = detail_lines[:DETAILS]
        if len(detail_lines) > DETAILS:
            below.append(Text(f"and {len(detail_lines) - DETAILS} more"))
        heading = [Text(self._following.headline(), "bold"), Text(self._following.of, "dim")]
        if waited:
            heading.append(Text(waited, "cyan"))
        size = self._console.size
        taken = sum(len(text.wrap(self._console, size.width)) for text in (*heading, *below))
        return Group(*heading, matrix(rows, size.width, max(3, size.height - taken - AROUND)), *below)


class PlainView:
    """The view for logs: one line for each trial that ends, and a summary every half minute."""

    def __init__(self, console: Console, following: SweepProgress, doing: str = "") -> None:
        self._console, self._following = console, following
        self._doing = doing
        self._summed_up_at = time.monotonic()
        self._told: set[str] = set()

    def __enter__(self) -> Self:
        self._told = {row.trial_id for row in self._following.rows() if row.standing in ENDED}
        if self._doing:
            self.notice(_kind(self._doing))
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._tell_ended(self._following.rows(now=True))
        _warn(self._console, self._following)

    def tick(self, doing: str = "") -> None:
        """Prints immediately what all trials are waiting for. Its progress is part of the next summary."""
        if doing and _kind(doing) != _kind(self._doing):
            self.notice(_kind(doing))
        self._doing = doing
        self._tell_ended(self._following.rows())
        _warn(self._console, self._following)
        if time.monotonic() - self._summed_up_at >= SUMMARY_EVERY_S:
            self._summed_up_at = time.monotonic()
            phase = doing or _phases(self._following.rows())
            self.notice(" · ".join(filter(None, (self._following.headline(), phase))))

    def notice(self, text: str) -> None:
        self._console.print(text, soft_wrap=True)

    def _tell_ended(self, rows: Sequence[TrialRow]) -> None:
        """Prints trials that have ended. One that failed earlier is printed again after this submission has run it."""
        for row in rows:
            if row.standing not in ENDED:
                self._told.discard(row.trial_id)
            elif row.trial_id not in self._told:
                self._told.add(row.trial_id)
                self.notice(_ended_line(row))


def view(console: Console, following: SweepProgress, doing: str = "") -> AbstractContextManager[LiveView | PlainView]:
    """The view for this kind of output."""
    if console.is_terminal:
        return LiveView(console, following, doing)
    return PlainView(console, following, doing)


class NonfatalView:
    """The view of a process that runs trials. Its errors are only warnings."""

    def __init__(self, opened: LiveView | PlainView | None) -> None:
        self._view = opened

    def tick(self, doing: str = "") -> None:
        if self._view is not None:
            with warn_on_error(PROGRESS_DISPLAY):
                self._view.tick(doing)

    def notice(self, text: str) -> None:
        if self._view is not None:
            with warn_on_error(PROGRESS_DISPLAY):
                self._view.notice(text)


@contextmanager
def open_nonfatal_view(console: Console, following: SweepProgress, doing: str = "") -> Iterator[NonfatalView]:
    with open_display(PROGRESS_DISPLAY, lambda: view(console, following, doing)) as opened:
        yield NonfatalView(opened)


def watch(console: Console, following: SweepProgress, runs: Callable[[], bool]) -> None:
    """Shows a sweep that another process runs, until it has ended or the user presses Ctrl-C."""
    with view(console, following) as shown:
        while runs():
            shown.tick()
            time.sleep(1.0)


def _warn(console: Console, following: SweepProgress) -> None:
    for line in following.new_warnings():
        console.print(line, soft_wrap=True)


def _phases(rows: Sequence[TrialRow]) -> str:
    """What the first running trials are doing, such as loading the model."""
    running = [row for row in rows if row.standing is TrialState.running and row.doing]
    return "; ".join(f"{row.name}: {row.doing}" for row in running[:2])


def _kind(doing: str) -> str:
    """The activity without its progress."""
    return doing.partition(":")[0]


def _ended_line(row: TrialRow) -> str:
    trained, entropy, kl = (metric(row.metrics.get(key)) for key in SHOWN)
    held_out = metric(held_out_accuracy(row.metrics))
    accuracy = f"held-out accuracy {held_out}" if held_out else f"training accuracy {trained}"
    known = {"last entropy": entropy, "last KL": kl}  # other trainers may not log them
    numbers = [accuracy, *(f"{name} {value}" for name, value in known.items() if value)]
    found = ", ".join(numbers) if trained or held_out else "no steps"
    return f"{row.name}: {row.standing} at step {row.progress}, {row.reason or found}"
