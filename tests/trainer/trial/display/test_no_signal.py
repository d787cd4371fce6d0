"""The warning that rewards give no signal: when it comes, which cause it names, and that it is shown once."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from io import StringIO
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from minrl.config import AlgorithmConfig
from minrl.config.compose import compose, flatten_config
from minrl.core import keys
from minrl.core.rollout import Group
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.sweeps.planning.ledger import read_trial_rows
from minrl.sweeps.progress.table import print_trial_details
from minrl.sweeps.progress.views import SweepProgress, make_progress_view
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.step.rollout_metrics import reward_variation_metrics
from minrl.trainer.trial.display.no_signal import NO_THINKING, find_no_signal_warnings
from tests.conftest import Minrl

CUT, UNPARSABLE, UNCLOSED = keys.RESPONSE_LENGTH_CLIP_RATIO, keys.VERIFY_UNPARSABLE, keys.VERIFY_UNCLOSED_THINKING
VARIED, PART = keys.GROUP_VARIED_REWARD, "group/varied/score_format"
HEALTHY = {CUT: 0.1, UNPARSABLE: 0.1, VARIED: 0.5, keys.REWARD_ACCURACY: 0.4, keys.BATCH_KEPT: 1.0}
WRONG = {VARIED: 0.0, keys.REWARD_ACCURACY: 0.0}
SETTINGS = flatten_config(compose(["task=math", "task.params.train=x", "rollout.n=4", "rollout.prompts_per_step=4"]))


def warnings(steps: Sequence[Mapping[str, float]], is_over: bool = False, **settings: Any) -> list[str]:
    return find_no_signal_warnings([{**HEALTHY, **step} for step in steps], {**SETTINGS, **settings}, is_over)


@pytest.mark.parametrize(
    ("step", "settings", "advice"),
    [
        ({**WRONG, CUT: 1, UNPARSABLE: 1}, {}, "rollout.max_response_length"),
        ({**WRONG, CUT: 1, UNPARSABLE: 1}, {"task.params.chat": False}, "task.params.chat=true"),
        ({CUT: 0.95}, {}, "rollout.max_response_length"),
        ({**WRONG, CUT: 0.7, UNPARSABLE: 0.7}, {}, "rollout.max_response_length"),
        ({**WRONG, UNPARSABLE: 1}, {}, "\\boxed{}"),
        ({**WRONG, CUT: 1, UNPARSABLE: 1, UNCLOSED: 1}, {}, NO_THINKING),
        ({**WRONG, UNPARSABLE: 1, UNCLOSED: 1}, {}, "ends too early"),
        ({**WRONG, keys.VERIFY_TIMEOUT: 1}, {}, "task.params.time_limit_s"),
        (WRONG, {}, "easier"),
        ({VARIED: 0, keys.REWARD_ACCURACY: 1}, {}, "harder"),
        ({VARIED: 0}, {}, "rollout.temperature"),
        ({**WRONG, PART: 0}, {"algorithm.reward": "score"}, "reward function"),
        ({**WRONG, keys.GROUP_VARIED_SCORE: 1}, {}, "algorithm.reward=score"),
        ({keys.BATCH_KEPT: 0, UNPARSABLE: 1}, {"task.reward": "r.py:f"}, "None"),
        ({keys.BATCH_KEPT: 0}, {}, "threshold"),
        ({PART: 0, "group/varied/score_right": 0.5}, {}, "'format'"),
    ],
)
def test_one_warning_names_the_cause(step: dict[str, float], settings: dict[str, Any], advice: str) -> None:
    [warning] = warnings([step] * 5, **settings)
    assert advice in warning


def test_the_advice_on_thinking_is_a_setting() -> None:
    assert flatten_config(compose([NO_THINKING, "model.path=m"]))[NO_THINKING.partition("=")[0]] is False


@pytest.mark.parametrize(
    ("step", "prompts", "first"),
    [({CUT: 1}, 4, 2), ({CUT: 1}, 8, 1), (WRONG, 4, 5), (WRONG, 32, 1), ({PART: 0}, 32, 3)],
)
def test_a_warning_waits_for_enough_samples_or_the_end(step: dict[str, float], prompts: int, first: int) -> None:
    size: dict[str, Any] = {"rollout.prompts_per_step": prompts}
    assert [bool(warnings([step] * steps, **size)) for steps in range(7)] == [steps >= first for steps in range(7)]
    assert warnings([step], is_over=True, **size)


def test_a_later_problem_must_last_ten_steps() -> None:
    assert not warnings([{}] * 20 + [WRONG] * 9)
    assert warnings([{}] * 20 + [WRONG] * 10)
    assert not warnings([WRONG] * 20 + [{}])


def test_a_part_that_has_varied_once_is_no_problem() -> None:
    assert not warnings([{PART: 0.25}] + [{PART: 0}] * 30)
    assert not warnings([{}] * 20 + [{PART: 0}])


def test_runs_of_earlier_releases_are_assessed_by_their_verdicts() -> None:
    steps = [{keys.GROUP_MIXED: 0.0, keys.REWARD_ACCURACY: 0.5}] * 5
    assert find_no_signal_warnings(steps, SETTINGS)
    assert not find_no_signal_warnings(steps, {**SETTINGS, "rollout.n": 1})
    assert not find_no_signal_warnings(steps, {**SETTINGS, "algorithm.reward": "score"})


@pytest.mark.parametrize(
    ("step", "count"),
    [
        ({CUT: 1.0}, 1),
        ({"train/frac_reward_zero_std": 1.0}, 1),
        ({"frac_reward_zero_std": 0.9, "rewards/format/std": 0.0, "rewards/right/std": 0.4}, 1),
        ({"critic/score/min": 0.0, "critic/score/max": 0.0}, 1),
        ({"critic/score/min": 0.0, "critic/score/max": 1.0}, 0),
        ({keys.REWARD_ACCURACY: 0.0}, 0),
    ],
)
def test_a_custom_trainer_gets_no_advice_on_settings_of_minrl(step: dict[str, float], count: int) -> None:
    found = find_no_signal_warnings([step] * 3, {**SETTINGS, "trainer.steps": 0})
    assert len(found) == count
    assert not any(section in "".join(found) for section in ("rollout.", "task.", "algorithm."))


def test_variation_is_measured_within_groups_among_the_responses_with_a_value(make_group: Callable[..., Group]) -> None:
    parts = [
        ({"level": 1, "rare": 1, "some": 0}, {"level": 1, "some": 1}, {"level": 1}),
        ({"level": 2, "rare": 2, "some": 5}, {"level": 2}, {"level": 2}),
    ]
    groups = [replace(make_group(i, n=3), scores=(i, i, i), parts=each) for i, each in enumerate(parts)]
    assert reward_variation_metrics(groups, compute_advantages(groups, AlgorithmConfig(), 0)) == {
        VARIED: 0.5,
        "group/varied/score": 0.0,
        "group/varied/score_level": 0.0,
        "group/varied/score_some": 1.0,
    }
    abstained = [replace(make_group(2, n=3), unscored=frozenset({2}))]
    assert reward_variation_metrics(abstained, compute_advantages(abstained, AlgorithmConfig(), 0)) == {VARIED: 0.0}
    singles = [make_group(correct, n=1) for correct in (0, 1)]
    assert reward_variation_metrics(singles, compute_advantages(singles, AlgorithmConfig(), 0)) == {VARIED: 1.0}


@pytest.mark.parametrize("is_terminal", [False, True])
def test_a_sweep_shows_a_warning_once_for_all_trials(tmp_path: Path, is_terminal: bool) -> None:
    entries = []
    for seed, cut in enumerate((0.1, 1.0, 1.0, 1.0)):
        record = TrialRecord(tmp_path / str(seed))
        record.create(compose([]), TrialIdentity("s", "grpo", seed, str(seed)), {})
        line = record.append_metrics(1, {**HEALTHY, CUT: cut})
        record.write_status(TrialStatus(LifecycleState.interrupted, 1, 50, 0.0, 1.0, 0, "", metrics=line.metrics))
        entries.append({"variant": "grpo", "seed": seed, "axes": {}, "trial_id": str(seed), "directory": str(seed)})
    rows = read_trial_rows(tmp_path, [{**entry, "steps": 50} for entry in entries], glance=True)
    assert [len(row.warnings) for row in rows] == [0, 1, 1, 1]
    live, status = StringIO(), StringIO()
    with make_progress_view(
        Console(file=live, force_terminal=is_terminal), SweepProgress(lambda: rows, "s", "")
    ) as shown:
        shown.refresh()
        assert rows[1].warnings[0] in live.getvalue()
        shown.refresh()
    print_trial_details(rows, Console(file=status))
    for printed in (live, status):
        [text] = [line for line in printed.getvalue().splitlines() if rows[1].warnings[0] in line]
        assert "seed 1; grpo, seed 2 and 1 more" in text


def test_train_warns_once(minrl: Minrl, tiny_overrides: Sequence[str]) -> None:
    done = minrl("train", *tiny_overrides, "rollout.max_response_length=1", "model.base.skill_steps=20", "--offline")
    assert done.returncode == 0, done.stderr
    assert (done.stdout + done.stderr).count("rollout.max_response_length") == 1
