"""Stopping and freeing space work on a disk without a free block or inode: a tmpfs in a mount namespace."""

import itertools
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.slurm_jobs import read_stop_time
from tests.in_process import run_minrl

ROOT = Path(__file__).parents[4]
UNSHARE = ["unshare", "--mount", "--pid", "--mount-proc", "--kill-child", *["--map-root-user"][: os.geteuid()]]
SWEEP = """
name: week
command: sh train.sh {dir} {seed}
metrics: jsonl
seeds: [0, 1, 2, 3]
concurrency: 1
variants: {a: {}}
"""
TRAINER = """
echo '{"step": 1, "accuracy": 0.5}' > $1/log.jsonl; echo weights > $1/model.pt
[ $2 = 0 ] || { touch started-$2; exec sleep 600; }
"""
RUNS = Path("disk/runs")
OPTIONS = ["--offline", "--allow-command", "--runs-dir", str(RUNS)]


@pytest.mark.long
@pytest.mark.parametrize("stop", ["trials", "command", "signal"])
@pytest.mark.parametrize("runner", ["work", "sweep"])
def test_a_sweep_stops_on_a_full_disk_and_its_weights_can_be_removed(tmp_path, runner, stop):
    if subprocess.run([*UNSHARE, "true"]).returncode:
        pytest.skip("no mount namespace")
    (tmp_path / "disk").mkdir()
    mounts = 'mount -t tmpfs -o size=16m,nr_inodes=1000 none disk && "$@"; exit $?'
    command = [*UNSHARE, "sh", "-c", mounts, "sh", sys.executable, "-P", __file__, runner, stop]
    subprocess.run(command, cwd=tmp_path, env={**os.environ, "PYTHONPATH": str(ROOT)}, check=True)


def minrl(*arguments):
    done = run_minrl([*arguments, "--runs-dir", str(RUNS)], Path.cwd(), dict(os.environ))
    assert done.returncode == 0, done.stdout + done.stderr


def fill_disk():
    with suppress(OSError), open("disk/blocks", "ab", buffering=0) as file:
        while True:
            file.write(bytes(4096))
    with suppress(OSError):
        for number in itertools.count():
            Path(f"disk/inode-{number}").touch()
    assert (os.statvfs("disk").f_bavail, os.statvfs("disk").f_favail) == (0, 0)


def wait_for_second_trial(process):
    while not (Path("started-1").exists() and read_ledger(RUNS / "week")[1].state == "running"):
        assert process.poll() is None
        time.sleep(0.1)
    time.sleep(1)  # the trial records its files meanwhile


def run_in_namespace(runner, stop):
    Path("train.sh").write_text(TRAINER)
    Path("week.yaml").write_text(SWEEP)
    process = subprocess.Popen([sys.executable, "-m", "minrl", runner, "week.yaml", *OPTIONS])
    wait_for_second_trial(process)
    fill_disk()
    if stop == "trials":
        minrl("stop", "week", "--variants", "a", "--reason", "too slow")
    elif stop == "command":
        minrl("stop", "week")
        assert read_stop_time(SharedFolder(RUNS / "week")) is not None
    else:
        process.send_signal(signal.SIGINT)
    code = process.wait(120)
    rows = read_ledger(RUNS / "week")
    print("ended with", code, [(str(row.state), row.reason) for row in rows])
    if stop == "trials":
        assert [(row.state, row.reason) for row in rows] == [("done", None), *[("stopped", "too slow")] * 3]
    else:
        assert [row.state for row in rows] == ["done", "interrupted", "planned", "planned"]
        assert code == {"signal": 130, "command": 143 if runner == "sweep" else 0}[stop]
    fill_disk()
    (RUNS / "week" / ".lock").rename("disk/lock")  # as in a copy without hidden files
    minrl("doctor", "--remove-weights", "week")
    assert not (rows[0].path / "output" / "model.pt").exists()

    for file in Path("disk").glob("inode-*"):
        file.unlink()
    Path("disk/blocks").unlink()
    if stop == "command":
        Path("train.sh").write_text(TRAINER.replace("[ $2 = 0 ]", "true"))
        Path("week.yaml").write_text(SWEEP.replace("0, 1, 2, 3", "0"))
        subprocess.run([sys.executable, "-m", "minrl", "work", "week.yaml", *OPTIONS], check=True)
        assert read_stop_time(SharedFolder(RUNS / "week")) is None
        fill_disk()
        minrl("doctor", "--remove-retired", "week")
        assert not rows[0].path.exists()


if __name__ == "__main__":
    run_in_namespace(*sys.argv[1:])
