"""`minrl compare`, a claim and the gate give the same answer to the same question, for any runs."""

import json
from dataclasses import replace

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from minrl import Study, open_study
from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims, evaluate_claims_with_advice
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.compare.ranking import rank_variants
from minrl.analysis.compare.request import ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.compare.run_usage import NO_PARTNER
from minrl.analysis.runs.frames import ORIGIN
from minrl.extras.gate.requirements import GateOutcome, evaluate_requirements, parse_requirement
from minrl.records.origin import Origin
from tests.analysis.compare.test_best_values import LR, make_runs

SEEDS = range(6)
SOME_RUNS = st.sets(st.tuples(st.sampled_from(["old", "new"]), st.sampled_from(SEEDS)), max_size=2)
DESIGNS = {
    "plain": [{}],
    "rates": [{LR: 1}, {LR: 3}],
    "search": [{LR: 1}, {LR: 3}, {LR: 9}],
    "mean": [{"rollout.n": 4}, {"rollout.n": 8}],
    "both": [{LR: rate, "rollout.n": n} for rate in (1, 3) for n in (4, 8)],
}


def make_catalogue(at=None, margin=1e-6):
    test = ComparisonRequest(
        "score", ("new",), ("old",), HypothesisKind.superiority, Direction.greater, margin, at or {}
    )
    return ClaimCatalogue({"new": "new", "old": "old"}, questions={"": ""}, claims=(Claim(1, "", (test,)),))


def make_study(design="plain", lead=0.0, noise=0, missing=(), failed=(), extra=""):
    """extra: "unpaired" gives `new` other seeds, "look" records a verdict on three seeds, and "origin" an edit."""
    rng = np.random.default_rng(noise)
    levels = {"old": 0.5, "new": 0.5 + lead, "third": 0.4}
    cells = [
        (name, cell, rng.normal(level, 0.01, len(SEEDS))) for name, level in levels.items() for cell in DESIGNS[design]
    ]
    runs = make_runs(cells)
    table = runs.runs.assign(
        seed=runs.runs["seed"] + np.where(runs.runs["variant"].eq("new"), 10 * (extra == "unpaired"), 0)
    )
    names = list(zip(runs.runs["variant"], runs.runs["seed"], strict=True))
    table.loc[[name in failed for name in names], "state"] = "diverged"
    is_absent = np.array([name in missing for name in names])
    plan = {**runs.plan, "submission": "first"}
    if design == "search":
        is_absent |= table[LR].eq(9).to_numpy() & (runs.runs["seed"] > 1).to_numpy()
        dropped = [{"variant": name, "values": {LR: 9}, "num_seeds": 2, "reason": "behind"} for name in levels]
        plan["search"] = {"settings": [LR], "by": None, "outcome": {"dropped": dropped, "unneeded": []}}
    if extra == "look":
        plan["earlier_looks"] = [list(table.loc[table["seed"] < 3, "trial_id"])]
    table = table[~is_absent].reset_index(drop=True)
    metrics = runs.metrics[runs.metrics["run_id"].isin(table["run_id"])]
    seeds = dict(zip(table["run_id"], table["seed"], strict=True))
    runs = replace(runs, runs=table, metrics=metrics.assign(seed=[seeds[run] for run in metrics["run_id"]]), plan=plan)
    return with_edit(runs) if extra == "origin" else runs


def with_edit(runs):
    """Each variant has read another version of a file."""
    origins = {name: Origin({"train.py": ((0, name),)}) for name in runs.variants}
    return replace(runs, runs=runs.runs.assign(**{ORIGIN: runs.runs["variant"]}), origins=origins)


@settings(max_examples=20, derandomize=True, deadline=None, database=None)
@example(design="search", lead=0.05, noise=0, missing=set(), failed=set(), extra="look", holds_axis=False)
@example(design="both", lead=-0.05, noise=1, missing=set(), failed=set(), extra="", holds_axis=True)
@example(design="rates", lead=0.05, noise=2, missing=set(), failed=set(), extra="origin", holds_axis=False)
@example(design="mean", lead=0.05, noise=3, missing=set(), failed={("new", 0)}, extra="unpaired", holds_axis=False)
@given(
    design=st.sampled_from(list(DESIGNS)),
    lead=st.sampled_from([0.0, 0.012, 0.05, -0.012, -0.05]),
    noise=st.integers(0, 99),
    missing=SOME_RUNS,
    failed=SOME_RUNS,
    extra=st.sampled_from(["", "unpaired", "look", "origin"]),
    holds_axis=st.booleans(),
)
def test_compare_a_claim_and_the_gate_agree(design, lead, noise, missing, failed, extra, holds_axis):
    at = {"rollout.n": 8} if holds_axis and "rollout.n" in DESIGNS[design][0] else {}
    runs = make_study(design, lead, noise, missing, failed, extra)
    # Each gets its own copy, so that they share no cached result.
    [row] = rank_variants(Comparisons([replace(runs)], at=at), "old", "score", of="new")
    [verdict] = evaluate_claims([replace(runs)], make_catalogue(at))
    gate = Comparisons([replace(runs)], ["new", "old"], at)
    [required] = evaluate_requirements(gate, "new", "old", [parse_requirement("score >= 0")])
    difference, finding = row.difference, verdict.findings[0].withheld or verdict.findings[0]

    assert (finding.effect, *finding.interval) == pytest.approx((difference.effect, difference.low, difference.high))
    assert (verdict.status is not ClaimStatus.not_tested) == difference.is_tested == (extra != "origin")
    if difference.is_tested:
        assert finding.p_two_sided == pytest.approx(difference.p)
    words = {ClaimStatus.supported: "better", ClaimStatus.contradicted: "worse"}
    assert words.get(verdict.status, "") == row.verdict
    if extra == "look":
        assert NoteKind.earlier_looks in {note.kind for note in difference.notes} or missing or failed

    if any(run.unused == NO_PARTNER and run.variant == "new" for run in difference.accounts):
        [row] = rank_variants(Comparisons([runs], at=at, unpaired=True), "old", "score", of="new")  # as the gate does
    numbers = [(each.effect, each.low, each.high) for each in (required.difference, row.difference)]
    assert numbers[0] == pytest.approx(numbers[1])
    if required.flaws or required.collapses or not difference.is_tested:
        assert required.answer is GateOutcome.opposite
    elif row.verdict:  # the gate is one-sided, so it decides whenever the two-sided test does
        assert required.answer is {"better": GateOutcome.shown, "worse": GateOutcome.opposite}[row.verdict]
    elif required.answer is not GateOutcome.undecided:
        assert row.difference.unchecked_p <= 0.1


def test_a_row_at_one_value_of_an_axis_chooses_among_the_runs_with_that_value():
    runs = make_study("both", 0.02)
    held = Comparisons([runs], at={"rollout.n": 8}).difference("new", "old", "score")
    row = Comparisons([replace(runs)]).try_compare("new", "old", "score", {"rollout.n": 8})
    assert (row.effect, row.p) == pytest.approx((held.effect, held.p))


def test_all_advice_keeps_the_seeds_of_a_sweep():
    runs = make_runs([("old", {}, [0.5] * 3), ("new", {}, [0.49, 0.5, 0.51])])
    runs = replace(runs, plan={**runs.plan, "submission": "first", "file": "mine.yaml", "seeds": [0, 1, 2]})
    study = Study([runs])
    compared, required = study.table("old").record, study.require("score >= -0.01", "new", "old").record
    [verdict] = evaluate_claims_with_advice([runs], make_catalogue(margin=0.01))
    for text in (compared["next_step"]["text"], required["next_step"]["text"], verdict.more_seeds):
        assert "--add-seeds 3-" in text
        assert "--only-seeds" not in text
        assert "--confirm" not in text
    # 13 seeds with a standard deviation of 1 point: t = 2.179, and the bias of its estimate is 0.979 and 0.886.
    for forecast in (
        compared["next_step"]["chances"][-1],
        required["next_step"]["chances"][-1],
        vars(verdict.outlook.options[-1]),
    ):
        assert (forecast["pooled"], forecast["half_width"]) == (
            True,
            pytest.approx(2.179 * 0.01 / 13**0.5 * 0.979 / 0.886, rel=0.01),
        )


def test_seeds_are_tested_alone_if_no_look_can_be_recorded():
    runs = make_runs([("old", {}, [0.5] * 3), ("new", {}, [0.49, 0.5, 0.51])])
    assert "--only-seeds" in Study([runs]).table("old").brief.next_step


def test_an_unclear_interval_without_0_is_explained():
    scores = 0.5 + np.array([0.004, 0.01, 0.02, 0.022, 0.034])
    runs = make_runs(
        [("old", {}, [0.5] * 5), ("new", {}, scores), ("a", {}, [0.49, 0.51] * 2), ("b", {}, [0.51, 0.49] * 2)]
    )
    table = Study([runs]).table("old")
    assert table.frame["low"][0] > 0
    assert any("excludes 0: new. After the correction for 3 comparisons" in line for line in table.brief.caveats)
    assert "After the correction for 3 comparisons" in repr(Study([runs]).table("old", of="new"))


def test_a_baseline_file_keeps_the_luck_of_a_search(tmp_path):
    runs = make_study("rates", 0.02)
    Study([runs]).save_baseline(tmp_path / "main.json", "old")
    direct = Comparisons([runs]).difference("new", "old", "score")
    luck = json.loads((tmp_path / "main.json").read_text())["luck"]["score"]
    new = Comparisons([runs], ["new"]).runs.select(["new"])
    stored = Comparisons([new, *open_study(tmp_path / "main.json")._sources], accept=True)
    assert luck > 0
    difference = stored.difference("new", "main", "score")
    assert difference.luck == pytest.approx(-luck)
    assert difference.effect + difference.luck == pytest.approx(direct.effect + direct.luck)
