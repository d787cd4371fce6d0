"""Workers that run a custom trainer, which starts at once: on several nodes, and when its processes die."""

import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.running.workers.leases import LEASES_DIR
from tests.command import Started
from tests.sweeps.conftest import ROOT
from tests.sweeps.test_shared_folder import AHEAD_S, SITE

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

TRAINER = "python theirs.py --seed {seed} --out {dir}"
# Each process of a worker is on the computer NODE. The clock of node c is wrong, and for node d, three minutes take ten
# seconds. Only a trial's own node writes its log.
NODES = """
pathlib.Path.read_bytes = lambda path: (read if path.name == "log.jsonl" else read_bytes)(path)
if "NODE" in os.environ:
    names.append(os.environ["NODE"])
    socket.gethostname = lambda: names[0]
    if names[0] == "c":
        time.time = lambda: clock() + {ahead}
    if names[0] == "d":
        monotonic = time.monotonic
        time.monotonic = lambda: 18 * monotonic()
"""

Start = Callable[..., Started]


@pytest.fixture
def write_commands(tmp_path: Path, write_spec: Callable[..., Path]) -> Callable[..., Path]:
    """Writes a sweep file with this command."""
    shutil.copy(ROOT / "tests" / "sweeps" / "trainers" / "trainer.py", tmp_path / "theirs.py")

    def write(command: str, **changed: object) -> Path:
        return write_spec(command=command, metrics="jsonl", overrides=None, concurrency=None, **changed)

    return write


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    """A folder without locks, which nodes share."""
    folder = tmp_path / "shared"
    site = SITE.format(shared=str(folder), nodes="", ahead=AHEAD_S) + NODES.format(ahead=AHEAD_S)
    (tmp_path / "sitecustomize.py").write_text(site)
    return folder


@pytest.fixture
def work(start: Start, shared: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str, Path], Started]:
    """Starts a worker on a node."""

    def begin(node: str, spec: Path) -> Started:
        monkeypatch.setenv("NODE", node)
        return start("work", str(spec), "--offline", "--allow-command", "--runs-dir", str(shared))

    return begin


def test_three_nodes_share_a_folder_without_locks(
    tmp_path: Path,
    write_commands: Callable[..., Path],
    shared: Path,
    work: Callable[[str, Path], Started],
) -> None:
    """A node's first trial waits until all nodes have one. Files that others replace can often not be read at first."""
    (tmp_path / "nodes").mkdir()
    wait = "touch nodes/$NODE; while [ $(ls nodes | wc -l) -lt 3 ]; do sleep 0.1; done"
    spec = write_commands(f"{wait}; {TRAINER}", variants={"mine": {}}, seeds=list(range(8)))
    workers = [work(node, spec) for node in "abc"]
    printed = [worker.communicate()[0] for worker in workers]
    assert [worker.returncode for worker in workers] == [0, 0, 0], "\n".join(printed)
    rows = read_ledger(shared / "small")
    assert [row.state for row in rows] == [TrialState.done] * 8
    assert {status.host for row in rows if (status := TrialRecord(row.path).status())} == {"a", "b", "c"}
    leases = sorted(folder.name for folder in (shared / "small" / LEASES_DIR).iterdir())
    assert leases == sorted(f"{row.path.name}.1" for row in rows), "a trial was taken twice"


def test_the_trial_of_a_node_that_died_is_resumed_on_another_one(
    write_commands: Callable[..., Path], shared: Path, work: Callable[[str, Path], Started]
) -> None:
    wait = f"{TRAINER} --end wait"  # after its third step, until it is resumed
    spec = write_commands(wait, resume=f"{TRAINER} --resume", variants={"mine": {}}, seeds=[0])
    died = work("c", spec)
    deadline = time.monotonic() + 120
    while not ((shared / "small").exists() and any(row.step for row in read_ledger(shared / "small"))):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    died.kill()
    died.communicate()
    (row,) = read_ledger(shared / "small")
    assert row.state is TrialState.running  # for all that other nodes can see
    worker = work("d", spec)
    printed, _ = worker.communicate()
    assert worker.returncode == 0, printed
    assert "waiting for trials whose workers may be gone" in printed
    (row,) = read_ledger(shared / "small")
    assert (row.state, row.step, row.crash_count) == (TrialState.done, 4, 1)


def test_a_trial_whose_processes_die_is_tried_again_a_few_times(
    tmp_path: Path, write_commands: Callable[..., Path], start: Start
) -> None:
    dies = "echo >> {variant}.tries; [ $(wc -l < {variant}.tries) -gt {times} ] || exit 137"  # as after SIGKILL
    variants = {"once": {"times": 1}, "always": {"times": 9}}
    spec = write_commands(f"{dies}; {TRAINER}", variants=variants, seeds=[0], retries=2)
    worker = start("work", str(spec), "--offline", "--allow-command")
    printed, _ = worker.communicate()
    assert worker.returncode == 1, printed
    always, once = sorted(read_ledger(tmp_path / "runs" / "small"), key=lambda row: row.variant)
    assert (once.state, always.state) == (TrialState.done, TrialState.failed)
    assert always.reason == "the command was killed"
    assert [len((tmp_path / f"{name}.tries").read_text()) for name in variants] == [2, 3]
