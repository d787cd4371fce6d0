"""The trainer computes what it did: if it does not on purpose, `records.result_versions` gets another
version.
"""

import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.result_versions import RESULTS_VERSION
from minrl.trainer.trial.run import run_trial

pytestmark = pytest.mark.both_environments

RECORDED = Path(__file__).with_name("recorded_steps.json")
RECORD = "`RECORD_STEPS=1 pytest tests/trainer/recording/test_result_versions.py`"
PRESETS = ("grpo", "raftpp", "reinforce_rej", "dapo")
CHECKED = (
    *(keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K3, keys.ACTOR_GRAD_NORM, keys.ACTOR_PG_LOSS),
    "val/all/average_at_4",
)


@pytest.mark.core
@pytest.mark.long
def test_a_few_steps_give_the_recorded_numbers(
    tiny_config: Callable[..., TrialConfig], bases_dir: Path, tmp_path: Path
) -> None:
    found = {}
    for preset in PRESETS:
        path = tmp_path / preset
        config = tiny_config(f"algorithm={preset}", "seed=3", "rollout.score_problems=null")
        list(run_trial(config, TrialIdentity("s", preset, 3, "0" * 16), path, bases_dir, None))
        lines = TrialRecord(path).metric_lines()
        found[preset] = [{key: line.metrics[key] for key in CHECKED if key in line.metrics} for line in lines]
    if os.environ.get("RECORD_STEPS") == "1":
        RECORDED.write_text(json.dumps({"results": RESULTS_VERSION, "steps": found}, indent=1) + "\n")
        pytest.skip(f"wrote {RECORDED.name}, and compared nothing")
    assert RECORDED.exists(), f"{RECORDED.name} is missing: restore it with git, or write it with {RECORD}"
    recorded = json.loads(RECORDED.read_text())
    assert recorded["results"] == RESULTS_VERSION, f"the results have a new version: record them with {RECORD}"
    assert [*recorded["steps"]] == [*PRESETS]
    for preset, steps in recorded["steps"].items():
        for step, (then, now) in enumerate(zip(steps, found[preset], strict=True)):
            assert now == pytest.approx(then, rel=2e-3, abs=1e-5), (
                f"{preset}, step {step}: the trainer computes other numbers. If that is meant, add a version to "
                f"minrl/records/result_versions.py with the reason, and run {RECORD}"
            )
