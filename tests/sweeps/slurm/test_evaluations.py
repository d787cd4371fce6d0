"""A named evaluation on a real Slurm."""

import pytest
import yaml

from minrl.sweeps.planning.ledger import TrialState
from tests.sweeps.conftest import SECOND_LONG
from tests.sweeps.slurm.cluster import start_cluster

pytestmark = [pytest.mark.long, pytest.mark.release]

# Waits while the file "hold" exists.
REWARD = """
import os, time

def reward(completions):
    while os.path.exists("hold"):
        time.sleep(0.1)
    return [float(sum(map(ord, text)) % 2) for text in completions]
"""
SWEEP = {
    "name": "small",
    "overrides": [*SECOND_LONG, "evaluation.final_k=2", "task.reward=slow.py:reward"],
    "variants": {"grpo": ["algorithm=grpo"]},
    "seeds": [0],
}


def test_a_killed_evaluation_runs_again_and_trains_nothing():
    with start_cluster() as cluster:
        file = cluster.folder / "small.yaml"
        (cluster.folder / "slow.py").write_text(REWARD)
        file.write_text(yaml.safe_dump(SWEEP))
        cluster.minrl("work", "small.yaml", "--offline")
        [trained] = cluster.read_rows()
        log = (trained.path / "metrics.jsonl").read_bytes()

        (cluster.folder / "hold").touch()
        file.write_text(yaml.safe_dump(SWEEP | {"evaluations": {"warm": ["evaluation.temperature=0.6"]}}))
        cluster.minrl("submit", "small.yaml", "--slurm", "--offline")
        cluster.wait_until(lambda: cluster.read_rows()[0].state is TrialState.running)
        cluster.kill_jobs()
        cluster.wait_for_empty_queue()
        (cluster.folder / "hold").unlink()
        cluster.minrl("submit", "small.yaml", "--slurm", "--offline")
        cluster.wait_for_empty_queue()

        [row] = cluster.read_rows()
        assert (row.state, cluster.list_endings()[-1]) == (TrialState.done, "COMPLETED")
        assert "evaluations/warm/final/all/problems" in row.metrics
        assert (row.path / "metrics.jsonl").read_bytes() == log
