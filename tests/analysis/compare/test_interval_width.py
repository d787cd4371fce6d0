"""How much of an interval's width is evaluation noise: read from what runs record of their evaluations."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
import pytest

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.interval_width import WidthAnalyzer, WidthBreakdown, describe_evaluation_noise
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.evaluations import RecordedEvaluations, compute_problem_differences
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.statistics.variance_components import VarianceComponents
from minrl.core import keys
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.records.solve_counts import write_solve_counts

if TYPE_CHECKING:
    from tests.analysis.conftest import Store

K, PROBLEMS = 4, 12


def group(number: int, correct: np.ndarray) -> Group:
    problem = Problem(str(number), "?", "1", "all", "1")
    verdicts = tuple(Verdict.correct if each else Verdict.wrong for each in correct)
    return Group(problem, tuple(Rollout(problem, i, (1,), (2,), "1", "stop") for i in range(K)), verdicts)


@pytest.fixture
def recorded(empty_store: Store, tmp_path: Path) -> Store:
    """Two variants that differ by chance alone, with two late evaluations."""
    rng = np.random.default_rng(0)
    for seed in range(4):
        for variant in ("grpo", "mine"):
            drawn = {step: rng.uniform(size=(PROBLEMS, K)) < 0.5 for step in (7, 8)}
            accuracy = {0: 0.5} | {step: float(correct.mean()) for step, correct in drawn.items()}
            run_id = empty_store.trial(
                "ours", variant, seed, {keys.val_key(keys.VAL_ALL, keys.average_at(K)): accuracy}
            )
            for step, correct in drawn.items():
                file = tmp_path / run_id / f"step_{step}.parquet"
                write_solve_counts(file, [group(number, row) for number, row in enumerate(correct)])
                empty_store.client.log_artifact(run_id, str(file), "eval")
    return empty_store


def test_noise_and_its_remedy_are_reported_for_a_sweep_and_an_archive(recorded: Store, tmp_path: Path) -> None:
    runs = load_sweep_runs(recorded.uri, "ours")
    advice = describe_evaluation_noise(Comparisons([runs]), ["mine"], "grpo")
    assert advice is not None
    assert (
        "of the variance behind this interval is evaluation noise: `minrl reevaluate ours` would remove 88%" in advice
    )
    write_archive(tmp_path / "ours.zip", [runs])
    archived = describe_evaluation_noise(Comparisons(read_archive(tmp_path / "ours.zip")), ["mine"], "grpo")
    assert archived == advice.replace("`minrl reevaluate ours`", "64 responses to each problem")
    for run_id in runs.runs["run_id"]:
        recorded.client.log_metric(run_id, "evaluations/k-64/final/all/average_at_64", 0.5, step=8)
    evaluated = describe_evaluation_noise(Comparisons([load_sweep_runs(recorded.uri, "ours")]), ["mine"], "grpo")
    assert evaluated == advice.replace("`minrl reevaluate ours`", "their evaluation k-64")


def test_the_variance_components_match_the_interval(recorded: Store) -> None:
    runs = load_sweep_runs(recorded.uri, "ours")
    difference = Comparisons([runs]).difference("mine", "grpo", "score")
    table = runs.runs.pivot(index="seed", columns="variant", values="run_id")
    weights = [{row.mine: 1.0, row.grpo: -1.0} for row in table.itertuples()]
    pairs = UnitDifferences(difference.units["difference"].to_numpy(), ("0",) * 4, tuple(range(4)), weights=weights)
    width = WidthAnalyzer([runs]).decompose("score", pairs)
    assert width is not None
    assert (width.responses, width.problems) == (2 * K, PROBLEMS)
    assert width.parts.total == pytest.approx(np.var(pairs.values, ddof=1) / 4)
    assert WidthAnalyzer([runs]).decompose("accuracy_late", pairs) is None


def test_runs_without_recorded_responses_get_no_noise_advice(empty_store: Store) -> None:
    for seed in range(3):
        for variant in ("grpo", "mine"):
            accuracy = {keys.val_key(keys.VAL_ALL, keys.average_at(K)): {8: 0.1 * seed}}
            empty_store.trial("ours", variant, seed, accuracy)
    assert describe_evaluation_noise(Comparisons([load_sweep_runs(empty_store.uri, "ours")]), ["mine"], "grpo") is None


def test_shared_sampling_noise_cancels_in_a_difference() -> None:
    outcomes = np.array([[[1, 1, 0, 0], [1, 0, 0, 0]]], dtype=float)  # one evaluation of two problems
    first = RecordedEvaluations(("a", "b"), outcomes.sum(axis=-1), outcomes, 4, 1)
    other = np.array([[[1, 1, 0, 0], [0, 0, 0, 0]]], dtype=float)
    second = RecordedEvaluations(("a", "b"), other.sum(axis=-1), other, 4, 1)
    difference = compute_problem_differences([first, second], [1.0, -1.0])
    assert difference.values.tolist() == [0.0, 0.25]
    # Problem b: one response of four differs, so a variance of 1/4 over four responses; then a mean of two problems.
    assert difference.noise == pytest.approx(0.25 / 4 / 2 / 2)
    counts = [RecordedEvaluations(each.problems, each.counts, None, 4, 1) for each in (first, second)]
    # As if independent: 1/3 a response of a, twice, and 1/4 of b.
    assert compute_problem_differences(counts, [1.0, -1.0]).noise == pytest.approx((2 / 3 + 1 / 4) / 4 / 2 / 2)


def test_an_interval_that_is_precise_already_needs_no_advice() -> None:
    parts = VarianceComponents(responses=3.0, problems=0.0, training=1.0, bases=0.0)
    assert WidthBreakdown(parts, 16, 96).narrower == pytest.approx(1 - np.sqrt(1 - 0.75 * 0.75))
    assert WidthBreakdown(parts, 64, 96).narrower == 0
    assert WidthAnalyzer([]).advice([WidthBreakdown(parts, 64, 96)], []) is None
    assert WidthAnalyzer([]).advice([None], []) is None
