"""A sweep that is stopped while it starts leaves no process behind."""

import json
import signal
import time
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from minrl.config.compose import compose
from minrl.core.processes import is_process_alive
from minrl.records.directory import TrialIdentity
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.run import run_trial
from tests.command import Started

TIMEOUT_S = 300.0
NEEDED = {"gcs_server", "raylet", "agent.py", "default_worker.py"}


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_sweep_that_was_stopped_before_its_first_trial_runs_by_the_same_command(
    tmp_path: Path,
    runs_dir: Path,
    second_long: list[str],
    write_spec: Callable[..., Path],
    start: Callable[..., Started],
) -> None:
    """By a signal. Then one process runs trial after trial, and the second one ends with the weights of a trial that is
    trained without Ray.
    """
    spec = str(write_spec())
    for number, begun in (
        (signal.SIGTERM, "gcs_server"),
        (signal.SIGINT, "default_worker.py"),
        (signal.SIGHUP, ".mlflow.db.lock"),
    ):
        (runs_dir / ".mlflow.db.lock").unlink(missing_ok=True)
        process = start("sweep", spec)
        seen = _watch(process, lambda names, begun=begun: begun in names or (runs_dir / begun).exists())
        process.send_signal(number)
        printed, _ = process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == 128 + number, printed
        assert [name for child, name in seen.items() if is_process_alive(child.pid)] == []

    process = start("sweep", spec)
    seen = _watch(process, lambda names: False)
    printed, _ = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0, printed
    started = Counter(seen.values())
    assert started.keys() >= NEEDED
    assert started.keys().isdisjoint({"dashboard.py", "monitor.py", "log_monitor.py"})
    assert [name for child, name in seen.items() if is_process_alive(child.pid)] == []
    assert started["default_worker.py"] == 1  # no process starts that runs no trial

    first, second = read_ledger(runs_dir / "small")
    assert [(row.variant, row.state) for row in (first, second)] == [
        ("grpo", TrialState.done),
        ("raft", TrialState.done),
    ]
    assert _pid(first.path) == _pid(second.path)
    assert (second.path / "log.txt").is_file()
    config = compose([*second_long, "algorithm=raft", "seed=0"])
    identity = TrialIdentity("alone", "raft", 0, compute_trial_id(config))
    assert identity.trial_id == second.trial_id
    for _ in run_trial(config, identity, tmp_path / "alone", runs_dir / ".bases", None):
        pass
    weights = "policy/model.safetensors"
    assert (second.path / weights).read_bytes() == (tmp_path / "alone" / weights).read_bytes()


def _pid(trial: Path) -> int:
    pid: int = json.loads((trial / "status.json").read_text())["pid"]
    return pid


def _watch(process: Started, until: Callable[[Collection[str]], bool]) -> dict[psutil.Process, str]:
    """All that `process` starts, by the name of its program or script, until that says so or it has ended."""
    seen: dict[psutil.Process, str] = {}
    deadline = time.monotonic() + TIMEOUT_S
    while process.poll() is None and not until(seen.values()):
        assert time.monotonic() < deadline, seen
        with suppress(psutil.Error):
            for child in psutil.Process(process.pid).children(recursive=True):
                seen[child] = _name(child) or seen.get(child, "")
        time.sleep(0.02)
    return seen


def _name(process: psutil.Process) -> str:
    names = [Path(part).name for part in process.cmdline() if part.endswith((".py", "gcs_server", "raylet"))]
    return names[0] if names else ""
