"""Reads the state of each trial from a sweep's plan and the trials' folders. Changes nothing.

A process remembers the row of a finished, intact trial until one of its records changes. If a row reads another file,
add it to `_ROW_FILES`.
"""

import os
import shutil
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from functools import cached_property, lru_cache
from pathlib import Path
from shlex import quote
from typing import Any, NamedTuple

from minrl.core import keys, run_score
from minrl.core.errors import ConfigError, DamagedError, did_you_mean
from minrl.core.file_hashes import MIN_CACHED_AGE_NS, hash_json
from minrl.core.machine_check import MIN_FREE_BYTES, is_quota_used_up
from minrl.core.nonfatal import warn_on_error
from minrl.core.run_score import Measure
from minrl.core.values import format_axis_values
from minrl.records.directory import (
    EVALUATING_DIR,
    CachedTrialRecord,
    LifecycleState,
    TrialRecord,
    TrialStatus,
)
from minrl.records.environment import TrialEnvironment
from minrl.records.owner import read_current_phase, resolve_state
from minrl.records.place import TrialPlace, read_trial_place
from minrl.records.plan import EMPTY_PLAN, DroppedValue, Plan, PlanEntry, find_plan_file, list_sweep_folders, read_plan
from minrl.records.planned_results import PlannedResults
from minrl.records.reevaluation import (
    EVALUATION_FAILED,
    FINAL_EVAL_FILE,
    TO_EVALUATE,
    list_missing_evaluations,
    read_final_metrics,
)
from minrl.records.repair import find_record_damage, read_status_despite_loss
from minrl.records.stop_request import read_stop_request
from minrl.sweeps.planning.search import SearchState, follow_search
from minrl.sweeps.planning.search_terms import TrialEnd
from minrl.sweeps.trainers.registry import DEFAULT_TRAINER, get_trial_trainer
from minrl.trainer.recording.resuming import has_more_steps, why_results_outdated
from minrl.trainer.trial.display.no_signal import read_no_signal_warnings
from minrl.trainer.trial.display.progress import extract_held_out_curve

RECORDS_ONLY_FILE = ".records_only"  # in a sweep's folder that has only the records from object storage


class TrialState(StrEnum):
    """The state of a trial. planned: not started."""

    planned = "planned"
    running = "running"
    interrupted = "interrupted"
    done = "done"
    diverged = "diverged"
    stopped = "stopped"
    failed = "failed"


MAIN_RESULT = "final result"  # among the pending evaluations: that of a custom trainer's command `evaluate`
FINISHED_STATES = tuple(map(TrialState, keys.ENDED))
FINISHED_OR_FAILED = (*FINISHED_STATES, TrialState.failed)
_WITH_PLACE = (TrialState.running, TrialState.failed)
# All that the row of a finished, intact trial comes from. The folder itself changes when a file appears or disappears.
_ROW_FILES = (".", "status.json", "environment.json", "trial.json", "config.yaml", "metrics.jsonl", FINAL_EVAL_FILE)
_ROW_ENTRY_KEYS = ("variant", "seed", "axes", "trial_id", "steps", "results", "has_weights", "evaluate", "evaluations")
_JSON_KEYS = {"state": "standing", "is_outdated": "other_code", "phase": "doing", "crash_count": "died"}


@dataclass(frozen=True)
class TrialRow:
    """The current state and the newest metrics of one trial of a sweep.

    metrics: the newest values, and those of the final evaluation.
    started_at, updated_at: seconds since the epoch.
    is_outdated: whether the current trainer may compute other results (`records.upgrade`); None if not started.
    phase: the current activity of a running trial within a step.
    crash_count: how often the trial's process has died and another one has resumed it.
    ended_at: the last step of a trial that was done, if the sweep now has more steps.
    warnings: why the trial has no signal to learn from (`trainer.trial.display.no_signal`), and those about its custom
    code.
    pending_evaluations: those that a finished trial lacks. Its state is then that of the job that adds them.
    place: where it runs, or where it has failed.
    is_damaged: whether a record is corrupted or missing. A finished trial then stays finished, and has a warning.
    """

    variant: str
    seed: int
    axes: Mapping[str, Any]
    trial_id: str
    path: Path
    state: TrialState
    step: int
    steps: int
    metrics: Mapping[str, float] = field(default_factory=dict)
    reason: str | None = None
    started_at: float | None = None
    updated_at: float | None = None
    is_outdated: bool | None = None
    phase: str | None = None
    crash_count: int = 0
    ended_at: int | None = None
    warnings: tuple[str, ...] = ()
    pending_evaluations: tuple[str, ...] = ()
    place: TrialPlace | None = None
    is_damaged: bool = False

    @property
    def label(self) -> str:
        """The variant with the values of the sweep's axes, as in figures and tables."""
        return ", ".join([self.variant, *format_axis_values(self.axes)])

    @property
    def state_name(self) -> str:
        """The state as users read it. A trial that only lacks an evaluation is not called interrupted or failed."""
        names = {TrialState.interrupted: TO_EVALUATE, TrialState.failed: EVALUATION_FAILED}
        return names.get(self.state, str(self.state)) if self.pending_evaluations else str(self.state)

    @property
    def is_trained(self) -> bool:
        """Whether its training has ended, although it may lack evaluations."""
        return self.state in FINISHED_STATES or bool(self.pending_evaluations)

    @property
    def has_result(self) -> bool:
        """Whether it is trained, and waits at most for named evaluations."""
        return self.is_trained and MAIN_RESULT not in self.pending_evaluations

    def read_late_result(self, measure: Measure) -> float | None:
        """The mean of a finished trial's held-out curve over the last quarter of the steps."""
        if measure.find_key(self.metrics, [run_score.CURVE]) is None:
            return None
        return self._late_results[measure]

    @cached_property
    def _late_results(self) -> dict[Measure, float | None]:
        lines = TrialRecord(self.path).metric_lines()
        curves = {measure: extract_held_out_curve(lines, measure) for measure in run_score.MEASURES}
        planned_steps = self.steps or self.step
        return {
            measure: run_score.compute_late_result(curve, self.step, planned_steps) for measure, curve in curves.items()
        }

    @property
    def has_final_evaluation(self) -> bool:
        return run_score.ACCURACY.find_key(self.metrics, [run_score.FINAL]) is not None

    def read_result(self, measure: Measure) -> float | None:
        """The trial's result (`minrl.core.run_score`); None until the trial has finished."""
        if not self.has_result:
            return None
        return measure.read(self.metrics) if self.has_final_evaluation else self.read_late_result(measure)

    def read_newest_result(self, measure: Measure) -> float | None:
        """`read_result`, or else the newest point of the held-out curve, or else the same on training problems."""
        values = (self.read_result(measure), measure.read(self.metrics), self.metrics.get(measure.training_key))
        return next((value for value in values if value is not None), None)

    @property
    def score(self) -> float | None:
        """`read_result` for this trial alone."""
        return self.read_result(run_score.choose_measure(self.metrics))

    @property
    def name(self) -> str:
        return f"{self.label}, seed {self.seed}"

    def to_dict(self) -> dict[str, Any]:
        """The fields for JSON."""
        values = {_JSON_KEYS.get(name, name): value for name, value in asdict(self).items()}
        del values["is_damaged"]
        return {**values, "path": str(self.path), "seconds_left": self.seconds_left}

    def read_resume_step(self) -> int | None:
        """The step from which an unfinished trial continues; None if it starts again."""
        record, trainer = TrialRecord(self.path), DEFAULT_TRAINER
        with suppress(DamagedError, FileNotFoundError):  # the trial restores its settings when it starts
            trainer = get_trial_trainer(record.config())
        is_elsewhere = self.ended_at is None and (self.path.parent / RECORDS_ONLY_FILE).exists()
        return trainer.find_resume_step(record, self.step, is_elsewhere)

    @property
    def progress(self) -> str:
        """``12/50``, or ``12`` for a custom trainer that does not report its number of steps."""
        return f"{self.step}/{self.steps}" if self.steps else str(self.step)

    @property
    def seconds_left(self) -> float | None:
        """The remaining training time, estimated from the trial's own speed; None if unknown."""
        elapsed_s = self.metrics.get(keys.PERF_WALL_TIME)
        if elapsed_s is None or self.step <= 0 or not self.steps:
            return None
        return elapsed_s / self.step * (self.steps - self.step)


def list_sweep_names(runs_dir: Path) -> list[str]:
    """All sweeps that were submitted to a runs folder."""
    return [folder.name for folder in list_sweep_folders(runs_dir)]


def list_trial_folders(sweep_dir: Path) -> list[Path]:
    """The folders of all trials that have started, including retired ones."""
    return sorted(file.parent for file in sweep_dir.glob("[!.]*/trial.json"))


def find_newest_sweep(runs_dir: Path) -> str:
    """The sweep that was submitted last. Raises `ConfigError` if there is none."""
    folders = sorted(list_sweep_folders(runs_dir), key=_read_plan_time_ns)
    if not folders:
        raise make_no_sweep_error(runs_dir)
    return folders[-1].name


def _read_plan_time_ns(sweep_dir: Path) -> int:
    file = find_plan_file(sweep_dir)
    return 0 if file is None else file.stat().st_mtime_ns


def make_no_sweep_error(runs_dir: Path) -> ConfigError:
    """The error for a runs folder without sweeps."""
    return ConfigError(f"no sweep in {runs_dir}: run `minrl sweep demo`, or give another --runs-dir")


def reject_archive(name: str) -> None:
    """Raises `ConfigError` if a command that works on a runs folder was given an archive."""
    if name.endswith(".zip") or ".zip:" in name:
        raise ConfigError(
            f"{name} is an archive, but this command needs a sweep in a runs folder. "
            f"`minrl dashboard {quote(name)}` shows the archive"
        )


def require_sweep(name: str, runs_dir: Path) -> str:
    """`name`, if there is such a sweep. Otherwise raises `ConfigError`."""
    reject_archive(name)
    names = list_sweep_names(runs_dir)
    if not names:
        raise make_no_sweep_error(runs_dir)
    if name not in names:
        raise ConfigError(f"no sweep {name!r} in {runs_dir}{did_you_mean(name, names)}; there: {', '.join(names)}")
    return name


def read_ledger(sweep_dir: Path) -> list[TrialRow]:
    """`read_needed_rows` for the newest plan; empty if the sweep was never submitted."""
    plan = read_plan(sweep_dir)
    return [] if plan is None else read_needed_rows(sweep_dir, plan)


def read_needed_rows(sweep_dir: Path, plan: Plan, glance: bool = False) -> list[TrialRow]:
    """The trials of a plan, in its order, without those that its search does not need."""
    rows = read_trial_rows(sweep_dir, plan["trials"], glance)
    return select_needed_rows(rows, follow_search(plan, sweep_dir, list_trial_ends(rows)))


def read_dropped_values(sweep_dir: Path) -> list[DroppedValue]:
    """Those of the newest plan's search, by the present state of its trials."""
    plan = read_plan(sweep_dir) or EMPTY_PLAN
    rows = read_trial_rows(sweep_dir, plan["trials"]) if "search" in plan else []
    search = follow_search(plan, sweep_dir, list_trial_ends(rows))
    return [] if search is None else search.record["outcome"]["dropped"]


def select_needed_rows(rows: Iterable[TrialRow], search: SearchState | None) -> list[TrialRow]:
    return [row for row in rows if search is None or row.trial_id in search.urgencies]


def list_trial_ends(rows: Iterable[TrialRow]) -> dict[str, TrialEnd]:
    """What a search needs to know of the trials that have ended, by their ids."""
    ends = {}
    for row in rows:
        if row.has_result or row.state is TrialState.failed:
            state: str = row.state
            if row.pending_evaluations and row.has_result:  # the row has the state of the job that evaluates it
                status = read_status_despite_loss(TrialRecord(row.path))
                state = TrialState.done if status is None else status.state
            scores = hash_json(
                {key: value for key, value in row.metrics.items() if key.startswith(keys.AFTER_TRAINING)}
            )
            version = None if row.is_damaged else f"{row.step} {row.updated_at} {scores}"
            ends[row.trial_id] = TrialEnd(state, row.path, version, row.pending_evaluations)
    return ends


def read_trial_rows(sweep_dir: Path, planned: Sequence[PlanEntry], glance: bool = False) -> list[TrialRow]:
    """The rows for a plan's entries. The plan need not be written yet.

    An unfinished trial with a corrupted record counts as failed. It resumes after a repair.
    With `glance`, only the trials' statuses are read, for displays that update every second.
    """
    return [_read_trial_row(sweep_dir, entry, glance) for entry in planned]


class CachedLedger:
    """Rows of a plan's entries that are read repeatedly, for a display. Trials that are not running come from a cache.

    A trial that is done, or that has no folder, costs no call to the file system.

    search: the state of the plan's search at the last call, whose unneeded trials are left out.
    """

    def __init__(self, sweep_dir: Path, plan: Plan) -> None:
        self._sweep_dir, self._plan = sweep_dir, plan
        self._entries = {entry["directory"]: entry for entry in plan["trials"]}
        self._ends: dict[str, TrialEnd] | None = None
        self.search: SearchState | None = None
        self._idle_rows: dict[str, tuple[int | None, int | None, TrialRow]] = {}

    def __call__(self) -> list[TrialRow]:
        inodes: dict[str, int] = {}
        with suppress(FileNotFoundError), os.scandir(self._sweep_dir) as folders:
            inodes = {folder.name: folder.inode() for folder in folders}
        rows = [self._read_cached_row(name, inodes.get(name)) for name in self._entries]
        if "search" in self._plan and (ends := list_trial_ends(rows)) != self._ends:
            self.search, self._ends = follow_search(self._plan, self._sweep_dir, ends), ends
        return select_needed_rows(rows, self.search)

    def _read_cached_row(self, name: str, inode: int | None) -> TrialRow:
        cached_inode, cached_mtime_ns, row = self._idle_rows.get(name, (None, None, None))
        if row is not None and cached_inode == inode and (inode is None or row.state is TrialState.done):
            return row  # only another plan gives such a trial more work
        try:
            mtime_ns = (self._sweep_dir / name / "status.json").stat().st_mtime_ns
        except FileNotFoundError:
            mtime_ns = None
        if row is None or (cached_inode, cached_mtime_ns) != (inode, mtime_ns):
            row = _read_trial_row(self._sweep_dir, self._entries[name], glance=True)
            if row.state in (*FINISHED_OR_FAILED, TrialState.planned) and not row.pending_evaluations:
                self._idle_rows[name] = inode, mtime_ns, row
            else:
                self._idle_rows.pop(name, None)
        return row


def make_following_ledger(sweep_dir: Path) -> Callable[[], list[TrialRow]]:
    """Like `CachedLedger`, but always for the newest plan."""

    @lru_cache(1)
    def open_ledger(plan_time_ns: int) -> CachedLedger:
        return CachedLedger(sweep_dir, read_plan(sweep_dir) or EMPTY_PLAN)

    return lambda: open_ledger(_read_plan_time_ns(sweep_dir))()


class _FileStamp(NamedTuple):
    """What shows whether a file has changed."""

    size: int
    mtime_ns: int
    ctime_ns: int
    inode: int


class _FinishedRow(NamedTuple):
    """The row of a finished, intact trial, with what it was read from. is_verified: it was read without `glance`."""

    entry: str
    stamps: Mapping[str, _FileStamp]
    is_verified: bool
    row: TrialRow


# By the trial's folder. A command asks for the rows many times, and reads each finished trial only once.
_finished_rows: dict[str, _FinishedRow] = {}


def _read_trial_row(sweep_dir: Path, entry: PlanEntry, glance: bool) -> TrialRow:
    folder = os.path.join(sweep_dir, entry["directory"])
    if _is_missing(folder):  # most trials of a search never start
        identity = entry["variant"], entry["seed"], entry["axes"], entry["trial_id"]
        return TrialRow(*identity, Path(folder), TrialState.planned, step=0, steps=entry["steps"] or 0)
    started_ns, stamps = time.time_ns(), _read_file_stamps(folder)  # first, so that a change while reading shows later
    known, entry_text = _finished_rows.get(folder), _describe_row_inputs(entry)
    if known is not None and (known.entry, known.stamps) == (entry_text, stamps) and (known.is_verified or glance):
        return known.row
    record = CachedTrialRecord(Path(folder))
    row = _build_trial_row(record, entry, glance)
    if row.state in FINISHED_STATES and not row.is_damaged and _has_settled(record, stamps, started_ns):
        _finished_rows[folder] = _FinishedRow(entry_text, stamps, not glance, row)
    return row


def _is_missing(folder: str) -> bool:
    """False after any other error, which reading the trial then reports."""
    try:
        os.stat(folder)
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _describe_row_inputs(entry: PlanEntry) -> str:
    """The parts of a plan's entry that a row depends on. As text, 1 differs from 1.0, and nobody can edit them."""
    return repr([entry.get(key) for key in _ROW_ENTRY_KEYS])


def _read_file_stamps(folder: str) -> dict[str, _FileStamp]:
    """Those of `_ROW_FILES` and of the named evaluations that exist. Empty if the folder cannot be read."""
    names, stamps = list(_ROW_FILES), {}
    try:
        with suppress(FileNotFoundError):
            evaluations = os.listdir(f"{folder}/{keys.EVALUATIONS}")
            names += [f"{keys.EVALUATIONS}/{name}/{FINAL_EVAL_FILE}" for name in evaluations]
        for name in names:
            with suppress(FileNotFoundError, NotADirectoryError):
                stat = os.stat(f"{folder}/{name}")
                stamps[name] = _FileStamp(stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns, stat.st_ino)
    except OSError:  # the trial is then read in full, which reports the cause
        return {}
    return stamps


def _has_settled(record: TrialRecord, stamps: Mapping[str, _FileStamp], now_ns: int) -> bool:
    """Whether the trial has written its end, so long ago that any further change gives a file another time."""
    try:
        status = record.status()
    except DamagedError:  # only with `glance`
        return False
    is_old = all(max(stamp.mtime_ns, stamp.ctime_ns) < now_ns - MIN_CACHED_AGE_NS for stamp in stamps.values())
    return bool(stamps) and is_old and status is not None and status.state.final


def _build_trial_row(record: TrialRecord, entry: PlanEntry, glance: bool) -> TrialRow:
    status = read_status_despite_loss(record)
    # The process of a running trial has already checked its records.
    is_checked = glance or (status is not None and status.state is LifecycleState.running)
    fault = None if is_checked else next(find_record_damage(record), None)
    environment = _read_environment(record)
    is_outdated = None if environment is None else why_results_outdated(record) is not None
    state = _determine_state(record, status, entry["steps"])
    if fault and state not in FINISHED_STATES:
        state = TrialState.failed
    loss_warnings = [str(fault)] if fault and state in FINISHED_STATES else []
    signal_warnings: Sequence[str] = ()
    with warn_on_error("the search for warnings"):
        signal_warnings = read_no_signal_warnings(record, status) if status and not fault else ()
    row = TrialRow(
        variant=entry["variant"],
        seed=entry["seed"],
        axes=entry["axes"],
        trial_id=entry["trial_id"],
        path=record.path,
        state=state,
        step=status.step if status else 0,
        # A custom trainer reports its steps only while it runs.
        steps=entry["steps"] or (status.steps if status else 0),
        metrics={
            **(status.metrics if status else {}),
            **(_read_final_metrics_or_empty(record, entry) if state in FINISHED_STATES else {}),
        },
        reason=str(fault) if fault and not loss_warnings else _find_state_reason(record, status, state),
        started_at=status.started_at if status else None,
        updated_at=status.updated_at if status else None,
        is_outdated=is_outdated,
        phase=read_current_phase(record.path) if state is TrialState.running else None,
        crash_count=(environment or {}).get("died", 0),
        ended_at=status.step if status and has_more_steps(status, entry["steps"]) else None,
        warnings=(*loss_warnings, *(environment or {}).get("code_warnings", ()), *signal_warnings),
        place=read_trial_place(record.path, status.host) if status and not fault and state in _WITH_PLACE else None,
        is_damaged=fault is not None,
    )
    pending = _list_pending_evaluations(record, entry) if can_be_evaluated(record.path, state) and not fault else []
    return _with_pending_evaluations(row, pending) if pending else row


def _with_pending_evaluations(row: TrialRow, names: Sequence[str]) -> TrialRow:
    status = read_status_despite_loss(TrialRecord(row.path / EVALUATING_DIR))
    state = TrialState.interrupted if status is None else TrialState(resolve_state(status, row.path).value)
    return replace(
        row,
        state=state,
        pending_evaluations=tuple(names),
        reason=(status and status.reason) or f"trained; to evaluate: {', '.join(names)}",
        phase=read_current_phase(row.path) if state is TrialState.running else None,
        place=read_trial_place(row.path, status.host) if status and state in _WITH_PLACE else None,
    )


def _read_final_metrics_or_empty(record: TrialRecord, entry: PlanEntry) -> Mapping[str, float]:
    try:  # the entry may be of a plan that is not yet written
        return read_final_metrics(record, PlannedResults.from_entry(entry) if "results" in entry else None)
    except DamagedError:  # reported as a fault, except with `glance`
        return {}


def _list_pending_evaluations(record: TrialRecord, entry: PlanEntry) -> list[str]:
    wanted = PlannedResults.from_entry(entry).keys if entry.get("has_weights", True) else {}
    try:
        return [name or MAIN_RESULT for name in list_missing_evaluations(record, wanted)]
    except DamagedError:  # as above
        return []


def can_be_evaluated(trial: Path, state: str) -> bool:
    """Whether a trial has ended with a model. One that has diverged, or was stopped before it began, has none."""
    return state == TrialState.done or (state == TrialState.stopped and (trial / "policy").is_dir())


def _read_environment(record: TrialRecord) -> TrialEnvironment | None:
    """None if the trial has not started, or if the file is lost."""
    try:
        return record.environment()
    except FileNotFoundError, DamagedError:
        return None


def _determine_state(record: TrialRecord, status: TrialStatus | None, steps: int) -> TrialState:
    state = _derive_state_from_status(record, status, steps)
    # A trial that a user has stopped does not start again, even if its process could not write this state.
    resumes = state in (TrialState.planned, TrialState.interrupted, TrialState.failed)
    return TrialState.stopped if resumes and read_stop_request(record.path) is not None else state


def _derive_state_from_status(record: TrialRecord, status: TrialStatus | None, steps: int) -> TrialState:
    if status is None:  # also if the process was killed after creating the folder, before it wrote a status
        return TrialState.failed if _find_lack_of_space(record) else TrialState.planned
    if status.state is not LifecycleState.running and has_more_steps(status, steps):
        return TrialState.interrupted
    return TrialState(resolve_state(status, record.path).value)


def _find_state_reason(record: TrialRecord, status: TrialStatus | None, state: TrialState) -> str | None:
    if state is TrialState.stopped and (status is None or status.state is not LifecycleState.stopped):
        return read_stop_request(record.path)
    if status is None:
        cause = _find_lack_of_space(record) if state is TrialState.failed else None
        return cause and f"{cause}: free some space, and run the sweep again"
    return status.reason


def _find_lack_of_space(record: TrialRecord) -> str | None:
    """Why a trial that has begun has no room for its status; None if it has room."""
    try:
        disk = shutil.disk_usage(record.path)
    except OSError:  # it has no folder yet
        return None
    if disk.free < MIN_FREE_BYTES < disk.total:
        return "the disk is full"
    return "your disk quota is used up" if is_quota_used_up(record.path.parent) else None
