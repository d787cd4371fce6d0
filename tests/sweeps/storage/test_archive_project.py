"""`minrl init` turns an archive into a project that continues its study."""

import hashlib
import json
import zipfile
from pathlib import PurePosixPath

import pytest

from minrl.analysis.runs.archive import read_trial_code
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.storage.archive_project import _find_common_folder
from minrl.trainer.custom_code.loading import forget_code_folder
from tests.sweeps.conftest import SECOND_LONG


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs", "trained_here")
def test_the_template_is_trained_exported_and_continued(minrl, tmp_path):
    def run(*arguments, code=0):
        exit_code, printed = minrl(*arguments)
        assert exit_code == code, printed
        return " ".join(printed.split())

    run("init", "my_method", *SECOND_LONG, "--seeds", "0")
    with open(tmp_path / "my_method.yaml", "a") as file:
        file.write("stop: {rollout/entropy: < 0.00001}\n")
        file.write("axes: {mine: {algorithm.step_params.alpha: [0.2, 0.4]}}\n")
        file.write("evaluations: {warm: [evaluation.temperature=0.6]}\n")
    run("sweep", "my_method.yaml")
    run("export", "my_method", "bare.zip")
    run("export", "my_method", "study.zip", "--code")
    assert "run `minrl init study.zip`" in run("sweep", "study.zip", code=2)
    assert "`minrl export --code`" in run("init", "bare.zip", code=2)
    assert "if you trust it, add --allow-code my_method" in run("init", "study.zip", code=2)
    assert not (tmp_path / "my_method").exists()

    code = (tmp_path / "my_method.py").read_text()
    (tmp_path / "my_method.py").unlink()
    forget_code_folder(tmp_path)  # a colleague has another process
    printed = run("init", "study.zip", "--allow-code", "my_method")
    assert "minrl sweep my_method.yaml --reuse study.zip" in printed
    assert "not in the archive" not in printed
    assert (tmp_path / "my_method" / "my_method.py").read_text() == code
    written, original = load_spec(tmp_path / "my_method" / "my_method.yaml"), load_spec(tmp_path / "my_method.yaml")
    assert (written.own_axes, written.evaluations) == (original.own_axes, original.evaluations)
    continued = "sweep", "my_method/my_method.yaml", "--reuse", "my_method/study.zip", "--runs-dir", "my_method/runs"
    assert "3 to run, 0 done, 3 done in other sweeps" in run(*continued, "--add-seeds", "1", "--dry-run")
    assert "my_method exists" in run("init", "study.zip", "--allow-code", "my_method", code=2)


@pytest.mark.parametrize(
    ("files", "folder"), [(["idea.py"], "lab"), (["lab/idea.py", "helper.py"], "."), (["other.py"], ".")]
)
def test_code_returns_to_the_package_that_the_sweep_names(files, folder):
    assert _find_common_folder(files, [PurePosixPath("lab/idea.py")]) == PurePosixPath(folder)


@pytest.mark.parametrize(("path", "is_safe"), [("lab/idea.py", True), ("../idea.py", False), ("/idea.py", False)])
@pytest.mark.parametrize("folder", ["code", "graders", "evaluations/hard/graders"])
def test_code_cannot_leave_the_project(path, is_safe, folder, tmp_path):
    name = f"s/trials/t/{folder}/{path}"
    manifest = {"format": 1, "sweeps": [], "members": {name: hashlib.sha256(b"x").hexdigest()}}
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("manifest.json", json.dumps(manifest))
        archive.writestr(name, b"x")
    if is_safe:
        assert read_trial_code(tmp_path / "a.zip", "s") == {("t", folder != "code"): {path: b"x"}}
    else:
        with pytest.raises(ConfigError, match="does not unpack"):
            read_trial_code(tmp_path / "a.zip", "s")
