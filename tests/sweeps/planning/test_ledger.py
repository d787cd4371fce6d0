"""The ledger tells where each planned trial stands from the folders alone, and writes nothing."""

import os
import shutil
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import HEARTBEAT_FILE, lock_trial_dir, read_current_phase, run_heartbeat
from minrl.records.plan import read_plan, write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning import ledger
from minrl.sweeps.planning.ledger import (
    CachedLedger,
    TrialRow,
    TrialState,
    list_sweep_names,
    read_ledger,
    read_trial_rows,
)
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, expand_to_trials, list_all_seeds
from minrl.sweeps.progress.table import format_state_counts
from minrl.sweeps.running.repair.leftovers import describe_resumed_trials

SPEC = SweepSpec(source="small.yaml", name="small", variants={"grpo": ("algorithm=grpo",)}, seeds=(0, 1))


@pytest.fixture
def trials(tmp_path: Path) -> list[PlannedTrial]:
    """Two planned trials of the sweep in tmp_path/small."""
    planned = expand_to_trials(SPEC)
    write_plan(tmp_path / "small", build_plan(SPEC, planned, RESULTS_VERSION))
    return planned


@pytest.fixture
def begin(tmp_path: Path, trials: list[PlannedTrial]) -> Iterator[Callable[..., TrialRow]]:
    """Gives the first trial a record with the given status, and reads the ledger's row of it."""
    owner = ExitStack()

    def write(state: LifecycleState, code: str | None = None, is_killed: bool = False, **changed: Any) -> TrialRow:
        owner.close()
        record = TrialRecord(tmp_path / "small" / trials[0].directory)
        record.create(trials[0].config, trials[0].identity, {"code_hash": code or RESULTS_VERSION})
        for step in range(int(changed.get("step", 3)) + 1):
            record.append_metrics(step, {})
        if state is LifecycleState.running and not is_killed and "host" not in changed:
            owner.enter_context(lock_trial_dir(record.path))
        now = time.time()
        status = TrialStatus(state, 3, 80, now, now, os.getpid(), socket.gethostname())
        record.write_status(replace(status, **changed))
        return read_ledger(tmp_path / "small")[0]

    with owner:
        yield write


def test_a_trial_without_a_folder_is_planned(trials: list[PlannedTrial], tmp_path: Path) -> None:
    rows = read_ledger(tmp_path / "small")
    assert [row.state for row in rows] == [TrialState.planned, TrialState.planned]
    assert [row.name for row in rows] == ["grpo, seed 0", "grpo, seed 1"]
    assert rows[0].steps == trials[0].config.trainer.steps
    assert format_state_counts(rows) == "2 planned"
    assert list_sweep_names(tmp_path) == ["small"]


def test_a_trial_without_room_for_its_status_has_failed(
    trials: list[PlannedTrial], tmp_path: Path, monkeypatch
) -> None:
    read_ledger(tmp_path / "small")[0].path.mkdir()
    usage = shutil.disk_usage
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage(path)._replace(free=0))
    begun, waiting = read_ledger(tmp_path / "small")
    assert (begun.state, waiting.state) == (TrialState.failed, TrialState.planned)
    assert "disk is full" in begun.reason


def test_a_trial_over_the_quota_has_failed(trials: list[PlannedTrial], tmp_path: Path, monkeypatch) -> None:
    read_ledger(tmp_path / "small")[0].path.mkdir()
    assert read_ledger(tmp_path / "small")[0].state is TrialState.planned
    monkeypatch.setattr("minrl.sweeps.planning.ledger.is_quota_used_up", lambda folder: True)
    begun, waiting = read_ledger(tmp_path / "small")
    assert (begun.state, waiting.state) == (TrialState.failed, TrialState.planned)
    assert "quota is used up" in begun.reason


def test_a_sweep_that_was_never_submitted_has_no_rows(tmp_path: Path) -> None:
    assert read_ledger(tmp_path / "nothing") == []


@pytest.mark.parametrize(
    "state", [LifecycleState.interrupted, LifecycleState.done, LifecycleState.diverged, LifecycleState.failed]
)
def test_the_ledger_reports_the_written_state(state: LifecycleState, begin: Callable[..., TrialRow]) -> None:
    row = begin(state, reason="because")
    assert row.state.value == state.value
    assert (row.step, row.reason, row.is_outdated) == (3, "because", False)


def test_a_trial_runs_while_its_process_does(begin: Callable[..., TrialRow]) -> None:
    assert begin(LifecycleState.running).state is TrialState.running


def test_a_trial_without_a_lock_is_interrupted_although_a_process_has_its_id(begin: Callable[..., TrialRow]) -> None:
    assert begin(LifecycleState.running, is_killed=True).state is TrialState.interrupted


def test_a_step_of_the_clock_does_not_interrupt_a_trial(begin: Callable[..., TrialRow]) -> None:
    assert begin(LifecycleState.running, updated_at=time.time() - 86400 * 365).state is TrialState.running


def test_a_remote_owner_counts_as_alive_for_three_minutes(begin: Callable[..., TrialRow]) -> None:
    assert begin(LifecycleState.running, host="elsewhere").state is TrialState.running
    silent = begin(LifecycleState.running, host="elsewhere", updated_at=time.time() - 200)
    assert silent.state is TrialState.interrupted
    with run_heartbeat(silent.path, every_s=0.01):
        while not (silent.path / HEARTBEAT_FILE).exists():  # or pytest ends it
            time.sleep(0.01)
    [row] = [row for row in read_ledger(silent.path.parent) if row.path == silent.path]
    assert row.state is TrialState.running, "a long step, in which no status was written"


def test_a_trial_finished_by_an_earlier_version_is_done(begin: Callable[..., TrialRow]) -> None:
    row = begin(LifecycleState.done, step=50, code="0123456789abcdef")
    assert row.state is TrialState.done
    assert row.is_outdated is True


def test_a_trial_that_is_done_has_steps_left_when_the_plan_has_more(begin: Callable[..., TrialRow]) -> None:
    row = begin(LifecycleState.done, step=40)
    assert (row.state, row.ended_at, row.steps) == (TrialState.interrupted, 40, 50)
    assert describe_resumed_trials([row]) == [
        "from the start: grpo, seed 0, which did not keep its state after step 40"
    ]
    assert begin(LifecycleState.done, step=40, reason="stop_at: reward/accuracy reached 0.9").state is TrialState.done


def test_a_trial_started_by_another_version_is_marked(begin: Callable[..., TrialRow]) -> None:
    row = begin(LifecycleState.interrupted, code="0123456789abcdef")
    assert row.state is TrialState.interrupted
    assert row.is_outdated is True


def test_a_trials_time_left_follows_its_pace_so_far(begin: Callable[..., TrialRow]) -> None:
    row = begin(LifecycleState.running, step=20, metrics={keys.PERF_WALL_TIME: 40.0})
    assert row.seconds_left == pytest.approx(2.0 * (row.steps - 20))


def test_added_seeds_stay_in_the_plan(tmp_path: Path) -> None:
    sweep_dir = tmp_path / "small"
    seeds = list_all_seeds(SPEC, sweep_dir, added=(7, 5))
    assert seeds == (0, 1, 7, 5)
    write_plan(sweep_dir, build_plan(SPEC, expand_to_trials(SPEC, seeds), RESULTS_VERSION))
    assert list_all_seeds(SPEC, sweep_dir, added=()) == (0, 1, 5, 7)
    assert len(read_ledger(sweep_dir)) == 4


@pytest.mark.parametrize(
    ("state", "changed", "checkpoint", "told"),
    [
        (
            LifecycleState.interrupted,
            {},
            2,
            ["resuming: grpo, seed 0 from step 2 of 50", "from the start: 1 not begun yet"],
        ),
        (
            LifecycleState.failed,
            {"reason": "ValueError: no"},
            10,
            [
                "resuming: grpo, seed 0 from step 10 of 50 after it failed (ValueError: no)",
                "from the start: 1 not begun yet",
            ],
        ),
        (
            LifecycleState.failed,
            {"reason": "ValueError: no"},
            None,
            [
                "from the start: grpo, seed 0 after it failed (ValueError: no) before its first checkpoint; "
                "1 not begun yet"
            ],
        ),
        (
            LifecycleState.interrupted,
            {},
            None,
            ["from the start: grpo, seed 0, which was stopped before its first checkpoint; 1 not begun yet"],
        ),
        (
            LifecycleState.interrupted,
            {"code": "another"},
            2,
            ["resuming: grpo, seed 0 from step 2 of 50", "from the start: 1 not begun yet"],
        ),
    ],
)
def test_resumed_trials_are_listed_with_their_step(
    begin: Callable[..., TrialRow],
    tmp_path: Path,
    state: LifecycleState,
    changed: dict[str, str],
    checkpoint: int | None,
    told: list[str],
) -> None:
    row = begin(state, **changed)
    if checkpoint is not None:
        for step in range(row.step + 1, checkpoint + 1):
            TrialRecord(row.path).append_metrics(step, {})
        for step in (checkpoint, 1):
            (row.path / "checkpoints" / f"step_{step}").mkdir(parents=True)
    assert describe_resumed_trials(read_ledger(tmp_path / "small")) == told


def test_a_running_trial_reports_its_activity(begin: Callable[..., TrialRow], tmp_path: Path) -> None:
    row = begin(LifecycleState.running)
    with run_heartbeat(row.path, every_s=0.01) as note:
        note("step 4: sampling")
        while not read_current_phase(row.path):  # or pytest ends it
            time.sleep(0.01)
    assert read_ledger(tmp_path / "small")[0].phase == "step 4: sampling"
    TrialRecord(row.path).write_status(
        TrialStatus(LifecycleState.interrupted, 3, 80, 0.0, 0.0, os.getpid(), socket.gethostname())
    )
    assert read_ledger(tmp_path / "small")[0].phase is None


def test_the_cached_ledger_sees_changes(begin: Callable[..., TrialRow], tmp_path: Path) -> None:
    ended = begin(LifecycleState.failed, reason="because")
    plan = read_plan(tmp_path / "small")
    assert plan is not None
    look = CachedLedger(tmp_path / "small", plan)
    assert [row.state for row in look()] == [TrialState.failed, TrialState.planned]
    assert all(one is again for one, again in zip(look(), look(), strict=True)), "what does not run is not read again"
    now = time.time()
    with lock_trial_dir(ended.path):
        TrialRecord(ended.path).write_status(
            TrialStatus(LifecycleState.running, 4, 80, now, now, os.getpid(), socket.gethostname())
        )
        assert [(row.state, row.step) for row in look()] == [(TrialState.running, 4), (TrialState.planned, 0)]


def test_a_display_asks_nothing_about_done_or_unstarted_trials(
    begin: Callable[..., TrialRow], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    done = begin(LifecycleState.done, step=50)
    look = CachedLedger(tmp_path / "small", read_plan(tmp_path / "small"))
    assert [row.state for row in look()] == [TrialState.done, TrialState.planned]
    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", None)
        rows = look()
    assert [row.state for row in rows] == [TrialState.done, TrialState.planned]
    done.path.rename(tmp_path / "moved")
    assert look()[0].state is TrialState.planned
    assert begin(LifecycleState.failed, reason="because").path == done.path
    assert look()[0].state is TrialState.failed


def test_a_trial_that_has_just_finished_is_read_again(
    begin: Callable[..., TrialRow], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ledger, "MIN_CACHED_AGE_NS", 10**12)
    assert begin(LifecycleState.done, step=50) is not read_ledger(tmp_path / "small")[0]


@pytest.fixture
def remembered(begin: Callable[..., TrialRow], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> TrialRow:
    """The row of a finished trial, which is not read again."""
    monkeypatch.setattr(ledger, "MIN_CACHED_AGE_NS", 0)
    row = begin(LifecycleState.done, step=50)
    assert (row.state, row.is_damaged) == (TrialState.done, False)
    assert read_ledger(tmp_path / "small")[0] is row
    time.sleep(0.02)  # the kernel rounds the times of files
    return row


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("name", ["status.json", "environment.json", "trial.json", "config.yaml", "metrics.jsonl"])
def test_a_remembered_trial_shows_a_later_loss(remembered: TrialRow, name: str, is_deleted: bool) -> None:
    file = remembered.path / name
    before = file.stat()
    file.write_bytes(b"x" * before.st_size)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    if is_deleted:
        file.unlink()
    sweep_dir = remembered.path.parent
    read_trial_rows(sweep_dir, (read_plan(sweep_dir) or {})["trials"], glance=True)  # this verifies nothing
    assert read_ledger(sweep_dir)[0].is_damaged


@pytest.mark.parametrize("change", [{"steps": 60}, {"results": {"": "new"}}, {"results": {"hard": "digest"}}])
def test_a_remembered_trial_follows_its_plan(remembered: TrialRow, change: dict[str, Any]) -> None:
    entry = (read_plan(remembered.path.parent) or {})["trials"][0]
    [row] = read_trial_rows(remembered.path.parent, [{**entry, **change}])
    assert row.state is TrialState.interrupted


def test_a_remembered_trial_shows_a_lost_named_evaluation(remembered: TrialRow) -> None:
    evaluation = TrialRecord(remembered.path).evaluation_record("hard")
    evaluation.path.mkdir(parents=True)
    content = {"step": 50, "timestamp_ms": 0, "metrics": {}, "asked": {"fingerprint": "digest"}}
    evaluation.write_json("evaluation.json", content)
    sweep_dir = remembered.path.parent
    entries = [{**(read_plan(sweep_dir) or {})["trials"][0], "results": {"hard": "digest"}}]
    assert read_trial_rows(sweep_dir, entries)[0].state is TrialState.done
    (evaluation.path / "evaluation.json").write_text("")
    assert read_trial_rows(sweep_dir, entries)[0].pending_evaluations == ("hard",)


def test_an_unstarted_sweep_has_no_trials_to_resume(trials: list[PlannedTrial], tmp_path: Path) -> None:
    assert describe_resumed_trials(read_ledger(tmp_path / "small")) == []


def test_a_long_list_of_resumed_trials_is_shortened(begin: Callable[..., TrialRow]) -> None:
    row = begin(LifecycleState.interrupted)
    (row.path / "checkpoints" / "step_2").mkdir(parents=True)
    [line] = describe_resumed_trials([row] * 9)
    assert line == f"resuming: {'; '.join(['grpo, seed 0 from step 2 of 50'] * 4)} and 5 more"


def test_a_damaged_record_is_a_warning_once_the_trial_is_done(begin: Callable[..., TrialRow], tmp_path: Path) -> None:
    row = begin(LifecycleState.done, step=80)
    assert not row.warnings
    (row.path / "trial.json").write_text("{")
    [damaged, _] = read_trial_rows(tmp_path / "small", read_plan(tmp_path / "small")["trials"])
    assert damaged.state is TrialState.done
    assert ["trial.json" in warning for warning in damaged.warnings] == [True]


def test_a_trial_without_a_status_is_at_step_0(trials: list[PlannedTrial], tmp_path: Path) -> None:
    record = TrialRecord(tmp_path / "small" / trials[0].directory)
    record.create(trials[0].config, trials[0].identity, {"code_hash": RESULTS_VERSION})
    assert read_ledger(tmp_path / "small")[0].step == 0
