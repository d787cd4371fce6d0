"""What undecided claims show, and what new seeds would add, on runs with given differences."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np
import pandas as pd
import pytest
import scipy.stats

from minrl.analysis.claims.catalogue import Catalogue, Claim, Comparison, Direction, Kind
from minrl.analysis.claims.chances import commands
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.sentences import sentence
from minrl.analysis.claims.shown import progress, shown
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.judging.judge import judge
from minrl.analysis.planning.next_step import with_next_steps
from minrl.analysis.report.files import as_json, markdown, verdict_frame
from minrl.analysis.report.page import page
from minrl.analysis.runs import Runs
from minrl.analysis.runs.pool import pool
from minrl.core.errors import ConfigError
from tests.analysis.conftest import ACCURACY, SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

NOISE = scipy.stats.zscore(scipy.stats.norm.ppf(np.arange(0.05, 1, 0.1)), ddof=1)  # ten values, mean 0, sd 1
SD = 0.03
SE = SD / 10**0.5
BETTER = Comparison("end_score", ("mine",), ("grpo",), Kind.superiority, Direction.greater, relevant=0.01)
CLOSE = replace(BETTER, test=Kind.equivalence, direction=None)
TRAINS = replace(BETTER, endpoint="accuracy_late")


def study(planted: Planted, score: float, accuracy: float = 0.0, base: int = 0, **plan: object) -> Runs:
    """Ten seeds. The differences of `mine` have these t values and the spread `SD`. A trial takes ten minutes."""
    runs = planted({"grpo": {}, "mine": {}, "other": {}}, noise=0.0, sweep="ours", base=base)
    points = runs.metrics
    mean = points["key"].map({SCORE: score * SE, ACCURACY: accuracy * SE}).fillna(0.0)
    added = (mean + SD * NOISE[points["seed"]]).where(points["variant"] == "mine", 0.0)
    seconds = pd.factorize(points["run_id"])[0] * 600 + (points["step"] - 1) * 600 / 19
    times = pd.Timestamp(0, tz="UTC") + pd.to_timedelta(seconds, unit="s")
    metrics = points.assign(value=points["value"] + added, timestamp=times)
    return replace(runs, metrics=metrics, plan={"file": "ours.yaml", "variants": {}, **plan})


def catalogue(*claims: tuple[Comparison, ...]) -> Catalogue:
    """These claims, and more without runs, so that the question has nine."""
    padded = [*claims, *[(replace(BETTER, of=("absent",)),)] * (9 - len(claims))]
    found = tuple(Claim(number, f"Claim {number}.", tests) for number, tests in enumerate(padded, start=1))
    return Catalogue({name: name for name in ("mine", "grpo", "absent")}, {}, {"": ""}, found)


def judged(runs: Runs, *claims: tuple[Comparison, ...]) -> list[ClaimVerdict]:
    return with_next_steps(judge([runs], catalogue(*claims)), [runs], catalogue(*claims))[: len(claims)]


def test_a_clear_direction_differs_from_no_signal_in_all_outputs(planted: Planted) -> None:
    [clear], [none] = (judged(study(planted, t), (CLOSE,)) for t in (4.0, 0.0))
    half = scipy.stats.t.ppf(1 - 0.025 / 9, 9) * SE
    assert (clear.status, none.status) == (ClaimStatus.undecided, ClaimStatus.undecided)
    assert (progress(clear), progress(none)) == ("direction shown", "")
    [said] = shown(clear)
    assert (said.joint.low, said.joint.high) == pytest.approx((4 * SE - half, 4 * SE + half))
    assert "mine is above grpo" in said.text
    for written in (page([clear], ""), markdown([clear]), as_json([clear]), verdict_frame([clear]).to_csv()):
        assert said.text in written
        assert progress(clear) in written


def test_a_direction_that_only_the_95_percent_interval_shows_is_not_stated(planted: Planted) -> None:
    [verdict] = judged(study(planted, 3.0), (CLOSE,))
    assert verdict.deciding.interval[0] > 0
    assert not progress(verdict)
    assert "at most 0.006 below grpo" in shown(verdict)[0].text  # (3.62 - 3) standard errors


@pytest.mark.parametrize(("t", "said"), [(3.8, ""), (4.3, "1 of 2 holds")])
def test_a_single_test_is_also_corrected_for_the_tests_of_its_claim(planted: Planted, t: float, said: str) -> None:
    """The limit of t is 3.62 for nine intervals, and 4.08 for eighteen."""
    assert progress(judged(study(planted, t), (BETTER, TRAINS))[0]) == said


def test_equal_differences_of_few_runs_show_nothing(planted: Planted) -> None:
    [verdict] = judged(planted({"grpo": {}, "mine": {SCORE: 0.1}}, range(3), noise=0.0), (BETTER,))
    assert (verdict.status, shown(verdict), progress(verdict)) == (ClaimStatus.undecided, [], "")


def test_a_direction_that_depends_on_failed_runs_is_not_stated(planted: Planted) -> None:
    runs = planted({"grpo": {}, "mine": {SCORE: 0.05}}, stopped={("mine", 0): 12, ("mine", 1): 12})
    [verdict] = judged(runs, (BETTER,))
    assert verdict.deciding.interval[0] > 0
    assert (verdict.status, progress(verdict), verdict.outlook) == (ClaimStatus.undecided, "", None)


def test_only_hopeful_claims_and_their_variants_are_confirmed(planted: Planted) -> None:
    hopeful, hopeless = judged(study(planted, 3.3), (BETTER,), (TRAINS,))
    assert commands(hopeful) == [
        ("minrl sweep ours.yaml --add-seeds 10-19 --confirm 1", "about 3.3 h"),  # 20 trials
        ("minrl claims ours_confirm_10-19", ""),
    ]
    assert hopeless.more_seeds is None
    rng = np.random.default_rng(0)  # the posterior of mean and spread, then the exact power of a t test
    sd = SD * (9 / rng.chisquare(9, 5000)) ** 0.5
    shift = rng.normal(3.3 * SE, sd / 10**0.5) / sd * 10**0.5
    power = scipy.stats.nct.sf(scipy.stats.t.ppf(0.975, 9), 9, shift).mean()
    [entry] = json.loads(as_json([hopeful]))
    assert entry["chance_3"] < entry["chance_5"] < entry["chance_10"] == pytest.approx(power, abs=0.03)
    assert entry["outlook"]["variants"] == ["grpo", "mine"]


def test_claims_that_are_confirmed_together_share_the_error_rate(planted: Planted) -> None:
    runs = study(planted, 3.3, 3.3)
    [alone], (one, other) = judged(runs, (BETTER,)), judged(runs, (BETTER,), (TRAINS,))
    assert one.outlook and alone.outlook  # noqa: PT018
    assert (one.outlook.claims, one.more_seeds) == ((1, 2), other.more_seeds)
    assert one.outlook.chances[10] < alone.outlook.chances[10] - 0.05


def test_a_test_that_repeats_another_does_not_lower_the_chance_much(planted: Planted) -> None:
    """Both tests have the same differences. As independent tests, their chances would multiply."""
    runs = study(planted, 3.0, 3.0)
    one, two = (verdict_frame(judged(runs, tests))["chance_10"][0] for tests in ((BETTER,), (BETTER, TRAINS)))
    assert two == pytest.approx(one, abs=0.03)


def test_new_seeds_are_evaluated_like_the_old_ones(planted: Planted) -> None:
    runs = study(planted, 3.3)
    final = runs.metrics[runs.metrics["key"] == SCORE].assign(key="final/all/average_at_16")
    later = replace(runs, metrics=pd.concat([runs.metrics, final]))
    own = replace(later, runs=runs.runs.assign(**{"evaluation.final_k": 16}))
    assert commands(judged(later, (BETTER,))[0])[1][0] == "minrl reevaluate ours_confirm_10-19 --k 16"
    assert len(commands(judged(own, (BETTER,))[0])) == 2


def test_new_seeds_on_the_same_base_models_cannot_confirm_a_recipe(planted: Planted) -> None:
    several = [study(planted, t, base=base) for base, t in enumerate((1.0, 2.0, 3.0, 4.0, 5.0))]
    [verdict] = judged(replace(pool(several), plan=several[0].plan), (BETTER,))
    assert verdict.needs_new_bases
    assert [command for command, _ in commands(verdict)] == ["minrl claims NEW_RUNS --confirm 1"]


def test_planned_looks_pool_their_seeds_and_keep_the_whole_correction(planted: Planted) -> None:
    [verdict] = judged(study(planted, 3.3, looks=[10, 12, 14]), (BETTER,))
    assert verdict.outlook is not None
    assert ([*verdict.outlook.chances], verdict.outlook.claims) == ([4], ())
    assert "--until-decided 1 --max-seeds 14" in (verdict.more_seeds or "")


def test_a_confirmation_is_corrected_only_for_the_claims_of_its_plan(planted: Planted) -> None:
    claims, runs = catalogue((BETTER,), (TRAINS,)), study(planted, 3.0, confirms={"1": "Claim 1."})
    [verdict] = judge([runs], claims)
    assert (verdict.status, verdict.confirms) == (ClaimStatus.supported, (1,))
    assert verdict.p == pytest.approx(2 * scipy.stats.t.sf(3.0, 9))
    assert judge([study(planted, 3.0)], claims, confirm=[1, 2])[0].p == pytest.approx(2 * verdict.p)
    with pytest.raises(ConfigError, match="leave out --confirm"):
        judge([runs], claims, confirm=[2])
    with pytest.raises(ConfigError, match="--confirm 12: unknown claim"):
        judge([study(planted, 3.0)], claims, confirm=[12])


def test_a_confirmation_does_not_help_other_claims_or_pooled_runs(
    planted: Planted, caplog: pytest.LogCaptureFixture
) -> None:
    claims = catalogue((BETTER,))
    assert judge([study(planted, 3.0, confirms={"1": "Another."})], claims)[0].family == 9
    both = [study(planted, 3.0, confirms={"1": "Claim 1."}), study(planted, 3.0, base=1)]
    assert judge(both, claims)[0].family == 9
    assert "another file" in caplog.text
    assert "test it alone" in caplog.text


def test_runs_with_other_seeds_get_welchs_test(planted: Planted) -> None:
    sides = [planted({"mine": {SCORE: 0.1}}, range(10, 14), sweep="a"), planted({"grpo": {}}, range(6), sweep="b")]
    values = [each.metrics.query("key == @SCORE and step == 20")["value"] for each in sides]
    [verdict] = judge(sides, catalogue((BETTER,)), confirm=[1])
    assert verdict.status is ClaimStatus.supported
    assert verdict.p == pytest.approx(scipy.stats.ttest_ind(*values, equal_var=False).pvalue)
    assert "Welch" in markdown([verdict])
    [test] = json.loads(as_json([verdict]))[0]["tests"]
    assert (test["method"], test["n"], test["units"]) == ("welch", 4, [])


def test_paired_runs_get_it_on_request(planted: Planted) -> None:
    runs, claims = study(planted, 3.0), catalogue((BETTER, TRAINS))
    verdict = with_next_steps(judge([runs], claims, unpaired=True), [runs], claims)[0]
    assert verdict.deciding.is_welch
    assert verdict.outlook is not None
    assert not judge([runs], claims)[0].deciding.is_welch


def test_collapsed_runs_are_named_with_the_difference_without_them(planted: Planted) -> None:
    runs = planted({"grpo": {}, "mine": {SCORE: 0.05}}, range(5), noise=0.001)
    points = runs.metrics
    falls = (points["variant"] == "mine") & (points["seed"] == 2) & (points["step"] > 10)
    [verdict] = judged(replace(runs, metrics=points.assign(value=points["value"].mask(falls, 0.01))), (BETTER,))
    assert "1 of 5 collapsed" in verdict.marks
    assert verdict.deciding.effect < 0
    [without] = re.findall(r"\+([\d.]+) without", sentence(verdict))
    assert float(without) == pytest.approx(0.05, abs=0.003)
