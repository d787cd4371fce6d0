"""The short comparison shows greedy accuracy, pass@k, entropy and KL as columns, and keeps controls apart."""

import re
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest
from scipy import stats

import minrl
from minrl.analysis.claims.brief import list_claim_caveats
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.brief import build_brief
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.settings import list_control_variants
from minrl.sweeps.planning.power.noise import measure_seed_noise
from minrl.sweeps.planning.power.statements import load_paper_statements

CONTROL = "shuffled_rewards"
GREEDY = "averaged/all/greedy_accuracy"


@pytest.fixture(scope="module")
def runs():
    return read_archive(Path(minrl.__file__).parent / "analysis" / "shipped" / "paper_asdiv.zip")[0]


def summarize(runs, **options):
    comparisons = Comparisons([runs])
    return build_brief(comparisons, compare_with_baseline(comparisons, "grpo", **options))


def read_cells(brief):
    """The table of other measures, by row and heading. Cells end where their headings do."""
    head, *rows = brief.other_measures[1:]
    ends = {match[0]: match.end() + (match[0] in ("entropy", "KL")) for match in re.finditer(r"\S+( off)?", head)}
    return {
        row.split("  ")[0]: {
            heading: row.ljust(end)[:end].rstrip("\n").split("  ")[-1].strip() for heading, end in ends.items()
        }
        for row in rows
    }


def read_by_seed(runs, variant, key):
    return runs.metrics.query("variant == @variant and key == @key").sort_values("seed")["value"].to_numpy()


def copy_metric(runs, source, key, change=lambda rows: rows):
    added = change(runs.metrics[runs.metrics["key"] == source]).assign(key=key)
    return replace(runs, metrics=pd.concat([runs.metrics, added], ignore_index=True))


def test_pass_at_k_comes_from_the_weights_of_the_main_result(runs):
    cells = read_cells(summarize(runs))
    of, against = (read_by_seed(runs, variant, "averaged/all/pass_at_4") for variant in ("reinforce", "grpo"))
    low, high = stats.ttest_rel(of, against).confidence_interval()
    assert cells["reinforce"]["pass@4"] == f"{100 * (of - against).mean():+.1f} ± {50 * (high - low):.1f}"
    assert cells["grpo"]["pass@4"] == f"{against.mean():.1%}"
    for heading, metric in (("pass@4", "pass_at_4"), ("sampled", "average_at_4")):
        assert cells["base model"][heading] == f"{read_by_seed(runs, 'grpo', f'base_final/all/{metric}').mean():.1%}"
    assert "greedy" not in cells["grpo"]


def test_greedy_accuracy_has_a_column_and_no_verdict(runs):
    brief = summarize(copy_metric(runs, "averaged/all/pass_at_4", GREEDY))
    cells = read_cells(brief)
    assert cells["raftpp"]["greedy"] == cells["raftpp"]["pass@4"]
    assert (brief.answer, brief.table) == (summarize(runs).answer, summarize(runs).table)


def test_a_greedy_score_of_only_some_seeds_is_not_shown_next_to_the_result_of_all(runs):
    partial = copy_metric(
        runs, "averaged/all/pass_at_4", GREEDY, lambda rows: rows.query("variant != 'raftpp' or seed > 3")
    )
    cells = read_cells(summarize(partial))
    assert cells["raftpp"]["greedy"] == "-"
    assert cells["reinforce"]["greedy"] == cells["reinforce"]["pass@4"]


def test_entropy_and_kl_have_columns_and_no_sentence(runs):
    brief = summarize(runs)
    cells = read_cells(brief)
    late = runs.metrics.query("key == 'rollout/entropy' and step > 18").groupby("variant")["value"].mean()
    assert cells["raftpp"]["entropy"] == f"{late['raftpp'] - late['grpo']:+.3f}*"
    assert cells["raftpp"]["KL"] == "\N{MULTIPLICATION SIGN}1.03"
    assert not any("entropy" in line for line in brief.caveats)


@pytest.mark.parametrize(("share", "shown"), [(0.02, None), (0.4, "40.0%")])
def test_cut_off_responses_have_a_column_if_they_are_many(runs, share, shown):
    def set_share(rows):
        return rows.assign(value=(rows["variant"] == "raftpp") * share)

    cells = read_cells(summarize(copy_metric(runs, "averaged/all/pass_at_4", "averaged/all/cut_off_frac", set_share)))
    assert cells["raftpp"].get("cut off") == shown


@pytest.mark.parametrize(
    ("metric", "shares", "expected"),
    [
        ("cut_off_frac", {"reinforce": 0.3, "grpo": 0.1}, "were cut off (grpo 10%, reinforce 30%)"),
        ("unparsable_frac", {"reinforce": 0.3, "grpo": 0.1}, "had no readable answer (grpo 10%, reinforce 30%)"),
        ("unparsable_frac", {"reinforce": 0.95, "grpo": 0.9}, "had no readable answer (grpo 90%, reinforce 95%)"),
        ("unparsable_frac", {"reinforce": 0.11, "grpo": 0.1}, None),  # too few
        ("unparsable_frac", {"reinforce": 0.1, "grpo": 0.3}, None),  # the better variant has more
    ],
)
def test_unanswered_responses_are_reported_if_they_may_explain_a_difference(runs, metric, shares, expected):
    pair = runs.select(["grpo", "reinforce"])
    key = "averaged/all/average_at_4"
    loss = read_by_seed(pair, "grpo", key).mean() - read_by_seed(pair, "reinforce", key).mean()
    assert 0 < loss < 0.4

    def set_share(rows):
        return rows.assign(value=rows["variant"].astype(str).map(shares))

    caveats = summarize(copy_metric(pair, key, f"averaged/all/{metric}", set_share)).caveats
    lines = [line for line in caveats if line.startswith("Responses that")]
    assert lines == ([f"Responses that {expected} may explain these results."] if expected else [])


def test_a_control_has_a_row_but_no_place_in_the_headline(runs):
    brief = summarize(runs)
    assert CONTROL not in " ".join([brief.answer, *brief.caveats, brief.next_step])
    assert brief.table[-1].startswith(CONTROL)
    assert "control; 1 of 12 collapsed" in brief.table[-1]


def test_a_question_about_the_control_is_answered(runs):
    assert summarize(runs, of=CONTROL).answer.startswith(f"{CONTROL} is worse")


def test_controls_are_found_by_their_settings(runs):
    assert list_control_variants(runs) == [CONTROL]
    is_random = runs.runs["variant"] == "reinforce"
    table = runs.runs.assign(**{"algorithm.advantage": None, "algorithm.random_reward": is_random.map({True: 0.5})})
    assert list_control_variants(replace(runs, runs=table)) == ["reinforce"]


def test_a_control_does_not_raise_the_estimate_of_noise(runs):
    methods = runs.select([variant for variant in runs.variants if variant != CONTROL])
    assert measure_seed_noise(runs) == measure_seed_noise(methods)
    assert 0.016 < measure_seed_noise(runs).accuracy_sd < 0.028


def test_claims_repeat_neither_the_shares_of_their_rows_nor_the_collapse_of_the_control(runs):
    caveats = list_claim_caveats(evaluate_claims([runs], catalogue=load_paper_statements()))
    [caveat] = [line for line in caveats if "reinforce_rej skipped 32 of 576" not in line]
    assert len(caveats) == 2
    assert "130%" in caveat  # the share of claim 3, whose row shows a difference


def test_longer_runs_have_rows_but_no_place_in_the_first_sentence() -> None:
    study = minrl.open_study("ablations_asdiv.zip")
    brief = study.table("grpo").brief
    effects = {name: cell.effect.lstrip("+") for name, cell in brief.main.cells.items()}
    assert effects["raftpp"] in brief.answer
    assert effects["raftpp_long"] not in brief.answer
    assert any("raftpp_long, grpo_long" in line for line in brief.caveats)
    assert study.table("grpo", of="raftpp_long").brief.answer.startswith("raftpp_long is better")
