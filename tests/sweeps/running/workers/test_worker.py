"""Workers that share a sweep, in real processes. A killed one loses nothing, and another one resumes its trial."""

import shutil
import signal
import time
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialRow, TrialState, read_ledger
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import SharedFolder
from tests.command import Started
from tests.sweeps.object_store import BUCKET, object_store
from tests.sweeps.same_trials import assert_mirror_is_whole, assert_same_trials
from tests.sweeps.slow_task import PAUSED, write_paused_task

STEPS = 6
TIMEOUT_S = 300.0

Minrl = Callable[..., tuple[int, str]]
Start = Callable[..., Started]


@pytest.fixture
def go(tmp_path: Path) -> Path:
    """A file that does not exist yet. Until it does, the process of a trial takes two steps, and waits."""
    write_paused_task(tmp_path, until=[tmp_path / "go"])
    return tmp_path / "go"


@pytest.fixture
def spec(write_spec: Callable[..., Path], second_long: list[str]) -> str:
    return str(write_spec(overrides=[*second_long, *PAUSED, f"trainer.steps={STEPS}", "trainer.checkpoint_every=1"]))


def rows(runs_dir: Path) -> list[TrialRow]:
    return read_ledger(runs_dir / "small") if (runs_dir / "small").exists() else []


def wait_until(reached: Callable[[], bool], *processes: Started) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not reached():
        for process in processes:
            assert process.poll() is None, process.communicate()[0]
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.mark.long
@pytest.mark.timeout(900)
def test_two_workers_of_which_one_is_killed_end_like_an_undisturbed_sweep(
    tmp_path: Path, initialised_database: Path, trained_here: Path, spec: str, go: Path, minrl: Minrl, start: Start
) -> None:
    (tmp_path / "undisturbed").mkdir()
    for runs in (tmp_path / "undisturbed", trained_here):
        shutil.copy(initialised_database, runs / "mlflow.db")
    code, printed = minrl("sweep", spec, "--runs-dir", "undisturbed")
    assert code == 0, printed
    shutil.copytree(tmp_path / "undisturbed" / ".bases", trained_here / ".bases", dirs_exist_ok=True)

    killed = start("work", spec)
    wait_until(lambda: any(row.step >= 2 for row in rows(trained_here)), killed)
    late = start("work", spec)
    wait_until(lambda: all(row.step >= 2 for row in rows(trained_here)), killed, late)
    assert len(list_live_workers(SharedFolder(trained_here / "small"))) == 2
    assert {row.state for row in rows(trained_here)} == {TrialState.running}
    killed.kill()
    go.touch()
    printed, _ = late.communicate(timeout=TIMEOUT_S)
    assert late.returncode == 0, printed
    assert "small: 2 done" in printed

    assert_same_trials(tmp_path / "undisturbed", trained_here)
    assert_mirror_is_whole(trained_here)
    assert sorted(TrialRecord(row.path).environment().get("died", 0) for row in rows(trained_here)) == [0, 1]
    code, printed = minrl("work", spec)
    assert code == 0
    assert printed.endswith("small: all 2 trials have ended, so nothing is left to train\n")


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_trial_is_resumed_from_a_bucket_after_its_worker_was_killed(
    tmp_path: Path,
    trained_here: Path,
    write_spec: Callable[..., Path],
    go: Path,
    base_for: Callable[[str], None],
    minrl: Minrl,
    start: Start,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Each worker has its own runs folder."""
    base_for("paused:Paused")
    for runs in ("a", "b"):
        shutil.copytree(trained_here / ".bases", tmp_path / runs / ".bases")
    settings = ["algorithm=grpo", *PAUSED, f"trainer.steps={STEPS}", "trainer.checkpoint_every=1"]
    spec = str(write_spec(variants={"grpo": settings}))
    monkeypatch.setenv("MINRL_SCRATCH", str(tmp_path / "scratch"))
    with object_store() as store:
        for name, value in store.surroundings.items():
            monkeypatch.setenv(name, value)
        command = (spec, "--offline", "--storage", f"{BUCKET}/of/mine", "--runs-dir")
        killed = start("work", *command, "a")
        wait_until(lambda: any(row.step >= 2 for row in rows(tmp_path / "a")), killed)
        late = start("work", *command, "b")
        killed.kill()
        go.touch()
        printed, _ = late.communicate(timeout=TIMEOUT_S)
        assert late.returncode == 0, printed
        assert "training grpo, seed 0 from step" in printed
        code, printed = minrl("sweep", *command, "c")  # fetches the model
        assert code == 0, printed
    code, printed = minrl("sweep", spec, "--offline")
    assert code == 0, printed
    assert_same_trials(trained_here, tmp_path / "c")


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_worker_that_is_stopped_frees_its_trial_with_a_checkpoint(
    trained_here: Path, spec: str, go: Path, base_for: Callable[[str], None], minrl: Minrl, start: Start
) -> None:
    base_for("paused:Paused")
    small = trained_here / "small"
    process = start("work", spec, "--offline")
    wait_until(lambda: any(row.step >= 2 for row in rows(trained_here)), process)
    code, printed = minrl("sweep", spec, "--offline")
    assert (code, "follows submission 2" in printed) == (0, True), printed
    worker = psutil.Process(process.pid)
    for each in [worker, *worker.children(recursive=True)]:  # as `scancel` does it
        each.send_signal(signal.SIGTERM)
    time.sleep(1.0)
    go.touch()
    printed, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 128 + signal.SIGTERM, printed
    assert "2 of 2 trials left: run the same command again to resume" in printed
    begun, planned = rows(trained_here)
    assert (begun.state, planned.state) == (TrialState.interrupted, TrialState.planned)
    assert begun.step < STEPS
    assert (begun.path / "checkpoints" / f"step_{begun.step}").is_dir()
    assert list_live_workers(SharedFolder(small)) == []
    code, printed = minrl("sweep", spec, "--offline")  # workers and a driver may take turns
    assert code == 0, printed
    assert "resuming: grpo, seed 0" in printed


def test_wrong_input_is_rejected_before_anything_is_written(
    tmp_path: Path, minrl: Minrl, write_spec: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    code, printed = minrl("work", "none.yaml")
    assert (code, "none.yaml" in printed) == (2, True)
    code, printed = minrl("work", str(write_spec(variants={"grpo": ["algorithm=grp"]})))
    assert (code, "variant grpo" in printed) == (2, True)
    monkeypatch.setenv("MINRL_STORAGE", f"file://{tmp_path}/storage")
    code, printed = minrl("work", str(write_spec()))
    assert (code, "has no conditional writes" in printed) == (2, True)
    assert not (tmp_path / "runs").exists()


def test_there_may_be_no_workers_to_stop(minrl: Minrl, write_spec: Callable[..., Path], recorded_here: Path) -> None:
    code, printed = minrl("sweep", str(write_spec()), "--offline")
    assert code == 0, printed
    code, printed = minrl("stop", "small")
    assert (code, "small has no workers" in printed) == (2, True)
    code, printed = minrl("work", str(write_spec()), "--offline")
    assert code == 0
    assert printed.endswith("small: all 2 trials have ended, so nothing is left to train\n")
