"""The results of a submitted sweep come from its folders, with and without MLflow. Nothing is trained."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.runs.source import open_source
from minrl.api.sweeping import SweepRequest
from minrl.api.tuning import run_tuning
from minrl.core import keys
from minrl.extras.tuning.search import list_best_settings
from minrl.records.directory import TrialRecord
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.progress.mlflow_summary import build_mlflow_summary
from minrl.sweeps.running.job import TrialJob
from tests.analysis.runs.stores.readers import assert_equal_readers
from tests.sweeps.without_ray import recorded, run_jobs

SCORE = keys.val_key(keys.VAL_ALL, keys.average_at(4))

Minrl = Callable[..., tuple[int, str]]
WriteSpec = Callable[..., Path]


def evaluated(job: TrialJob) -> None:
    """RAFT reaches 0.5 and GRPO 0.25. Both are 0.125 worse with another learning rate."""
    recorded(job)
    accuracy = (0.5 if job.identity.variant == "raft" else 0.25) - 0.125 * (job.config.optim.lr_scale != 1)
    record = TrialRecord(job.path)
    lines = record.metric_lines()
    record.replace_metrics([replace(it, metrics={**it.metrics, SCORE: accuracy if it.step else 0.125}) for it in lines])


@pytest.fixture
def runs_dir(recorded_here: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, evaluated))
    return recorded_here


def test_results_after_an_offline_sweep(runs_dir: Path, minrl: Minrl, write_spec: WriteSpec) -> None:
    code, printed = minrl("sweep", str(write_spec(seeds=[0, 1])), "--offline")
    assert (code, "raft  +25.0" in printed) == (0, True), printed
    assert open_study("small", runs_dir).compare("raft", "grpo").effect == 0.25
    means = build_mlflow_summary(read_ledger(runs_dir / "small"), {}, None).metrics
    assert (means["held-out accuracy/grpo"], means["held-out accuracy/raft"]) == (25, 50)
    assert minrl("export", "small", "small.zip")[0] == 0
    assert open_study(runs_dir.parent / "small.zip").compare("raft", "grpo").effect == 0.25
    assert not (runs_dir / "mlflow.db").exists()


def test_tuning_without_mlflow(runs_dir: Path, write_spec: WriteSpec, tmp_path: Path) -> None:
    request = SweepRequest(file=str(write_spec(variants={"grpo": ["algorithm=grpo"]})), runs_dir=runs_dir, offline=True)
    assert run_tuning(request, None, None) == ("small_tuned", tmp_path / "small_tuned.yaml", 0)
    spec, runs = load_spec(tmp_path / "small_tuned.yaml"), open_source("small_tuned", runs_dir)
    assert (len(runs.runs), list_best_settings(spec, runs)) == (3, {"grpo": ["algorithm=grpo", "optim.lr_scale=1"]})
    assert not (runs_dir / "mlflow.db").exists()


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_both_readers_agree_on_reused_replaced_and_removed_trials(
    runs_dir: Path, minrl: Minrl, write_spec: WriteSpec
) -> None:
    def sweep(*options: str, **changed: object) -> None:
        code, printed = minrl("sweep", str(write_spec(**changed)), *options)
        assert code == 0, printed

    sweep("--offline", name="first", variants={"taken": ["algorithm=grpo"]})
    sweep(variants={"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"], "rloo": ["algorithm=rloo"]})
    record = TrialRecord(read_ledger(runs_dir / "small")[1].path)
    record.write_environment({**record.environment(), "code_hash": "0123456789abcdef"})
    sweep("--retrain", "--variants", "raft")
    sweep()
    assert record.exists
    assert record.path not in [row.path for row in read_ledger(runs_dir / "small")]
    assert list(assert_equal_readers(runs_dir, "small").runs["variant"]) == ["grpo", "raft"]


def test_a_reused_trial_has_its_own_log(runs_dir: Path, minrl: Minrl, write_spec: WriteSpec) -> None:
    assert minrl("sweep", str(write_spec(name="first")), "--offline")[0] == 0
    original = read_ledger(runs_dir / "first")[0].path / "log.txt"
    original.write_text("first steps")
    assert minrl("sweep", str(write_spec()), "--offline")[0] == 0
    copy = read_ledger(runs_dir / "small")[0].path / "log.txt"
    assert (copy.read_text(), copy.samefile(original)) == ("first steps", False)
