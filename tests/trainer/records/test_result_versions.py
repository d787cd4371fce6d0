"""The trainer computes what it did: if it does not on purpose, `trainer.records.result_versions` gets another
version.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.compose import compose, config_to_dict
from minrl.trainer.records.directory import MODEL_HASH_KEY, TrialIdentity, TrialRecord
from minrl.trainer.records.result_versions import (
    RESULTS_VERSIONS,
    current_results_version,
    describe_version_changes,
    toy_training_version,
)
from minrl.trainer.records.resuming import why_results_outdated
from minrl.trainer.trial.run import run_trial

RECORDED = Path(__file__).with_name("recorded_steps.json")
RECORD = "`RECORD_STEPS=1 pytest tests/trainer/records/test_result_versions.py`"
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
        config = tiny_config(f"algorithm={preset}", "seed=3")
        list(run_trial(config, TrialIdentity("s", preset, 3, "0" * 16), path, bases_dir, None))
        lines = TrialRecord(path).metric_lines()
        found[preset] = [{key: line.metrics[key] for key in CHECKED if key in line.metrics} for line in lines]
    if os.environ.get("RECORD_STEPS") == "1":
        RECORDED.write_text(json.dumps({"results": current_results_version(), "steps": found}, indent=1) + "\n")
        pytest.skip(f"wrote {RECORDED.name}, and compared nothing")
    assert RECORDED.exists(), f"{RECORDED.name} is missing: restore it with git, or write it with {RECORD}"
    recorded = json.loads(RECORDED.read_text())
    assert recorded["results"] == current_results_version(), (
        f"the results have a new version: record them with {RECORD}"
    )
    assert [*recorded["steps"]] == [*PRESETS]
    for preset, steps in recorded["steps"].items():
        for step, (then, now) in enumerate(zip(steps, found[preset], strict=True)):
            assert now == pytest.approx(then, rel=2e-3, abs=1e-5), (
                f"{preset}, step {step}: the trainer computes other numbers. If that is meant, add a version to "
                f"trainer/records/result_versions.py with the reason, and run {RECORD}"
            )


def test_outdated_trial_reports_what_has_changed() -> None:
    first, *_, today = (version for version in RESULTS_VERSIONS if version.applies is None)
    assert describe_version_changes({"code_hash": today.label}) is None
    assert today.reason in (describe_version_changes({"code_hash": first.label}) or "")
    assert "between two releases" in (describe_version_changes({"code_hash": "0123456789abcdef"}) or "")
    assert len({version.label for version in RESULTS_VERSIONS}) == len(RESULTS_VERSIONS)


@pytest.mark.parametrize(
    ("overrides", "is_changed"),
    [
        (["model.lora_rank=4", "engine.dtype=bfloat16"], True),
        (["model.lora_rank=4", "resources.gpus=1"], True),
        (["model.lora_rank=4", "resources.gpus=1", "engine.dtype=float32"], False),
        (["model.lora_rank=4"], False),
        (["engine.dtype=bfloat16"], False),
    ],
)
def test_only_lora_in_bfloat16_has_other_results(overrides: list[str], is_changed: bool, tmp_path: Path) -> None:
    record, earlier = TrialRecord(tmp_path / "trial"), {"code_hash": current_results_version(), MODEL_HASH_KEY: None}
    record.create(compose(overrides), TrialIdentity("sweep", "variant", 0, "0" * 16), earlier)
    assert (why_results_outdated(record) is not None) is is_changed


def test_a_base_model_belongs_to_its_task() -> None:
    own, arithmetic, later = map(
        toy_training_version, ("somebody.elses", "trainer.tasks.arithmetic", "trainer.tasks.later")
    )
    assert own == toy_training_version(None)
    assert len({own, arithmetic, later}) == 3


@pytest.mark.parametrize("path", ["/elsewhere/model", "models/my--copy", "nobody/model"])
@pytest.mark.parametrize("is_skinny", [False, True])
def test_a_trial_can_be_read_without_its_model(path, is_skinny, monkeypatch) -> None:
    settings = config_to_dict(compose([f"model.path={path}"]))
    if is_skinny:
        monkeypatch.setitem(sys.modules, "huggingface_hub", None)
    assert describe_version_changes({"code_hash": current_results_version()}, settings) is None
