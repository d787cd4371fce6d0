"""The size of a study that finds the relevant difference, and the steps that come before any such plan."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np
import pandas as pd
import pytest
from rich.console import Console

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, HypothesisKind
from minrl.analysis.claims.evaluate import evaluate_claims, with_next_steps
from minrl.analysis.claims.outlook import describe_claim_next_step
from minrl.analysis.claims.sentences import describe_verdict, format_corrected_p
from minrl.analysis.claims.study_size import _forecast_evaluation_noise, build_seed_plan
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.interval_width import WidthAnalyzer, WidthBreakdown
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.cost import SeedCost, estimate_seed_cost
from minrl.analysis.measures.evaluation_time import FINAL_EVAL_TIME_RATIO
from minrl.analysis.publication.verdicts.terminal import render_next_step, render_verdict_overview
from minrl.analysis.runs import Runs
from minrl.analysis.runs.slices import select_by_seeds
from minrl.analysis.statistics.power import sample_size_for_estimated_sd
from minrl.analysis.statistics.variance_components import VarianceComponents
from minrl.core import keys
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted


@pytest.fixture
def runs(planted: Planted) -> Runs:
    """Six seeds whose spread is too large to decide: a trial takes 57 seconds, and is evaluated again a day later."""
    made = planted({"grpo": {}, "mine": {SCORE: 0.005}}, range(6), noise=0.02, sweep="ours")
    place = {run: number for number, run in enumerate(made.runs["run_id"])}
    seconds = made.metrics["run_id"].map(place) * 60 + made.metrics["step"] * 3
    times = pd.Timestamp(0, tz="UTC") + pd.to_timedelta(seconds, unit="s")
    later = made.metrics["key"].eq(SCORE) & made.metrics["step"].eq(20)
    times = times.mask(later, times + pd.Timedelta(days=1))
    return replace(made, metrics=made.metrics.assign(timestamp=times), plan={"file": "ours.yaml", "variants": {}})


def decided(runs: Runs, endpoint: str = "end_score") -> ClaimVerdict:
    tests = (ComparisonRequest(endpoint, ("mine",), ("grpo",), HypothesisKind.equivalence, relevant=0.01),)
    catalogue = ClaimCatalogue({"mine": "mine", "grpo": "grpo"}, {}, {"": ""}, (Claim(1, "They are equal.", tests),))
    [verdict] = with_next_steps(evaluate_claims([runs], catalogue), [runs], catalogue)
    return verdict


@pytest.fixture
def noisy(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nine tenths of the variance of every interval are noise, of 4 responses to each problem."""

    def of(self: WidthAnalyzer, endpoint: str, pairs: UnitDifferences, about: object = None) -> WidthBreakdown:
        variance = float(np.var(pairs.values, ddof=1)) / len(pairs.values)
        return WidthBreakdown(VarianceComponents(0.9 * variance, 0.0, 0.1 * variance, 0.0), 4, 96)

    monkeypatch.setattr(WidthAnalyzer, "decompose", of)


def test_a_claim_that_needs_many_seeds_gets_no_command(runs: Runs) -> None:
    verdict = decided(runs)
    assert verdict.needed is not None
    assert verdict.needed[0] > 40
    assert verdict.more_seeds is None
    assert "already excluded" in describe_claim_next_step(verdict)
    assert str(verdict.needed[0]) not in describe_claim_next_step(verdict)


@pytest.mark.usefixtures("noisy")
def test_fewer_seeds_are_enough_with_a_better_evaluation(runs: Runs) -> None:
    """60 of 64 parts of the noise go."""
    verdict = decided(runs)
    sd = float(verdict.findings[0].pairs.values.std(ddof=1))
    assert build_seed_plan(64, verdict, SeedCost()).units == sample_size_for_estimated_sd(
        0.01, sd, 5, verdict.level, noise=0.9 * sd**2, left=4 / 64
    )
    assert "90% of the variance is evaluation noise" in describe_claim_next_step(verdict)


def test_a_seed_costs_its_training_and_its_responses(runs: Runs) -> None:
    """A trial draws 4 responses to each problem in 2 seconds after training, which is half of the logged time."""
    times = runs.metrics[runs.metrics["key"] == SCORE].assign(
        key=keys.timing_key("evaluate"), value=2 / FINAL_EVAL_TIME_RATIO
    )
    settings = runs.runs.assign(**{"evaluation.k": 4, "heldout": 96})
    cost = estimate_seed_cost(replace(runs, metrics=pd.concat([runs.metrics, times]), runs=settings))
    assert (cost.training, cost.response) == pytest.approx((2 * 57, 2 * 2 / 4))


def test_a_pause_is_no_training_time(runs: Runs) -> None:
    pause = pd.to_timedelta((runs.metrics["step"] > 10).astype(int), unit="h")
    paused = replace(runs, metrics=runs.metrics.assign(timestamp=runs.metrics["timestamp"] + pause))
    assert pause.any()
    assert estimate_seed_cost(paused).training == pytest.approx(2 * 57)


def test_a_new_evaluation_uses_all_held_out_problems(runs: Runs, monkeypatch: pytest.MonkeyPatch) -> None:
    """With 64 responses to 192 problems, not 4 to 96, 1/32 of the responses' variance is left, 1/2 of the problems'."""
    variance = 1e-4
    parts = VarianceComponents(0.6 * variance, 0.3 * variance, 0.1 * variance, 0.0)
    monkeypatch.setattr(WidthAnalyzer, "decompose", lambda *_: WidthBreakdown(parts, 4, 96))
    settings = {"heldout": 96, "task.params.heldout_problems": 192, "evaluation.k": 4}
    verdict = decided(replace(runs, runs=runs.runs.assign(**settings)))
    noise = _forecast_evaluation_noise(verdict.findings[0], 64, 192)
    assert (noise.variance, noise.left) == pytest.approx((0.9 * variance * 6, (0.6 / 32 + 0.3 / 2) / 0.9))


def test_two_seeds_are_too_few_to_plan_a_sample_size(runs: Runs) -> None:
    few = replace(runs, runs=runs.runs[runs.runs["seed"] < 2])
    verdict = decided(few)
    assert verdict.needed is None
    assert verdict.more_seeds == "`minrl sweep ours.yaml --add-seeds 2-5` for about 8 min"
    console = Console(width=200, record=True)
    console.print(render_verdict_overview([verdict], 80), render_next_step([verdict]), sep="\n")
    printed = console.export_text()
    assert "for a first test (claim 1).\n  minrl sweep ours.yaml --add-seeds 2-5" in printed
    assert printed.startswith("2 seeds")
    assert "too few to test a claim" in printed


def test_a_claim_with_too_few_runs_for_a_test_has_no_p(runs: Runs) -> None:
    few = replace(runs, runs=runs.runs[runs.runs["seed"] < 2])
    assert format_corrected_p(decided(few)) == "-"
    assert format_corrected_p(decided(runs)) != "-"


def with_planned_seeds(runs, seeds, variant="mine"):
    """The runs, in a sweep that also plans these seeds of one variant."""
    begun = runs.runs[["variant", "seed", "trial_id"]].to_dict("records")
    left = [{"variant": variant, "seed": seed, "trial_id": f"left-{seed}"} for seed in seeds]
    trials = [{**trial, "axes": {}, "steps": 20} for trial in (*begun, *left)]
    return replace(runs, plan={**runs.plan, "trials": trials})


@pytest.mark.parametrize("done", [2, 6])
def test_an_unfinished_sweep_is_finished_before_seeds_are_added(runs, done):
    verdict = decided(with_planned_seeds(select_by_seeds(runs, range(done)), range(done, 10)))
    assert verdict.outlook is None
    assert describe_verdict(verdict).endswith("Finish the planned trials first: `minrl sweep ours.yaml`.")
    assert "add seeds" not in describe_verdict(verdict)


def test_trials_that_the_claim_does_not_use_need_not_be_finished(runs):
    assert decided(with_planned_seeds(runs, range(6), variant="other")).outlook
    assert decided(select_by_seeds(with_planned_seeds(runs, []), range(2, 6))).outlook
