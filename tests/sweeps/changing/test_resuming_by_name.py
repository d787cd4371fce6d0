"""A sweep continues from what was submitted, whatever has happened to its files."""

import json
import re
import shlex
import shutil

import pytest

from minrl.records.submissions import read_submissions
from tests.sweeps.changing.cheap_trainer import Killed, Study
from tests.sweeps.changing.shell_study import ShellStudy

pytestmark = pytest.mark.long

CLAIMS = """relevant: {steady_score: {difference: 0.01, because: one point}}
claims:
  - statement: b is better.
    tests: [{endpoint: steady_score, of: b, against: a, test: superiority, direction: greater}]
"""


def kill():
    raise Killed


def submit_and_kill(study, *options):
    study.once(kill)
    with pytest.raises(Killed):
        study.submit(*options)


def find_resume_command(study):
    match = re.search(r"nothing runs.*`\S+ (.*)`", study.minrl("status", "week"))
    return match and shlex.split(match[1])


@pytest.fixture
def study(tmp_path, monkeypatch):
    return Study(tmp_path, monkeypatch)


@pytest.mark.parametrize("is_removed", [False, True])
def test_the_command_from_status_resumes_the_submitted_settings_and_code(study, is_removed):
    submit_and_kill(study)
    ids = [row.trial_id for row in study.rows()]
    study.ideas, study.seeds = {"first": 7}, [5]
    study.settings["optim.lr"] = 0.3
    study.save()
    for name in ("week.yaml", "ideas.py") if is_removed else ():
        (study.folder / name).unlink()
    command = find_resume_command(study)
    study.minrl(*command, "--dry-run")
    study.minrl(*command, "--offline")
    assert sorted(study.finished) == [(value, 0.1, seed, 2) for value in (1, 2) for seed in (0, 1)]
    assert [row.trial_id for row in study.rows()] == ids
    assert find_resume_command(study) is None
    last, first = read_submissions(study.sweep_dir)
    assert last.trials == first.trials


def test_a_name_keeps_the_selection_and_changes_nothing(study):
    study.submit()
    study.seeds = [0, 1, 2]
    submit_and_kill(study, "--variants", "b")
    study.minrl("sweep", "week", "--offline")
    assert [value for value, _, seed, _ in study.finished if seed == 2] == [2]
    assert find_resume_command(study) is None
    for options in (["--add-seeds", "3"], ["optim.lr=1"], ["--seeds", "9"], ["--retrain"]):
        assert "week.yaml" in study.minrl("sweep", "week", "--offline", *options, codes=(2,))


def test_a_custom_trainer_resumes_with_its_submitted_files(tmp_path, monkeypatch):
    study = ShellStudy(tmp_path, monkeypatch)
    study.keys = {"retries": 7, "notify": "http://127.0.0.1:9/invented-token"}
    monkeypatch.setattr("minrl.sweeps.running.ending.send_notification", lambda *_, **__: None)
    submit_and_kill(study)
    study.write({"train.sh": "exit 1", "conf.yaml": "edited", "week.yaml": "half written ("})
    study.minrl("sweep", "week", "--offline")
    assert study.read_used() == ["submitted"] * 2
    assert json.loads((study.sweep_dir / "plan.json").read_text())["scheduling"]["retries"] == 7
    assert not any(b"invented" in file.read_bytes() for file in study.sweep_dir.rglob("*.json"))


@pytest.mark.parametrize(("kind", "consent"), [(Study, ["--allow-code", "ideas"]), (ShellStudy, ["--allow-command"])])
def test_code_that_someone_else_has_submitted_needs_consent(tmp_path, monkeypatch, kind, consent):
    study = kind(tmp_path, monkeypatch)
    submit_and_kill(study)
    shutil.rmtree(tmp_path / "cache")
    assert consent[0] in study.minrl("sweep", "week", "--offline", codes=(2,))
    study.minrl("sweep", "week", "--offline", *consent)
    assert {row.state for row in study.rows()} == {"done"}


def test_the_advice_for_edited_code_of_someone_else_works(study):
    submit_and_kill(study)
    shutil.rmtree(study.folder / "cache")
    study.ideas = {"first": 7, "second": 8}
    study.save()
    error = study.minrl("sweep", "week", "--offline", codes=(2,))
    advice = re.search(r"add (.*) if you trust it", " ".join(error.split()))
    study.minrl("sweep", "week", "--offline", *shlex.split(advice[1]))
    assert {value for value, *_ in study.finished} == {1, 2}


@pytest.mark.parametrize(("options", "values"), [([], {1, 2}), (["--no-keep-code"], {7, 8})])
def test_a_confirmation_runs_the_code_of_the_trials_that_it_confirms(study, options, values):
    study.submit()
    study.finished.clear()
    study.ideas = {"first": 7, "second": 8}
    (study.folder / "claims.yaml").write_text(CLAIMS)
    study.submit("--confirm", "1", "--add-seeds", "5-7", "--claims", "claims.yaml", *options)
    assert {value for value, *_ in study.finished} == values


@pytest.mark.parametrize("is_edited", [False, True])
def test_a_confirmation_names_private_code_that_has_changed(study, is_edited):
    study.save()
    (study.folder / "ideas.py").chmod(0o600)
    study.submit()
    study.ideas["first"] += is_edited
    (study.folder / "claims.yaml").write_text(CLAIMS)
    printed = study.submit("--confirm", "1", "--add-seeds", "5-7", "--claims", "claims.yaml")
    assert bool(re.search("warning: .*ideas changed", printed)) == is_edited
