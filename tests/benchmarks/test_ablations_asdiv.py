"""The study of the three ablations: plain pandas and SciPy give the numbers of minrl and of the README."""

import zipfile
from dataclasses import replace

import numpy as np
import pytest

from benchmarks import ablations_asdiv
from benchmarks.ablations_asdiv import (
    ACCURACY,
    CONTRASTS,
    ENTROPY,
    GREEDY,
    LAST_WEIGHTS,
    format_points,
    last_quarter_means,
    mean_with_t_interval,
)
from minrl import Study, open_study
from minrl.analysis.claims.decision import ClaimStatus
from tests.analysis.simulated_sweeps import simulate_built_in_sweep
from tools.documented.__main__ import ROOT

pytestmark = pytest.mark.long

# Each variant has 36% unless it is listed. The base model has 20%.
ALL_CLAIMS_HOLD = {"raftpp": 0.42, "raftpp_long": 0.42, "reinforce": 0.3, "reinforce_remove_all_correct": 0.3}
NO_CLAIM_HOLDS = {"raftpp": 0.26, "raftpp_long": 0.3, "reinforce_remove_all_wrong": 0.3, "reinforce_rej": 0.26}
NOISE = 0.012  # of one run, as in paper_asdiv


def plant_effects(accuracies, entropy_factor):
    runs = simulate_built_in_sweep("ablations_asdiv")
    metrics = runs.metrics.copy()
    scores = metrics["key"] == ACCURACY
    means = [accuracies.get(variant, 0.36) for variant in metrics.loc[scores, "variant"]]
    metrics.loc[scores, "value"] = np.random.default_rng(0).normal(means, NOISE)
    entropies = (metrics["key"] == ENTROPY) & (metrics["variant"] == "raftpp_long")
    metrics.loc[entropies, "value"] *= entropy_factor
    return replace(runs, metrics=metrics)


def write_tables(archive, run_table, metrics):
    with zipfile.ZipFile(archive, "w") as file:
        file.writestr("study/runs.parquet", run_table[["run_id", "variant", "seed", "state"]].to_parquet())
        file.writestr("study/metrics.parquet", metrics[["run_id", "key", "step", "value"]].to_parquet())


@pytest.fixture(scope="module")
def runs():
    return plant_effects(ALL_CLAIMS_HOLD, 0.5)


@pytest.fixture(scope="module")
def verdicts():
    return {verdict.claim.id: verdict for verdict in open_study(ablations_asdiv.ARCHIVE).test_claims().verdicts}


@pytest.fixture(scope="module")
def metrics():
    return ablations_asdiv.read_study_metrics()


def test_true_claims_are_supported(runs):
    verdicts = Study([runs]).test_claims().verdicts
    assert [verdict.status for verdict in verdicts] == [ClaimStatus.supported] * 6


def test_false_claims_are_contradicted():
    verdicts = Study([plant_effects(NO_CLAIM_HOLDS, 2.0)]).test_claims().verdicts
    assert [verdict.status for verdict in verdicts] == [ClaimStatus.contradicted] * 6


@pytest.mark.parametrize(
    ("claim", "contrast"),
    [(2, "Dropping all-wrong groups"), (4, "RAFT++ minus this faster GRPO"), (5, "RAFT++ minus GRPO after 72 steps")],
)
def test_differences_are_paired_t_tests(verdicts, metrics, claim, contrast):
    scores = last_quarter_means(metrics, ACCURACY)
    _, low, high = mean_with_t_interval(ablations_asdiv.compute_contrast(scores, *CONTRASTS[contrast]))
    assert verdicts[claim].findings[0].interval == pytest.approx((low, high))


def test_the_late_entropy_of_long_runs_is_that_of_their_own_last_quarter(verdicts, metrics):
    logarithms = np.log(last_quarter_means(metrics, ENTROPY))
    _, low, high = mean_with_t_interval(logarithms["raftpp_long"] - logarithms["grpo_long"])
    assert verdicts[6].findings[0].interval == pytest.approx((low, high))


@pytest.mark.parametrize(("claim", "variant"), [(1, "raftpp"), (3, "reinforce_rej")])
def test_shares_have_fiellers_interval(verdicts, metrics, claim, variant):
    share = verdicts[claim].findings[0].share
    expected = ablations_asdiv.compute_share_of_gain(metrics, variant, ACCURACY)
    assert (share.value, *share.interval()) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("ablation", "contrast"),
    [
        ("Positive-only", "RAFT++ minus GRPO"),
        ("Filtering", "Dropping all-wrong groups"),
        ("Normalization", "Normalization: GRPO minus Reinforce-Rej"),
    ],
)
def test_the_readme_has_the_numbers_of_the_archive(metrics, ablation, contrast):
    lines = (ROOT / "README.md").read_text().splitlines()
    [row] = [line for line in lines if line.startswith(f"| **{ablation}")]
    scores = [last_quarter_means(metrics, key) for key in (ACCURACY, GREEDY, LAST_WEIGHTS)]
    differences = [ablations_asdiv.compute_contrast(values, *CONTRASTS[contrast]) for values in scores]
    assert row.endswith("| {} | {} | {} |".format(*map(format_points, differences)))


def test_an_unfinished_study_has_no_tables(runs, tmp_path):
    table = runs.runs.copy()
    table.loc[table.index[0], "state"] = "interrupted"
    write_tables(tmp_path / "runs.zip", table, runs.metrics)
    with pytest.raises(ablations_asdiv.UnfinishedStudyError, match="1 of 96"):
        ablations_asdiv.read_study_metrics(tmp_path / "runs.zip")
