"""Failed runs are named, and never help their variant."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from scipy import stats

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.baseline_table import (
    compare_with_baseline,
    list_all_variants,
    list_table_notes,
)
from minrl.analysis.compare.comparisons import Comparisons, NoPairError, compare_variants
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.ranking import rank_variants
from minrl.analysis.compare.result_table import describe_difference
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.findings import describe_baseline_differences
from minrl.analysis.publication.tables.final import render_final_scores_markdown
from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.extras.gate import requirements
from tests.analysis.compare.detail_rows import tabulate_details
from tests.analysis.conftest import ACCURACY, ENTROPY, KL, SCORE, Planted

NAMES = {name: name for name in ("old", "new", "other")}
FINAL = keys.final_key(keys.VAL_ALL, keys.average_at(8))


def with_plan(runs: Runs) -> Runs:
    trials = runs.runs[["variant", "seed", "trial_id"]].to_dict("records")
    return replace(runs, plan={"trials": [{**trial, "axes": {}, "steps": Planted.steps} for trial in trials]})


def as_imported(runs: Runs) -> Runs:
    return replace(runs, runs=runs.runs.drop(columns="trainer.steps").assign(trial_id=pd.NA), plan=None, imported={})


def with_final(runs: Runs, shift: dict[str, float]) -> Runs:
    last = runs.metrics[(runs.metrics["key"] == SCORE) & (runs.metrics["step"] == Planted.steps)]
    final = last.assign(key=FINAL, value=last["value"] + last["variant"].map(shift).fillna(0.0))
    metrics = pd.concat([runs.metrics, final], ignore_index=True)
    return replace(runs, runs=runs.runs.assign(**{"evaluation.final_k": 8}), metrics=metrics)


def gate(
    runs: Runs, requirement: str = "accuracy >= -0.02", expected: int | None = None
) -> requirements.RequirementResult:
    [tested] = requirements.evaluate_requirements(
        Comparisons([runs], ["new", "old"]), "new", "old", [requirements.parse_requirement(requirement)], expected
    )
    return tested


def without(runs: Runs, run_ids: list[str]) -> Runs:
    table, metrics = (each[~each["run_id"].isin(run_ids)].reset_index(drop=True) for each in (runs.runs, runs.metrics))
    return replace(runs, runs=table, metrics=metrics)


# --- stars and verdicts -----------------------------------------------------------------------------------------------


def test_a_variant_whose_runs_all_diverged_comes_last_and_has_no_star(planted: Planted) -> None:
    world = {"old": {}, "new": {SCORE: 0.05}, "other": {SCORE: 0.02}}
    runs = planted(world, stopped={("new", seed): 17 for seed in range(10)})
    other, new = rank_variants(Comparisons([runs]), "old", "end_score")
    assert (other.difference.of, other.is_clear) == ("other", True)
    assert new.difference.low > 0
    assert (new.is_clear, new.is_in_doubt, new.difference.doubt) == (False, True, Doubt.failed_runs)
    assert describe_difference(new).verdict == f"depends on {Doubt.failed_runs}"
    head, rows = tabulate_details(Comparisons([runs]), "old", 1)
    assert (head[-1], rows[-1][0], rows[-1][-1]) == ("runs", "new", "10 diverged")
    assert "*" not in rows[-1][1]
    assert "failed runs" in describe_baseline_differences(runs, "old")
    assert "new: 10 diverged" in build_caption(runs)
    assert "10 (10 diverged)" in render_final_scores_markdown(runs)


def test_p_is_that_of_a_t_test_with_0_for_the_diverged_run(planted: Planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: 0.3}}, stopped={("new", 4): 12})
    last = runs.metrics[runs.metrics["key"] == SCORE].groupby(["variant", "seed"])["value"].last()
    zeroed = last["new"].mask(last["new"].index == 4, 0.0)
    difference = compare_variants([runs], "new", "old")
    assert difference.effect == pytest.approx((last["new"] - last["old"]).mean())
    assert difference.p == pytest.approx(stats.ttest_rel(zeroed, last["old"]).pvalue)
    assert difference.p < 0.05  # a lead that is large enough stays


def test_a_run_that_is_marked_as_diverged_counts_as_0_even_with_all_steps(planted: Planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: 0.05}})
    marked = replace(runs, runs=runs.runs.assign(state=np.where(runs.runs["variant"] == "new", "diverged", "done")))
    assert compare_variants([runs], "new", "old").p < 0.001
    assert compare_variants([marked], "new", "old").p == 1


def test_a_failure_does_not_hide_that_a_variant_is_worse(planted: Planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: -0.03}}, stopped={("new", 0): 12})
    assert compare_variants([runs], "new", "old").p < 0.001
    assert compare_variants([runs], "old", "new").p < 0.001


def test_failed_runs_of_the_baseline_do_not_help_it(planted: Planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: -0.03}}, stopped={("old", 0): 12})
    assert compare_variants([runs], "new", "old").is_in_doubt


def test_a_lower_kl_of_the_surviving_runs_gets_no_star(planted: Planted) -> None:
    world = {"old": {KL: 0.3}, "new": {KL: 0.29}}
    runs = planted(world, range(6), noise=0.001, stopped={("new", seed): 12 for seed in range(3)})
    difference = compare_variants([runs], "new", "old", "kl_late")
    assert (difference.n, difference.is_in_doubt) == (3, True)
    assert compare_variants([runs], "new", "old", "kl_early").p < 0.001  # measured before the runs failed


def test_a_claim_is_not_supported_by_diverged_runs(planted: Planted) -> None:
    test = ComparisonRequest("end_score", ("new",), ("old",), HypothesisKind.superiority, Direction.greater, 0.01)
    catalogue = ClaimCatalogue(NAMES, {}, {"": ""}, (Claim(1, "It is better.", (test,)),))
    world = {"old": {}, "new": {SCORE: 0.05}}
    [clean], [failed] = (evaluate_claims([planted(world, stopped=each)], catalogue) for each in ({}, {("new", 0): 12}))
    assert (clean.status, clean.doubt) == (ClaimStatus.supported, None)
    assert (failed.status, failed.doubt, failed.more_seeds) == (ClaimStatus.undecided, Doubt.failed_runs, None)


def test_a_custom_trainer_that_ends_before_its_other_runs_is_marked(planted: Planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: 0.05}}, stopped={("new", 0): 12}, **{"program.command": "train"})
    runs = replace(runs, runs=runs.runs.drop(columns="trainer.steps").assign(state="done", finish_reason="done"))
    difference = compare_variants([runs], "new", "old")
    assert (difference.mark, difference.is_in_doubt) == ("1 stopped", True)


# --- rows -------------------------------------------------------------------------------------------------------------


def test_variants_with_other_seeds_or_without_runs_keep_their_rows(planted: Planted) -> None:
    runs = with_plan(planted({"old": {}, "new": {}, "other": {}, "planned": {}}, range(6)))
    table = runs.runs
    gone = (table["variant"] == "planned") | ((table["variant"] == "other") == (table["seed"] < 3))
    runs = without(runs, list(table.loc[gone, "run_id"]))
    columns = compare_with_baseline(Comparisons([runs], list_all_variants([runs], "old")), "old")
    _, rows = tabulate_details(Comparisons([runs], list_all_variants([runs], "old")), "old", 1)
    by_variant = {each.difference.of: each.difference for each in columns[0].ranked}
    assert [(by_variant[name].method, by_variant[name].counts) for name in ("new", "other")] == [
        ("paired", (3, 3)),
        ("welch", (3, 3)),
    ]
    assert (rows[3][0], rows[3][1].strip(), rows[3][-1]) == ("planned", "-", "6 missing")
    assert any("planned seeds 0-5" in line for line in list_table_notes(columns))


def test_different_lengths_of_training_are_named(planted: Planted) -> None:
    runs = planted({"old": {}, "new": {}}, stopped={("new", seed): 10 for seed in range(10)})
    steps = np.where(runs.runs["variant"] == "new", 10, 20)
    runs = replace(runs, runs=runs.runs.assign(state="done", **{"trainer.steps": steps}))
    difference = compare_variants([runs], "new", "old", accept=True)
    assert (difference.n, difference.mark, difference.notes) == (
        10,
        "",
        ("compared after different numbers of steps: new 10, old 20",),
    )


def test_other_intervals_of_evaluation_are_no_failure(planted: Planted) -> None:
    runs = as_imported(planted({"old": {}, "new": {}}))
    rare = (runs.metrics["variant"] == "new") & (runs.metrics["key"] == SCORE) & (runs.metrics["step"] % 10 > 0)
    assert gate(replace(runs, metrics=runs.metrics[~rare])).answer is requirements.GateOutcome.shown


# --- the gate ---------------------------------------------------------------------------------------------------------


def test_the_gate_needs_a_run_for_each_of_the_baseline_unless_their_number_is_given(planted: Planted) -> None:
    runs = as_imported(planted({"old": {}, "new": {}}, range(6)))
    fewer = without(runs, ["planted-new-0-5"])
    assert gate(runs).answer is requirements.GateOutcome.shown
    assert gate(fewer).flaws == ("new seed 5 (not run)",)
    assert gate(fewer, expected=5).answer is requirements.GateOutcome.shown
    assert gate(without(fewer, ["planted-old-0-5"]), expected=6).answer is requirements.GateOutcome.opposite
    with pytest.raises(ConfigError, match="--expect-runs 5"):
        gate(runs, expected=5)


def test_the_gate_does_not_change_its_measure_if_the_final_evaluation_is_lost(planted: Planted) -> None:
    runs = with_final(planted({"old": {}, "new": {}}), {"new": -0.1})
    lost = (runs.metrics["variant"] == "new") & (runs.metrics["key"] == FINAL)
    assert gate(runs).answer is requirements.GateOutcome.opposite
    assert gate(replace(runs, metrics=runs.metrics[~lost])).flaws
    assert gate(replace(runs, metrics=runs.metrics[~lost]), "score >= -0.02").answer is requirements.GateOutcome.shown


def test_a_failed_run_of_the_baseline_is_named_and_does_not_close_the_gate(planted: Planted) -> None:
    tested = gate(planted({"old": {}, "new": {}}, stopped={("old", 2): 12}))
    assert tested.answer is requirements.GateOutcome.shown
    assert any("old seed 2 (diverged" in line for line in tested.difference.notes)


# --- random damage ----------------------------------------------------------------------------------------------------

DAMAGES = ("nan", "nan from", "inf", "cut", "crashed", "diverged", "marked", "gone", "no metric", "gap", "running")


def damaged(runs: Runs, rng: np.random.Generator, variants: list[str], key: str) -> Runs:
    """Damages some runs of these variants, preferring the worst, whose loss helps most."""
    table, metrics = runs.runs.copy(), runs.metrics.copy()
    mine = metrics[metrics["variant"].isin(variants) & (metrics["key"] == key)].groupby("run_id")["value"].mean()
    order = mine.sort_values().index if rng.random() < 0.7 else rng.permutation(mine.index)
    same = rng.choice(DAMAGES), rng.integers(1, Planted.steps)
    alike = rng.random() < 0.5
    for run in order[: rng.choice([1, 2, 3, len(order)])]:
        kind, step = same if alike else (rng.choice(DAMAGES), rng.integers(1, Planted.steps))
        points, row = metrics["run_id"] == run, table["run_id"] == run
        later, measured = points & (metrics["step"] > step), points & metrics["key"].isin([key, FINAL])
        at_end = measured & (metrics["step"] == Planted.steps)
        if kind in ("nan", "nan from", "inf"):
            metrics.loc[later & measured if kind == "nan from" else at_end, "value"] = (
                np.inf if kind == "inf" else np.nan
            )
        elif kind in ("no metric", "gap"):
            metrics = metrics[~(measured if kind == "no metric" else at_end)]
        elif kind == "gone":
            table, metrics = table[~row], metrics[~points]
        else:
            metrics = metrics if kind == "marked" else metrics[~later]
            states = {"cut": "done", "crashed": "failed", "marked": "diverged"}
            table.loc[row, "state"] = states.get(kind, kind)
    return replace(runs, runs=table.reset_index(drop=True), metrics=metrics.reset_index(drop=True))


def random_study(planted: Planted, rng: np.random.Generator, key: str) -> Runs:
    first, shift = int(rng.integers(1000)), float(rng.normal(-0.02, 0.015))
    world = {"old": {}, "new": {key: shift}, "other": {key: 0.03}}
    runs = planted(world, range(first, first + int(rng.integers(4, 8))), noise=0.012)
    kind = rng.integers(4)
    runs = with_final(runs, {"new": float(rng.normal(0, 0.02))}) if kind == 3 else runs
    return (runs, as_imported(runs), with_plan(runs), with_plan(runs))[kind]


def passes(runs: Runs, requirement: str) -> bool:
    try:
        return gate(runs, requirement).answer is requirements.GateOutcome.shown
    except ConfigError:  # exit code 2
        return False


@pytest.mark.parametrize("seed", range(12))
def test_no_damage_to_the_new_variant_opens_the_gate(planted: Planted, seed: int) -> None:
    rng = np.random.default_rng(seed)
    key, metric = [(SCORE, "accuracy"), (ACCURACY, "accuracy_late"), (ENTROPY, "entropy")][seed % 3]
    runs = random_study(planted, rng, key)
    assert passes(runs, f"{metric} >= -0.5")
    # The damaged study fails even this requirement, and so all that the intact one fails.
    assert not any(passes(damaged(runs, rng, ["new"], key), f"{metric} >= -0.5") for _ in range(5))


@pytest.mark.parametrize("seed", range(16))
def test_every_run_and_variant_of_a_damaged_study_is_used_or_named(planted: Planted, seed: int) -> None:
    rng = np.random.default_rng([1, seed])
    intact = random_study(planted, rng, SCORE)
    runs = damaged(damaged(intact, rng, ["new", "other"], SCORE), rng, [str(rng.choice([*NAMES]))], ENTROPY)
    variants = list_all_variants([runs], "old")
    try:
        columns = compare_with_baseline(Comparisons([runs], variants), "old")
    except NoPairError as error:
        reason = str(error)
    else:
        reason = None
    if reason is not None:
        assert all(variant in reason for variant in variants)
        return
    _, rows = tabulate_details(Comparisons([runs], list_all_variants([runs], "old")), "old")
    assert sorted(row[0] for row in rows) == variants
    marks = {row[0]: row[-1] if len(row) > len(columns) + 1 else "" for row in rows}
    for difference in (each.difference for column in columns for each in column.ranked):
        expected, listed = runs.runs[runs.runs["variant"].isin([difference.of, "old"])], difference.runs
        assert sorted(listed["run_id"].dropna()) == sorted(expected["run_id"])
        assert listed["used"].sum() == sum(difference.counts)
        assert ((listed["unused"] == "") == listed["used"]).all()
        assert len(listed.query("condition == 'missing'")) == sum(
            t["variant"] in (difference.of, "old") for t in runs.missing
        )
        for run in listed[~listed["used"] | (listed["condition"] != "complete")].itertuples():
            lines = [line for line in difference.notes if f": {run.variant} seed" in line]
            assert any(run.seed in seeds_in(line) for line in lines), (run, difference.notes)
            assert marks[run.variant] or run.variant == "old"


def seeds_in(line: str) -> set[int]:
    spans = line.partition(" (")[0].partition(" seed")[2].removeprefix("s").split(",")
    return {seed for span in spans for seed in range(int(span.split("-")[0]), int(span.split("-")[-1]) + 1)}
