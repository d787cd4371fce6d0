"""Sweeps whose nodes share no folder: what a trial has done lies in object storage, and goes on anywhere."""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialRow, TrialState, read_ledger
from minrl.sweeps.storage.objects.trial import POLL_INTERVAL_S, STOP_OBJECT
from tests.sweeps.conftest import start_minrl
from tests.sweeps.object_store import BUCKET, object_store
from tests.sweeps.ray_nodes import SIGNED, head, node
from tests.sweeps.slow_task import PAUSED, SLOW_TASK, write_paused_task

Numbers = dict[str, list[tuple[int, dict[str, float]]]]


def rows(sweep: Path) -> list[TrialRow]:
    return read_ledger(sweep) if sweep.exists() else []


def numbers(sweep: Path) -> Numbers:
    """All that a trial logged but times, by the trial; every trial is done."""
    found = rows(sweep)
    assert {row.state for row in found} == {TrialState.done}, [(row.name, row.state, row.reason) for row in found]
    return {
        row.name: [
            (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
            for line in TrialRecord(row.path).metric_lines()
        ]
        for row in found
    }


def status(address: str) -> str:
    """What Ray says of its nodes' resources, a moment after the last driver has gone."""
    time.sleep(5)
    ray = Path(sys.executable).with_name("ray")
    return subprocess.run([ray, "status", "--address", address], capture_output=True, text=True, check=True).stdout


def wait(until: Callable[[], bool], sweep: subprocess.Popen[str]) -> None:
    deadline = time.monotonic() + 600
    while not until():
        assert time.monotonic() < deadline
        assert sweep.poll() is None, sweep.communicate()[0]
        time.sleep(0.2)


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_a_stopped_sweep_resumes_in_an_empty_runs_folder(
    tmp_path: Path,
    trained_here: Path,
    write_spec: Callable[..., Path],
    base_for: Callable[[str], None],
    minrl: Callable[..., tuple[int, str]],
    initialised_database: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The second time without Ray."""
    runs_dir, stopping = trained_here, tmp_path / "stopping"
    write_paused_task(tmp_path, until=[stopping])
    base_for("paused:Paused")
    write_spec(variants={"grpo": ["algorithm=grpo", *PAUSED, "trainer.steps=12"]})
    monkeypatch.setenv("MINRL_SCRATCH", str(tmp_path / "scratch"))
    with object_store() as store:
        for name, value in store.surroundings.items():
            monkeypatch.setenv(name, value)
        command = ["sweep", "small.yaml", "--storage", f"{BUCKET}/of/mine", "--runs-dir"]
        first = start_minrl([*command, str(runs_dir)], tmp_path)
        wait(lambda: any(row.step >= 2 for row in rows(runs_dir / "small")), first)
        first.send_signal(signal.SIGINT)
        while first.poll() is None and f"of/mine/small/{STOP_OBJECT}" not in store.names():
            time.sleep(0.2)
        time.sleep(POLL_INTERVAL_S)  # for so long the trial relies on its last look at the storage
        stopping.touch()
        said, _ = first.communicate()
        assert first.returncode == 130, said
        (stopped,) = rows(runs_dir / "small")
        assert stopped.state is TrialState.interrupted
        assert TrialRecord(stopped.path).checkpoint_step() == stopped.step

        (tmp_path / "elsewhere").mkdir()
        shutil.copy(initialised_database, tmp_path / "elsewhere" / "mlflow.db")
        code, printed = minrl(*command, "elsewhere")
        assert code == 0, printed
        assert f"grpo, seed 0 from step {stopped.step} of 12" in printed
    assert [step for step, _ in numbers(tmp_path / "elsewhere" / "small")["grpo, seed 0"]] == list(range(13))
    assert [path for path in (tmp_path / "scratch").rglob("*-seed0-*") if path.is_dir()] == [], "nothing is left there"


@pytest.mark.machines
@pytest.mark.timeout(1800)
def test_twelve_trials_end_the_same_whatever_dies_on_the_way(
    tmp_path: Path, runs_dir: Path, write_spec: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Three nodes with disks of their own: one joins late, one is killed, so is the driver, and the store is away."""
    go = tmp_path / "go"
    (tmp_path / "own_task.py").write_text(SLOW_TASK.format(go=go))
    # A node needs a minute on a busy machine until its first trial runs: others must be left by then.
    own = ["task.name=own_task:Slow", "trainer.steps=40", "trainer.checkpoint_every=5"]
    variants = {name: [f"algorithm={name}", *own] for name in ("grpo", "raft", "reinforce")}
    write_spec(variants=variants, seeds=[0, 1, 2, 3], concurrency=None)
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)

    def scratch(number: int) -> dict[str, str]:
        return {"MINRL_SCRATCH": str(tmp_path / f"disk{number}"), "PYTHONPATH": f"{Path.cwd()}{os.pathsep}{tmp_path}"}

    with ExitStack() as stack:
        store = stack.enter_context(object_store())
        for name, value in store.surroundings.items():
            monkeypatch.setenv(name, value)
        address = stack.enter_context(head(tmp_path, **scratch(1)))
        doomed = ExitStack()
        doomed.enter_context(node(tmp_path, f"--address={address}", **scratch(2)))
        command = ["sweep", "small.yaml", "--address", address, "--storage", f"{BUCKET}/mine", "--runs-dir"]
        first = start_minrl([*command, str(runs_dir)], tmp_path)

        def begun(number: int) -> bool:
            return sum(row.step >= 2 for row in rows(runs_dir / "small")) >= number

        wait(lambda: begun(2), first)
        stack.enter_context(node(tmp_path, f"--address={address}", **scratch(3)))
        wait(lambda: any((tmp_path / "disk3").rglob("metrics.jsonl")), first)
        doomed.close()
        store.pause(10)
        wait(lambda: begun(5), first)
        os.killpg(first.pid, signal.SIGKILL)
        first.wait()

        go.touch()
        second = start_minrl([*command, "elsewhere"], tmp_path)
        said, _ = second.communicate()
        assert second.returncode == 0, said
        assert "0.0/4.0 CPU" in status(address), "nothing is left reserved"
    assert [path for disk in (1, 3) for path in (tmp_path / f"disk{disk}").rglob("status.json")] == []
    found = numbers(tmp_path / "elsewhere" / "small")
    assert len(found) == 12

    shutil.rmtree(runs_dir / "small")
    alone = start_minrl(["sweep", "small.yaml", "--offline"], tmp_path)
    said, _ = alone.communicate()
    assert alone.returncode == 0, said
    assert found == numbers(runs_dir / "small")
