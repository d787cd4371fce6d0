"""Data, paths and settings as people have them."""

import os
import subprocess
import sys

import pytest

from minrl.api.arguments import resolve_tracking_uri
from minrl.api.settings import as_overrides
from minrl.cli.options import parse_module_name
from minrl.config.compose import compose
from minrl.config.schema import uses_vllm_sleep
from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import ConfigError, MachineError
from minrl.trainer.data.files import read_data_file
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.memory import explain_out_of_memory


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("algorithm=grpo trainer.steps=2", ["algorithm=grpo", "trainer.steps=2"]),
        ("task.params.system=Let x=1 and y=2", ["task.params.system=Let x=1 and y=2"]),
        ({"optim": {"lr": 0.5}, "model": {"sft": {"steps": 2}}}, ["optim.lr=0.5", "model.sft.steps=2"]),
        ({"task": {"params": {"bits": 2}}}, ["task.params={bits: 2}"]),
    ],
)
def test_settings_in_one_text_or_in_sections(given, expected):
    assert as_overrides([given]) == expected


@pytest.mark.parametrize("whole", [0, 5, 19])
def test_decimal_commas_are_named_however_many_there_are(tmp_path, whole):
    rows = [f"Q{i};{i}" if i < whole else f"Q{i};{i},5" for i in range(20)]
    (file := tmp_path / "data.csv").write_text("\n".join(["question;answer", *rows]))
    with pytest.raises(ConfigError, match="decimal comma"):
        read_data_file(file)
    if whole < 18:
        assert len(read_data_file(file, "expression").problems) == 20


def test_a_file_without_rows_is_rejected_and_a_total_is_named(tmp_path, capsys):
    (file := tmp_path / "data.csv").write_text("question,answer\n")
    with pytest.raises(ConfigError, match="no rows"):
        read_data_file(file)
    file.write_text("question,answer\n1+1?,2\nTotal,2\n")
    read_data_file(file)
    assert "'Total'" in capsys.readouterr().err


def test_a_relative_sqlite_uri_becomes_absolute(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert parse_sqlite_path(resolve_tracking_uri("sqlite:///notes.db")) == tmp_path / "notes.db"


def test_a_path_reaches_the_new_process_whatever_the_locale(tmp_path):
    (tmp_path / "Läufe").mkdir()
    (tmp_path / "probe.py").write_text("def inside(folder):\n    (folder / 'made').touch()\n    return folder\n")
    script = """
from pathlib import Path
from minrl.api.child import call_in_child
[folder] = Path.cwd().glob('L*')
assert call_in_child('probe:inside', folder, path=[Path.cwd()]) == folder
"""
    ascii_only = {**os.environ, "LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, env=ascii_only, check=True)
    assert (tmp_path / "Läufe" / "made").exists()


def test_a_file_may_be_allowed_as_messages_advise():
    assert parse_module_name("../my-rewards.py") == "../my-rewards.py"


def test_vllm_sleeps_only_on_its_own_gpu():
    own, shared = (compose(["scale=one_gpu", "rollout.sleep=true", f"resources.gpus={gpus}"]) for gpus in (1, 0.5))
    assert (uses_vllm_sleep(own), uses_vllm_sleep(shared)) == (True, False)
    assert (estimate_trial_resources(own).memory.lent, estimate_trial_resources(shared).memory.lent) == (True, False)


def test_a_failed_wake_up_advises_a_smaller_share():
    error = RuntimeError("CUDA Error: out of memory at /workspace/csrc/cumem_allocator.cpp:62")
    advice = explain_out_of_memory(error, compose(["scale=one_gpu", "rollout.gpu_memory_utilization=0.4"]))
    assert isinstance(advice, MachineError)
    assert "rollout.gpu_memory_utilization=0.3 " in str(advice)
