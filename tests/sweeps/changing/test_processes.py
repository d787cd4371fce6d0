"""Changes of running sweeps with real processes: Ray, workers, signals, and two mock GPUs."""

import os
import shutil
import signal
import tempfile
import time
from contextlib import suppress

import pytest

from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.running.locks import read_lock_holder
from tests.sweeps.without_ray import train_here

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

# It waits for its file `go`, and holds a lock on its GPU until it has saved, which takes it two seconds.
SCRIPT = """
exec 9> "gpu$CUDA_VISIBLE_DEVICES"
flock -n 9 || echo "$3-$2" >> shared
trap 'sleep 2; exit 143' TERM
touch "began-$3-$2"
until [ -e go ] || [ -e "go-$3-$2" ] || [ $SECONDS -gt 800 ]; do sleep 0.2; done
echo '{"step": 1, "accuracy": 0.25}' >> "$1/log.jsonl"
"""
TWO_GPUS = """
import sys, tempfile
tempfile.tempdir = None
if "tests.command" in sys.modules:  # Ray's processes need not wait for torch
    import torch
    torch.cuda.device_count = lambda: 2
"""
WEIGHTS = "policy/model.safetensors"
IDEAS = """
import os, time
from pathlib import Path

def idea(step):
    while step.number == 3 and Path(__file__).with_name("hold").exists():
        time.sleep(0.1)
    step.update(step.assign(step.sample()))
"""


def wait_until(is_reached):
    """Returns the seconds that it took."""
    start = time.monotonic()
    while not is_reached():
        assert time.monotonic() - start < 300
        time.sleep(0.2)
    return time.monotonic() - start


def write_shell_sweep(folder, name, labels, seeds, more=""):
    variants = ", ".join(f"{label}: {{}}" for label in labels)
    command = "bash train.sh {dir} {seed} {variant}"
    text = f"name: {name}\ncommand: {command}\nmetrics: jsonl\nvariants: {{{variants}}}\nseeds: {seeds}\n{more}"
    (folder / f"{name}.yaml").write_text(text)
    return f"{name}.yaml", "--offline", "--allow-command"


@pytest.fixture(autouse=True)
def end_detached_sweeps(tmp_path):
    yield
    (tmp_path / "go").touch()
    for sweep_dir in tmp_path.glob("runs/*/"):
        for pid in read_lock_holder(sweep_dir)[:1]:
            with suppress(ProcessLookupError):
                os.killpg(int(pid), signal.SIGKILL)


def test_a_worker_follows_a_submission_and_runs_the_submitted_script(tmp_path, minrl, start):
    (tmp_path / "train.sh").write_text(SCRIPT)
    worker = start("work", *write_shell_sweep(tmp_path, "week", ["a", "b"], [0]))
    wait_until((tmp_path / "began-a-0").exists)
    assert minrl("sweep", *write_shell_sweep(tmp_path, "week", ["b"], [0, 1]))[0] == 0
    wait_until((tmp_path / "began-b-0").exists)
    (tmp_path / "edited.sh").write_text("exit 1")
    (tmp_path / "edited.sh").replace(tmp_path / "train.sh")  # as git does; the running shell keeps the old file
    (tmp_path / "go").touch()
    code, log = minrl("logs", "week")
    assert (code, worker.wait()) == (0, 0), log
    assert "b, seed 1: done" in log
    assert [row.state for row in read_ledger(tmp_path / "runs" / "week")] == ["done", "done"]
    assert not list(tmp_path.glob(".minrl-*"))


def test_three_sweeps_never_share_one_of_two_gpus(tmp_path, minrl, start, monkeypatch, request):
    own_reservations = tempfile.mkdtemp()  # tmp_path is too long for Ray's sockets
    request.addfinalizer(lambda: shutil.rmtree(own_reservations, ignore_errors=True))
    monkeypatch.setenv("TMPDIR", own_reservations)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0,1")
    (tmp_path / "train.sh").write_text(SCRIPT)
    (tmp_path / "sitecustomize.py").write_text(TWO_GPUS)

    def submit(command, name, seeds):
        return start(command, *write_shell_sweep(tmp_path, name, [name], seeds, "resources: {gpus: 1, cpus: 0.5}"))

    def count_begun():
        return len(list(tmp_path.glob("began-*")))

    morning = submit("sweep", "morning", [0, 1])
    wait_until(lambda: count_begun() == 2)
    others = [submit("sweep", "noon", [0]), submit("work", "evening", [0])]
    for name in ("noon", "evening"):
        wait_until(lambda name=name: "GPU 1 runs morning/" in minrl("status", name)[1])
    (tmp_path / "go-morning-0").touch()
    idle_after_end = wait_until(lambda: count_begun() == 3)
    morning.kill()
    idle_after_kill = wait_until(lambda: count_begun() == 4)
    print(f"the next trial began {idle_after_end:.0f} s after an end, and {idle_after_kill:.0f} s after a kill")
    assert minrl("stop", "noon", "evening")[0] == 0
    assert [process.wait() for process in others] == [143, 0]
    assert not (tmp_path / "shared").exists()
    assert {file.name for file in tmp_path.glob("gpu*")} == {"gpu0", "gpu1"}


def test_a_detached_study_that_is_changed_and_killed_has_the_weights_of_a_fresh_run(
    tmp_path, runs_dir, bases, write_spec, second_long, minrl, monkeypatch
):
    sweep_dir = runs_dir / "small"
    variants = {"grpo": ["algorithm=grpo"]}

    def write_file(steps):
        overrides = [*second_long, f"trainer.steps={steps}", "trainer.checkpoint_every=1", "optim.weight_decay=0.1"]
        return str(write_spec(variants=variants, overrides=overrides, concurrency=1))

    def submit(steps, *options):
        code, printed = minrl("sweep", write_file(steps), "--offline", "--detach", *options)
        assert code == 0, printed

    submit(4)
    pid = int(read_lock_holder(sweep_dir)[0])
    os.kill(pid, signal.SIGHUP)
    (tmp_path / "hold").touch()
    (tmp_path / "ideas.py").write_text(IDEAS)
    variants["idea"] = ["algorithm=grpo", "algorithm.step=ideas:idea"]
    submit(4)
    (tmp_path / "ideas.py").write_text("def idea(step): 1 / 0")
    wait_until(lambda: [row.step for row in read_ledger(sweep_dir)] == [4, 2])
    early_weights = (read_ledger(sweep_dir)[0].path / WEIGHTS).read_bytes()
    assert len({TrialRecord(row.path).status().pid for row in read_ledger(sweep_dir)}) == 2
    os.kill(int(read_lock_holder(sweep_dir)[0]), signal.SIGKILL)
    wait_until(lambda: read_ledger(sweep_dir)[1].state != "running" and not read_lock_holder(sweep_dir))
    (tmp_path / "hold").unlink()
    submit(6, "--keep-code")
    _, log = minrl("logs", "small")
    assert "small: 2 done" in log

    (tmp_path / "ideas.py").write_text(IDEAS)
    shutil.copytree(bases, tmp_path / "fresh" / ".bases")
    train_here(monkeypatch)
    assert minrl("sweep", write_file(6), "--offline", "--runs-dir", "fresh")[0] == 0
    changed, fresh = read_ledger(sweep_dir), read_ledger(tmp_path / "fresh" / "small")
    for row, expected in zip(changed, fresh, strict=True):
        assert (row.path / WEIGHTS).read_bytes() == (expected.path / WEIGHTS).read_bytes() != early_weights
    assert (changed[0].path / "ends" / "step_4" / WEIGHTS).read_bytes() == early_weights
