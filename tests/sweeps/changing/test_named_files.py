"""A command runs as written. An edit of a file that it names stays out of waiting trials, or is named."""

import os
import stat
import sys

import pytest

from minrl.records.directory import TrialRecord
from minrl.records.source import list_private_files
from tests.sweeps.changing.cheap_trainer import Study
from tests.sweeps.changing.shell_study import COMMAND, TRAIN, ShellStudy

pytestmark = pytest.mark.long  # these tests start programs

GENERATE = f"bash prepare.sh {{level}} && {COMMAND}"
PREPARE = {"prepare.sh": "echo $1 > conf.yaml"}
# The user's edit, while the trial with this level runs.
EDIT_DURING = '[ "$4" != {} ] || [ -e edited ] || {{ printf edited > conf.yaml; touch edited; }}\n'


@pytest.fixture
def study(tmp_path, monkeypatch):
    return ShellStudy(tmp_path, monkeypatch)


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_waiting_trial_gets_the_submitted_script_and_configuration(study, is_removed):
    study.command = COMMAND.replace("bash ", "./bin/")
    script = f'#!/bin/sh\n{TRAIN}cat "$(dirname "$0")/beside" >> "$2/used"\nstat -c %a "$1" > "$2/mode"'
    study.write({"bin/train.sh": script, "bin/beside": " beside"})

    def edit():
        study.write({"bin/train.sh": "#!/bin/sh\nexit 1", "conf.yaml": "edited"})
        for name in ("bin/train.sh", "conf.yaml") if is_removed else ():
            (study.folder / name).unlink()

    study.after_first_trial(edit)
    study.submit()
    assert study.read_used() == ["submitted beside"] * 2
    assert int((study.rows()[1].path / "output/mode").read_text(), 8) & ~0o644 == 0
    assert not list(study.folder.rglob(".minrl-*"))
    assert not any(row.warnings for row in study.rows())


def test_python_imports_the_submitted_version_of_a_named_file(study):
    study.command = f"{COMMAND} grader.py"
    script = f'{TRAIN}{sys.executable} -B -c "import grader" > "$2/used"'
    study.write({"train.sh": script, "grader.py": "print('submitted')"})
    study.after_first_trial(lambda: study.write({"grader.py": "print('edited')"}))
    study.submit()
    assert study.read_used() == ["submitted"] * 2


def test_an_edited_script_that_reads_its_name_fails_the_trial(study):
    study.write({"train.sh": f'{TRAIN}basename "$0" > "$2/used"'})
    study.after_first_trial(lambda: study.write({"train.sh": TRAIN}))
    study.submit(codes=(1,))
    assert study.read_used() == ["train.sh", None]
    assert "train.sh" in study.rows()[1].reason


@pytest.mark.parametrize("place", ["new", "untracked", "ignored"])
def test_a_generated_configuration_is_not_replaced_and_trains_nothing_again(study, place):
    study.command = GENERATE
    study.write(PREPARE | {".gitignore": "conf.yaml" if place == "ignored" else ""})
    study.git("init")
    if place == "new":
        (study.folder / "conf.yaml").unlink()
    study.submit()
    ids = study.list_ids()
    study.submit()
    assert (study.read_used(), study.list_ids()) == (["30", "60"], ids)


def test_a_tracked_file_that_each_run_writes_is_trained_again_only_once(study):
    study.command = COMMAND + " && date +%N >> conf.yaml"
    study.git("init")
    study.git("add", "conf.yaml")
    ids = []
    for _ in range(3):
        study.submit()
        ids.append(study.list_ids())
    assert ids[0] != ids[1] == ids[2]


def test_a_generated_configuration_that_looks_edited_fails_with_its_name(study):
    study.command, study.variants = GENERATE, {"low": {"level": 30}}
    study.write(PREPARE)
    study.once(lambda: study.write({"conf.yaml": "tried by hand"}))
    study.submit(codes=(1,))
    assert study.read_used() == [None]
    assert "conf.yaml" in study.rows()[0].reason
    study.submit()
    assert study.read_used() == ["30"]


def test_an_edit_during_the_last_trial_trains_all_again(study):
    study.write({"train.sh": TRAIN + EDIT_DURING.format(60)})
    study.submit()
    assert ["conf.yaml" in " ".join(row.warnings) for row in study.rows()] == [False, True]
    study.submit()
    assert study.read_used() == ["edited", "edited"]


@pytest.mark.parametrize("kept", ["submitted", "edited"])
def test_an_edit_that_reaches_a_trial_is_named_and_repaired_by_the_next_submission(study, kept):
    study.write({"train.sh": TRAIN + EDIT_DURING.format(30)})
    study.submit()
    assert study.read_used() == ["submitted", "edited"]
    assert "conf.yaml" in " ".join(study.rows()[1].warnings)
    ids = study.list_ids()
    study.write({"conf.yaml": kept})
    study.submit()
    assert study.read_used() == [kept, kept]
    assert len(set(ids) & set(study.list_ids())) == 1


def test_an_output_of_an_earlier_release_keeps_the_trial(study):
    study.command, study.variants = "bash train.sh {file} {dir} {seed}", {"a": {"file": "conf.yaml"}}
    study.submit()
    record, ids = TrialRecord(study.rows()[0].path), study.list_ids()
    environment = {key: value for key, value in record.environment().items() if key != "watched_files"}
    environment["program"]["wrote"] = ["conf.yaml"]
    record.write_environment(environment)
    study.write({"conf.yaml": "written"})
    study.submit()
    assert study.list_ids() == ids


@pytest.mark.parametrize("kind", ["public", "mode", "ignored", "folder", "link"])
def test_a_private_file_is_only_hashed(study, kind, request):
    study.command = f"source env/keys.sh && {COMMAND}"
    study.write({"env/keys.sh": "KEY=invented", ".gitignore": {"ignored": "keys.sh", "link": "real.sh"}.get(kind, "")})
    study.git("init")
    keys = study.folder / "env/keys.sh"
    if kind == "link":
        keys.symlink_to(keys.rename(keys.with_name("real.sh")))
    keys.chmod(0o600 if kind == "mode" else 0o644)
    keys.parent.chmod(0o700 if kind == "folder" else 0o755)
    umask = os.umask(0)
    request.addfinalizer(lambda: os.umask(umask))
    study.after_first_trial(lambda: keys.write_text("KEY=other"))
    study.submit(codes=(0,) if kind == "public" else (1,))
    copies = [file for file in study.sweep_dir.rglob("*") if file.is_file() and b"invented" in file.read_bytes()]
    assert {stat.S_IMODE(file.stat().st_mode) for file in copies} == ({0o644} if kind == "public" else set())
    assert kind == "public" or "keys.sh" in study.rows()[1].reason


@pytest.mark.parametrize("is_readable", [True, False])
def test_all_files_are_private_if_git_cannot_read_the_repository(study, is_readable):
    study.git("init")
    if not is_readable:
        (study.folder / ".git" / "config").write_text("[unfinished")
    study.submit()
    assert study.read_used() == ["submitted"] * 2
    sent = [file.name for file in list_private_files(study.rows()[1].path, logs=False, code=True)]
    assert sent == (["conf.yaml", "train.sh"] if is_readable else [])


def test_an_edit_of_a_private_module_fails_the_waiting_trials(tmp_path, monkeypatch, caplog):
    study = Study(tmp_path, monkeypatch)
    study.seeds, study.settings["trainer.steps"] = [0], 1
    study.save()
    (tmp_path / "ideas.py").chmod(0o600)

    def edit_after_training(*arguments, **options):
        yield from study._train(*arguments, **options)
        study.ideas["second"] = 7
        study.save()

    monkeypatch.setattr("minrl.sweeps.trainers.built_in.trainer.import_trainer", lambda: edit_after_training)
    study.submit(codes=(1,))
    assert "module ideas" in caplog.text
    assert [value for value, *_ in study.finished] == [1]
    assert not list(study.sweep_dir.rglob("ideas.py"))


@pytest.mark.parametrize("restriction", [None, "umask", "scratch folder"])
def test_files_as_private_as_the_sweep_are_copied_but_not_sent(tmp_path, monkeypatch, request, restriction):
    study = ShellStudy(tmp_path, monkeypatch)
    if restriction == "umask":
        umask = os.umask(0o077)
        request.addfinalizer(lambda: os.umask(umask))
        study.mode = 0o600
    study.git("init")
    study.write({"train.sh": TRAIN, "conf.yaml": "submitted", ".gitignore": "*" * (restriction == "scratch folder")})
    study.after_first_trial(lambda: study.write({"train.sh": "exit 1", "conf.yaml": "edited"}))
    study.submit()
    assert study.read_used() == ["submitted"] * 2
    copies = list(study.sweep_dir.rglob("train.sh"))
    assert len(copies) == 3
    assert not any(stat.S_IMODE(file.stat().st_mode) & ~study.mode for file in copies)
    sent = [file.name for file in list_private_files(study.rows()[1].path, logs=False, code=True)]
    assert sent == ([] if restriction else ["conf.yaml", "train.sh"])
