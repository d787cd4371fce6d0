"""What the random histories do not reach holds for every way to start, too."""

import shutil

import pytest

from minrl.config.setting_warnings import NO_PENALTY
from minrl.records.submissions import read_submissions
from tests.sweeps.changing.cheap_trainer import Study
from tests.sweeps.changing.ways_to_start import WAYS_TO_START, by_sweep, by_worker, train

SETTINGS = ["task.params.train_problems=64", "task.params.heldout_problems=32", "evaluation.final_k=null"]


@pytest.fixture
def study(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    study = Study(tmp_path / "project", monkeypatch)
    study.take_step = lambda config, path, step: 1
    return study


@pytest.mark.parametrize("reward", ["zero_one", "pm1"])
def test_each_way_warns_of_the_same_settings(study, reward):
    settings = [*SETTINGS, "trainer.steps=1", "algorithm=reinforce_rej", f"algorithm.reward={reward}"]
    (study.folder / "week.yaml").write_text(f"name: week\nseeds: [0]\nvariants: {{a: {settings}}}\n")
    printed = {"dry run": by_sweep(study, "--dry-run"), "train": train(study, *settings)[1]}
    for way in WAYS_TO_START:
        printed[way.__name__] = way(study)
        shutil.rmtree(study.sweep_dir)
    counts = {name: text.count(NO_PENALTY) for name, text in printed.items()}
    assert counts == dict.fromkeys(printed, int(reward == "zero_one"))


@pytest.mark.parametrize("way", [lambda study: by_sweep(study, "--dry-run"), by_worker], ids=["dry run", "worker"])
@pytest.mark.parametrize("seeds", [[0, 1], [0, 1, 2]])
def test_too_few_seeds_get_one_warning(study, way, seeds):
    study.seeds, study.settings["trainer.steps"] = seeds, 1
    study.save()
    assert way(study).count("seeds cannot show any difference") == (len(seeds) == 2)


def test_a_late_worker_records_a_submission_only_if_it_changes_the_study(study, monkeypatch):
    study.submit()
    monkeypatch.setattr("minrl.sweeps.running.plan_report.describe_setup", lambda trials: "as a later release says")
    assert by_worker(study).endswith("nothing is left to train\n")
    assert len(read_submissions(study.sweep_dir)) == 1
    with (study.folder / "week.yaml").open("a") as file:
        file.write("tags: {team: blue}\n")
    by_worker(study)
    assert read_submissions(study.sweep_dir)[0].plan["tags"] == {"team": "blue"}


def test_a_dry_run_of_a_job_trains_nothing(study):
    study.once(lambda: study.minrl("stop", "week"))
    study.submit(codes=(143,))
    num_steps = len(study.steps_taken)
    assert "nothing was written" in by_sweep(study, "--follow", "week", "--dry-run")
    assert len(study.steps_taken) == num_steps
