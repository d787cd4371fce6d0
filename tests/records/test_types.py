"""What minrl stores today, and what earlier releases have stored, fits the types in `minrl.records`."""

import tarfile
from dataclasses import fields
from pathlib import Path

import pytest

from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.analysis.runs.declarations import Declarations
from minrl.records.archive import ArchiveManifest
from minrl.records.environment import TrialEnvironment
from minrl.records.imported import ImportMetadata
from minrl.records.plan import EMPTY_PLAN, Plan
from minrl.records.submissions import SubmissionRecord
from tests.records.stored_types import list_mismatches, read_records
from tests.sweeps.changing.shell_study import ShellStudy

SAMPLES = sorted((Path(__file__).parents[1] / "compatibility").glob("runs_*.tar.xz"))
ENTRY = {"variant": "grpo", "seed": 0, "axes": {}, "trial_id": "a", "directory": "grpo-a", "steps": 2}


def check_records(folder):
    """Returns the types of the records that it has checked."""
    records = list(read_records(folder))
    assert [line for file, content, kind in records for line in list_mismatches(content, kind, file.name)] == []
    return {kind for _, _, kind in records}


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda sample: sample.name)
def test_records_of_earlier_releases(sample, tmp_path):
    with tarfile.open(sample) as archive:
        records = (member for member in archive if member.name.endswith((".json", ".zip")))
        archive.extractall(tmp_path, records, filter="data")
    assert check_records(tmp_path) >= {Plan, TrialEnvironment}


def test_built_in_archives():
    assert check_records(BUILT_IN_ARCHIVES_DIR) == {ArchiveManifest}


def test_records_of_a_fresh_sweep_with_its_archive_and_an_import(tmp_path, monkeypatch):
    study = ShellStudy(tmp_path, monkeypatch)
    study.keys = {"tags": {"stage": "first"}}
    study.submit()
    study.write({"conf.yaml": "edited"})
    study.submit("--accept-edit", "conf.yaml", "--add-seeds", "1")
    study.submit("--retrain", "--variants", "low")
    study.minrl("export", "week", "week.zip")
    study.write({"scores.csv": "variant,seed,step,accuracy\na,0,1,0.5\na,1,1,0.6\nb,0,1,0.7\nb,1,1,0.8\n"})
    study.minrl("import", "scores.csv", "--name", "scores")
    assert len(list(tmp_path.rglob("*.zip"))) == 2
    assert check_records(tmp_path) >= {Plan, SubmissionRecord, TrialEnvironment, ArchiveManifest}


@pytest.mark.parametrize(
    ("change", "mismatch"),
    [
        ({"colour": "red"}, ".colour: unknown"),
        ({"trials": [{**ENTRY, "colour": "red"}]}, ".trials[].colour: unknown"),
        ({"trials": [{**ENTRY, "seed": "0"}]}, ".trials[].seed: '0' is no <class 'int'>"),
        ({"settings": {"common": {}}}, ".settings.points: missing"),
        ({"variants": {"grpo": [True]}}, ".variants.grpo[]: True is no <class 'str'>"),
    ],
)
def test_the_check_finds_each_kind_of_mismatch(change, mismatch):
    assert list_mismatches(EMPTY_PLAN | {"trials": [ENTRY]}, Plan) == []
    assert list_mismatches(EMPTY_PLAN | change, Plan) == [mismatch]


def test_all_declarations_can_be_stored():
    assert {field.name for field in fields(Declarations)} <= ImportMetadata.__optional_keys__
