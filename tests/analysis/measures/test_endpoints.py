"""From curves to one number, against values worked by hand."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np
import pandas as pd
import pytest

from minrl.analysis.measures.endpoints import (
    ENDPOINTS,
    KEY_PATTERNS,
    Curves,
    early_mean,
    find_halving_step,
    fit_sigmoid_ceiling,
    fit_sigmoid_midpoint,
    get_endpoint,
    has_sparse_window,
    late_mean,
    normalized_auc,
    smooth_curves,
)
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.pair_endpoints import accuracy_at_common_kl, find_crossover_steps, score_at_common_tokens
from minrl.analysis.runs import Runs
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
NAN = float("nan")


def curve(*rows: list[float], first: int = 1, last: float | None = None, horizon: int | None = None) -> Curves:
    steps = np.arange(first, first + len(rows[0]), dtype=float)
    ends = np.full(len(rows), steps[-1] if last is None else last)
    return Curves(steps, np.array(rows), ends, int(steps[-1]) if horizon is None else horizon)


def history(
    curves: dict[str, dict[str, dict[int, float]]],
    state: str = "done",
    steps: int | list[int] | None = None,
    reason: str | None = None,
) -> Runs:
    """Runs from run id: key: step: value."""
    table = pd.DataFrame({"run_id": list(curves), "point": "one", "state": state, "finish_reason": reason})
    if steps is not None:
        table["trainer.steps"] = steps
    points = [(run, k, s, v) for run, by_key in curves.items() for k, line in by_key.items() for s, v in line.items()]
    return Runs("made", table, pd.DataFrame(points, columns=["run_id", "key", "step", "value"]), (), ())


def line(values: list[float], first: int = 1) -> dict[int, float]:
    return dict(enumerate(values, start=first))


def test_early_and_late_are_quarters_of_the_steps_and_leave_step_0_out() -> None:
    values = curve([9.0, 1, 2, 3, 4, 5, 6, 7, 8], first=0)  # step 0, then 1 to 8
    assert early_mean(values).tolist() == [1.5]
    assert late_mean(values).tolist() == [7.5]


def test_a_window_with_one_value_is_sparse_and_an_empty_one_is_missing() -> None:
    whole, single, none = line([0.5] * 24), {20: 0.5}, line([0.5] * 12)
    runs = {"a": {keys.REWARD_ACCURACY: whole}, "b": {keys.REWARD_ACCURACY: single}, "c": {keys.REWARD_ACCURACY: none}}
    histories = RunHistories(history(runs, steps=24))
    assert histories.find_sparse_runs(ENDPOINTS["accuracy_late"]) == {"b"}


def test_a_running_mean_skips_missing_values() -> None:
    assert smooth_curves(np.array([[NAN, NAN, 0.3, NAN, NAN, NAN]]))[0].tolist() == pytest.approx(
        [0.3] * 5 + [NAN], nan_ok=True
    )


def test_a_run_that_lacks_a_third_of_its_window_is_sparse() -> None:
    whole, torn = line([0.5] * 24), line([0.5] * 24)
    del torn[19], torn[20]
    runs = history({"a": {keys.REWARD_ACCURACY: whole}, "b": {keys.REWARD_ACCURACY: torn}}, steps=24)
    histories = RunHistories(runs)
    assert histories.find_sparse_runs(ENDPOINTS["accuracy_late"]) == {"b"}
    assert (
        histories.find_sparse_runs(ENDPOINTS["accuracy_early"])
        == histories.find_sparse_runs(ENDPOINTS["accuracy_auc"])
        == frozenset()
    )
    assert histories.measure(ENDPOINTS["accuracy_late"]).tolist() == [0.5, 0.5]


def test_a_run_with_four_fifths_of_its_window_is_not_sparse() -> None:
    whole, torn = line([0.5] * 20), line([0.5] * 20)
    del torn[18]
    runs = history({"a": {keys.REWARD_ACCURACY: whole}, "b": {keys.REWARD_ACCURACY: torn}}, steps=20)
    assert RunHistories(runs).find_sparse_runs(ENDPOINTS["accuracy_late"]) == frozenset()
    assert has_sparse_window(late_mean, Curves(np.arange(1.0, 9), np.empty((0, 8)), np.empty(0), 8)).tolist() == []


def test_runs_of_different_lengths_have_quarters_of_their_own() -> None:
    short, long = line([0.1, 0.2, 0.3, 0.4]), line([0.1, 0.1, 0.1, 0.1, 0.1, 0.1, 0.6, 0.8])
    runs = history({"a": {keys.REWARD_ACCURACY: short}, "b": {keys.REWARD_ACCURACY: long}}, steps=[4, 8])
    histories = RunHistories(runs)
    assert histories.measure(ENDPOINTS["accuracy_late"]).tolist() == pytest.approx([0.4, 0.7])
    assert histories.measure(ENDPOINTS["accuracy_auc"]).tolist() == pytest.approx([0.25, (5 * 0.1 + 0.35 + 0.7) / 7])


def test_the_area_is_the_mean_level_of_the_trapezoids() -> None:
    assert normalized_auc(curve([0.0, 1.0, 1.0])).tolist() == [0.75]


def test_half_of_the_entropy_is_reached_between_two_steps() -> None:
    assert find_halving_step(curve([0.8, 0.6, 0.2, 0.1])).tolist() == [2.5]  # 0.4 lies half way from 0.6 to 0.2
    assert find_halving_step(curve([0.8, 0.7, 0.6, 0.5])).tolist() == [4.0]  # never: the last step is a bound
    assert np.isnan(find_halving_step(curve([0.8, 0.7, NAN, NAN], last=2))[0])  # stopped before: not known


def test_the_halving_step_is_per_run_and_includes_exactly_half() -> None:
    assert find_halving_step(curve([4.0, 2.0, 2.0, 2.0])).tolist() == [2.0]
    rows = curve([0.8, 0.6, 0.2, 0.1], [0.8, 0.7, 0.6, 0.5], [NAN, 0.7, 0.1, 0.1], [0.8, 0.7, 0.6, 0.2])
    assert find_halving_step(rows).tolist() == pytest.approx([2.5, 4.0, NAN, 3.5], nan_ok=True)


def test_the_halving_step_can_be_the_first_step() -> None:
    assert find_halving_step(curve([0.0, 0.0, 0.0])).tolist() == [1.0]
    assert find_halving_step(curve([-1.0, -0.4, 2.0])).tolist() == [1.0]


def test_a_run_that_stopped_has_no_late_entropy_and_an_early_one() -> None:
    stopped = curve([4.0, 3, 2, 1, NAN, NAN, NAN, NAN], last=4)
    assert early_mean(stopped).tolist() == [3.5]
    assert np.isnan([late_mean(stopped)[0], normalized_auc(stopped)[0]]).all()
    ends = [early_mean(curve([4.0, 3, 2, 1, NAN, NAN, NAN, NAN], last=last))[0] for last in (1, 2)]
    assert ends == pytest.approx([NAN, 3.5], nan_ok=True), "a quarter of the steps is enough"


def test_after_a_stop_accuracy_is_carried_forward_or_zero() -> None:
    accuracy, entropy = keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY
    runs = history(
        {
            "whole": {accuracy: line([0.1] * 8), entropy: line([1.0] * 8)},
            "stopped": {accuracy: line([0.3] * 4), entropy: line([1.0] * 4)},
        },
        state="diverged",
        steps=8,
    )
    carried, zero = RunHistories(runs), RunHistories(runs, after_stop="zero")
    assert carried.measure(ENDPOINTS["accuracy_late"]).tolist() == pytest.approx([0.1, 0.3])
    assert zero.measure(ENDPOINTS["accuracy_late"]).tolist() == pytest.approx([0.1, 0.0])
    assert carried.measure(ENDPOINTS["accuracy_auc"]).tolist() == pytest.approx([0.1, 0.3])
    assert zero.measure(ENDPOINTS["accuracy_auc"]).tolist() == pytest.approx([0.1, (3 * 0.3 + 0.15) / 7])
    assert carried.measure(ENDPOINTS["entropy_late"]).tolist() == pytest.approx([1.0, NAN], nan_ok=True)


def test_only_what_comes_after_a_stop_is_filled_in() -> None:
    """One run has lost a step of its window; the other diverged after step 4, whose accuracy it had not logged."""
    torn = line([0.1, 0.1, 0.1, 0.1, 0.1, 0.1, 0.1, 0.5])
    del torn[7]
    stopped = {keys.REWARD_ACCURACY: line([0.3] * 3), keys.ROLLOUT_ENTROPY: line([1.0] * 4)}
    runs = history({"torn": {keys.REWARD_ACCURACY: torn}, "stopped": stopped}, steps=8)
    runs = replace(runs, runs=runs.runs.assign(state=["done", "diverged"]))
    zero = RunHistories(runs, after_stop="zero")
    assert zero.measure(ENDPOINTS["accuracy_late"]).tolist() == [0.5, 0.0]
    # 0.3 until step 3, and from there in a line to 0 at step 5: 0.6 + 0.3, over 7 steps
    assert zero.measure(ENDPOINTS["accuracy_auc"]).tolist()[1] == pytest.approx(0.9 / 7)


def test_a_run_that_a_stop_rule_ended_is_carried_forward_also_where_diverged_ones_are_zero() -> None:
    accuracy = keys.REWARD_ACCURACY
    curves = {"whole": {accuracy: line([0.1] * 8)}, "reached": {accuracy: line([0.3] * 4)}}
    runs = history(curves, steps=8, reason="stop_at: reward/accuracy reached 0.3")
    zero = RunHistories(runs, after_stop="zero")
    assert zero.measure(ENDPOINTS["accuracy_late"]).tolist() == pytest.approx([0.1, 0.3])


def test_the_area_of_a_run_does_not_depend_on_how_often_another_was_measured() -> None:
    score = keys.val_key(keys.VAL_ALL, keys.average_at(4))
    seldom = {score: {0: 0.0, 4: 0.4, 8: 0.4}}
    often = {score: {step: 0.1 for step in range(9)}}
    alone = RunHistories(history({"a": seldom})).measure(ENDPOINTS["score_auc"])
    both = RunHistories(history({"a": seldom, "b": often})).measure(ENDPOINTS["score_auc"])
    assert alone.tolist() == pytest.approx([0.3])
    assert both.tolist() == pytest.approx([0.3, 0.1])


def test_an_area_without_its_first_or_last_step_is_missing() -> None:
    assert np.isnan(normalized_auc(curve([0.1, 0.2, 0.3], [NAN, 0.2, 0.3]))).tolist() == [False, True]


def test_a_stop_that_no_complete_run_accompanies_is_carried_to_the_last_planned_step() -> None:
    runs = history({"alone": {keys.REWARD_ACCURACY: line([0.2, 0.4])}}, state="diverged", steps=8)
    assert RunHistories(runs).measure(ENDPOINTS["accuracy_late"]).tolist() == [0.4]


def test_a_stop_rule_is_carried_on_and_steps_that_were_lost_are_missing() -> None:
    """Both are done and end at step 2 of 8: one had reached what was asked of it, the other's points have vanished."""
    curves = {"a": {keys.REWARD_ACCURACY: line([0.2, 0.4])}}
    ruled = history(curves, steps=8, reason="stop_at: reward/accuracy reached 0.4")
    assert RunHistories(ruled).measure(ENDPOINTS["accuracy_late"]).tolist() == [0.4]
    assert np.isnan(RunHistories(history(curves, steps=8)).measure(ENDPOINTS["accuracy_late"])).all()


def test_the_score_is_average_at_the_largest_k() -> None:
    small, large = (keys.val_key(keys.VAL_ALL, keys.average_at(k)) for k in (4, 16))
    runs = history({"a": {small: {0: 0.1, 8: 0.2}, large: {0: 0.1, 8: 0.3}}})
    assert RunHistories(runs).measure(ENDPOINTS["score"]).tolist() == [0.3]


def test_endpoint_names_and_descriptions_are_stable() -> None:
    score, passed = "val/all/average_at_", "val/all/pass_at_"
    accuracy, entropy, kl = "reward/accuracy", "rollout/entropy", "rollout/kl_k1"
    length = "response_length/wrong/mean"
    assert {name: (e.words, e.unit, e.key, e.measure, e.is_share) for name, e in ENDPOINTS.items()} == {
        "steady_score": ("held-out accuracy at the end", "share correct", score, late_mean, True),
        "averaged_score": (
            "held-out accuracy of averaged weights",
            "share correct",
            "averaged/all/average_at_",
            late_mean,
            True,
        ),
        "end_score": ("held-out accuracy at the end", "share correct", score, late_mean, True),
        "score": ("late held-out accuracy", "share correct", score, late_mean, True),
        "final_score": ("final held-out accuracy", "share correct", "final/all/average_at_", late_mean, True),
        "final_pass_at_k": ("final held-out pass@k", "share correct", "final/all/pass_at_", late_mean, True),
        "score_early": ("early held-out accuracy", "share correct", score, early_mean, True),
        "score_auc": ("held-out accuracy AUC", "share correct", score, normalized_auc, True),
        "pass_at_k": ("late held-out pass@k", "share correct", passed, late_mean, True),
        "pass_at_k_early": ("early held-out pass@k", "share correct", passed, early_mean, True),
        "accuracy_late": ("late training accuracy", "share correct", accuracy, late_mean, True),
        "accuracy_early": ("early training accuracy", "share correct", accuracy, early_mean, True),
        "accuracy_auc": ("training accuracy AUC", "share correct", accuracy, normalized_auc, True),
        "accuracy_ceiling": ("ceiling of training accuracy", "share correct", accuracy, fit_sigmoid_ceiling, True),
        "accuracy_middle": ("steps to half of the rise in accuracy", "steps", accuracy, fit_sigmoid_midpoint, False),
        "entropy_late": ("late entropy", "nats", entropy, late_mean, False),
        "entropy_early": ("early entropy", "nats", entropy, early_mean, False),
        "entropy_auc": ("entropy AUC", "nats", entropy, normalized_auc, False),
        "entropy_half_step": ("steps to half of the entropy", "steps", entropy, find_halving_step, False),
        "kl_ratio": ("ratio of late KL to the base", "log ratio", kl, late_mean, False),
        "kl_early_ratio": ("ratio of early KL to the base", "log ratio", kl, early_mean, False),
        "entropy_ratio": ("ratio of late entropy", "log ratio", entropy, late_mean, False),
        "entropy_auc_ratio": ("ratio of entropy AUC", "log ratio", entropy, normalized_auc, False),
        "length_ratio": ("ratio of late response length", "log ratio", keys.RESPONSE_LENGTH_MEAN, late_mean, False),
        "kl_early": ("early KL to the base", "nats", kl, early_mean, False),
        "kl_late": ("late KL to the base", "nats", kl, late_mean, False),
        "wrong_length_late": ("late length of wrong responses", "tokens", length, late_mean, False),
    }
    trained = {accuracy, entropy, kl, length, "perf/generated_tokens", f"{score}*", f"{passed}*"}
    after = {
        f"{when}/all/{name}" for when in ("final", "averaged") for name in ("average_at_*", "pass_at_*", "problems")
    }
    base = {"base_final/all/average_at_*", "base_final/all/problems"}
    guessed = {f"{section}/guessed_verdicts" for section in ("reward", "val/all", "final/all", "averaged/all")}
    scores = {f"{section}/score" for section in ("reward", "val/all", "final/all", "averaged/all", "base_final/all")}
    others = {"evaluations/*", "averaged/all/power", keys.RESPONSE_LENGTH_MEAN, keys.BATCH_EMPTY_UPDATES}
    assert set(KEY_PATTERNS) == trained | base | after | guessed | scores | others | set(keys.WEIGHT_SUMS)


@pytest.mark.parametrize(
    ("name", "unit"),
    [
        ("rollout/entropy", "nats"),
        ("val/all/pass_at_4", "share correct"),
        ("val/hard/pass_at_4", "share correct"),
        ("rollout/entropy_of_mine", ""),
        ("actor/grad_norm", ""),
    ],
)
def test_a_metric_name_stands_for_its_late_mean(name: str, unit: str) -> None:
    endpoint = get_endpoint(name)
    assert (endpoint.words, endpoint.unit, endpoint.key, endpoint.measure) == (f"late {name}", unit, name, late_mean)


def test_a_curve_that_levels_off_has_a_ceiling_and_a_middle() -> None:
    """Accuracy 0.1 + 0.4 / (1 + (6 / step)^2), of a whole run and of one that lost its last steps."""
    steps = range(1, 41)
    whole = {step: 0.1 + 0.4 / (1 + (6 / step) ** 2) for step in steps}
    torn = {step: value for step, value in whole.items() if step <= 30}
    histories = RunHistories(history({"a": {keys.REWARD_ACCURACY: whole}, "b": {keys.REWARD_ACCURACY: torn}}, steps=40))
    assert histories.measure(ENDPOINTS["accuracy_ceiling"]).tolist() == pytest.approx([0.5, NAN], rel=1e-3, nan_ok=True)
    assert histories.measure(ENDPOINTS["accuracy_middle"]).tolist() == pytest.approx([6.0, NAN], rel=1e-3, nan_ok=True)


def test_an_endpoint_is_found_by_its_name() -> None:
    assert get_endpoint("kl_early") is ENDPOINTS["kl_early"]


def test_an_unlogged_metric_is_missing_and_never_zero() -> None:
    histories = RunHistories(history({"a": {keys.REWARD_ACCURACY: line([0.5] * 4)}}))
    assert all(
        histories.measure(endpoint).isna().all() for name, endpoint in ENDPOINTS.items() if "accuracy" not in name
    )


def test_values_that_are_not_finite_are_missing() -> None:
    histories = RunHistories(history({"a": {keys.ROLLOUT_ENTROPY: line([1.0, 1.0, 1.0, NAN, 1.0, 1.0, 1.0, 3.0])}}))
    assert histories.measure(ENDPOINTS["entropy_late"]).tolist() == [2.0]


def test_accuracy_is_compared_at_the_largest_kl_that_both_reach() -> None:
    # KL rises by 0.01 and by 0.02 a step, accuracy by 0.05 a step in both: at the first run's last (smoothed) KL the
    # second has taken half of the steps. Smoothing shortens at the ends: the last five-step mean is over three steps.
    steps = range(1, 21)
    runs = history(
        {
            "slow": {
                keys.ROLLOUT_KL_K1: {s: 0.01 * s for s in steps},
                keys.REWARD_ACCURACY: {s: 0.05 * s for s in steps},
            },
            "fast": {
                keys.ROLLOUT_KL_K1: {s: 0.02 * s for s in steps},
                keys.REWARD_ACCURACY: {s: 0.05 * s for s in steps},
            },
        }
    )
    level = 0.01 * 19  # mean of steps 18 to 20
    expected = 0.05 * 19 - 0.05 * level / 0.02
    assert accuracy_at_common_kl(RunHistories(runs), ["slow"], ["fast"]).tolist() == pytest.approx([expected])
    assert accuracy_at_common_kl(RunHistories(runs), ["fast"], ["slow"]).tolist() == pytest.approx([-expected])


def test_scores_are_compared_at_as_many_tokens_as_both_have_generated() -> None:
    """The dear one takes 30 tokens a step and stands at 0.5 after 120; by then the cheap one is at step 12 of 20."""
    tokens, score = keys.PERF_GENERATED_TOKENS, "val/all/average_at_4"
    runs = history(
        {
            "cheap": {tokens: {s: 10.0 * s for s in range(1, 21)}, score: {0: 0.1, 10: 0.3, 20: 0.4}},
            "dear": {tokens: {s: 30.0 * s for s in range(1, 5)}, score: {0: 0.1, 2: 0.2, 4: 0.5}},
        }
    )
    assert score_at_common_tokens(RunHistories(runs), ["dear"], ["cheap"]).tolist() == pytest.approx([0.5 - 0.32])


def test_the_second_run_stays_ahead_after_the_crossover_step() -> None:
    flat = dict.fromkeys(range(1, 21), 0.5)
    rising = {step: 0.3 + 0.02 * step for step in flat}  # passes 0.5 after step 10
    runs = history({"a": {keys.REWARD_ACCURACY: flat}, "b": {keys.REWARD_ACCURACY: rising}})
    histories = RunHistories(runs)
    assert find_crossover_steps(histories, ["a"], ["b"]).tolist() == [11]
    assert np.isnan(find_crossover_steps(histories, ["b"], ["a"])[0])
    assert np.isnan(find_crossover_steps(histories, ["a"], ["a"])[0])


def test_measured_levels_are_the_planted_ones(planted: Planted) -> None:
    histories = RunHistories(planted({"grpo": {}}, seeds=[0], noise=0.0))
    levels = {name: histories.measure(endpoint).iloc[0] for name, endpoint in ENDPOINTS.items() if "half" not in name}
    shared = levels["entropy_late"] - 0.3
    assert levels["score"] == pytest.approx(0.4 + shared)
    assert levels["pass_at_k"] == pytest.approx(0.6 + shared)
    assert levels["kl_early"] == pytest.approx(0.1 + shared)
    assert levels["score_auc"] == pytest.approx(levels["score_early"])
