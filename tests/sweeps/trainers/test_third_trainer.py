"""A trainer takes one file and one registration. All else then works with it."""

import json

import pytest
import yaml
from mlflow import MlflowClient

from minrl.sweeps.trainers.registry import TRAINERS
from tests.sweeps.changing.cheap_trainer import ACCURACY, Study
from tests.sweeps.changing.ways_to_start import by_slurm, by_sweep, by_worker
from tests.sweeps.trainers.replay_trainer import ReplayTrainer

SCORES = {"low": [0.20, 0.22, 0.21], "high": [0.60, 0.63, 0.60]}  # by seed


class ReplayStudy(Study):
    def __init__(self, folder, monkeypatch):
        super().__init__(folder, monkeypatch)
        monkeypatch.setitem(TRAINERS, "replay", ReplayTrainer)
        self.variants, self.keys = {label: {"log": label} for label in SCORES}, {}
        (folder / "logs").mkdir(parents=True)
        for label, scores in SCORES.items():
            for seed, score in enumerate(scores):
                self.write_log(label, seed, score)
        self.save()

    def write_log(self, label, seed, score):
        (self.folder / "logs" / f"{label}-{seed}.jsonl").write_text(2 * (json.dumps({ACCURACY: score}) + "\n"))

    def save(self):
        content = {"name": "week", "replay": "logs", "variants": self.variants, "seeds": [0, 1, 2]}
        (self.folder / "week.yaml").write_text(yaml.safe_dump(content | self.keys))

    def list_ids(self):
        return [row.trial_id for row in self.rows()]


@pytest.fixture
def study(tmp_path, monkeypatch):
    return ReplayStudy(tmp_path / "project", monkeypatch)


@pytest.mark.parametrize("start", [by_sweep, by_worker, by_slurm])
def test_each_way_to_start_runs_it(study, start):
    start(study)
    assert [(row.state, row.progress) for row in study.rows()] == [("done", "2/2")] * 6


def test_its_trials_are_shown_compared_and_tracked(study):
    assert "6 to run" in study.minrl("sweep", "week.yaml", "--dry-run")
    study.minrl("sweep", "week.yaml")
    assert "6 done" in study.minrl("status", "week")
    [comparison] = study.compare()
    assert (comparison["of"], comparison["verdict"], comparison["difference"]) == ("low", "below", pytest.approx(-0.4))
    client = MlflowClient(f"sqlite:///{study.folder / 'runs' / 'mlflow.db'}")
    runs = client.search_runs([experiment.experiment_id for experiment in client.search_experiments()])
    logged = {run.data.metrics[ACCURACY] for run in runs if "program.values.log" in run.data.params}
    assert logged == {score for scores in SCORES.values() for score in scores}


def test_only_the_trial_of_an_edited_log_is_replaced(study):
    by_sweep(study)
    before = study.list_ids()
    study.write_log("high", 0, 0.9)
    by_sweep(study)
    replaced = [row.name for row in study.rows() if row.trial_id not in before]
    assert replaced == ["high, seed 0"]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"variants": {"low": {"log": "gone"}}}, "variant low: logs/gone-0.jsonl not found"),
        ({"resume": "true"}, "resume does not go with replay"),
        ({"scale": "tiny"}, "as replay names another"),
    ],
)
def test_a_mistake_is_rejected(study, keys, message):
    study.keys = keys
    study.save()
    assert message in by_sweep(study, codes=(2,))
