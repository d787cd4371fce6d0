"""The design of a study decides how its variants are compared."""

import numpy as np
import pandas as pd
import pytest
from scipy import stats

from benchmarks.few_seeds import compare_final_scores, simulate_event_rate
from minrl.analysis.compare.advice import NextStepKind, suggest_next_step
from minrl.analysis.compare.baseline_table import build_difference_frame, compare_with_baseline, format_table_legend
from minrl.analysis.compare.comparisons import Comparisons, compare_variants
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.ranking import apply_holm_correction
from minrl.analysis.figures.differences import draw_difference_curves
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.pool import pool_sweeps
from minrl.api.opening import open_study
from minrl.core import keys
from tests.analysis.conftest import SCORE
from tests.analysis.single import imported

OLD = [0.50, 0.52, 0.49, 0.53, 0.51, 0.47, 0.50, 0.52, 0.54, 0.48]
NEW = [0.55, 0.60, 0.52, 0.58]


def scores(new, old, first_seed=0, **plan):
    runs = {("old", seed): {"acc": value} for seed, value in enumerate(old)}
    return imported(runs | {("new", seed): {"acc": value} for seed, value in enumerate(new, first_seed)}, **plan)


def step_of(difference):
    return suggest_next_step(apply_holm_correction([difference])[0])


@pytest.mark.parametrize(
    ("runs", "unpaired"),
    [
        (scores(NEW, OLD, 40), False),
        (scores(NEW, OLD, 8), False),
        (scores(NEW, OLD), True),
        (scores(NEW, OLD, has_seeds=False), False),
    ],
    ids=["other seeds", "two common seeds", "asked for", "no seeds"],
)
def test_runs_without_pairs_get_welchs_test(runs, unpaired):
    difference, theirs = (
        compare_variants([runs], "new", "old", unpaired=unpaired),
        stats.ttest_ind(NEW, OLD, equal_var=False),
    )
    assert (difference.method, difference.counts, difference.left_out, difference.mark) == ("welch", (4, 10), (), "")
    assert [difference.low, difference.high, difference.p] == pytest.approx(
        [*theirs.confidence_interval(), theirs.pvalue]
    )


def test_three_pairs_keep_the_paired_test_and_name_the_other_runs():
    runs = scores(NEW[:3], OLD)
    difference = compare_variants([runs], "new", "old")
    assert (difference.method, difference.p) == ("paired", pytest.approx(stats.ttest_rel(NEW[:3], OLD[:3]).pvalue))
    assert (~difference.runs.dropna(subset="run_id")["used"]).sum() == 7
    assert "--unpaired" in format_table_legend(compare_with_baseline(Comparisons([runs]), "old"))


@pytest.mark.parametrize("new", [[0.9], [0.9, 0.91]])
@pytest.mark.parametrize("first_seed", [0, 40])
def test_one_or_two_runs_get_the_prediction_interval_of_the_baseline_and_no_star(new, first_seed):
    runs = scores(new, OLD[:5], first_seed)
    difference = compare_variants([runs], "new", "old")
    expected = stats.t.ppf(0.975, 4) * np.std(OLD[:5], ddof=1) * np.sqrt(1 / 5 + 1 / len(new))
    assert (difference.method, difference.repeated, difference.is_tested, difference.p) == ("repeats", "old", False, 1)
    assert [difference.effect, difference.repeat_range] == pytest.approx([np.mean(new) - np.mean(OLD[:5]), expected])
    assert not build_difference_frame(compare_with_baseline(Comparisons([runs]), "old"))["significant"].any()
    assert step_of(difference).action is NextStepKind.repeat


def test_repeats_of_the_variant_give_the_range_if_the_baseline_has_one_run():
    difference = compare_variants([scores(NEW, OLD[:1], 40)], "new", "old")
    assert difference.repeated == "new"
    assert difference.repeat_range == pytest.approx(stats.t.ppf(0.975, 3) * np.std(NEW, ddof=1) * np.sqrt(1 / 4 + 1))


def test_equal_repeats_give_no_range():
    difference = compare_variants([scores([0.6], [0.5] * 3, 40)], "new", "old")
    assert (difference.method, difference.effect) == ("numbers", pytest.approx(0.1))
    assert np.isnan(difference.repeat_range)


def test_single_numbers_ask_for_repeats_of_the_baseline():
    difference = compare_variants([scores([0.6], [0.5])], "new", "old")
    assert (difference.method, step_of(difference).action) == ("numbers", NextStepKind.repeat)
    assert "old twice" in step_of(difference).text


def problems(tmp_path, sizes, drop=0):
    rng, rows = np.random.default_rng(0), []
    for name, size in sizes.items():
        for model, share in (("old", 0.4), ("new", 0.6)):
            ids = np.arange(size) + drop * (model == "new")
            correct = (rng.random(size) < share).astype(int)
            rows.append(pd.DataFrame({"model": model, "benchmark": name, "problem_id": ids, "correct": correct}))
    table = pd.concat(rows).sample(frac=1, random_state=0)
    table.drop(columns=["benchmark"] * (len(sizes) == 1)).to_csv(tmp_path / "results.csv", index=False)
    wide = table.pivot(index=["benchmark", "problem_id"], columns="model", values="correct")
    return open_study(tmp_path / "results.csv", tmp_path).compare("new", "old"), wide


def test_single_runs_get_a_paired_interval_over_problems_and_no_test(tmp_path):
    difference, wide = problems(tmp_path, {"gsm8k": 80})
    theirs = stats.ttest_rel(wide["new"], wide["old"]).confidence_interval()
    assert (difference.method, difference.is_tested, difference.over_problems.problems) == ("problems", False, 80)
    assert [difference.over_problems.low, difference.over_problems.high] == pytest.approx([*theirs])


def test_each_benchmark_has_the_same_weight_in_the_interval_over_problems(tmp_path):
    difference, wide = problems(tmp_path, {"gsm8k": 200, "aime24": 30})
    by_set = (wide["new"] - wide["old"]).groupby("benchmark")
    variances = by_set.var() / by_set.size() / 4
    half = (
        stats.t.ppf(0.975, variances.sum() ** 2 / (variances**2 / (by_set.size() - 1)).sum()) * variances.sum() ** 0.5
    )
    middle = by_set.mean().mean()
    assert [difference.over_problems.low, difference.over_problems.high] == pytest.approx(
        [middle - half, middle + half]
    )


def test_other_problems_give_no_interval(tmp_path):
    difference, _ = problems(tmp_path, {"gsm8k": 80}, drop=5)
    assert (difference.method, difference.over_problems) == ("numbers", None)
    assert any("different problems" in line for line in difference.notes)


def apart(planted, added=0.1, **more):
    return [planted({"old": {}}, range(5)), planted({"new": {SCORE: added}}, range(10, 15), sweep="later", **more)]


def test_a_failed_run_does_not_help_in_welchs_test(planted):
    assert compare_variants(apart(planted), "new", "old").p < 0.05
    difference = compare_variants(apart(planted, stopped={("new", 10): 17}), "new", "old")
    assert (difference.method, difference.doubt) == ("welch", Doubt.failed_runs)
    assert difference.low > 0
    assert difference.p > 0.05
    assert compare_variants(apart(planted, -0.1, stopped={("new", 10): 17}), "new", "old").p < 0.05


def test_base_models_are_the_units_if_the_sides_have_different_ones(planted):
    sources = [
        planted({name: {}}, range(2), base=base)
        for name, bases in (("old", (0, 1, 2)), ("new", (3, 4, 5)))
        for base in bases
    ]
    late = pool_sweeps(sources).metrics.query("key == @SCORE and step == 20")
    means = late.groupby(["variant", late["run_id"].astype(str).str.split("-").str[2]], observed=True)["value"].mean()
    assert compare_variants(sources, "new", "old").p == pytest.approx(
        stats.ttest_ind(means["new"], means["old"], equal_var=False).pvalue
    )


def test_runs_without_pairs_use_the_values_of_an_axis_that_both_variants_have(planted):
    cells = [("old", 4, range(3), 0.0), ("old", 8, range(3), 0.3), ("new", 4, range(5, 8), 0.0)]
    sources = [planted({name: {SCORE: added}}, seeds, axes={"rollout.n": n}) for name, n, seeds, added in cells]
    difference = compare_variants(sources, "new", "old")
    assert difference.effect == pytest.approx(compare_variants(sources[::2], "new", "old").effect)
    assert set(difference.runs.query("~used")["point"]) == {"old, rollout.n=8"}


def test_runs_without_pairs_are_compared_at_the_budget_that_all_have_reached():
    def run(cost, offset):
        steps = range(1, 41)
        return {
            SCORE: {s: offset + cost * s / 1000 for s in steps},
            keys.PERF_GENERATED_TOKENS: {s: cost * s for s in steps},
        }

    offsets = {"old": (0.10, 0.11, 0.13), "new": (0.20, 0.23, 0.21)}
    runs = imported(
        {
            (name, seed + first): run(cost + seed, offset)
            for name, first, cost in (("old", 0, 5), ("new", 10, 8))
            for seed, offset in enumerate(offsets[name])
        }
    )
    difference = compare_variants([runs], "new", "old", budget=XAxis.generated_tokens)
    assert [difference.low, difference.high] == pytest.approx(
        [*stats.ttest_ind(offsets["new"], offsets["old"], equal_var=False).confidence_interval()]
    )


def test_the_figure_has_the_interval_of_the_table(planted):
    sources = apart(planted)
    difference, drawn = (
        compare_variants(sources, "new", "old"),
        draw_difference_curves(pool_sweeps(sources), XAxis.step, "old").data,
    )
    last = drawn[(drawn["key"] == SCORE) & (drawn["x"] == 20)].iloc[0]
    assert [*last[["mean", "low", "high"]]] == pytest.approx([difference.effect, difference.low, difference.high])


def test_advice_never_names_more_than_ten_seeds():
    unclear, promising = (
        compare_variants([scores(np.add(OLD[5:], gain), OLD[:5])], "new", "old") for gain in (0.008, 0.03)
    )
    steps = [step_of(unclear), step_of(promising)]
    assert [step.action for step in steps] == [NextStepKind.new_seeds] * 2  # they have the same spread
    assert all([each.seeds for each in step.chances] == [3, 5, 10] for step in steps)
    assert all(step.text.startswith("10 new seeds of new and old would give about ± ") for step in steps)


@pytest.mark.parametrize(("new", "first_seed"), [(4, 0), (4, 40), (1, 40), (2, 0)])
def test_simulations_give_the_result_of_the_command(new, first_seed):
    difference = compare_variants([scores(NEW[:new], OLD[: 4 if new == 1 else new], first_seed)], "new", "old")
    simulated = compare_final_scores(
        np.array(NEW[:new]), np.array(OLD[: 4 if new == 1 else new]), paired=not first_seed
    )
    fields = ("effect", "low", "high", "p", "repeat_range")
    assert simulated.method == difference.method
    assert [getattr(simulated, it) for it in fields] == pytest.approx(
        [getattr(difference, it) for it in fields], nan_ok=True
    )


@pytest.mark.parametrize(
    "row", ["star, Welch", "one run outside the range of repeats", "alarm of one run, loss at the margin"]
)
def test_the_error_rate_is_about_5_percent(row):
    assert 0.02 < simulate_event_rate(row, "normal", 5, 500, is_right=False) < 0.08
