"""A machine that dies takes no trial with it: real Ray on three of them, each with a network and a name of its own."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

import pytest

from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialRow, TrialState, read_ledger
from tests.sweeps.machines import OUTSIDE, PORT, cluster
from tests.sweeps.object_store import BUCKET, object_store, surroundings
from tests.sweeps.slow_task import SLOW_TASK

STEPS = 20
STORE_PORT = 5057


def may_make_machines() -> bool:
    return os.geteuid() == 0 and shutil.which("ip") is not None and not subprocess.call(["unshare", "--net", "true"])


@pytest.mark.machines
@pytest.mark.skipif(not may_make_machines(), reason="only root may make network namespaces, with iproute2")
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("stored", [False, True], ids=["a shared folder", "object storage"])
def test_a_trial_resumes_elsewhere_when_its_machine_dies(
    stored: bool, tmp_path: Path, runs_dir: Path, write_spec: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "own_task.py").write_text(SLOW_TASK.format(go=runs_dir / "go"))
    own = ["task.name=own_task:Slow", f"trainer.steps={STEPS}", "trainer.checkpoint_every=1"]
    variants = {name: [f"algorithm={name}", *own] for name in ("grpo", "raft", "reinforce")}
    write_spec(variants=variants, resources={"cpus": 2}, concurrency=None)  # one trial a machine
    for name, value in surroundings(OUTSIDE, STORE_PORT).items() if stored else ():
        monkeypatch.setenv(name, value)
    with cluster(3, tmp_path) as machines, object_store(OUTSIDE, STORE_PORT) if stored else nullcontext():
        head = f"{machines[0].ip}:{PORT}"
        options = ["--address", head, *(["--storage", f"{BUCKET}/mine"] if stored else [])]
        sweep = machines[0].minrl("sweep", "small.yaml", *options, folder=tmp_path)
        deadline = time.monotonic() + 400
        while not (len(rows(runs_dir)) == 3 and all(row.step > 2 for row in rows(runs_dir))):
            assert time.monotonic() < deadline
            assert sweep.poll() is None, sweep.communicate()[0]
            time.sleep(0.5)
        by_host = {status.host: row for row in rows(runs_dir) if (status := TrialRecord(row.path).status())}
        assert set(by_host) == {machine.name for machine in machines}
        machines[2].cut_off()
        (runs_dir / "go").touch()
        said, _ = sweep.communicate()
    assert sweep.returncode == 0, said
    assert {row.state for row in rows(runs_dir)} == {TrialState.done}
    lost = by_host[machines[2].name]
    assert f"resumed after a process had died: {lost.variant}, seed 0" in said
    record = TrialRecord(lost.path)
    assert [line.step for line in record.metric_lines()] == list(range(STEPS + 1))
    status = record.status()
    assert status is not None
    assert status.host != machines[2].name


def rows(runs_dir: Path) -> list[TrialRow]:
    return read_ledger(runs_dir / "small") if (runs_dir / "small").exists() else []
