"""Code runs from its copy wherever its files were, and still finds what is next to them."""

import inspect
import shutil

import pytest

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.config.schema import ProgramConfig
from minrl.sweeps.trainers.custom.inputs import CommandInputs
from minrl.trainer.custom_code.frozen_code import list_module_files
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.recording.code_copies import run_from_copy
from minrl.trainer.recording.trial_ids import compute_trial_id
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
        code = {str(path): path.read_bytes() for path in list_module_files(config)}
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
def test_the_script_and_configuration_of_a_command_are_code_but_not_its_data(tmp_path, command):
    (tmp_path / "bin").mkdir()
    for name, text in {"bin/run.sh": "#!/bin/sh", "bin/beside": "", "a.yaml": "old", "data.csv": ""}.items():
        (tmp_path / name).write_text(text)
    config = TrialConfig(program=ProgramConfig(command, folder=str(tmp_path)))
    code = {str(path): path.read_bytes() for path in CommandInputs(config, "a").list_copied_files()}
    assert set(code) == {str(tmp_path / "bin/run.sh"), str(tmp_path / "a.yaml")}
