"""A cluster whose shared folder is as some are: without locks, and with files that are replaced while they are read."""

import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.sweeps.conftest import ROOT, start_python
from tests.sweeps.ray_nodes import SIGNED, head

AHEAD_S = 3600.0
# Python imports a module of this name when it starts. Locks fail as on Lustre without `flock`. Every other read of a
# file fails as on NFS if another computer has replaced the file. Each process of trials becomes a computer with its own
# name and clock. It waits for the other two, because trials are so short that the first one would run them all.
SITE = """
import collections, errno, fcntl, os, pathlib, socket, time

SHARED, NODES = {shared!r}, pathlib.Path({nodes!r})
clock, flock, read, looks = time.time, fcntl.flock, pathlib.Path.read_bytes, collections.Counter()
names = []


def locked(file, operation):
    number = file if isinstance(file, int) else file.fileno()
    if os.readlink(f"/proc/self/fd/{{number}}").startswith(SHARED):
        raise OSError(errno.ENOLCK, "No locks available")
    return flock(file, operation)


def become_a_node():
    names.append(f"node{{len(os.listdir(NODES))}}-{{os.getpid()}}")
    (NODES / names[0]).touch()
    while len(os.listdir(NODES)) < 3:
        time.sleep(0.05)
    socket.gethostname = lambda: names[0]
    if names[0] == max(os.listdir(NODES)):
        time.time = lambda: clock() + {ahead}


def read_bytes(path):
    if path.name == ".stop" and not names and open("/proc/self/comm").read().startswith("ray::"):
        become_a_node()
    looks[path] += 1
    if str(path).startswith(SHARED) and looks[path] % 2 and path.exists():
        raise OSError(errno.ESTALE, "Stale file handle", str(path))
    return read(path)


fcntl.flock, pathlib.Path.read_bytes = locked, read_bytes
"""

Numbers = dict[str, list[tuple[int, dict[str, float]]]]


def numbers(sweep: Path) -> Numbers:
    """All that each trial logged but times and memory."""
    return {
        row.name: [
            (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
            for line in TrialRecord(row.path).metric_lines()
        ]
        for row in read_ledger(sweep)
    }


@pytest.mark.long
def test_twelve_trials_on_three_nodes_end_as_on_one_machine(
    tmp_path: Path,
    trained_here: Path,
    write_spec: Callable[..., Path],
    minrl: Callable[..., tuple[int, str]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The clock of one node is an hour ahead."""
    shared, nodes = tmp_path / "shared", tmp_path / "nodes"
    nodes.mkdir()
    shutil.copytree(trained_here / ".bases", shared / ".bases")
    variants = {name: [f"algorithm={name}", "trainer.steps=2"] for name in ("grpo", "raft", "reinforce", "rloo")}
    write_spec(variants=variants, seeds=[0, 1, 2], resources={"cpus": 2}, concurrency=None)
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    (tmp_path / "sitecustomize.py").write_text(SITE.format(shared=str(shared), nodes=str(nodes), ahead=AHEAD_S))
    # One node of Ray for all three, because Ray takes up to half a minute to start each.
    cores = ("--num-cpus=6", "--include-dashboard=false")
    with head(tmp_path, *cores, PYTHONPATH=f"{ROOT}:{tmp_path}") as address:
        command = ["sweep", "small.yaml", "--offline", "--address", address, "--runs-dir", str(shared)]
        sweep = start_python(command, tmp_path)
        code, printed = minrl("sweep", "small.yaml", "--offline")  # in this process, while Ray starts others
        assert code == 0, printed
        said, _ = sweep.communicate()
    assert sweep.returncode == 0, said
    rows = read_ledger(shared / "small")
    assert [row.state for row in rows] == [TrialState.done] * 12
    ended = {status.host: status.updated_at for row in rows if (status := TrialRecord(row.path).status())}
    assert len(ended) == 3
    assert sum(each > time.time() + AHEAD_S / 2 for each in ended.values()) == 1
    assert numbers(shared / "small") == numbers(trained_here / "small")
