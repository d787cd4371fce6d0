"""The study `paper_asdiv` has the numbers that plain pandas and SciPy give."""

import numpy as np
import pytest
from scipy import stats

from benchmarks.ablations_asdiv import (
    ACCURACY,
    BASE_RESPONSES,
    ENTROPY,
    KL,
    get_base_score,
    last_quarter_means,
    mean_with_t_interval,
    read_runs_and_metrics,
)
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.figures.effects import measure_effects
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive

ARCHIVE = BUILT_IN_ARCHIVES_DIR / "paper_asdiv.zip"


@pytest.fixture(scope="module")
def runs():
    return read_archive(ARCHIVE)[0]


@pytest.fixture(scope="module")
def verdicts(runs):
    return {
        verdict.claim.id: verdict for verdict in evaluate_claims([runs], load_claims(find_claims_file("paper_small")))
    }


@pytest.fixture(scope="module")
def metrics():
    return read_runs_and_metrics(ARCHIVE)[1]


def test_the_gain_includes_the_noise_of_the_base_model(verdicts, metrics):
    base, scores = get_base_score(metrics, ACCURACY), last_quarter_means(metrics, ACCURACY)["grpo"]
    variance = scores.var() / len(scores) + base * (1 - base) / BASE_RESPONSES
    gain, half_width = scores.mean() - base, stats.t.ppf(0.975, len(scores) - 1) * np.sqrt(variance)
    assert verdicts[1].gain[0].interval == pytest.approx((gain - half_width, gain + half_width))


@pytest.mark.parametrize(("claim", "variant", "key"), [(2, "raftpp", ENTROPY), (4, "reinforce_rej", KL)])
def test_ratios_are_paired_t_tests_of_logarithms(verdicts, metrics, claim, variant, key):
    logs = np.log(last_quarter_means(metrics, key))
    _, low, high = mean_with_t_interval((logs[variant] - logs["grpo"]).dropna())
    assert verdicts[claim].findings[-1].interval == pytest.approx((low, high))


@pytest.mark.parametrize(("claim", "variant"), [(1, "raftpp"), (4, "reinforce_rej")])
def test_the_interval_of_a_share_ends_where_its_t_test_rejects(verdicts, metrics, claim, variant):
    base = get_base_score(metrics, ACCURACY)
    gains = last_quarter_means(metrics, ACCURACY)[[variant, "grpo"]].dropna() - base
    share = verdicts[claim].findings[0].share
    assert share.value == pytest.approx(gains[variant].mean() / gains["grpo"].mean())
    for end in share.interval():
        rest = gains[variant] - end * gains["grpo"]
        variance = rest.var() / len(rest) + (1 - end) ** 2 * base * (1 - base) / BASE_RESPONSES
        assert abs(rest.mean()) / np.sqrt(variance) == pytest.approx(stats.t.ppf(0.975, len(rest) - 1))


def test_the_figure_of_effects_compares_the_control_only_with_grpo(runs):
    contrasts = [row.effect.weights for row in measure_effects(runs)]
    assert [weights for weights in contrasts if "shuffled_rewards" in weights] == [{"shuffled_rewards": 1, "grpo": -1}]
