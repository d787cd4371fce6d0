"""Advice is of the user's own sweep and model: never of a shipped sweep that would train the toy instead."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from minrl.analysis.claims.catalogue import ClaimCatalogue
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.sentences import describe_verdict
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.publication.verdicts.page import render_verdicts_page
from minrl.analysis.publication.verdicts.terminal import render_verdict_overview, render_verdict_table

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

MINE = {"name": "mine", "file": "mine.yaml", "scale": "tiny", "overrides": ["model.path=/models/qwen-0.5b"]}
OF = {"model": "qwen-0.5b", "task": "math (math500)", "heldout": 500.0, "model.path": "/models/qwen-0.5b"}
ALL = load_claims()
FIRST = replace(ALL, claims=ALL.claims[:2])
VARIANTS: Mapping[str, Mapping[str, float]] = {"raft": {}, "raftpp": {}, "reinforce_rej": {}, "reinforce_rej_std": {}}


def judged(
    planted: Planted, plan: Mapping[str, Any] | None, seeds: range = range(5), claims: ClaimCatalogue = FIRST, **of: Any
) -> dict[int, ClaimVerdict]:
    """The first claim lacks runs, and the second seeds."""
    runs = planted(VARIANTS, seeds, sweep="mine", **of)
    plan = None if plan is None else {**plan, "variants": {label: [] for label in VARIANTS}}
    return {verdict.claim.id: verdict for verdict in evaluate_claims([replace(runs, plan=plan)], claims)}


def test_advice_adds_missing_runs_to_the_custom_sweep(planted: Planted) -> None:
    verdicts = judged(planted, MINE, claims=ALL, **OF)
    assert describe_verdict(verdicts[1]) == (
        "Not tested: no finished run of ppo, dpo. `minrl sweep mine.yaml` (of qwen-0.5b) with ppo, dpo among its "
        "variants (as in the built-in sweep table1) would test it."
    )
    assert "(of qwen-0.5b) with rollout.n = 8, rollout.n = 16 among its axes (as in" in describe_verdict(verdicts[14])
    texts = [describe_verdict(verdict) for verdict in verdicts.values()]
    assert not [text for text in texts if "`minrl sweep" in text and "`minrl sweep mine.yaml" not in text]


def test_more_seeds_are_those_of_the_users_own_sweep(planted: Planted) -> None:
    assert judged(planted, MINE, range(1), **OF)[2].more_seeds == "`minrl sweep mine.yaml --add-seeds 1-4`"


def test_only_a_study_with_planned_looks_left_adds_seeds_to_tested_ones(planted: Planted) -> None:
    early, last = (judged(planted, {**MINE, "looks": [3, 5]}, range(n), **OF)[2] for n in (3, 5))
    assert early.more_seeds == "`minrl sweep mine.yaml --until-decided 2 --max-seeds 5`"
    assert (last.status, last.more_seeds) == (ClaimStatus.undecided, None)


def test_a_custom_claims_file_is_named_in_the_command(planted: Planted) -> None:
    mine = replace(FIRST, file=Path("my claims.yaml"))
    verdict = judged(planted, {**MINE, "looks": [3, 5]}, range(3), mine, **OF)[2]
    assert "--claims 'my claims.yaml'`" in describe_verdict(verdict)


def test_advice_for_the_built_in_model_names_the_built_in_sweep(planted: Planted) -> None:
    built_in: list[dict[str, Any] | None] = [
        None,
        {"name": "mine", "scale": "tiny", "overrides": ["model.base_seed=1"]},
        {"name": "mine", "file": "positive_only"},
    ]
    for plan in built_in:
        assert judged(planted, plan)[1].to_run == "`minrl sweep table1`"


def test_an_older_plan_and_runs_without_one_are_no_reason_to_train_the_toy(planted: Planted) -> None:
    older = {name: MINE[name] for name in ("name", "scale", "overrides")}
    assert judged(planted, older, **OF)[1].to_run.startswith("`minrl sweep mine.yaml` (of qwen-0.5b) with ppo, dpo")
    alone = judged(planted, None, range(1), **OF)
    assert alone[1].to_run.startswith("a sweep file of these runs' settings (of qwen-0.5b) with ppo, dpo")
    assert alone[2].more_seeds is None


def test_model_task_and_problems_stand_on_the_page_and_the_terminal(planted: Planted) -> None:
    verdicts = list(judged(planted, MINE, **OF).values())
    words = "Runs of qwen-0.5b; math (math500), 500 held-out problems"
    assert words in render_verdicts_page(verdicts, "Claims")
    console = Console(width=80, record=True)
    console.print(render_verdict_table(verdicts, 80))
    lines = console.export_text().splitlines()
    assert lines[0].strip() == words
    assert max(map(len, lines)) <= 80


def test_an_overview_has_a_line_for_each_tested_claim_and_counts_the_others(planted: Planted) -> None:
    verdicts = list(judged(planted, MINE, **OF).values())
    console = Console(width=80, record=True)
    console.print(render_verdict_overview(verdicts, 80))
    lines = console.export_text().splitlines()
    tested = [each for each in verdicts if each.status is not ClaimStatus.not_tested]
    assert max(map(len, lines)) <= 80
    numbered = [int(line.split()[1]) for line in lines if line.startswith(("yes ", "no ", "unclear "))]
    assert sorted(numbered) == [each.claim.id for each in tested]
    assert f" of {len(tested)} claim" in lines[0]
    assert sum(line.startswith("Not tested: ") for line in lines) == 1


def test_runs_without_early_steps_need_a_longer_sweep(planted, monkeypatch):
    monkeypatch.setattr(planted, "steps", 3)
    verdicts = evaluate_claims([planted({"grpo": {}, "raftpp": {}})], replace(ALL, claims=ALL.claims[5:6]))
    assert verdicts[0].status is ClaimStatus.not_tested
    assert "4 steps" in verdicts[0].to_run
