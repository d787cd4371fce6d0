import time
from io import StringIO

import pytest
from rich.console import Console

from minrl.core import keys
from minrl.core.durations import format_clock
from minrl.records.directory import LifecycleState, MetricLine, TrialStatus
from minrl.trainer.trial.display.progress import (
    LINE_EVERY_S,
    EtaEstimator,
    format_keeping_nonzero,
    format_step_line,
    format_trial_summary,
    open_trial_display,
)


def status(step: int, **metrics: float) -> TrialStatus:
    return TrialStatus(LifecycleState.running, step, 80, 0.0, 0.0, pid=1, host="here", metrics=metrics)


def test_a_line_has_step_reward_entropy_kl_speed_and_time_left() -> None:
    metrics = {
        keys.REWARD_MEAN: 0.0156,
        keys.REWARD_ACCURACY: 0.5078,
        keys.ROLLOUT_ENTROPY: 0.412,
        keys.ROLLOUT_KL_K1: 0.00312,
        keys.PERF_TOKENS_PER_S: 9123.4,
    }
    assert format_step_line(status(12, **metrics), 70.0) == (
        "step 12/80  reward +0.016  accuracy 50.8%  entropy 0.412  KL 0.0031  tokens/s 9,123  1:10 left"
    )


def test_a_metric_that_is_missing_is_a_dash_not_a_zero() -> None:
    assert format_step_line(status(0), None) == "step 0/80  reward -  accuracy -  entropy -  KL -  tokens/s -"


def test_step_0_shows_what_its_evaluation_found() -> None:
    found = {
        keys.val_key("all", keys.average_at(4)): 0.2539,
        keys.val_key("all", "entropy"): 0.5,
        keys.val_key("all", "kl_k3"): 0.0,
    }
    assert (
        format_step_line(status(0, **found), None) == "step 0/80  held-out curve 25.4%  entropy 0.500  KL (k3) 0.0000"
    )
    later = format_step_line(status(1, **found, **{keys.REWARD_MEAN: -0.1, keys.REWARD_ACCURACY: 0.45}), None)
    assert later.startswith("step 1/80  reward -0.100  accuracy 45.0%  held-out curve 25.4%  entropy -  KL -")


def test_a_step_that_trained_on_nothing_says_so() -> None:
    assert "  no update: nothing was kept" in format_step_line(
        status(3, **{keys.BATCH_KEPT: 0.0, keys.BATCH_EMPTY_UPDATES: 4.0}), 5.0
    )
    some = format_step_line(status(3, **{keys.BATCH_KEPT: 0.1, keys.BATCH_EMPTY_UPDATES: 1.0}), None)
    assert some.endswith("  1 update left out: nothing was kept")
    assert "kept" not in format_step_line(status(3, **{keys.BATCH_KEPT: 1.0, keys.BATCH_EMPTY_UPDATES: 0.0}), None)


def test_a_final_evaluation_is_shown_with_its_size() -> None:
    steps = [MetricLine(0, 0, {"val/all/average_at_4": 0.25, "timing_s/evaluate": 2.0})]
    steps += [MetricLine(1, 0, {"val/all/average_at_4": 0.5, "timing_s/step": 3.0, "timing_s/evaluate": 2.0})]
    final = {"final/all/problems": 256.0, "final/all/average_at_32": 0.375, "timing_s/final": 4.0}
    _, accuracy, *_, said, spent = format_trial_summary([*steps, MetricLine(1, 0, final)])
    assert accuracy.split()[-2:] == ["25.0%", "50.0%"]
    assert said == "held-out accuracy 37.5% (last weights, 256 problems, 32 responses each)"
    assert spent == "in 0:11, evaluations included"


@pytest.mark.parametrize(("seconds", "text"), [(7.4, "0:07"), (750, "12:30"), (11100, "3:05:00")])
def test_durations_read_like_a_clock(seconds: float, text: str) -> None:
    assert format_clock(seconds) == text


def test_time_left_counts_only_the_steps_of_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Resumed at step 40; 10 steps in 20 s, so 30 more take 60 s, whatever the first 40 took."""
    moments = iter([100.0, 120.0])
    monkeypatch.setattr("minrl.trainer.trial.display.progress.time.monotonic", lambda: next(moments))
    clock = EtaEstimator()
    assert clock.seconds_left(status(40)) is None
    assert clock.seconds_left(status(50)) == 60.0


@pytest.mark.parametrize(
    ("value", "form", "text"),
    [
        (9123.4, ",.0f", "9,123"),
        (64.2, ",.0f", "64"),
        (0.43, ",.0f", "0.4"),
        (0.00312, ".4f", "0.0031"),
        (0.00002, ".4f", "2e-05"),
        (0.0, ".4f", "0.0000"),
        (0.02, ".3f", "0.020"),
        (-0.0002, "+.3f", "-0.0002"),
        (1000.0, ",.0f", "1,000"),
    ],
)
def test_only_zero_is_formatted_as_zero(value: float, form: str, text: str) -> None:
    assert format_keeping_nonzero(value, form) == text


def test_long_step_logs_its_phase_once_a_minute(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    now = [1000.0]
    monkeypatch.setattr("minrl.trainer.trial.display.progress.time.monotonic", lambda: now[0])
    with open_trial_display(Console(file=StringIO())) as show:
        for seconds, what in ((0, "sampling"), (59, "scoring"), (61, "updating 1 of 4"), (100, "updating 2 of 4")):
            now[0] = 1000.0 + seconds
            show.show_phase(3, what)
        now[0] = 1000.0 + 61 + LINE_EVERY_S
        show.show_phase(3, "updating 3 of 4")
        show(status(3))
        show.show_phase(4, "sampling")
    assert capsys.readouterr().out.splitlines()[:2] == [
        "  step 3: updating 1 of 4 after 1:01",
        "  step 3: updating 3 of 4 after 2:01",
    ]


def test_terminal_shows_the_phase_next_to_the_last_step(monkeypatch: pytest.MonkeyPatch) -> None:
    console = Console(file=StringIO(), width=200, force_terminal=True, color_system=None)
    with open_trial_display(console) as show:
        show(status(2))
        show.show_phase(3, "updating 2 of 4")
        began = time.monotonic()
        monkeypatch.setattr("minrl.trainer.trial.display.progress.time.monotonic", lambda: began + 75.0)
    out = console.file.getvalue()  # type: ignore[attr-defined]
    assert "step 2/80" in out
    assert "updating 2 of 4 1:15" in out
