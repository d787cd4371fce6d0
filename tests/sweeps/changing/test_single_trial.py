"""`minrl train` finds its earlier trials by the rules of a sweep."""

import pytest

from minrl.config.compose import compose
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.result_versions import RESULTS_VERSION
from minrl.trainer.recording.input_hashes import input_hashes_entry
from minrl.trainer.recording.trial_ids import compute_trial_id
from tests.sweeps.changing.cheap_trainer import ACCURACY, Study
from tests.sweeps.changing.ways_to_start import train

SMALL = ("task.params.train_problems=64", "task.params.heldout_problems=32", "evaluation.final_k=null")


@pytest.fixture
def study(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    study.take_step = lambda config, path, step: 1
    return study


def train_steps(study, steps, *settings):
    folder, _ = train(study, *SMALL, f"trainer.steps={steps}", *settings)
    return TrialRecord(folder)


def store_trial(study, config, **environment):
    """As an earlier command has begun it."""
    identity = TrialIdentity("single", "reinforce", config.seed, compute_trial_id(config))
    record = TrialRecord(study.folder / "runs" / "single" / identity.folder)
    record.create(config, identity, {"code_hash": RESULTS_VERSION, **input_hashes_entry(config), **environment})
    record.append_metrics(0, {})
    return record


def test_each_length_has_its_model_and_is_trained_once(study):
    lengths = [3, 1, 3, 1, 4, 3, 1, 4]
    assert [train_steps(study, steps).status().step for steps in lengths] == lengths
    assert [step for *_, step in study.steps_taken] == [1, 2, 3, 1, 4]


def test_an_earlier_end_without_its_model_is_trained_again(study):
    train_steps(study, 1)
    train_steps(study, 2, "trainer.keep_earlier_models=false")
    shorter = train_steps(study, 1)
    assert train_steps(study, 1).path == shorter.path
    assert [step for *_, step in study.steps_taken] == [1, 2, 1]


def test_a_harmless_setting_keeps_the_trial_and_a_name_gives_a_new_one(study):
    first = train_steps(study, 1)
    assert train_steps(study, 1, "engine.micro_batch_tokens=64").path == first.path
    assert train_steps(study, 1, "--name", "again").path != first.path
    assert len(study.steps_taken) == 2
    assert not (first.path.parent / "plan.json").exists()


def test_a_trial_keeps_the_defaults_that_it_began_with(study):
    """As if a later release had another learning rate by default."""
    written = [*SMALL, "trainer.steps=1"]
    begun = store_trial(study, compose([*written, "optim.lr=0.5"]), given=written)
    assert train_steps(study, 1).path == begun.path
    assert train_steps(study, 1, "optim.lr=0.1").path != begun.path
    assert [rate for _, rate, *_ in study.steps_taken] == [0.5, 0.1]


def test_a_trial_that_cannot_continue_says_what_to_do(study):
    store_trial(study, compose([*SMALL, "trainer.steps=1"]), code_hash="unknown")
    _, printed = train(study, *SMALL, "trainer.steps=1", codes=(2,))
    assert "To train it from the start, add --name" in printed


@pytest.mark.parametrize("settings", [[], ["optim.lr=0.5"]], ids=["the same trial", "another trial"])
def test_a_corrupted_config_does_not_keep_a_trial_from_starting(study, settings):
    stored = store_trial(study, compose([*SMALL, "trainer.steps=1", *settings]))
    (stored.path / "config.yaml").write_text("")
    assert (train_steps(study, 1).path == stored.path) == (not settings)


def test_each_version_of_a_file_that_the_trial_reads_has_its_own_trial(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    (tmp_path / "ideas.py").write_text(
        "def first(step):\n    with open('corpus.txt') as file:\n        return file.read()\n"
    )

    def train_on(text):
        (tmp_path / "corpus.txt").write_text(text)
        return train(study, *SMALL, "trainer.steps=1", "algorithm.step=ideas:first")

    (first, _), (second, printed) = train_on("3"), train_on("7")
    assert "the earlier trial has read another version of corpus.txt, so this is a new trial" in printed
    assert [train_on(text)[0] for text in "37"] == [first, second]
    assert [value for value, *_ in study.steps_taken] == ["3", "7"]


def test_an_earlier_end_never_gets_the_folder_of_another_version(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    (tmp_path / "ideas.py").write_text(
        "def first(step):\n    with open('w.txt') as file:\n        return file.read()\n"
    )

    def train_on(weight, steps):
        (tmp_path / "w.txt").write_text(weight)
        record = train_steps(study, steps, "algorithm.step=ideas:first")
        return record.status().step, record.repair_metrics()[-1].metrics[ACCURACY]

    asked = [("1", 1), ("1", 2), ("-1", 1), ("-1", 3)]
    results = [train_on(*pair) for pair in asked]
    assert [step for step, _ in results] == [1, 2, 1, 3]
    assert [train_on(*pair) for pair in asked] == results
    assert len(study.steps_taken) == 5
