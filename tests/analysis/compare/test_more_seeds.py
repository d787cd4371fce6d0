"""Forecasts for new seeds, compared with simulated studies that scipy tests."""

import numpy as np
import pytest
from scipy import stats

from benchmarks.few_seeds import compare_final_scores
from minrl.analysis.compare.advice import NextStep, NextStepKind, SeedSupply, advise_on_difference, suggest_next_step
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.more_seeds import StudyDesign, design_follow_up, format_plus_minus
from minrl.analysis.compare.ranking import apply_holm_correction
from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import estimate_mean
from minrl.extras.gate import requirements
from minrl.extras.gate.lines import suggest_gate_next_step

SD = 0.02  # of a pair's difference


def study(seeds: int, sd: float, mean: float = 0.0) -> PairedDifference:
    """Accuracies whose differences have exactly this mean and spread."""
    return compare_final_scores(0.5 + mean + sd * stats.zscore(np.arange(seeds), ddof=1), np.full(seeds, 0.5), True)


def step_of(difference: PairedDifference, seconds: float | None = None) -> NextStep:
    step = suggest_next_step(apply_holm_correction([difference])[0], SeedSupply(seconds))
    assert step is not None
    return step


@pytest.mark.parametrize("first", [3, 10])
def test_new_seeds_give_the_printed_half_width_on_average(first: int) -> None:
    rng = np.random.default_rng(0)
    olds = [estimate_mean(each) for each in rng.normal(0, SD, (3000, first))]
    for more in (3, 5, 10):
        low, high = stats.ttest_1samp(rng.normal(0, SD, (20_000, more)), 0, axis=1).confidence_interval()
        printed = np.mean([design_follow_up(each, more).half_width() for each in olds])
        assert printed == pytest.approx(np.mean(high - low) / 2, rel=0.03)


def test_the_chance_is_the_rate_of_stars_at_two_points() -> None:
    rng = np.random.default_rng(0)
    for each in advise_on_difference(study(200, SD)).options:
        p = stats.ttest_1samp(rng.normal(0.02, SD, (20_000, each.seeds)), 0, axis=1, alternative="greater").pvalue
        assert (each.difference, each.chance) == pytest.approx((0.02, np.mean(p <= 0.025)), abs=0.01)


def test_the_power_of_equivalence_is_its_rate_without_a_difference() -> None:
    new = np.random.default_rng(0).normal(0, SD, (20_000, 10))
    sides = [stats.ttest_1samp(sign * new, 0.02, axis=1, alternative="less").pvalue for sign in (1, -1)]
    real = np.mean(np.maximum(*sides) <= 0.025)
    assert StudyDesign(SD / 10**0.5, 9).power(0.02, 0.025, is_equivalence=True) == pytest.approx(real, abs=0.01)


def test_the_chance_of_the_gate_is_the_rate_at_which_an_unchanged_trainer_passes() -> None:
    requirement = requirements.parse_requirement("accuracy >= -0.015")
    tested = suggest_gate_next_step(requirements.decide_requirement(requirement, study(200, SD, -0.015)))
    new = np.random.default_rng(0).normal(0, SD, (20_000, 10))
    real = np.mean(stats.ttest_1samp(new, -0.015, axis=1, alternative="greater").pvalue <= 0.05)
    assert (tested.chances[-1].difference, tested.chances[-1].chance) == pytest.approx((0.015, real), abs=0.01)


@pytest.mark.parametrize(("margin", "action"), [(-0.02, NextStepKind.new_seeds), (-0.002, NextStepKind.stop)])
def test_the_gate_advises_new_seeds_only_if_they_can_resolve_the_margin(margin: float, action: NextStepKind) -> None:
    tested = requirements.decide_requirement(requirements.Requirement("accuracy", True, margin), study(4, SD, margin))
    step = suggest_gate_next_step(tested)
    assert step is not None
    assert (step.action, "± 1.5 points" in step.text) == (action, True)  # 2.262 x 2 / sqrt(10) x 0.973 / 0.921


def test_a_lucky_difference_changes_neither_the_advice_nor_its_numbers() -> None:
    lucky, level = (step_of(study(3, 0.025, mean), 972) for mean in (0.05, 0.0))
    assert (lucky.action, lucky.text) == (level.action, level.text)
    assert [each.chance for each in lucky.chances] == pytest.approx([each.chance for each in level.chances])
    assert lucky.action is NextStepKind.new_seeds
    assert "(2.7 h) would give about ± 2.0 points" in lucky.text  # 2.262 x 2.5 / sqrt(10) x 0.973 / 0.886


@pytest.mark.parametrize(("seeds", "sd"), [(10, SD), (3, 0.002)], ids=["no narrower", "already narrow"])
def test_new_seeds_that_add_little_are_not_advised(seeds: int, sd: float) -> None:
    assert step_of(study(seeds, sd)).action is NextStepKind.stop


def test_seeds_count_on_each_fixed_base_model_and_are_pooled_at_planned_looks() -> None:
    old = estimate_mean(np.arange(6.0), looks=PlannedLooks((6, 10)))
    alone, on_two, pooled = (
        design_follow_up(old, 4),
        design_follow_up(old, 4, bases=2),
        design_follow_up(old, 4, pooled=True),
    )
    assert (alone.df, on_two.df, pooled.df) == (3, 6, 9)
    assert (on_two.se, pooled.se) == pytest.approx((alone.se / 2**0.5, alone.se * 0.4**0.5))
    assert pooled.half_width() > 1.05 * StudyDesign(pooled.se, 9).half_width()


def test_the_interval_of_a_ratio_is_in_percent() -> None:
    assert format_plus_minus(np.log(1.25), "", "log ratio") == "± 25%"
