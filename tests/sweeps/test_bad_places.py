"""Real runners with a custom trainer that fails on some mock GPUs, workers or nodes."""

import json
import shutil
import socket
import tempfile
from contextlib import ExitStack

import pytest

from tests.mock_gpus import MockGpus
from tests.sweeps.changing.test_processes import TWO_GPUS, wait_until, write_shell_sweep
from tests.sweeps.ray_nodes import SIGNED, head, node

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

# It logs two steps, and ends once there is no file `hold`.
SCRIPT = """
place="$PLACE$CUDA_VISIBLE_DEVICES"
echo "$place $3-$2" >> attempts
if [ -e "bad-$place" ] || [ $3 = broken ]; then echo "error of $3"; exit 1; fi
[ -e "crash-$place" ] && kill -9 $$
for step in 1 2; do echo "{\\"step\\": $step, \\"accuracy\\": 0.25}" >> "$1/log.jsonl"; done
[ -e fail-later ] && exit 1
while [ -e hold ] && [ $SECONDS -lt 800 ]; do sleep 0.2; done
"""
ON_A_GPU = "resources: {gpus: 1, cpus: 0.5}\n"


@pytest.fixture(autouse=True)
def trainer(tmp_path):
    (tmp_path / "train.sh").write_text(SCRIPT)
    (tmp_path / "attempts").touch()


@pytest.fixture
def mock(tmp_path, monkeypatch):
    short = tempfile.mkdtemp()  # tmp_path is too long for Ray's sockets
    monkeypatch.setenv("TMPDIR", short)
    (tmp_path / "sitecustomize.py").write_text(TWO_GPUS)
    yield MockGpus(tmp_path, monkeypatch)
    shutil.rmtree(short, ignore_errors=True)


def read_status(minrl):
    return json.loads(minrl("status", "week", "--json")[1])


def finish(process):
    printed, _ = process.communicate(timeout=800)
    print(printed)
    return process.returncode


@pytest.mark.parametrize("fault", ["bad", pytest.param("crash", marks=pytest.mark.release)])
def test_a_bad_worker_leaves_its_trials_to_a_healthy_one(fault, tmp_path, start, minrl, monkeypatch):
    def work(place, job):
        monkeypatch.setenv("PLACE", place)
        monkeypatch.setenv("SLURM_JOB_ID", job)
        return start("work", *write_shell_sweep(tmp_path, "week", ["a"], [0, 1, 2, 3], "retries: 1"))

    for name in ("hold", f"{fault}-second"):
        (tmp_path / name).touch()
    healthy = work("first", "101")
    wait_until(lambda: list(tmp_path.glob("runs/week/*/metrics.jsonl")))
    bad = work("second", "102")
    wait_until(lambda: "set aside" in minrl("status", "week")[1])
    assert f"{socket.gethostname()}, Slurm job 102" in minrl("status", "week")[1]
    assert {row["place"]["slurm_job"] for row in read_status(minrl) if row["standing"] == "failed"} == {"102"}
    (tmp_path / "hold").unlink()
    assert finish(healthy) == 0
    finish(bad)
    rows = read_status(minrl)
    assert {row["standing"] for row in rows} == {"done"}
    assert [place["slurm_job"] for place in rows[0]["set_aside"]] == ["102"]


@pytest.mark.release
@pytest.mark.parametrize("command", ["sweep", "work"])
def test_resumed_trials_leave_a_bad_gpu_and_a_broken_variant_fails_alone(command, mock, tmp_path, start, minrl):
    keys = ON_A_GPU + "resume: bash train.sh {dir} {seed} {variant}"
    arguments = write_shell_sweep(tmp_path, "week", ["a", "broken"], [0, 1], keys)
    (tmp_path / "fail-later").touch()
    assert finish(start(command, *arguments)) == 1
    assert [len(row["failed_starts"]) for row in read_status(minrl) if row["variant"] == "a"] == [0, 0]
    (tmp_path / "fail-later").rename(tmp_path / "bad-0")
    assert finish(start(command, *arguments)) == 1
    rows = read_status(minrl)
    assert {(row["variant"], row["standing"]) for row in rows} == {("a", "done"), ("broken", "failed")}
    assert all(place["gpus"] == ["0"] for place in rows[0]["set_aside"])
    assert minrl("status", "week")[1].count("error of broken") == 1


@pytest.mark.release
def test_a_sweep_waits_for_filled_gpus_and_status_names_them(mock, tmp_path, start, minrl):
    mock.show(23100, 23100)
    sweep = start("sweep", *write_shell_sweep(tmp_path, "week", ["a"], [0], ON_A_GPU))
    wait_until(lambda: "GPU 1 is filled" in minrl("status", "week")[1])
    assert "GPU 0 is skipped" in " ".join(read_status(minrl)[0]["waiting"])
    mock.show(23100, 400)
    assert finish(sweep) == 0
    assert (tmp_path / "attempts").read_text() == "1 a-0\n"


@pytest.mark.release
@pytest.mark.parametrize(
    ("gpus", "bad", "code"), [(3, ["head0", "head1"], 0), (2, ["head0", "head1"], 1), (0, ["other"], 0)]
)
def test_a_cluster_uses_its_other_gpus_and_nodes(gpus, bad, code, tmp_path, start, minrl, monkeypatch):
    for place in bad:
        (tmp_path / f"bad-{place}").touch()
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    arguments = write_shell_sweep(tmp_path, "week", ["a"], [0, 1, 2, 3], ON_A_GPU if gpus else "resources: {cpus: 2}")
    with ExitStack() as stack:
        address = stack.enter_context(head(tmp_path, f"--num-gpus={gpus}", "--include-dashboard=false", PLACE="head"))
        if not gpus:
            stack.enter_context(node(tmp_path, f"--address={address}", PLACE="other"))
        assert finish(start("sweep", *arguments, "--address", address)) == code
    print((tmp_path / "attempts").read_text(), minrl("status", "week")[1])
    rows = read_status(minrl)
    assert {row["standing"] for row in rows} == {"failed" if code else "done"}
    assert any(row["failed_starts"] for row in rows)
    assert not (code and rows[0]["set_aside"])
