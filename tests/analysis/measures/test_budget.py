"""Pairs of runs at equal tokens, samples or time, against values worked by hand."""

from dataclasses import replace

import pytest

from minrl.analysis.measures.budget import EqualBudgetCurves, check_budget_supported
from minrl.analysis.measures.cumulative_cost import read_cumulative_cost
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.errors import ConfigError
from tests.analysis.measures.test_endpoints import history

TOKENS, SCORE = keys.PERF_GENERATED_TOKENS, "val/all/average_at_4"
# 120 tokens are what both have generated: step 12 of 20 for the cheap run, step 4 of 4 for the dear one.
RUNS = {
    "cheap": {
        TOKENS: {s: 10.0 * s for s in range(1, 21)},
        SCORE: {0: 0.1, 10: 0.3, 20: 0.4},
        keys.ROLLOUT_ENTROPY: {s: 2.0 - 0.1 * s for s in range(1, 21)},
    },
    "dear": {
        TOKENS: {s: 30.0 * s for s in range(1, 5)},
        SCORE: {0: 0.1, 2: 0.2, 4: 0.5},
        keys.ROLLOUT_ENTROPY: {1: 2.0, 2: 1.0, 3: 1.0, 4: 0.6},
    },
}


def gap(endpoint: str, runs: Runs | None = None, x: XAxis = XAxis.generated_tokens) -> float:
    histories = RunHistories(history(RUNS) if runs is None else runs)
    levels = EqualBudgetCurves(histories, x).measure_runs(ENDPOINTS[endpoint], ["dear", "cheap"])
    return levels.get("dear", float("nan")) - levels.get("cheap", float("nan"))


def test_evaluations_are_interpolated_and_averaged_over_a_quarter_of_the_budget() -> None:
    """Late is from 90 to 120 tokens. The cheap run has 0.28 at 90, 0.3 at 100 and 0.32 at 120."""
    assert gap("score") == pytest.approx((0.35 + 0.5) / 2 - (10 * 0.29 + 20 * 0.31) / 30)
    assert gap("score_early") == pytest.approx((0.1 + 0.15) / 2 - (0.1 + 0.16) / 2)


def test_metrics_of_training_are_averaged_over_a_quarter_of_the_budget() -> None:
    """Late is from step 3 to 4 of the dear run, and from step 9 to 12 of the cheap one."""
    assert gap("entropy_late") == pytest.approx((1.0 + 0.6) / 2 - (1.1 + 0.8) / 2)


def test_a_run_that_diverged_keeps_its_last_accuracy_and_has_no_late_entropy() -> None:
    """Otherwise both would be compared where the run diverged, and its failure would not count."""
    runs = history(RUNS, steps=[20, 8])
    runs = replace(runs, runs=runs.runs.assign(state=["done", "diverged"]))
    assert gap("score", runs) == pytest.approx(0.5 - (0.35 + 0.4) / 2)
    assert gap("entropy_late", runs) != gap("entropy_late", runs)  # NaN


def test_several_runs_on_one_side_are_averaged_at_what_all_have_spent() -> None:
    """Of 120 tokens, although two of the three runs have generated 200."""
    both = {**RUNS, "other": RUNS["cheap"]}
    budget = EqualBudgetCurves(RunHistories(history(both)), XAxis.generated_tokens)
    late = {"dear": (0.35 + 0.5) / 2, "cheap": (10 * 0.29 + 20 * 0.31) / 30}
    assert budget.measure_runs(ENDPOINTS["score"], [*both]) == pytest.approx(late | {"other": late["cheap"]})


def test_samples_include_those_of_dynamic_sampling() -> None:
    tokens = {TOKENS: {1: 5.0, 2: 9.0}}
    runs = history({"plain": tokens, "resampled": tokens | {keys.BATCH_FURTHER_PROMPTS: {1: 3.0, 2: 1.0}}})
    runs.runs["rollout.n"], runs.runs["rollout.prompts_per_step"] = 4, 10
    runs.runs["algorithm.rejected"] = ["drop", "resample"]
    samples = read_cumulative_cost(runs, XAxis.samples)
    assert samples["plain"].tolist() == [40, 80]
    assert samples["resampled"].tolist() == [52, 96]
    uncounted = replace(runs, metrics=runs.metrics[runs.metrics["key"] == TOKENS])
    assert list(read_cumulative_cost(uncounted, XAxis.samples)) == ["plain"]


def test_what_has_no_value_at_a_budget_is_rejected() -> None:
    with pytest.raises(ConfigError, match="final_score is measured only at the end"):
        check_budget_supported("final_score", XAxis.samples)
    with pytest.raises(ConfigError, match="entropy_half_step is not supported"):
        check_budget_supported("entropy_half_step", XAxis.samples)
    check_budget_supported("final_score", XAxis.step)
    with pytest.raises(ConfigError, match="no sampled responses"):
        gap("score", x=XAxis.samples)
