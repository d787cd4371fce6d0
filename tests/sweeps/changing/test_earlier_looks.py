"""If seeds are added after a verdict, p counts the earlier looks. The difference and its interval do not change."""

import shutil

import numpy as np
import pytest
from scipy.stats import t

from tests.sweeps.changing.project import Project


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Its variants have different scores."""
    project = Project(tmp_path, monkeypatch, has_custom_trainer=True)
    script = project.folder / project.main
    script.write_text(script.read_text().replace("[used, seed, step]", "[sys.argv[3], seed, step]"))
    return project


def submit(project, num_seeds, *options):
    project.seeds = list(range(num_seeds))
    project.submit(*options)


def measure_correction(project, *sources, of="b"):
    """The p-value divided by that of the t test which the interval stands for, and the notes on looks."""
    comparison = next(entry for entry in project.compare(*sources) if entry["of"] == of)
    df, (low, high) = comparison["n_of"] - 1, comparison["interval"]
    standard_error = (high - low) / 2 / t.ppf(0.975, df)
    plain = 2 * t.sf(abs(comparison["difference"]) / standard_error, df)
    return round(comparison["p"] / plain, 6), [note for note in comparison["notes"] if "seeds were added" in note]


def test_added_seeds_count_in_folders_archives_and_mlflow(project):
    submit(project, 2)  # too few for a verdict
    submit(project, 3)
    submit(project, 3)
    assert measure_correction(project) == (1, [])
    submit(project, 4)
    submit(project, 7)
    factor, notes = corrected = measure_correction(project)
    assert 1 < factor < 3
    assert notes == ["tested again: seeds were added after a verdict on 3 and 4 seeds, so p is corrected"]
    assert measure_correction(project, "week", "--only-seeds", "4-6") == (1, [])
    project.minrl("export", "week", "week.zip")
    project.minrl("sync", "week")
    shutil.rmtree(project.sweep_dir)
    assert measure_correction(project, "week.zip") == measure_correction(project, "week") == corrected


def test_only_looks_at_the_same_runs_count(project):
    submit(project, 3)
    project.variants.append("c")
    submit(project, 4)
    assert measure_correction(project)[0] > 1
    assert measure_correction(project, of="c") == (1, [])
    submit(project, 4, "--retrain", "--variants", "b")
    assert measure_correction(project) == (1, [])


def test_seeds_that_are_added_before_any_result_need_no_correction(project):
    submit(project, 3, "--variants", "a")
    submit(project, 4)
    assert measure_correction(project) == (1, [])


def test_a_new_name_does_not_hide_a_look(project):
    submit(project, 3)
    project.name = "month"
    submit(project, 4)
    assert measure_correction(project)[0] > 1
    corrected = measure_correction(project)
    project.name = "year"
    submit(project, 4)
    assert measure_correction(project) == corrected


def test_a_pooled_sweep_has_the_look_of_added_seeds(project):
    submit(project, 3)
    project.name, project.seeds = "more", [3, 4, 5]
    project.submit()
    pooled = measure_correction(project, "week", "more")
    assert pooled == measure_correction(project, "more", "week")
    assert measure_correction(project, "more") == (1, [])
    project.name = "week"
    submit(project, 6)
    assert pooled == measure_correction(project)
    assert pooled[0] > 1


def test_a_verdict_before_longer_training_is_a_look(tmp_path, monkeypatch):
    project = Project(tmp_path, monkeypatch, has_custom_trainer=False)
    evaluate = project.evaluate

    def evaluate_differently(record, size, folder=None):
        (record.path / "used.jsonl").write_text(f"{record.identity().variant} {record.config().trainer.steps}")
        evaluate(record, size, folder)

    project.evaluate = evaluate_differently
    submit(project, 3)
    project.settings["trainer.steps"] = 3
    project.variants.append("c")
    submit(project, 3)
    main = project.compare()[0]
    [note] = [note for note in main["notes"] if note.startswith("tested again")]
    assert note == "tested again: there was a verdict with trainer.steps=2, so p is corrected"
    one_sided = t.sf(abs(main["difference"]) / np.ptp(main["interval"]) * 2 * t.ppf(0.975, 2), 2)
    assert main["p"] == pytest.approx(min(1, 4 * one_sided))
    assert measure_correction(project)[0] > 1
    assert measure_correction(project, of="c")[0] == 1
    assert measure_correction(project, "week", "--until", "2")[0] == 1
