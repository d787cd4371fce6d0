"""Variants are compared at their best values, with a test that allows for the choice."""

import json
import re
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from benchmarks.best_values import (
    CURVES,
    draw_scores,
    estimate_lead,
    measure_rates,
    run_searches,
    train_grid,
    train_search,
)
from minrl import open_study
from minrl.analysis.claims.brief import list_claim_caveats
from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.claims_file import CLAIMS_FILE, list_sweep_claims_files, load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.best_values import extend_axis, find_best_cell
from minrl.analysis.compare.brief import describe_result
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.curves import average_difference_curves, pair_runs_with_baseline, subtract_paired_curves
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.compare.request import ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.figures import draw_all_figures
from minrl.analysis.figures.sensitivity import draw_setting_sensitivity
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import is_learning_rate
from minrl.analysis.runs.frames import build_metric_table, build_run_table
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.source import open_source
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.analysis.runs.tuning import describe_tuned_settings, list_tuned_settings
from minrl.analysis.statistics.best_of import estimate_luck
from minrl.core import keys
from tests.analysis.conftest import PASS, SCORE, Planted, as_tuned

LR, ALPHA = "optim.lr_scale", "algorithm.step_params.alpha"


def make_runs(cells, axes=None):
    """cells: for each, the variant, its values of the axes, and the score of each seed. axes: those of the file."""
    rows = [(*cell[:2], seed, score) for cell in cells for seed, score in enumerate(cell[2])]
    stored = []
    for index, (variant, values, seed, _) in enumerate(rows):
        tags = {keys.TAG_SWEEP: "mine", keys.TAG_VARIANT: variant, keys.TAG_SEED: str(seed), keys.TAG_STATE: "done"}
        tags |= {keys.TAG_AXES: json.dumps(values), keys.TAG_TRIAL_ID: str(index)}
        params = {"trainer.steps": "1", LR: "1", **{key: str(value) for key, value in values.items()}}
        stored.append(StoredRun(str(index), tags, params, 0))
    table, names = build_run_table(stored)
    run = np.repeat(np.arange(len(rows), dtype=np.int32), 2)
    history = MetricHistory(
        run_ids=tuple(map(str, range(len(rows)))),
        keys=(SCORE,),
        run=run,
        key=np.zeros_like(run),
        step=np.tile([0, 1], len(rows)),
        value=np.array([value for row in rows for value in (0.1, row[3])]),
        timestamp=np.zeros(len(run), dtype=np.int64),
    )
    metrics = build_metric_table(history, table, names)
    return Runs("mine", table, metrics, names, tuple(dict.fromkeys(table["point"])), {"axes": axes or {}})


def noisy(level, key):
    return level + np.random.default_rng(key).normal(0, 0.005, 5)


def shifted_curves(rates):
    """`scaled` is `grpo` with three times the step. GRPO is best at 3."""
    cells = [(name, factor, rate) for name, factor in (("grpo", 1), ("scaled", 3)) for rate in rates]
    return [
        (name, {LR: rate}, noisy(0.5 - 0.1 * abs(np.log(factor * rate / 3)), index))
        for index, (name, factor, rate) in enumerate(cells)
    ]


def test_a_scaled_step_wins_at_a_shared_rate_and_not_at_the_best_ones():
    runs = make_runs(shifted_curves([0.333, 1, 3, 9]))
    assert "scaled is better" in describe_result(Comparisons([runs], at={LR: 1}), "grpo").answer
    result = describe_result(Comparisons([runs]), "grpo")
    assert "cannot tell scaled from grpo at their best lr_scale" in result.answer
    assert "3 for grpo; 1 for scaled" in repr(result)
    assert "may lie beyond" not in repr(result)
    assert sum("[" in line for line in result.best_values) == 2
    rings = [trace for trace in draw_setting_sensitivity(runs).figure.data if trace.marker.symbol == "circle-open"]
    assert [round(ring.x[0]) for ring in rings] == [2, 1]


def test_the_mean_and_each_value_stay_available():
    runs = make_runs(cells := shifted_curves([1, 3]))
    means = [scores.mean() for *_, scores in cells]
    mean = Comparisons([runs], at={LR: "mean"}).difference("scaled", "grpo", "score")
    assert (mean.effect, mean.holds_at) == (pytest.approx(np.mean(means[2:]) - np.mean(means[:2])), "")
    at_three = Comparisons([runs]).try_compare("scaled", "grpo", "score", {LR: 3})
    assert at_three.effect == pytest.approx(means[3] - means[1])


@pytest.mark.parametrize(
    ("axes", "line"),
    [
        ({LR: [1, 3]}, f"under axes, write {LR}: [0.333, 1, 3, 9]"),
        ({LR: [1, 3], "scaled": {LR: [1, 3]}}, f"[1, 3, 9]; under axes.scaled, write {LR}: [0.333, 1, 3]"),
    ],
)
def test_a_best_value_at_the_edge_gets_the_line_that_extends_its_axis(axes, line):
    result = describe_result(Comparisons([make_runs(shifted_curves([1, 3]), axes)]), "grpo")
    assert result.next_step.endswith(f"{line}.")
    assert "a better lr_scale for grpo and scaled may lie beyond it" in repr(result)


@pytest.mark.parametrize(
    ("axis", "tried", "best", "wider"),
    [("n", [4, 8], 8, [4, 8, 16]), ("n", [2, 3], 2, [2, 3]), ("kl", [0, 0.1, 0.2], 0.1, [0, 0.1, 0.2])],
)
def test_only_possible_values_extend_an_axis(axis, tried, best, wider):
    assert extend_axis(axis, tried, [best]) == wider


def test_a_tie_goes_to_the_middle():
    low, middle, high = (((LR, rate),) for rate in (1, 3, 9))
    assert find_best_cell({low: 0.5, middle: 0.6, high: 0.7}, {LR: [1, 3, 9]}) == high
    assert find_best_cell({low: 0.1 + 0.2, middle: 0.3, high: 0.3}, {LR: [1, 3, 9]}) == middle


def test_the_compared_metric_chooses_unless_it_has_no_better_direction(planted: Planted):
    effects = {1.0: {PASS: 0.1}, 3.0: {SCORE: 0.1}}
    runs = pool_sweeps([planted({"a": added, "b": {}}, axes={LR: rate}) for rate, added in effects.items()])
    for metric, best in ((None, 3), (PASS, 1), ("entropy_late", 3)):
        assert Comparisons([runs], choose_by=metric).best.by_variant["a"].values == {LR: best}


def test_a_value_does_not_win_by_its_surviving_runs(planted: Planted):
    safe = planted({"a": {}, "b": {}}, range(4), axes={LR: 1.0})
    risky = planted({"a": {SCORE: 0.05}, "b": {SCORE: 0.05}}, range(4), stopped={("a", 0): 7}, axes={LR: 3.0})
    best = Comparisons([safe, risky]).best
    assert [best.by_variant[name].values[LR] for name in "ab"] == [1, 3]


def test_a_variant_without_the_axis_pairs_with_each_value():
    grpo, low, high = noisy(0.4, 0), noisy(0.42, 1), noisy(0.5, 2)
    runs = make_runs([("grpo", {}, grpo), ("shaped", {ALPHA: 0.2}, low), ("shaped", {ALPHA: 0.8}, high)])
    assert runs.points == ("grpo", "shaped, alpha=0.2", "shaped, alpha=0.8")
    for at, expected in (({}, (low + high) / 2), ({ALPHA: 0.2}, low), ({ALPHA: "best"}, high)):
        difference = Comparisons([runs], at=at).difference("shaped", "grpo", "score")
        assert list(difference.units["difference"]) == pytest.approx(expected - grpo)
        assert not difference.left_out
    curves = average_difference_curves(subtract_paired_curves(runs, pair_runs_with_baseline(runs, "shaped"), SCORE))
    assert curves["mean"].iloc[-1] == pytest.approx((grpo - (low + high) / 2).mean())
    printed = repr(describe_result(Comparisons([runs]), "grpo"))
    assert "Compared at their best alpha" in printed
    assert "Only one value was tried for grpo" in printed


def test_own_values_of_any_setting_are_compared_at_the_best_ones():
    axes = {"a": {ALPHA: [1, 2]}, "b": {ALPHA: [3, 4]}}
    cells = [(name, {ALPHA: n}, noisy(n / 10, n)) for name in axes for n in axes[name][ALPHA]]
    difference = Comparisons([make_runs(cells, axes)]).difference("b", "a", "score")
    assert (difference.effect, difference.holds_at) == (pytest.approx(0.2, abs=0.01), "at their best alpha")


def test_a_task_has_no_best_value():
    cells = [(name, {"task.params.digits": n}, noisy(n / 10, n + len(name))) for name in ("a", "bb") for n in (2, 3)]
    assert not describe_result(Comparisons([make_runs(cells)]), "a").best_values


def as_cells(variant, scores):
    return [(variant, {LR: 2**index}, row) for index, row in enumerate(scores)]


def test_luck_is_subtracted_from_the_lead_and_widens_its_interval():
    rng = np.random.default_rng(3)
    scores, baseline = rng.normal(0.5, 0.01, (7, 5)), rng.normal(0.5, 0.01, 5)
    differences = scores[scores.mean(axis=1).argmax()] - baseline
    se = differences.std(ddof=1) / 5**0.5
    baseline += differences.mean() - 2.9 * se  # just significant without the correction
    runs = make_runs([*as_cells("many", scores), ("one", {}, baseline)])
    difference = Comparisons([runs]).difference("many", "one", "score")
    assert difference.luck > 0.1 * se
    assert difference.effect == pytest.approx(2.9 * se - difference.luck)
    assert difference.half_width == pytest.approx(2.776 * np.hypot(se, difference.luck), rel=1e-3)
    assert difference.p > 0.05
    assert Comparisons([runs]).difference("one", "many", "score").effect == pytest.approx(-difference.effect)


def test_luck_of_two_tied_values_is_that_of_the_higher_of_two_normal_means():
    leads = np.random.default_rng(0).normal(size=200)
    leads = (leads - leads.mean()) / leads.std(ddof=1)
    assert estimate_luck(leads[None]) == pytest.approx(0.3989 / 200**0.5, rel=0.15)


def test_a_clear_choice_has_no_luck_even_if_a_rival_has_collapsed_once():
    assert estimate_luck(np.array([[3, 4, 3.5, 3, 4], [1, 2, 1, 2, 30], [0, 0, 0, 0, 0]])) == 0


def test_each_cell_shows_the_mean_of_all_its_runs_and_marks_missing_seeds():
    levels = np.array([0.38, 0.40, 0.42, 0.47, 0.48])
    old, new = ([levels + gain + lead for gain in (0, 0.03, -0.03)] for lead in (0, 0.02))
    runs = make_runs([*as_cells("old", old), *as_cells("new", [*new[:2], new[2][:3]])])
    title, _, *rows = describe_result(Comparisons([runs]), "old").best_values
    assert title.endswith("(n) marks a mean of only n of the 5 seeds")
    assert [row.split() for row in rows] == [
        ["new", "45.0", "[48.0]", "39.0", "(3)"],
        ["old", "43.0", "[46.0]", "40.0"],
    ]


def with_search(runs, dropped):
    values = [{"variant": name, "values": {LR: rate}, "num_seeds": 2, "reason": ""} for name, rate in dropped]
    search = {"settings": [LR], "by": None, "max_added": 2, "outcome": {"dropped": values, "unneeded": []}}
    return replace(runs, plan={**runs.plan, "search": search})


def test_a_dropped_value_neither_wins_nor_limits_the_seeds_that_choose():
    scores = [[0.6, 0.6, 0.6], [0.55, 0.55, 0.55, 0.4, 0.4], [0.5] * 5]
    runs = make_runs([*as_cells("a", scores), ("b", {}, [0.4] * 5)])
    assert Comparisons([runs]).best.by_variant["a"].values == {LR: 1}
    assert Comparisons([with_search(runs, [("a", 1)])]).best.by_variant["a"].values == {LR: 4}


@pytest.mark.parametrize("curve", ["flat", "beyond the edge", "collapses above"])
def test_compare_gives_the_simulated_result_of_a_search(curve):
    rng = np.random.default_rng(1)
    by_seed = rng.normal(0.6, 0.03, 6)
    scores = {name: draw_scores(rng, 1, 6, size, CURVES[curve]) for name, size in (("a", 5), ("b", 3))}
    cells, dropped = [], []
    for name, drawn in scores.items():
        [trained], [is_dropped] = run_searches(drawn)
        rows = [row[np.isfinite(row)] for row in by_seed + trained / 200]
        cells += as_cells(name, rows)
        dropped += [(name, 2**index) for index in np.flatnonzero(is_dropped).tolist()]
    assert dropped
    difference = Comparisons([with_search(make_runs(cells), dropped)]).difference("a", "b", "score")
    simulated = estimate_lead(*map(train_search, scores.values()))
    assert np.multiply([difference.low, difference.high], 200) == pytest.approx(np.ravel(simulated.interval()))
    assert difference.n == 6
    assert not difference.left_out


@pytest.mark.parametrize("curve", ["flat", "peaked", "collapses above"])
def test_equal_methods_rarely_get_a_verdict_and_a_search_keeps_the_power(curve):
    rng = np.random.default_rng(0)
    many, one = (draw_scores(rng, 1000, 5, values, CURVES[curve]) for values in (7, 1))
    grid, search = (measure_rates(train(many), train(one)) for train in (train_grid, train_search))
    assert max(grid.errors, search.errors) <= 0.06
    assert search.power >= grid.power - 0.03
    assert grid.power > 0.45
    if curve == "flat":
        uncorrected = measure_rates(train_grid(many), train_grid(one), is_corrected=False)
        assert uncorrected.errors > 0.07
        assert uncorrected.bias == pytest.approx(1.352 / 5**0.5, abs=0.06)  # the mean of the highest of 7 normals
        assert grid.bias < 0.6 * uncorrected.bias


def test_imported_rates_are_compared_at_their_best_in_the_paper_too():
    cells = shifted_curves([0.333, 1, 3, 9])
    rows = [(name, values[LR], seed, score) for name, values, scores in cells for seed, score in enumerate(scores)]
    study = open_study(pd.DataFrame(rows, columns=["method", "lr", "seed", "accuracy"]))
    difference = study.compare("scaled", "grpo")
    assert difference.low < 0 < difference.high
    assert [note.kind for note in difference.notes] == [NoteKind.best_values]
    [curve] = study.curves("accuracy", against="grpo").itertuples()
    assert (curve.point, curve.mean) == ("scaled, lr=1", pytest.approx(difference.effect + difference.luck))
    methods = study.publication("grpo").methods()
    assert "we tuned lr over 0.333, 1, 3 and 9" in methods
    assert "3 for grpo; 1 for scaled" in methods
    assert "No tuning" not in methods


@pytest.mark.parametrize("name", ["differences", "paper_figure_1"])
def test_figures_show_each_variant_at_its_best_value(name):
    runs = open_source("papers.zip:learning_rate", Path("nowhere"))
    difference = Comparisons([runs]).difference("raftpp", "grpo", "steady_score")
    [drawing], _ = draw_all_figures(runs, XAxis.step, "grpo", [name])
    assert drawing.data["point"].str.startswith("raftpp").groupby(drawing.data["point"]).any().sum() == 1
    assert "3 for raftpp" in " ".join(re.sub("<br>", " ", str(drawing.figure.to_dict())).split())
    assert f"{100 * difference.effect:+.1f} ± {100 * difference.half_width:.1f}" in drawing.heading.finding


def test_a_variant_that_was_added_after_tune_is_not_called_tuned(planted: Planted):
    runs = as_tuned(planted({"mine": {SCORE: 0.05}, "rival": {}}, range(3)), mine=3.0)
    tuned = {**runs.plan["tuned"], "variants": {"mine": [f"{LR}=3"]}}
    runs = replace(runs, plan={"tuned": tuned, "variants": tuned["variants"]})
    assert describe_tuned_settings(runs).startswith("Tuned for mine, and not for rival")
    assert not list_tuned_settings([runs])
    assert "at the tuned values" in describe_result(Comparisons([runs]), "rival").answer


def check_lead(runs, reference=None, of="scaled", against="grpo", **options):
    """The verdict on the claim that `of` is above `against`."""
    test = ComparisonRequest("score", (of,), (against,), HypothesisKind.superiority, Direction.greater, 0.01, **options)
    claim = Claim(1, "It is better.", (test,), may_differ=("algorithm.*", "program.*"))
    catalogue = ClaimCatalogue({of: of, against: against}, reference or {}, {"": ""}, (claim,))
    return evaluate_claims([runs], catalogue)[0]


@pytest.mark.parametrize("at", [{}, {LR: 1}, {LR: "mean"}, {LR: "best"}, {ALPHA: 1}, {ALPHA: "best"}])
def test_a_claim_has_the_difference_and_the_p_of_a_comparison(at):
    cells = [
        (name, values | {ALPHA: alpha}, noisy(scores.mean() + 0.02 * alpha * (name == "grpo"), 10 * index + alpha))
        for index, (name, values, scores) in enumerate(shifted_curves([0.333, 1, 3, 9]))
        for alpha in (1, 2)
    ]
    runs = make_runs(cells)
    [finding] = check_lead(runs, at=at).findings
    difference = Comparisons([runs], at=at).difference("scaled", "grpo", "score")
    assert (finding.effect, *finding.interval) == pytest.approx((difference.effect, difference.low, difference.high))
    assert finding.p_two_sided == pytest.approx(difference.p)
    assert finding.pairs.notes == difference.notes


def test_a_scaled_step_supports_a_claim_only_at_a_shared_rate():
    runs = make_runs(shifted_curves([0.333, 1, 3]))
    verdict = check_lead(runs)
    assert verdict.status is not ClaimStatus.supported
    assert abs(verdict.deciding.effect) < 0.01
    assert verdict.tuned == (LR,)
    assert "best lr_scale by late held-out accuracy: 3 for grpo; 1 for scaled" in " ".join(
        list_claim_caveats([verdict])
    )
    assert check_lead(runs, {LR: 1}).status is ClaimStatus.supported
    assert check_lead(runs, of="grpo", against="base").deciding.effect == pytest.approx(0.4, abs=0.01)


def test_built_in_claims_name_no_learning_rate():
    for file in (CLAIMS_FILE, *list_sweep_claims_files().values()):
        assert not any(map(is_learning_rate, load_claims(file).reference))


def test_single_runs_are_compared_at_a_value_that_is_not_the_best():
    """A search leaves such runs, and the figure of effects compares them."""
    cells = [("grpo", {LR: 1}, [0.5, 0.52]), ("grpo", {LR: 3}, [0.2])]
    cells += [("mine", {LR: 1}, [0.6, 0.61]), ("mine", {LR: 3}, [0.35])]
    difference = Comparisons([make_runs(cells)]).try_compare("mine", "grpo", SCORE, {LR: 3})
    assert (difference.counts, difference.effect) == ((1, 1), pytest.approx(0.15))
