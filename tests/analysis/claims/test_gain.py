"""Claims rest on a gain, and tests of shares are weighted differences."""

import json
from dataclasses import replace

import numpy as np
import pytest
import yaml
from scipy.stats import ttest_1samp

from benchmarks.paper_controls import count_supported, list_rival_causes
from benchmarks.paper_runs import config_from_init, paper_curves, simulate_runs
from minrl import ConfigError
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.figures.paper import QWEN
from minrl.analysis.publication.verdicts.files import verdicts_to_json, write_verdict_files
from minrl.analysis.publication.verdicts.terminal import render_verdict_overview
from tests.analysis.conftest import PASS, SCORE

STATEMENTS = load_claims(find_claims_file("paper_small"))
GAINS = {"grpo": 0.2, "raftpp": 0.18, "reinforce": 0.1, "reinforce_remove_all_wrong": 0.18}


def plant_gains(planted, options=None, **gains):
    return planted({variant: {SCORE: gain} for variant, gain in (GAINS | gains).items()}, **options or {})


@pytest.mark.parametrize(
    ("gains", "status", "words"),
    [
        ({}, "supported", "No control shows"),
        ({"shuffled_rewards": 0.05}, "supported", "GRPO beats shuffled rewards"),
        ({"shuffled_rewards": 0.2}, "not tested", "GRPO has no relevant gain over shuffled rewards"),
        ({"grpo": -0.1}, "not tested", "GRPO ends below the base model"),
    ],
)
def test_the_gain_comes_first_and_verdicts_need_it(planted, gains, status, words, tmp_path):
    verdicts = evaluate_claims([plant_gains(planted, **gains)], STATEMENTS, only=[1, 3])
    assert [verdict.status for verdict in verdicts] == [status] * 2
    first_line = render_verdict_overview(verdicts, 100).plain.splitlines()[0]
    assert words in first_line
    assert first_line.count("held-out accuracy at step") == 1
    for page in write_verdict_files(verdicts, "title", tmp_path)[:2]:
        assert words in page.read_text()


def test_a_gain_that_cannot_be_tested_decides_nothing(planted):
    runs = plant_gains(planted)
    no_start = replace(runs, metrics=runs.metrics[runs.metrics["step"] > 0])
    waiting = replace(runs, known_missing=({"variant": "shuffled_rewards", "seed": 0, "axes": {}, "trial_id": "0"},))
    for study in (no_start, waiting):
        [verdict] = evaluate_claims([study], STATEMENTS, only=[3])
        assert verdict.lacks_gain
        assert not verdict.awaits_gain


def test_an_unclear_gain_waits_for_more_seeds(planted):
    runs = plant_gains(planted, {"noise": 0.05, "seeds": range(4)}, shuffled_rewards=0.19)
    assert evaluate_claims([runs], STATEMENTS, only=[3])[0].awaits_gain


@pytest.mark.parametrize(("gain", "status"), [(0.1, "supported"), (-0.1, "not tested")])
def test_claims_of_a_paper_without_a_gain_are_not_tested_if_training_only_harmed(planted, gain, status):
    runs = planted({"grpo": {SCORE: gain}, "raftpp": {SCORE: gain}})
    assert evaluate_claims([runs], only=[3])[0].status == status


@pytest.mark.parametrize("k", [1, 4])
def test_exploration_is_not_tested_by_pass_at_one(planted, k):
    runs = plant_gains(planted, raftpp_clip_higher=0.2)
    runs = replace(runs, metrics=runs.metrics.replace({"key": {PASS: f"val/all/pass_at_{k}"}}))
    [verdict] = evaluate_claims([runs], load_claims(find_claims_file("paper")), only=[8])
    assert (verdict.status == "not tested") == (k == 1)


def test_the_ends_of_a_share_are_where_the_t_test_has_five_percent(planted):
    runs = plant_gains(planted, {"noise": 0.02})
    [record] = json.loads(verdicts_to_json(evaluate_claims([runs], STATEMENTS, only=[3])))
    test = record["tests"][1]
    scores = runs.metrics.query("key == @SCORE and step == 20").pivot(index="seed", columns="variant", values="value")
    part, whole = (scores[name] - scores["reinforce"] for name in ("reinforce_remove_all_wrong", "grpo"))
    assert (test["share"], test["share_step"]) == pytest.approx((part.mean() / whole.mean(), 20))
    for end in ("share_low", "share_high"):
        assert ttest_1samp(part - test[end] * whole, 0).pvalue == pytest.approx(0.05)


@pytest.mark.parametrize("unpaired", [False, True])
@pytest.mark.parametrize(("gain", "status"), [(0.2, "supported"), (0.11, "contradicted")])
def test_a_share_is_decided_with_and_without_pairs(planted, unpaired, gain, status):
    runs = plant_gains(planted, raftpp=gain, reinforce_remove_all_wrong=gain)
    verdicts = evaluate_claims([runs], STATEMENTS, only=[1, 3], unpaired=unpaired)
    assert [verdict.status for verdict in verdicts] == [status] * 2


def test_failed_runs_count_against_a_share(planted):
    runs = plant_gains(planted, {"stopped": {("raftpp", 0): 10}})
    [verdict] = evaluate_claims([runs], STATEMENTS, only=[1])
    assert (verdict.status, verdict.doubt) == ("undecided", "failed runs")


def test_without_a_lead_there_is_no_share(planted):
    runs = plant_gains(planted, reinforce=0.2, reinforce_remove_all_wrong=0.3)
    [verdict] = evaluate_claims([runs], STATEMENTS, only=[3])
    assert verdict.findings[1].status == "undecided"
    assert "no lead to explain" in render_verdict_overview([verdict], 100).plain


@pytest.mark.parametrize("mean_of_sets", [False, True])
def test_more_seeds_do_not_remove_the_noise_of_a_shared_base_evaluation(mean_of_sets):
    curves = {variant: paper_curves(QWEN)[variant] for variant in ("grpo", "raftpp")}
    runs = simulate_runs(curves, config_from_init("paper_small"), 100, np.random.default_rng(0))
    runs = replace(runs, runs=runs.runs.assign(**{"evaluation.mean_of_sets": mean_of_sets}))
    [gain] = evaluate_claims([runs], STATEMENTS, only=[2])[0].gain
    assert gain.request.endpoint == "final_score"
    expected = gain.pairs.values.std(ddof=1) if mean_of_sets else (0.236 * 0.764 / (8 * 1447)) ** 0.5
    assert gain.measured.estimate.se == pytest.approx(expected, rel=0.03)


@pytest.mark.long
@pytest.mark.parametrize("truth", list_rival_causes())
def test_a_rival_cause_rarely_gets_a_yes(truth):
    assert max(count_supported(*list_rival_causes()[truth], studies=6).values()) <= 1


SHARE = {"endpoint": "score", "of": "a", "leader": "b", "against": "base", "test": "share", "above": 0.5}


@pytest.mark.parametrize(
    ("test", "gain", "message"),
    [
        ({}, {}, None),
        ({"above": 75}, {}, "above must be between 0 and 1"),
        ({"leader": "a"}, {}, "three different roles"),
        ({"leader": "base", "against": "b"}, {}, "the leader must be a trained variant"),
        ({"test": "equivalence"}, {}, "leader needs `test: share`"),
        ({"endpoint": "kl_ratio"}, {}, "kl_ratio measures no gain"),
        ({}, {"of": ["a", "b"]}, "gain: of must be one name"),
        ({}, {"controll": "c"}, "did you mean 'control'"),
    ],
)
def test_a_claims_file_with_a_gain_and_a_share_is_checked(test, gain, message, tmp_path):
    content = {
        "relevant": {"score": {"difference": 0.01, "because": "a point"}},
        "gain": {"endpoint": "score", "of": "b"} | gain,
        "claims": [{"statement": "Half.", "tests": [SHARE | test]}],
    }
    (file := tmp_path / "claims.yaml").write_text(yaml.safe_dump(content))
    if message is None:
        assert set(load_claims(file).roles) == {"a", "b", "base"}
    else:
        with pytest.raises(ConfigError, match=message):
            load_claims(file)
