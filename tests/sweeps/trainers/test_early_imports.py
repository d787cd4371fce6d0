"""The built-in trainer imports MLflow before it waits for the base model, and only for a trial that uses it."""

import pytest

from minrl.config.compose import compose
from minrl.core.nonfatal import STRICT_VARIABLE
from minrl.records.directory import TrialIdentity
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.trainers.built_in import trainer
from minrl.sweeps.trainers.interface import Attempt

URI = "sqlite:///mlflow.db"


@pytest.fixture
def start_trial(tmp_path, monkeypatch):
    monkeypatch.setattr(trainer, "import_trainer", lambda: lambda *arguments, **options: (status for status in [None]))
    config, identity = compose(["scale=tiny"]), TrialIdentity("sweep", "grpo", 0, "id")
    return lambda tracking: trainer.BuiltInTrainer().train(Attempt(config, identity, tmp_path, tmp_path, tracking))


@pytest.mark.parametrize(("tracking", "expected"), [(MlflowTarget(URI), [URI]), (None, [])])
def test_mlflow_is_imported_before_the_trial_runs(tracking, expected, start_trial, monkeypatch):
    imported = []
    monkeypatch.setattr(trainer, "import_mlflow", imported.append)
    start_trial(tracking)
    assert imported == expected


def test_a_broken_mlflow_does_not_end_the_trial(start_trial, monkeypatch):
    def import_broken_mlflow(uri):
        raise ImportError("no sqlalchemy")

    monkeypatch.delenv(STRICT_VARIABLE, raising=False)
    monkeypatch.setattr(trainer, "import_mlflow", import_broken_mlflow)
    assert list(start_trial(MlflowTarget(URI))) == [None]
