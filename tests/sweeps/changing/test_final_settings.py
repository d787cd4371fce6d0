"""No trial is kept with a final evaluation other than the planned one."""

import pytest

from minrl.records.directory import TrialRecord
from tests.sweeps.changing.cheap_trainer import Study
from tests.sweeps.changing.test_single_trial import train_steps
from tests.sweeps.changing.ways_to_start import by_sweep, by_worker


@pytest.fixture
def study(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    study.variants, study.seeds = {"a": "first"}, [0]
    return study


def submit(study, steps=2, k=2, power=4, lr=0.1, way=by_sweep):
    """Returns what is printed, and checks that all trials have ended with these values."""
    study.settings = {"trainer.steps": steps, "optim.lr": lr}
    study.settings |= {"evaluation.final_k": k, "evaluation.average_power": power}
    study.save()
    printed = way(study)
    for row in study.rows():
        evaluation = TrialRecord(row.path).config().evaluation
        assert (row.step, evaluation.final_k, evaluation.average_power) == (steps, k, power)
    return printed


def list_steps(study):
    return [step for *_, step in study.steps_taken]


@pytest.mark.parametrize(("k", "trained"), [(2, []), (4, [1, 2])])
def test_an_earlier_end_comes_back_only_with_the_planned_evaluation(study, k, trained):
    submit(study, steps=2, k=2)
    submit(study, steps=3, k=4)
    submit(study, steps=2, k=k, way=by_worker)
    assert list_steps(study) == [1, 2, 3, *trained]
    study.seeds = [0, 1]
    submit(study, steps=2, k=k)


def test_a_retired_trial_comes_back_only_with_the_planned_evaluation(study):
    submit(study, lr=0.1, k=2)
    submit(study, lr=0.2, k=4)
    submit(study, lr=0.1, k=4)
    assert list_steps(study) == [1, 2] * 3


def test_each_average_has_its_trial(study):
    submit(study, power=4)
    assert "evaluation.average_power changed from 4 to 1" in submit(study, power=1, way=by_worker)
    submit(study, power=4)
    submit(study, power=1, steps=3)
    assert list_steps(study) == [1, 2, 1, 2, 3]


def test_each_average_has_its_single_trial(study):
    study.take_step = lambda config, path, step: 1
    powers = [4, 1, 4, 1]
    records = [train_steps(study, 1, "evaluation.final_k=2", f"evaluation.average_power={power}") for power in powers]
    assert [record.config().evaluation.average_power for record in records] == powers
    assert list_steps(study) == [1, 1]


def test_a_trial_that_an_earlier_release_has_kept_stays(study, monkeypatch):
    submit(study, power=4)
    study.settings["evaluation.average_power"] = 1
    with monkeypatch.context() as patch:
        patch.setattr("minrl.sweeps.planning.final_settings.diff_final_settings", lambda *_: {})
        study.submit()
    study.submit()
    assert list_steps(study) == [1, 2]
