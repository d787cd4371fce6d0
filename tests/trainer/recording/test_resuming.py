"""A trial continues with other settings of how it runs, with more steps, and under a later release."""

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.files import RUNS_FORMAT_VERSION, write_checksummed_json
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord
from minrl.trainer.recording import trial_ids
from minrl.trainer.recording.recorded_defaults import find_changed_defaults, keep_recorded_defaults
from minrl.trainer.trial.run import run_locked_trial
from minrl.trainer.trial.state import TrialSetup
from tests.ids import is_same_experiment


def _identity(config: TrialConfig) -> TrialIdentity:
    return TrialIdentity("single", "grpo", config.seed, trial_ids.compute_trial_id(config))


def _run(config: TrialConfig, path: Path, bases_dir: Path, steps: int | None = None) -> TrialRecord:
    """To its end, or for so many steps."""
    run = run_locked_trial(TrialSetup(config, _identity(config), path, bases_dir))
    for status in run:
        if status.step == steps:
            run.close()
            break
    return TrialRecord(path)


def _numbers(record: TrialRecord) -> list[tuple[int, dict[str, float]]]:
    return [
        (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
        for line in record.metric_lines()
    ]


@pytest.mark.parametrize(
    ("override", "same"),
    [
        ("trainer.steps=9", True),
        ("trainer.checkpoint_every=1", True),
        ("engine.micro_batch_tokens=64", True),
        ("evaluation.every=1", True),
        ("optim.lr=0.1", False),
        ("evaluation.problems=9", False),
    ],
)
def test_only_operational_changes_keep_the_same_experiment(override: str, same: bool) -> None:
    assert is_same_experiment(compose(["algorithm=grpo"]), compose(["algorithm=grpo", override])) is same


@pytest.mark.parametrize("setting", ["rollout.refresh_every=null", "optim.schedule=cosine"])
def test_more_steps_are_another_experiment_where_their_number_changes_earlier_ones(setting: str) -> None:
    """All samples are drawn at once, or the learning rate falls until the last step."""
    given = ["algorithm=raft", setting]
    assert not is_same_experiment(compose(given), compose([*given, "trainer.steps=9"]))


@pytest.mark.long
def test_extended_trial_equals_an_uninterrupted_one(
    tiny_config: Callable[..., TrialConfig], bases_dir: Path, tmp_path: Path
) -> None:
    short, long = (tiny_config("algorithm=grpo", f"trainer.steps={steps}", "evaluation.every=3") for steps in (3, 6))
    at_once = _run(long, tmp_path / "at_once", bases_dir)
    record = _run(short, tmp_path / "continued", bases_dir)
    policy = (record.path / "policy" / "model.safetensors").read_bytes()
    record = _run(long, record.path, bases_dir)
    status = record.status()
    assert status is not None
    assert (status.state, status.step, status.steps) == (LifecycleState.done, 6, 6)
    assert _numbers(record) == _numbers(at_once)
    weights = (record.path / "policy" / "model.safetensors").read_bytes()
    assert weights == (at_once.path / "policy" / "model.safetensors").read_bytes() != policy
    [change] = record.environment()["changes"]
    assert (change["step"], change["settings"]) == (3, {"trainer.steps": [3, 6]})
    assert record.config() == long


@pytest.mark.long
def test_a_trial_that_needs_too_much_memory_continues_with_smaller_micro_batches(
    tiny_config: Callable[..., TrialConfig], bases_dir: Path, tmp_path: Path
) -> None:
    config = tiny_config("algorithm=grpo", "trainer.steps=4")
    record = _run(config, tmp_path / "trial", bases_dir, steps=2)
    smaller = tiny_config("algorithm=grpo", "trainer.steps=4", "engine.micro_batch_tokens=64")
    record = _run(smaller, record.path, bases_dir)
    assert [line.step for line in record.metric_lines()] == [0, 1, 2, 3, 4]
    [change] = record.environment()["changes"]
    assert (change["step"], change["settings"]) == (2, {"engine.micro_batch_tokens": [4096, 64]})


def test_resume_applies_user_changes_but_not_changed_presets() -> None:
    recorded = compose(["algorithm=grpo", "optim.lr=0.5", "task.params.levels.sum2.share=4"])
    before, now = compose(["algorithm=grpo"]), compose(["algorithm=grpo", "rollout.n=8", "~task.params.levels.far3"])
    merged = keep_recorded_defaults(now, find_changed_defaults(recorded, before), named=())
    assert (merged.optim.lr, merged.rollout.n) == (0.5, 8)
    assert merged.task.params["levels"]["sum2"]["share"] == 4
    assert "far3" not in merged.task.params["levels"]


def test_a_folder_of_a_newer_release_is_left_alone(tmp_path: Path) -> None:
    config = compose(["algorithm=grpo", "seed=1"])
    record = TrialRecord(tmp_path / _identity(config).folder)
    record.create(config, _identity(config), {})
    write_checksummed_json(
        record.path / "environment.json", {**record.environment(), "format": RUNS_FORMAT_VERSION + 1}
    )
    with pytest.raises(ConfigError, match="was written by a newer release of minrl: upgrade minrl"):
        next(run_locked_trial(TrialSetup(config, _identity(config), record.path, tmp_path)))
