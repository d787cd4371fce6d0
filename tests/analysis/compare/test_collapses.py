"""Runs that fall far below their peak or the other runs are counted and named."""

import numpy as np
import pytest
from scipy import stats

from minrl.analysis.compare.baseline_table import (
    compare_with_baseline,
    list_table_notes,
)
from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.compare.comparisons import Comparisons, compare_variants
from minrl.analysis.statistics.score_drops import collapse_rate_upper_bound
from tests.analysis.compare.detail_rows import tabulate_details
from tests.analysis.single import imported

NAMES = {"old": "old", "new": "new"}
OLD = [0.61, 0.60, 0.62, 0.61, 0.60]


def study(new, old=OLD, metric="acc"):
    def values(each):
        return dict(enumerate(each)) if np.ndim(each) else each

    return imported(
        {
            (name, seed): {metric: values(each)}
            for name, of in (("old", old), ("new", new))
            for seed, each in enumerate(of)
        }
    )


def collapsed(runs):
    return sorted(Comparisons([runs]).collapses.by_run)


def test_the_row_counts_collapses_and_the_difference_is_also_given_without_them():
    new = [0.65, 0.64, 0.02, 0.66, 0.66]
    columns = compare_with_baseline(Comparisons([study(new)]), "old")
    difference = columns[0].ranked[0].difference
    assert tabulate_details(Comparisons([study(new)]), "old")[1][1][-1] == "1 of 5 collapsed"
    assert difference.effect == pytest.approx(np.mean(new) - np.mean(OLD))
    assert difference.without_collapsed.p == pytest.approx(stats.ttest_rel(np.delete(new, 2), np.delete(OLD, 2)).pvalue)
    assert difference.runs.query("collapsed")["run_id"].tolist() == ["new-2"]
    assert "with 1 collapse" in describe_answer(columns)
    assert any("+4.8 " in line for line in list_table_notes(columns))


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        ([0.65, 0.02], [1]),
        ([0.65, 0.64, 0.02, 0.1, 0.03], [2, 3, 4]),
        ([0.65, 0.64, 0.40, 0.66], [2]),
        ([0.65, 0.64, 0.55, 0.66], []),
        ([0.50, 0.50, 0.75], []),  # one run was lucky
        ([0.10, 0.20, 0.23, 0.13, 0.27], []),  # 30 problems
        ([0.06, 0.06, 0.01], []),
        ([0.02, 0.03, 0.02], []),  # a bad variant has not collapsed
    ],
)
@pytest.mark.parametrize("unit", [1, 100])
def test_a_run_far_below_the_others_has_collapsed(new, expected, unit):
    assert collapsed(study(np.multiply(new, unit), np.multiply(OLD, unit))) == [f"new-{seed}" for seed in expected]


@pytest.mark.parametrize(
    ("curve", "metric", "expected"),
    [
        ([0.3, 0.5, 0.6, 0.4, 0.05], "acc", True),
        ([0.6, 0.5, 0.4, 0.3, 0.2], "acc", True),
        ([0.3, 0.5, 0.6, 0.58, 0.52], "acc", False),
        ([0.3, 0.5, 0.05, 0.5, 0.6], "acc", False),  # it has recovered
        ([-0.8, -0.2, 0.4, 0.5, -0.9], "reward", True),
        ([2.0, 1.0, 0.5, 0.2, 0.1], "loss", False),
    ],
)
def test_a_single_run_far_below_its_peak_has_collapsed(curve, metric, expected):
    assert collapsed(study([curve], [sorted(curve)], metric)) == ["new-0"] * expected


def test_the_gap_from_peak_to_end_is_named():
    difference = compare_variants([study([[0.3, 0.5, 0.6, 0.4, 0.05]], [[0.3, 0.4, 0.5, 0.5, 0.5]])], "new", "old")
    [line] = difference.notes
    assert all(part in line for part in ("0.550", "0.600", "step 2", "0.050"))


def test_the_training_reward_shows_a_collapse_if_the_main_result_has_no_curve():
    rewards = {"old": [0.2, 0.4, 0.6, 0.6], "new": [0.2, 0.6, 0.3, 0.0]}
    runs = imported(
        {name: {"eval_acc": {3: 0.4}, "train_reward": dict(enumerate(each))} for name, each in rewards.items()}
    )
    assert collapsed(runs) == ["new-0"]


@pytest.mark.parametrize(("problems", "values"), [(30, 5), (30, 20), (8, 300), (100, 10)])
def test_noise_is_rarely_a_collapse(problems, values):
    curves = np.random.default_rng(0).binomial(problems, 0.25, (200, values)) / problems
    runs = imported({f"v{number}": {"acc": dict(enumerate(curve))} for number, curve in enumerate(curves)})
    assert len(collapsed(runs)) <= 10


def test_clean_runs_cannot_exclude_a_high_rate():
    assert [collapse_rate_upper_bound(0, 5), collapse_rate_upper_bound(0, 10)] == pytest.approx(
        [1 - 0.05 ** (1 / 5), 1 - 0.05 ** (1 / 10)]
    )
    assert stats.binom.cdf(1, 5, collapse_rate_upper_bound(1, 5)) == pytest.approx(0.05)


def test_a_fall_at_the_last_of_many_evaluations_is_a_collapse():
    steady = 0.6 + 0.01 * np.random.default_rng(0).standard_normal((6, 101))
    fallen = np.concatenate([steady[:3, :-1], [[0.2], [0.6], [0.6]]], axis=1)
    assert collapsed(study(fallen, steady[3:])) == ["new-0"]


@pytest.mark.parametrize("curve", [[0.75, 0.3], [0.75, 0.75, 0.3], [0.6, 0.6, 0.1, 0.1], [0.5, 0.6, 0.6, 0.3, 0.05]])
def test_runs_that_all_collapse_do_not_hide_each_other(curve):
    assert len(collapsed(study([curve] * 10, [[0.6] * len(curve)] * 3))) == 10


def test_a_last_batch_as_bad_as_earlier_ones_is_no_collapse():
    rewards = np.where(np.arange(100) % 11 == 0, 0.6, 1.0)
    assert collapsed(study([rewards], [rewards], "reward")) == []


def test_a_loss_that_ends_far_above_its_lowest_level_is_a_collapse():
    runs = study([[0.9, 0.5, 0.35, 9.0], [0.9, 0.5, 0.35, 0.45]], [[0.9, 0.5, 0.4]] * 2, "eval_loss")
    assert compare_variants([runs], "new", "old", "eval_loss").runs.query("collapsed")["run_id"].tolist() == ["new-0"]


def test_the_training_reward_shows_a_collapse_after_the_last_evaluation():
    rewards = {"old": [0.6] * 12, "new": [0.6] * 10 + [0.0] * 2}
    runs = imported(
        {name: {"eval_acc": {4: 0.4, 8: 0.5}, "reward": dict(enumerate(it))} for name, it in rewards.items()}
    )
    assert collapsed(runs) == ["new-0"]


def test_a_collapse_after_the_last_compared_step_counts():
    difference = compare_variants(
        [study([[0.5, 0.6, 0.6, 0.6, 0.6, 0.1]] * 3, [[0.5, 0.6, 0.6, 0.6]] * 3)], "new", "old"
    )
    assert (difference.effect, difference.runs["collapsed"].sum()) == (0, 3)


@pytest.mark.parametrize(
    ("held_out", "is_collapsed"),
    [
        ({0: 0.2, 10: 0.5, 20: 0.6}, False),  # the last batches are hard
        ({0: 0.2, 10: 0.5, 20: 0.02}, True),
        ({0: 0.2, 10: 0.5}, True),  # no held-out score shows the end
    ],
)
def test_a_held_out_curve_decides_whether_a_fall_in_training_is_a_collapse(held_out, is_collapsed):
    steady = {step: min(0.6, 0.2 + 0.04 * step) for step in range(1, 21)}
    falling = steady | dict.fromkeys(range(17, 21), 0.05)
    healthy = {step: min(0.6, 0.2 + 0.03 * step) for step in held_out}
    runs = {(name, seed): {"val/acc": healthy, "train/acc": steady} for name in ("old", "new") for seed in range(3)}
    runs["new", 1] = {"val/acc": held_out, "train/acc": falling}
    difference = compare_variants([imported(runs)], "new", "old", "train/acc")
    assert difference.runs.query("collapsed")["run_id"].tolist() == ["new-1"] * is_collapsed
