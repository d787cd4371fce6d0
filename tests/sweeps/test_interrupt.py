"""A sweep that was stopped or killed in the middle ends, by the same command, with the bits of an undisturbed one."""

import os
import shutil
import signal
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.storage.stopping import STOP_FILE
from tests.command import Started
from tests.sweeps.same_trials import assert_mirror_is_whole, assert_same_trials
from tests.sweeps.slow_task import PAUSED, write_paused_task

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

STEPS = 12
TIMEOUT_S = 300.0
STUCK_TASK = """
import time
from pathlib import Path
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Stuck(ArithmeticTask):
    def verify(self, problem, response):
        while Path("stuck").exists():
            Path("stuck.now").touch()
            time.sleep(0.1)
        return super().verify(problem, response)
"""

Minrl = Callable[..., tuple[int, str]]
Start = Callable[..., Started]


@pytest.mark.usefixtures("with_system_metrics")
def test_a_sweep_that_was_stopped_and_killed_ends_like_an_undisturbed_one(
    tmp_path: Path,
    initialised_database: Path,
    trained_here: Path,
    second_long: list[str],
    write_spec: Callable[..., Path],
    minrl: Minrl,
    start: Start,
) -> None:
    """The undisturbed one, and the end of the other, run in this process, without Ray."""
    go, disturbed = tmp_path / "go", trained_here / "small"
    write_paused_task(tmp_path, until=[go, disturbed / STOP_FILE])
    # The first two starts pause before step 9. A signal in an evaluation would send a trial to an earlier checkpoint.
    settings = [*PAUSED, f"trainer.steps={STEPS}", "trainer.checkpoint_every=3", "evaluation.every=9"]
    spec = str(write_spec(overrides=[*second_long, *settings], concurrency=2))
    (tmp_path / "undisturbed").mkdir()
    for runs in (tmp_path / "undisturbed", trained_here):
        shutil.copy(initialised_database, runs / "mlflow.db")
    code, printed = minrl("sweep", spec, "--runs-dir", "undisturbed")
    assert code == 0, printed
    shutil.copytree(tmp_path / "undisturbed" / ".bases", trained_here / ".bases", dirs_exist_ok=True)

    process = start("sweep", spec)
    _wait_for_steps(disturbed, process)
    os.killpg(process.pid, signal.SIGINT)  # as a terminal does it: to the driver, Ray and the trials alike
    _assert_stopped(process, signal.SIGINT, disturbed)

    in_turn = ("sweep", spec, "--concurrency", "1")  # each process of a trial takes seconds to load
    process = start(*in_turn)
    _wait_for_steps(disturbed, process)
    driver = psutil.Process(process.pid)
    for each in [driver, *driver.children(recursive=True), driver]:  # as systemd, Slurm and `timeout` do it
        each.send_signal(signal.SIGTERM)
    _assert_stopped(process, signal.SIGTERM, disturbed)

    process = start(*in_turn)
    _wait_for_steps(disturbed, process)
    process.kill()  # the driver alone; Ray ends the trials by itself, and the next submission waits for that
    process.communicate(timeout=TIMEOUT_S)
    assert any(row.step < STEPS for row in read_ledger(disturbed))
    go.touch()
    code, printed = minrl(*in_turn)
    assert code == 0, printed

    assert_same_trials(tmp_path / "undisturbed", trained_here)
    assert_mirror_is_whole(trained_here)
    assert_mirror_is_whole(tmp_path / "undisturbed")


def test_a_step_that_outlasts_the_grace_is_left_to_the_last_checkpoint(
    tmp_path: Path, write_spec: Callable[..., Path], base_for: Callable[[str], None], start: Start
) -> None:
    (tmp_path / "stuck.py").write_text(STUCK_TASK)
    base_for("stuck:Stuck")
    (tmp_path / "stuck").touch()
    variants = {"grpo": ["algorithm=grpo", "task.name=stuck:Stuck"]}
    process = start("sweep", str(write_spec(variants=variants, seeds=[0, 1], grace="2 s")), "--offline")
    while not (tmp_path / "stuck.now").exists():
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.05)
    process.send_signal(signal.SIGUSR1)
    printed, _ = process.communicate(timeout=TIMEOUT_S)  # the step itself never ends
    assert process.returncode == 128 + signal.SIGUSR1, printed
    assert "2 s of grace" in printed
    assert {row.state for row in read_ledger(tmp_path / "runs" / "small")} <= {
        TrialState.interrupted,
        TrialState.planned,
    }


def _wait_for_steps(sweep_dir: Path, process: Started) -> None:
    """Until a trial has taken two more steps, which a `Paused` one does before it waits."""
    before = Counter({row.trial_id: row.step for row in read_ledger(sweep_dir)})
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        if any(row.step >= before[row.trial_id] + 2 for row in read_ledger(sweep_dir)):
            return
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.05)
    raise TimeoutError("no trial took two steps")


def _assert_stopped(process: Started, number: signal.Signals, sweep_dir: Path) -> None:
    """By this signal, each trial with a checkpoint of the last step that it has taken."""
    printed, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 128 + number, printed
    assert "run the same command again to resume" in printed
    rows = read_ledger(sweep_dir)
    assert {row.state for row in rows} <= {TrialState.interrupted, TrialState.planned}
    begun = [row for row in rows if row.step > 0]
    assert begun
    assert all((row.path / "checkpoints" / f"step_{row.step}").is_dir() for row in begun)
