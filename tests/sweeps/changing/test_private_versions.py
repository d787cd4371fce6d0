"""No hash that leaves the runs folder lets a reader try guesses of a private file's content."""

import hashlib
import shutil
import zipfile

import pytest

from minrl.core.private_hash import KEY_VARIABLE
from minrl.records.directory import TrialRecord
from minrl.records.origin import read_origin
from minrl.trainer.custom_code.dependencies import hash_parameter_files
from tests.sweeps.changing.project import DATA, Project

NAME = "judge.txt"


def find_in_copies(project, hashes):
    """The places outside the sweep's folder that have one of these hashes."""
    project.minrl("export", "week", "week.zip", "--code")
    project.minrl("report", "week", "--out", "report.html")
    project.minrl("sync", "week")
    with zipfile.ZipFile(project.folder / "week.zip") as archive:
        contents = {name: archive.read(name) for name in archive.namelist()}
    files = [project.folder / "report.html", *project.folder.glob("runs/**/*")]
    contents |= {
        str(file): file.read_bytes() for file in files if file.is_file() and project.sweep_dir not in file.parents
    }
    assert any(name.endswith("origin.json") for name in contents)
    return [name for name, content in contents.items() if any(digest[:12].encode() in content for digest in hashes)]


def hash_text(text):
    return hashlib.sha256(text.encode()).hexdigest()


@pytest.fixture(params=[False, True], ids=["minrl", "custom"])
def project(request, tmp_path, monkeypatch):
    return Project(tmp_path, monkeypatch, has_custom_trainer=request.param)


@pytest.mark.parametrize("privacy", ["mode", "ignored", None])
def test_versions_of_a_private_file_leave_only_with_a_key(project, privacy):
    if privacy == "mode":
        (project.folder / DATA).chmod(0o600)
    elif privacy == "ignored":
        project.git("rm", "--cached", DATA)
        (project.folder / ".gitignore").write_text("data")
    project.submit()
    project.write(DATA, 1)
    project.submit("--accept-edit", DATA)
    project.variants.append("c")
    project.submit()
    assert bool(find_in_copies(project, [hash_text(project.format_file(DATA, value)) for value in (0, 1)])) != bool(
        privacy
    )
    assert project.list_lines() == project.list_lines("week.zip") == []

    shutil.rmtree(project.folder / "runs")
    assert "another version" not in project.submit("--reuse", "week.zip")
    assert project.count_trainings() == 0
    project.variants.append("d")
    assert "another version" not in project.submit()
    assert project.list_lines() == []
    project.write(DATA, 2)
    assert f"another version of {DATA}" in project.submit()


def test_a_private_file_that_a_setting_names_is_in_no_id_or_record(project):
    (project.folder / NAME).write_text("sesame")
    (project.folder / NAME).chmod(0o600)
    source = (project.folder / project.main).read_text()
    (project.folder / project.main).write_text(source.replace("def idea(step)", "def idea(step, key_file='')"))
    project.settings["algorithm.step_params.key_file"], project.arguments = NAME, f" {NAME}"
    project.submit()
    with project.as_new_process(), pytest.MonkeyPatch.context() as patch:
        patch.chdir(project.folder)
        hashes = hash_parameter_files(TrialRecord(project.rows()[0].path).config()).values()
    assert find_in_copies(project, [hash_text("sesame"), *hashes]) == []

    def describe():
        return {text for row in project.rows() for text in (row.trial_id, read_origin(row.path).digest)}

    first = describe()
    shutil.rmtree(project.folder / "runs")
    printed = project.submit("--reuse", "week.zip")
    assert project.count_trainings() == 0, printed
    shutil.rmtree(project.folder / "runs")
    project.environment[KEY_VARIABLE] = "another key"
    project.submit()
    assert first.isdisjoint(describe())
