"""Why a trial ends early, and which rules are rejected because they hold for the base model."""

from pathlib import Path

import pytest

from minrl.config import TrainerConfig
from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState
from minrl.records.stop_request import request_stop
from minrl.trainer.trial.early_stopping import EarlyStop, check_stop_rules_not_yet_met, find_early_stop

RULES = TrainerConfig(stop_at={"reward/accuracy": 0.9}, stop_below={"rollout/entropy": 0.01})


@pytest.mark.parametrize(
    ("accuracy", "entropy", "end"),
    [
        (0.5, 0.5, None),
        (0.5, 0.01, None),
        (0.9, 0.5, EarlyStop(LifecycleState.done, "stop_at: reward/accuracy reached 0.9")),
        (0.5, 0.009, EarlyStop(LifecycleState.stopped, "rollout/entropy fell below 0.01")),
        (0.9, 0.009, EarlyStop(LifecycleState.done, "stop_at: reward/accuracy reached 0.9")),
    ],
)
def test_a_trial_ends_at_a_target_or_below_a_bound(
    accuracy: float, entropy: float, end: EarlyStop | None, tmp_path: Path
) -> None:
    assert find_early_stop({"reward/accuracy": accuracy, "rollout/entropy": entropy}, RULES, tmp_path) == end


def test_missing_metric_does_not_stop_a_trial_but_a_request_does(tmp_path: Path) -> None:
    assert find_early_stop({}, RULES, tmp_path) is None
    request_stop(tmp_path, "answers are empty\n")
    assert find_early_stop({}, RULES, tmp_path) == EarlyStop(LifecycleState.stopped, "answers are empty")


@pytest.mark.parametrize(
    ("step", "metrics", "says"),
    [
        (1, {"reward/accuracy": 0.95}, "reward/accuracy is 0.95 before training, so it already reaches 0.9: write a"),
        (1, {"rollout/entropy": 0.004}, "rollout/entropy is 0.004 before training, so it is already below 0.01"),
    ],
)
def test_a_rule_that_holds_for_the_base_model_is_rejected(step: int, metrics: dict[str, float], says: str) -> None:
    with pytest.raises(ConfigError, match=says):
        check_stop_rules_not_yet_met(step, metrics, RULES)
    check_stop_rules_not_yet_met(2, metrics, RULES)


def test_update_metrics_can_stop_a_trial_at_step_1() -> None:
    check_stop_rules_not_yet_met(1, {"actor/grad_norm": 5.0}, TrainerConfig(stop_at={"actor/grad_norm": 1.0}))
    with pytest.raises(ConfigError, match=r"val/all/average_at_4 is 0\.5 before training"):
        check_stop_rules_not_yet_met(
            0, {"val/all/average_at_4": 0.5}, TrainerConfig(stop_at={"val/all/average_at_4": 0.5})
        )
