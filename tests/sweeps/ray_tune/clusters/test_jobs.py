"""A sweep whose driver runs on a real Ray cluster: sent there, left, asked after from elsewhere, stopped, continued.

Each client is a process: Ray reads a cluster's token from the environment once in a process.
"""

import shutil
import signal
import subprocess
import sys
import time
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from minrl.records.directory import TrialRecord
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.planning.ledger import TrialRow, TrialState, read_ledger
from minrl.sweeps.ray_tune.clusters.jobs import EXCLUDED_FOLDERS
from minrl.sweeps.storage.stopping import STOP_FILE
from tests.ports import free_port, wait_for_port
from tests.sweeps.conftest import ROOT, command_environment, start_minrl, start_python
from tests.sweeps.ray_nodes import SIGNED, head
from tests.sweeps.slow_task import PAUSED, SLOW_TASK, write_paused_task

STEPS = 10
IN_TURN = """
import sys, minrl
_, server, *commands = sys.argv
for command in commands:
    sys.argv = ["minrl", command, "smal", "--address", server]
    try:
        minrl.main()
    except SystemExit as end:
        print(end.code)
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A cluster's job server."""
    port = free_port()
    with head(tmp_path_factory.mktemp("head"), f"--dashboard-port={port}"):
        wait_for_port(port)
        yield f"http://127.0.0.1:{port}"


def wait(until: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 600
    while not until():
        assert time.monotonic() < deadline
        time.sleep(0.2)


@pytest.mark.long
def test_a_sweep_continues_without_the_submitting_machine(
    tmp_path: Path,
    runs_dir: Path,
    write_spec: Callable[..., Path],
    base_for: Callable[[str], None],
    server: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    write_paused_task(tmp_path, until=[runs_dir / "go", runs_dir / "small" / STOP_FILE])
    base_for("paused:Paused")
    variants = {"grpo": ["algorithm=grpo", *PAUSED, f"trainer.steps={STEPS}"]}
    write_spec(variants=variants, allow_code=None)
    submit = ["submit", "small.yaml", "--address", server, "--runs-dir", str(runs_dir)]
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()

    def asked(*arguments: str) -> str:
        process = start_minrl([*arguments, "small", "--address", server], elsewhere)
        printed, _ = process.communicate()
        assert process.returncode == 0, printed
        return printed

    def row() -> TrialRow | None:
        rows = read_ledger(runs_dir / "small") if (runs_dir / "small").exists() else []
        return rows[0] if rows else None

    # Sent from code that no node has: the packages lie where the command is given, and so count before the others.
    changed = tmp_path / "code"
    shutil.copytree(ROOT / "minrl", changed / "minrl", ignore=shutil.ignore_patterns("__pycache__", *EXCLUDED_FOLDERS))
    results = changed / "minrl" / "records" / "result_versions.py"
    results.write_text(results.read_text().replace(RESULTS_VERSION, "sent"))
    submit[1] = str(tmp_path / "small.yaml")
    sender = start_python(submit, changed)
    wait(lambda: sender.poll() is not None or ((found := row()) is not None and found.step >= 2))
    sender.send_signal(signal.SIGINT)
    said, _ = sender.communicate()
    assert (sender.returncode, "it continues there" in said) == (0, True), said

    assert "running" in asked("status", "--trials")
    second = start_python(submit, changed)
    assert "follows submission 2" in second.communicate()[0]
    assert "submission 2 by" in asked("logs", "--no-follow")
    assert "small is stopped" in asked("stop")
    stopped = row()
    assert stopped is not None
    assert stopped.state is TrialState.interrupted
    assert 2 <= stopped.step < STEPS

    assert TrialRecord(stopped.path).environment()["code_hash"] == "sent"

    (runs_dir / "go").touch()
    sender = start_python(submit, changed)
    said, _ = sender.communicate()
    assert sender.returncode == 0, said
    assert [line.step for line in TrialRecord(stopped.path).metric_lines()] == list(range(STEPS + 1))
    assert "done at step" in asked("logs")


@pytest.mark.long
def test_an_unknown_sweep_lists_the_submitted_ones(
    tmp_path: Path, server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    command = [sys.executable, "-c", IN_TURN, server, "logs", "stop", "status"]
    asked = subprocess.run(command, cwd=tmp_path, env=command_environment(tmp_path), capture_output=True, text=True)
    assert asked.stdout.split() == ["2"] * 3, asked.stderr
    assert asked.stderr.count("no sweep 'smal' was submitted there") == 3


@pytest.mark.machines  # Ray copies the virtual environment of its nodes, some gigabytes
def test_packages_that_the_nodes_lack_are_sent_along(
    tmp_path: Path, runs_dir: Path, write_spec: Callable[..., Path], server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    wheel = tmp_path / "only_sent-1.0-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        about = "only_sent-1.0.dist-info"
        archive.writestr("only_sent.py", "SENT = True\n")
        archive.writestr(f"{about}/METADATA", "Metadata-Version: 2.1\nName: only-sent\nVersion: 1.0\n")
        archive.writestr(f"{about}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr(f"{about}/RECORD", "")
    requirements = tmp_path / "requirements.txt"
    requirements.write_text(f"{wheel}\n")
    task = "from only_sent import SENT\n" + SLOW_TASK.format(go=runs_dir / "go")
    (tmp_path / "own_task.py").write_text(task)
    (runs_dir / "go").touch()
    write_spec(variants={"grpo": ["algorithm=grpo", "task.name=own_task:Slow"]}, allow_code=None)
    submit = ["submit", "small.yaml", "--address", server, "--runs-dir", str(runs_dir)]
    said, _ = start_minrl([*submit, "--requirements", str(requirements)], tmp_path).communicate()
    assert [row.state for row in read_ledger(runs_dir / "small")] == [TrialState.done], said


@pytest.mark.machines  # as above
@pytest.mark.timeout(1200)  # includes deleting the copies
def test_a_nonexistent_package_is_named(
    tmp_path: Path, runs_dir: Path, write_spec: Callable[..., Path], server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    requirements = tmp_path / "requirements.txt"
    requirements.write_text("./there_is_none-1.0-py3-none-any.whl\n")
    write_spec()
    submit = ["submit", "small.yaml", "--address", server, "--runs-dir", str(runs_dir)]
    process = start_minrl([*submit, "--requirements", str(requirements)], tmp_path)
    said, _ = process.communicate()
    assert process.returncode == 1
    error = said.splitlines()[-1]
    assert "ended without its sweep: ERROR: Could not install" in error
    assert "there_is_none" in error
    assert not (runs_dir / "small").exists()
