"""What a sweep takes over from another is in MLflow while the rest of it runs."""

import time
from pathlib import Path

import pytest
from mlflow import MlflowClient

from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.running.central_mirror import mirror_trials_to_mlflow
from minrl.trainer.recording.trial_ids import compute_trial_id


def _done(path: Path, seed: int) -> Path:
    config, record = compose(["algorithm=grpo", f"seed={seed}"]), TrialRecord(path)
    record.create(
        config, TrialIdentity(path.parent.name, "grpo", seed, compute_trial_id(config)), {"code_hash": "c0de"}
    )
    for step in range(2):
        record.append_metrics(step, {keys.REWARD_ACCURACY: 0.5})
    record.write_status(TrialStatus(LifecycleState.done, 1, 1, 1000.0, 2000.0, 0, "here"))
    return path


def _sent(uri: str) -> set[str]:
    """State and seed of each run."""
    client = MlflowClient(uri)
    experiment = client.get_experiment_by_name(keys.EXPERIMENT)
    runs = [] if experiment is None else client.search_runs([experiment.experiment_id])
    return {run.data.tags.get(keys.TAG_STATE, "") + run.data.params.get("seed", "") for run in runs}


@pytest.mark.long
def test_reused_trials_can_be_compared_from_the_start(tmp_path: Path, store_uri: str) -> None:
    taken = [_done(tmp_path / "small" / f"grpo-seed{seed}", seed) for seed in range(2)]
    with mirror_trials_to_mlflow(list, MlflowTarget(store_uri), list_ended=lambda: taken):
        while _sent(store_uri) != {"done0", "done1"}:  # or pytest ends it
            time.sleep(0.1)
