"""`minrl audit` with real commands: its output, two processes, and commands that fail."""

import json
import os
import sys
from pathlib import Path

import psutil
import pytest

import minrl
from minrl.core.errors import ConfigError, MissingError
from tests.in_process import run_minrl

LOOP = str(Path(__file__).with_name("plain_loop.py"))
# It starts a process in a session of its own, as launchers do.
WITH_CHILD = """
import pathlib, subprocess, sys, time
child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(600)"], start_new_session=True)
pathlib.Path(sys.argv[1]).write_text(str(child.pid))
"""


def is_gone(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_the_command_prints_json_exits_with_3_and_writes_the_sweep(tmp_path):
    flags = ["--expect", "grpo", "--json", "--sweep", str(tmp_path / "audited.yaml")]

    done = run_minrl(["audit", *flags, "--", sys.executable, LOOP, '{"kl": 0}'], tmp_path, dict(os.environ))

    assert done.returncode == 3
    assert json.loads(done.stdout)["differences"] == ["KL loss"]
    assert "algorithm.kl_loss_coef=0" in (tmp_path / "audited.yaml").read_text()


@pytest.mark.long
def test_two_processes_match():
    launcher = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1"]

    audit = minrl.audit([*launcher, "--nproc-per-node=2", LOOP, '{"micro": 2}'], "grpo")

    assert (audit.outcome, audit.run["processes"]) == ("matches", 2), str(audit)


@pytest.mark.parametrize(
    ("ending", "cause"),
    [("time.sleep(600)", "--timeout"), ("raise KeyError('my mistake')", "my mistake"), ("", "never imports the probe")],
)
def test_a_command_that_hangs_crashes_or_does_nothing_leaves_no_process(tmp_path, ending, cause):
    with pytest.raises(ConfigError, match=cause):
        minrl.audit([sys.executable, "-c", WITH_CHILD + ending, tmp_path / "pid"], timeout=4)

    assert is_gone(int((tmp_path / "pid").read_text()))


@pytest.mark.parametrize(
    ("options", "cause"), [({"dtype": "bfloat16"}, "in float32"), ({"fault": "never updates"}, "no optimizer")]
)
@pytest.mark.release
def test_a_trainer_that_cannot_be_audited_gets_advice_and_no_alarm(options, cause):
    with pytest.raises(ConfigError, match=cause):
        minrl.audit([sys.executable, LOOP, json.dumps(options)], "grpo")


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ([], "after --"),
        (["--", "no-such-program"], "not found"),
        (["--expect", "grop", "--", "true"], "grpo"),
        (["--expect", "dpo", "--", "true"], "no formula"),
        (["--expect", LOOP, "--", "true"], "not an audit"),
        (["--sweep", "new.yaml", "--", "true"], "add --expect"),
        (["--expect", "grpo", "--sweep", LOOP, "--", "true"], "exists already"),
        (["--timeout", "0", "--", "true"], "above 0"),
    ],
)
def test_a_mistake_exits_with_2(tmp_path, arguments, cause):
    done = run_minrl(["audit", *arguments], tmp_path, dict(os.environ))

    assert done.returncode == 2
    assert cause in done.stderr


def test_the_small_installation_advises_a_new_environment(tmp_path, monkeypatch):
    monkeypatch.setattr("minrl.core.installation.is_skinny_install", lambda: True)

    with pytest.raises(MissingError, match="-m venv"):
        minrl.audit("python train.py")
    done = run_minrl(["audit", "--", "true"], tmp_path, dict(os.environ))
    assert (done.returncode, "-m venv" in done.stderr) == (2, True)
    assert "-m venv" not in run_minrl(["sweep", "demo"], tmp_path, dict(os.environ)).stderr
