"""A wrong --metric is found before any trial is trained."""

from pathlib import Path

import pytest

from minrl.api.sweeping import SweepRequest
from minrl.api.tuning import run_tuning
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import find_sweep_file, load_spec


@pytest.mark.parametrize(
    "metric", ["pass@k", "PASS@4", "greedy", "accuracy", "reward", "end_score", "val/all/pass_at_4", "warm:pass@k"]
)
def test_names_that_a_trial_may_log_are_accepted(metric: str) -> None:
    load_spec(find_sweep_file("demo")).trainer.check_metric(metric, ["warm"])


@pytest.mark.parametrize(
    ("metric", "message"),
    [
        ("acuracy", "did you mean 'accuracy'"),
        ("eval/accuracy", "unknown metric"),
        ("cold:pass@k", "unknown metric"),
        ("entropy", "whether higher or lower is better"),
        ("rollout/entropy", "whether higher or lower is better"),
    ],
)
def test_a_wrong_name_trains_nothing(metric: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=message):
        run_tuning(SweepRequest(file="demo", runs_dir=tmp_path, offline=True), None, "1000", metric)
    assert not list(tmp_path.iterdir())
