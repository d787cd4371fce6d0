"""A stored submission: its sweep keeps its id, and its trials can stay on its code."""

import tarfile
from pathlib import Path

from minrl.records.submissions import read_submissions
from tests.sweeps.changing.cheap_trainer import Study


def test_a_sweep_continues_on_the_code_of_a_stored_submission(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    with tarfile.open(Path(__file__).with_name("submission_4.tar.xz")) as archive:
        archive.extractall(study.sweep_dir, filter="data")
    study.ideas = {"first": 8, "second": 9}
    study.submit("--keep-code", "--allow-code", "ideas.py")
    newest, stored = read_submissions(study.sweep_dir)
    entries = {name: {"results": {}, **entry} for name, entry in stored.entries.items()}
    assert (newest.plan["id"], newest.entries) == (stored.plan["id"], entries)
    assert {value for value, *_ in study.finished} == {1, 2}
