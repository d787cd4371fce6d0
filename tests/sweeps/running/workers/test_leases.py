"""Only one worker has a trial at a time, and the trial of a vanished worker is free."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.running.workers.leases import LeaseManager, TrialAvailability
from minrl.sweeps.storage.presence import WorkerPresence
from minrl.sweeps.storage.shared_folder import SharedFolder

Join = Callable[..., LeaseManager]


@pytest.fixture
def join(tmp_path: Path) -> Join:
    """Adds a worker that begins while the trial is as in the given row."""
    with ExitStack() as ends:

        def begin(row: TrialRow | None = None) -> LeaseManager:
            shared = SharedFolder(tmp_path)
            return LeaseManager(shared, ends.enter_context(WorkerPresence(shared)).name, [row or trial(tmp_path)])

        yield begin


def trial(sweep: Path, state: TrialState = TrialState.planned, step: int = 0) -> TrialRow:
    return TrialRow("grpo", 0, {}, "1" * 16, sweep / "grpo-seed0-11111111", state, step, 9)


def test_of_many_workers_one_gets_the_trial(tmp_path: Path, join: Join) -> None:
    row, all_leases = trial(tmp_path), [join() for _ in range(8)]
    with ThreadPoolExecutor(8) as together:
        taken = list(together.map(lambda leases: leases.acquire(row, None), all_leases))
    assert sum(lease is not None for lease in taken) == 1
    newest = all_leases[0].read_newest()[row.path.name]
    assert newest in taken
    claims = [leases.check_availability(row, newest) for leases in all_leases]
    assert sorted(claims) == [
        TrialAvailability.free,
        *[TrialAvailability.taken] * 7,
    ]  # a worker looks for trials only while it trains none


def test_a_worker_that_has_missed_a_lease_cannot_take_the_trial(tmp_path: Path, join: Join) -> None:
    row, mine, others = trial(tmp_path), join(), join()
    lease = mine.acquire(row, None)
    assert lease is not None
    mine.release(lease)
    assert others.acquire(row, None) is None
    returned = others.read_newest()[row.path.name]
    assert others.check_availability(row, returned) is TrialAvailability.free
    again = others.acquire(row, returned)
    assert again is not None
    assert (again.number, again.died) == (2, 0)


def test_deaths_without_progress_are_counted(tmp_path: Path, join: Join) -> None:
    mine, lease, died = join(), None, []
    for step in (0, 0, 0, 4, 4):  # the trial's step each time that it is taken
        row = trial(tmp_path, TrialState.interrupted, step)
        assert mine.check_availability(row, lease) is TrialAvailability.free
        lease = mine.acquire(row, lease)
        assert lease is not None
        died.append(lease.died)
    assert died == [0, 1, 2, 0, 1]


def test_a_failed_trial_is_free_once_for_workers_that_start_afterwards(tmp_path: Path, join: Join) -> None:
    first, second, failed = join(), join(), trial(tmp_path, TrialState.failed, 3)
    lease = first.acquire(trial(tmp_path), None)
    assert lease is not None
    during = join(trial(tmp_path, TrialState.running, 2))
    first.release(lease)
    newest = first.read_newest()[failed.path.name]
    assert {leases.check_availability(failed, newest) for leases in (first, second, during)} == {TrialAvailability.over}
    later = join(failed)
    assert later.check_availability(failed, newest) is TrialAvailability.free
    again = later.acquire(failed, newest)
    assert again is not None
    later.release(again)
    assert later.check_availability(failed, later.read_newest()[failed.path.name]) is TrialAvailability.over


@pytest.mark.parametrize("state", [TrialState.done, TrialState.diverged, TrialState.stopped])
def test_a_finished_trial_is_over(state: TrialState, tmp_path: Path, join: Join) -> None:
    assert join().check_availability(trial(tmp_path, state, 9), None) is TrialAvailability.over


def test_a_trial_that_a_vanished_driver_left_running_is_not_taken_yet(tmp_path: Path, join: Join) -> None:
    assert join().check_availability(trial(tmp_path, TrialState.running, 9), None) is TrialAvailability.unclear
