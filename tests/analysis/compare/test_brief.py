"""The answer comes first. Contrasts and ratios are tested on one number for each seed."""

import json
import re

import numpy as np
import pandas as pd
import pytest
from scipy import stats

from minrl import ConfigError, open_study
from minrl.analysis.measures.pair_endpoints import PAIR_ENDPOINTS

RNG = np.random.default_rng(0)
SCORES = {name: level + RNG.normal(0, 0.01, 6) for name, level in zip("abcd", (0.5, 0.52, 0.6, 0.63), strict=True)}


def table(scores=SCORES, metric="accuracy", seeds=6):
    rows = [(name, seed, value) for name, values in scores.items() for seed, value in enumerate(values[:seeds])]
    return pd.DataFrame(rows, columns=["variant", "seed", metric])


def test_the_included_study_has_its_answer_on_the_first_of_few_lines(minrl):
    done = minrl("compare", "word_problems.zip")
    lines = (done.stdout + done.stderr).splitlines()
    assert lines[0].startswith("reinforce and raftpp are better than grpo by 3.5 to 3.7 points")
    other_measures = open_study("word_problems.zip").table("grpo").brief.other_measures
    assert len(other_measures) == 7, "a title, a heading and five variants"
    assert sum(1 + len(line) // 101 for line in lines if line not in other_measures) <= 14
    assert ["reinforce_rej", "-0.5", "±", "2.0", "unclear"] in [line.split() for line in lines]
    assert "collapse" not in done.stdout, "no run has"


def test_the_answer_precedes_how_files_were_read(minrl, tmp_path):
    table().to_csv(tmp_path / "s.csv", index=False)
    printed = minrl("compare", "s.csv", "--against", "a").stdout
    assert printed.splitlines()[0] == open_study(table()).table("a").brief.answer
    assert "Read 24 runs" in printed


@pytest.mark.parametrize(
    ("metric", "verdict"),
    [("accuracy", "better"), ("error_rate", "worse"), ("toxicity_score", "worse"), ("diversity", "higher")],
)
def test_better_and_worse_follow_the_direction(metric, verdict):
    study = open_study(table(metric=metric))
    assert f" {verdict} than a" in study.table("a", of="d").brief.answer
    assert study.table("a").frame["of"].iloc[0] == ("b" if verdict == "worse" else "d"), "the largest gain is first"


@pytest.mark.parametrize("seeds", [1, 2])
def test_nothing_is_better_without_a_test(seeds):
    text = repr(open_study(table(seeds=seeds)).table("a").brief)
    assert not any(word in text for word in ("better", "worse", "±"))


@pytest.mark.parametrize("unit", [1, 100])
def test_shares_and_percentages_give_the_same_points(unit):
    row = open_study(table({name: unit * each for name, each in SCORES.items()})).table("a", of="c").brief.table[1]
    assert row.split()[1] == f"{100 * (SCORES['c'] - SCORES['a']).mean():+.1f}"


def test_each_named_metric_has_a_table_and_only_the_first_has_the_answer():
    runs = table().assign(entropy=np.linspace(1, 2, 24) ** 2)
    study = open_study(runs)
    both, first, second = (
        study.table("a", metrics=it).brief for it in (["accuracy", "entropy"], "accuracy", "entropy")
    )
    assert both.answer == first.answer
    assert both.table == [*first.table, "", *second.table]
    assert study.table("a").brief.table == first.table, "a metric that nobody named gets no table"


def test_a_caveat_of_a_further_metric_names_it():
    runs = table().assign(entropy=np.linspace(1, 2, 24) ** 2)
    runs.loc[(runs["variant"] == "b") & (runs["seed"] == 0), "entropy"] = np.nan
    caveats = open_study(runs).table("a", metrics=["accuracy", "entropy"]).brief.caveats
    assert any("b seed 0" in line for line in caveats)
    assert all(line.startswith("Entropy: ") for line in caveats)


def test_a_reason_in_the_answer_is_not_repeated_for_further_metrics():
    runs = table().assign(entropy=np.linspace(1, 2, 24) ** 2, epoch=np.repeat([1, 2, 2, 2], 6))
    study = open_study(runs)
    both, first = (study.table("a", of="b", metrics=it).brief for it in (["accuracy", "entropy"], "accuracy"))
    assert "cannot be compared" in both.answer
    assert both.caveats == first.caveats


@pytest.mark.parametrize("endpoint", PAIR_ENDPOINTS)
def test_an_endpoint_of_two_runs_is_left_to_claims(endpoint):
    with pytest.raises(ConfigError, match="claims"):
        repr(open_study(table()).table("a", metrics=endpoint))


def test_with_a_collapse_both_means_are_shown():
    new = np.append(SCORES["c"][:5], 0.02)
    brief = open_study(table({"old": SCORES["a"], "new": new})).table("old").brief
    gains = 100 * (new - SCORES["a"])
    assert all(part in brief.table[1] for part in (f"{gains.mean():+.1f}", "1 of 6 collapsed"))
    assert f"{gains[:5].mean():+.1f}" in brief.caveats[0]


def test_a_ratio_without_the_collapsed_run_is_a_ratio_too():
    kl = {"old": SCORES["a"], "new": np.append(SCORES["c"][:5] * 2, 9)}
    scores = table({"old": SCORES["a"], "new": np.append(SCORES["c"][:5], 0.02)})
    scores["rollout/kl_k1"] = table(kl)["accuracy"]
    ratio = np.exp(np.log(kl["new"] / kl["old"])[:5].mean())
    assert (
        f"\N{MULTIPLICATION SIGN}{ratio:.2f}" in open_study(scores).table("old", metrics=["kl_ratio"]).brief.caveats[0]
    )


def test_a_contrast_is_a_t_test_of_one_number_for_each_seed(minrl, tmp_path):
    by_seed = (SCORES["c"] + SCORES["d"] - SCORES["a"] - SCORES["b"]) / 2
    difference, expected = open_study(table()).compare(["c", "d"], ["a", "b"]), stats.ttest_1samp(by_seed, 0)
    assert difference.units["difference"].tolist() == pytest.approx(by_seed.tolist())
    assert (difference.p, difference.low, difference.high) == pytest.approx(
        (expected.pvalue, *expected.confidence_interval())
    )
    table().to_csv(tmp_path / "s.csv", index=False)
    for sides in (("--of", "c,d", "--against", "a,b"), ("--of", "c", "--of", "d", "--against", "a", "--against", "b")):
        [record] = json.loads(minrl("compare", "s.csv", *sides, "--json").stdout)["comparisons"]
        assert record["p"] == pytest.approx(expected.pvalue)
        assert minrl("compare", "s.csv", *sides).stdout.startswith("the mean of c and d is better than the mean of a")
        assert f"{100 * by_seed.mean():+.1f}" in minrl("compare", "s.csv", *sides, "--markdown").stdout
    assert minrl("compare", "s.csv", *sides, "--require", "accuracy >= 0").returncode == 2


@pytest.mark.parametrize("sides", [(["a", "b"], ["b", "c"]), (["a", "a"], "c"), (["a", "e"], "c")])
def test_a_contrast_names_each_variant_once(sides):
    with pytest.raises(ConfigError):
        open_study(table()).compare(*sides)


def test_a_name_with_a_comma_is_one_variant():
    assert open_study(table({"a,b": SCORES["c"], "a": SCORES["a"], "b": SCORES["b"]})).compare("a,b", "a").sides[0] == (
        "a,b",
    )


def test_kl_is_tested_as_a_ratio_and_keeps_its_unit():
    old = np.array([0.01, 0.03, 0.1, 0.3, 1.0])
    new = old * [2.1, 1.8, 2.0, 2.3, 1.9]
    study = open_study(table({"old": old, "new": new}, "kl"))
    difference, expected = study.compare("new", "old", "kl"), stats.ttest_rel(np.log(new), np.log(old))
    assert (difference.effect, difference.p) == pytest.approx(((new - old).mean(), expected.pvalue))
    assert difference.ratio[1:] == pytest.approx(np.exp(expected.confidence_interval()))
    assert "by a factor of 2.01" in study.table("old", metrics="kl").brief.answer
    with_zero = open_study(table({"old": np.append(old[:4], 0), "new": new}, "kl")).compare("new", "old", "kl")
    assert (with_zero.ratio, with_zero.n) == (None, 5)


def test_the_ratio_endpoints_subtract_logarithms():
    study = open_study("hard_word_problems.zip")
    late = study.metrics.query("key == 'response_length/mean' and step > 22.5").pivot_table("value", "seed", "variant")
    difference = study.compare("reinforce", "grpo", "length_ratio")
    assert difference.ratio.value == pytest.approx(stats.gmean(late["reinforce"] / late["grpo"]))


def test_report_and_figures_take_the_baseline_and_the_metric(minrl, tmp_path):
    table().assign(diversity=lambda it: 2 * it["accuracy"] ** 2).to_csv(tmp_path / "s.csv", index=False)
    chosen = ("s.csv", "--against", "c", "--metric", "diversity")
    [written] = json.loads(minrl("figures", *chosen, "--no-png", "--json").stdout)
    gain = 2 * (SCORES["d"] ** 2 - SCORES["c"] ** 2).mean()
    assert re.match(rf"d is higher than c by {gain:.3f};.* in diversity", written["findings"]["result"])
    assert minrl("report", *chosen, "--out", "a.html").returncode == 0
    assert [minrl("report", "s.csv", flag, "nope").returncode for flag in ("--against", "--metric")] == [2, 2]


def test_a_value_of_one_step_is_not_late_and_the_untrained_model_needs_no_seeds():
    rows = [
        {"variant": "new", "seed": seed, "step": step, "accuracy": 0.3 + gain * (step > 0)}
        | ({"test_f1": 0.5 + gain} if step == 100 else {})
        for seed, gain in enumerate((0.0, 0.02, -0.01))
        for step in range(0, 101, 10)
    ]
    table = pd.DataFrame(rows)
    study = open_study(pd.concat([table, table.assign(variant="old", test_f1=table["test_f1"] ** 2)]))
    assert study.compare("new", "old", "test_f1").endpoint == "test_f1"
    assert "new seeds of new would" in str(study.table(against="base").brief)
