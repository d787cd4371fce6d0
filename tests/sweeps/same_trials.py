"""Compares the trials of two runs of the same sweep, and a sweep with its copy in MLflow."""

from collections import Counter
from pathlib import Path

from mlflow import MlflowClient

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.records.system_metrics import read_system_metrics
from minrl.sweeps.planning.ledger import TrialState, read_ledger


def assert_same_trials(expected: Path, found: Path) -> None:
    rows = read_ledger(found / "small")
    assert [row.state for row in rows] == [TrialState.done] * len(rows)
    for row in rows:
        other = expected / "small" / row.path.name
        assert _numbers(row.path) == _numbers(other)
        weights = Path("policy") / "model.safetensors"
        assert (row.path / weights).read_bytes() == (other / weights).read_bytes()


def _numbers(trial: Path) -> list[tuple[int, dict[str, float]]]:
    """Every step's metrics but those of time and machine, in the order of writing."""
    return [
        (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
        for line in TrialRecord(trial).metric_lines()
    ]


def assert_mirror_is_whole(runs_dir: Path, uri: str | None = None) -> None:
    """One run a trial, and in it each point of metrics.jsonl and system.jsonl once."""
    client = MlflowClient(tracking_uri=uri or default_tracking_uri(runs_dir))
    experiment = client.get_experiment_by_name(keys.EXPERIMENT)
    assert experiment is not None
    for row in read_ledger(runs_dir / "small"):
        tags = f"tags.`{keys.TAG_KIND}` = 'trial' and tags.`{keys.TAG_TRIAL_ID}` = '{row.trial_id}'"
        (run,) = client.search_runs([experiment.experiment_id], tags)
        assert run.info.status == "FINISHED"
        lines = [*read_all_metric_lines(TrialRecord(row.path)), *read_system_metrics(row.path)]
        written = Counter((key, line.step, line.timestamp_ms) for line in lines for key in line.metrics)
        mirrored = Counter(
            (point.key, point.step, point.timestamp)
            for key in run.data.metrics
            for point in client.get_metric_history(run.info.run_id, key)
        )
        scores = [mirrored.pop(point) for point in list(mirrored) if point[0] == keys.SCORE_PERCENT]
        assert scores == [1]
        assert mirrored == written
        assert set(written.values()) == {1}
