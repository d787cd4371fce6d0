"""Shows the progress of one trial: a line per step in a log, or one updated line on a terminal."""

import logging
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import Protocol

from rich.console import Console
from rich.progress import BarColumn, Progress, ProgressColumn, Task, TextColumn
from rich.text import Text

from minrl.core import keys, run_score
from minrl.core.durations import format_clock
from minrl.core.guessed_verdicts import MEAN_SCORE_NOTE
from minrl.core.nonfatal import open_display, warn_on_error
from minrl.core.run_score import Measure, choose_measure
from minrl.records.directory import MetricLine, TrialStatus

STEP_COLUMNS = (  # heading, metric, format
    ("reward", keys.REWARD_MEAN, "+.3f"),
    ("entropy", keys.ROLLOUT_ENTROPY, ".3f"),
    ("KL", keys.ROLLOUT_KL_K1, ".4f"),
    ("tokens/s", keys.PERF_TOKENS_PER_S, ",.0f"),
)

EVAL_COLUMNS = (  # shown for step 0
    ("entropy", keys.val_key(keys.VAL_ALL, "entropy"), ".3f"),
    ("KL (k3)", keys.val_key(keys.VAL_ALL, "kl_k3"), ".4f"),
)
PROGRESS_DISPLAY = "the progress display"
LINE_EVERY_S = 60.0  # in a log, within a long step
BASE_LINE_EVERY, BASE_LINE_EVERY_S = 100, 30.0  # in a log, for base models: steps or seconds between lines

log = logging.getLogger(__name__)


class TrialDisplay(Protocol):
    """Shows a trial's status after each step. Within a step, `show_phase` shows the current phase."""

    def __call__(self, status: TrialStatus) -> None: ...

    def show_phase(self, step: int, phase: str) -> None: ...


@contextmanager
def open_trial_display(console: Console) -> Iterator[TrialDisplay]:
    """The object that shows a trial's progress within the block. Its errors are only warnings."""
    with open_display(PROGRESS_DISPLAY, lambda: _open_progress(console)) as show:
        yield _NonfatalDisplay(show)


class _NonfatalDisplay:
    def __init__(self, show: TrialDisplay | None) -> None:
        self._show = show

    def __call__(self, status: TrialStatus) -> None:
        if self._show is not None:
            with warn_on_error(PROGRESS_DISPLAY):
                self._show(status)

    def show_phase(self, step: int, phase: str) -> None:
        if self._show is not None:
            with warn_on_error(PROGRESS_DISPLAY):
                self._show.show_phase(step, phase)


@contextmanager
def _open_progress(console: Console) -> Iterator[TrialDisplay]:
    if not console.is_terminal:
        yield _LogLineDisplay()
        return
    columns = (BarColumn(bar_width=24), TextColumn("{task.description}", markup=False), _PhaseColumn())
    with Progress(*columns, console=console) as progress:
        yield _ProgressBarDisplay(progress)


class _LogLineDisplay:
    """Prints a line per step, and one per minute within a long step."""

    def __init__(self) -> None:
        self._remaining = EtaEstimator()
        self._step_started_at = self._printed_at = time.monotonic()

    def __call__(self, status: TrialStatus) -> None:
        self._step_started_at = self._printed_at = time.monotonic()
        print(format_step_line(status, self._remaining.seconds_left(status)), flush=True)

    def show_phase(self, step: int, phase: str) -> None:
        now = time.monotonic()
        if now - self._printed_at >= LINE_EVERY_S:
            self._printed_at = now
            print(f"  step {step}: {phase} after {format_clock(now - self._step_started_at)}", flush=True)


class _ProgressBarDisplay:
    """Shows the line of the last step, and the current phase with its duration."""

    def __init__(self, progress: Progress) -> None:
        self._remaining = EtaEstimator()
        self._progress = progress
        self._bar = progress.add_task("starting", total=None, doing="", since=0.0)

    def __call__(self, status: TrialStatus) -> None:
        line = format_step_line(status, self._remaining.seconds_left(status))
        self._progress.update(self._bar, total=status.steps, completed=status.step, description=line, doing="")

    def show_phase(self, step: int, phase: str) -> None:
        self._progress.update(self._bar, doing=phase, since=time.monotonic())


class _PhaseColumn(ProgressColumn):
    """The phase and its duration, like ``sampling 0:42``, updated every second. Empty in the first second."""

    def render(self, task: Task) -> Text:
        seconds = time.monotonic() - task.fields["since"]
        return Text(f"{task.fields['doing']} {format_clock(seconds)}" if task.fields["doing"] and seconds >= 1 else "")


@contextmanager
def open_base_training_display(console: Console) -> Iterator[Callable[[int, int, float], None]]:
    """A function to call after each step of a base model's training. Without a call, nothing is shown."""
    with open_display(PROGRESS_DISPLAY, lambda: _open_base_progress(console)) as show:

        def show_step(step: int, steps: int, loss: float) -> None:
            if show is not None:
                with warn_on_error(PROGRESS_DISPLAY):
                    show(step, steps, loss)

        yield show_step


@contextmanager
def _open_base_progress(console: Console) -> Iterator[Callable[[int, int, float], None]]:
    if not console.is_terminal:
        printed_at = time.monotonic()

        def print_step(step: int, steps: int, loss: float) -> None:
            nonlocal printed_at
            is_overdue = time.monotonic() - printed_at > BASE_LINE_EVERY_S  # a real model takes seconds per step
            if step % BASE_LINE_EVERY == 0 or step == steps or is_overdue:
                printed_at = time.monotonic()
                print(f"training the base model: step {step}/{steps}  loss {loss:.3f}", flush=True)

        yield print_step
        return
    with Progress(console=console, transient=True) as progress:
        bar = progress.add_task("training the base model", total=None, visible=False)

        def show(step: int, steps: int, loss: float) -> None:
            text = f"training the base model, loss {loss:.3f}"
            progress.update(bar, total=steps, completed=step, description=text, visible=True)

        yield show


def log_steps(statuses: Generator[TrialStatus | None]) -> Generator[TrialStatus | None]:
    """Passes on a trial's statuses, and logs a line for each new step. A sweep's trials have no other display."""
    remaining, logged = EtaEstimator(), None
    with closing(statuses):
        for status in statuses:
            if status is not None and status.metrics and status.step != logged:
                logged = status.step
                with warn_on_error(PROGRESS_DISPLAY):
                    log.info("%s", format_step_line(status, remaining.seconds_left(status)))
            yield status


def format_step_line(status: TrialStatus, seconds_left: float | None) -> str:
    """``step 12/80  reward +0.016  accuracy 50.8%  entropy 0.412  KL 0.0031  tokens/s 9,100  1:10 left``.

    A missing metric is a dash. After the first evaluation, the line includes the newest one, ``held-out curve 39.8%``.
    Step 0 is only an evaluation, and shows its metrics. A step without any update is marked.
    """
    measure = choose_measure(status.metrics)
    held_out = measure.format(measure.read(status.metrics, [run_score.CURVE]))
    parts = [f"{run_score.CURVE_NAME} {held_out}"] if held_out else []
    if status.step or not held_out:
        reward, *others = _format_columns(status.metrics, STEP_COLUMNS)
        training = measure.format(status.metrics.get(measure.training_key)) or "-"
        parts = [reward, f"{measure.word} {training}", *parts, *others]
    else:
        parts += _format_columns(status.metrics, EVAL_COLUMNS)
    left = [] if seconds_left is None else [f"{format_clock(seconds_left)} left"]
    return "  ".join([f"step {status.step}/{status.steps}", *parts, *_describe_skipped_updates(status.metrics), *left])


def _format_columns(metrics: Mapping[str, float], columns: Sequence[tuple[str, str, str]]) -> list[str]:
    return [f"{heading} {_format_metric(metrics, key, spec)}" for heading, key, spec in columns]


def extract_held_out_curve(lines: Sequence[MetricLine], measure: Measure) -> dict[int, float]:
    """The accuracy or the mean score of each evaluation during training, by step."""
    values = ((line.step, measure.read(line.metrics, [run_score.CURVE])) for line in lines)
    return {step: value for step, value in values if value is not None}


def format_trial_summary(lines: Sequence[MetricLine], planned_steps: int | None = None) -> Iterator[str]:
    """The metrics at a trial's beginning and end, its result, and how long it took::

                     beginning     end
    held-out curve       31.2%   39.8%
    entropy              0.812   0.431
    KL (k3)                  0  0.0120
    held-out accuracy 40.2%, greedy 47.3%, pass@32 81.6% (averaged weights, 256 problems, 32 responses each)
    last weights in the same evaluation: 39.1%
    base model in the same evaluation: 30.5%, greedy 41.0%, pass@32 80.9%
    in 0:42, evaluations included

    planned_steps: of a trial that has ended. Without a final evaluation, its result depends on them.
    """
    newest = {key: value for line in lines for key, value in line.metrics.items()}
    measure = choose_measure(newest)
    evaluated = [line.metrics for line in lines if any(key.startswith(run_score.CURVE_PREFIX) for key in line.metrics)]
    if evaluated:
        first, last = evaluated[0], evaluated[-1]
        rows = [
            (
                run_score.CURVE_NAME,
                *(measure.format(measure.read(metrics, [run_score.CURVE])) for metrics in (first, last)),
            )
        ]
        rows += [
            (heading, *(_format_metric(metrics, key, spec) for metrics in (first, last)))
            for heading, key, spec in EVAL_COLUMNS
        ]
        for heading, before, after in (("", "beginning", "end"), *rows):
            yield f"{heading:17}  {before:>9}  {after:>7}"
    if measure.find_key(newest, [run_score.AVERAGED, run_score.FINAL]):
        yield from _describe_final_evaluation(newest, measure)
    elif planned_steps is not None and evaluated:
        late = run_score.compute_late_result(extract_held_out_curve(lines, measure), lines[-1].step, planned_steps)
        if late is not None:
            side = _describe_side_columns(newest, measure, run_score.CURVE, run_score.CURVE)
            yield f"{measure.late_name} {measure.format(late)} (mean over the last quarter of the steps){side}"
    if not measure.is_share:
        yield MEAN_SCORE_NOTE
    phases = [keys.timing_key(phase) for phase in ("step", "evaluate", "final")]
    seconds = sum(line.metrics.get(phase, 0.0) for line in lines for phase in phases)
    yield f"in {format_clock(seconds)}, evaluations included"


def _describe_final_evaluation(metrics: Mapping[str, float], measure: Measure) -> Iterator[str]:
    """The trial's result, and the same numbers for its last weights and its base model."""
    is_averaged = measure.find_key(metrics, [run_score.AVERAGED]) is not None
    result = run_score.AVERAGED if is_averaged else run_score.FINAL

    def format_value(evaluation: str) -> str:
        return measure.format(measure.read(metrics, [evaluation]))

    weights = "averaged weights" if is_averaged else "last weights"
    k = str(run_score.ACCURACY.find_key(metrics, [result])).rpartition("_")[2]
    size = f"{metrics[run_score.FINAL + keys.PROBLEMS]:.0f} problems, {k} responses each"
    side = _describe_side_columns(metrics, measure, result, result)
    yield f"{measure.name} {format_value(result)}{side} ({weights}, {size})"
    if is_averaged:
        yield f"last weights in the same evaluation: {format_value(run_score.FINAL)}"
    if (base := metrics.get(keys.to_base_final_key(str(measure.find_key(metrics, [result]))))) is not None:
        side = _describe_side_columns(metrics, measure, result, run_score.BASE)
        yield f"base model in the same evaluation: {measure.format(base)}{side}"


def _describe_side_columns(metrics: Mapping[str, float], measure: Measure, result: str, evaluation: str) -> str:
    """``, greedy 47.3%, pass@32 81.6%`` for `evaluation`. result: the evaluation that gives the trial's result."""
    columns = run_score.list_side_columns(measure, [(metrics, result)])
    cells = {column.heading: column.format_mean([metrics], evaluation) for column in columns}
    return "".join(f", {heading} {cell}" for heading, cell in cells.items() if cell)


def _describe_skipped_updates(metrics: Mapping[str, float]) -> list[str]:
    """A note on mini-batches without kept samples, which cause no update. No other number shows that."""
    if metrics.get(keys.BATCH_KEPT) == 0:
        return ["no update: nothing was kept"]
    empty = round(metrics.get(keys.BATCH_EMPTY_UPDATES, 0))
    if not empty:
        return []
    updates = "updates" if empty > 1 else "update"
    return [f"{empty} {updates} left out: nothing was kept"]


class EtaEstimator:
    """Estimates the remaining time from the steps of this process. Earlier steps of a resumed trial do not count."""

    def __init__(self) -> None:
        self._first: tuple[int, float] | None = None

    def seconds_left(self, status: TrialStatus) -> float | None:
        """Seconds until the last step; None before the second step."""
        now = time.monotonic()
        if self._first is None:
            self._first = (status.step, now)
        first_step, first_time = self._first
        if status.step <= first_step:
            return None
        return (now - first_time) / (status.step - first_step) * (status.steps - status.step)


def _format_metric(metrics: Mapping[str, float], key: str, spec: str) -> str:
    if key not in metrics:
        return "-"
    return format_keeping_nonzero(metrics[key], spec)


def format_keeping_nonzero(value: float, spec: str) -> str:
    """The number in the format `spec`, or with one digit if that would show only zeros: 0.0031, but 2e-05."""
    text = format(value, spec)
    return format(value, ".1g") if value and not text.strip("+-0.,") else text
