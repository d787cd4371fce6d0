"""Code runs from its copy wherever its files were, and still finds what is next to them."""

import inspect
import shutil
import subprocess

import pytest

from minrl.core.code_copy import read_from_copy
from minrl.sweeps.other_trainers.scripts import place_submitted_scripts
from minrl.sweeps.planning.code import list_code_files, run_from_copy
from minrl.sweeps.planning.command_files import find_command_code
from minrl.trainer.config import ProgramConfig, TrialConfig
from minrl.trainer.config.compose import compose
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.records.trial_ids import compute_trial_id
from tests.in_process import own_modules


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize(
    ("module", "file", "helper", "has_init"),
    [
        ("lab.ideas", "ideas.py", ".helper", True),
        ("lab.ideas", "ideas.py", "lab.helper", False),
        ("lab/ideas.py", "ideas.py", "helper", False),
        ("lab/ideas.py", "ideas.py", ".helper", True),
        ("lab/math.py", "math.py", "helper", False),
    ],
)
def test_modules_have_their_submitted_text_and_id(tmp_path, monkeypatch, module, file, helper, has_init, is_removed):
    monkeypatch.chdir(tmp_path)
    folder = tmp_path / "lab"
    folder.mkdir()
    text = f"def idea(step):\n    from {helper} import VALUE\n    return VALUE, __file__\n"
    files = {file: text, "helper.py": "VALUE = 1"} | ({"__init__.py": ""} if has_init else {})
    for name, content in (files | {"unrelated.py": ""}).items():
        (folder / name).write_text(content)
    with own_modules():
        config = compose([f"algorithm.step={module}:idea"])
        trial_id = compute_trial_id(config)
        code = {str(path): path.read_bytes() for path in list_code_files(config, "a")}
    assert set(code) == {str(folder / name) for name in files}
    for name in files:
        (folder / name).write_text("half written (")
    if is_removed:
        shutil.rmtree(folder)
    with own_modules(), run_from_copy(code):
        idea = import_custom_object("algorithm.step", config.algorithm.step, "function")
        assert (idea(None), inspect.getsource(idea)) == ((1, str(folder / file)), text)
        assert compute_trial_id(config) == trial_id


@pytest.mark.parametrize("command", ["bash bin/run.sh data.csv --config=a.yaml", "./bin/run.sh data.csv 'x=a.yaml'"])
def test_a_command_gets_its_submitted_script_and_configuration_but_no_copy_of_data(tmp_path, command):
    (tmp_path / "bin").mkdir()
    script = '#!/bin/sh\ncat "$(dirname "$0")/beside" "${2#*=}"'
    for name, text in {"bin/run.sh": script, "bin/beside": "found ", "a.yaml": "old", "data.csv": ""}.items():
        (tmp_path / name).write_text(text)
    config = TrialConfig(program=ProgramConfig(command, folder=str(tmp_path)))
    code = {str(path): path.read_bytes() for path in list_code_files(config, "a")}
    assert set(code) == {str(tmp_path / "bin/run.sh"), str(tmp_path / "a.yaml")}
    (tmp_path / "bin/run.sh").unlink()
    (tmp_path / "a.yaml").write_text("new")
    with read_from_copy(code):
        text, _ = place_submitted_scripts(command, find_command_code(config, "a", command), tmp_path)
    assert subprocess.check_output(["sh", "-c", text], cwd=tmp_path) == b"found old"
