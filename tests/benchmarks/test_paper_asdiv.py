"""The study on ASDiv has the numbers that plain pandas and SciPy give."""

import numpy as np
import pytest
from scipy import stats

from benchmarks import all_wrong, paper_asdiv
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.figures.effects import measure_effects
from minrl.analysis.runs.archive import read_archive


@pytest.fixture(scope="module")
def runs():
    return read_archive(paper_asdiv.ARCHIVE)[0]


@pytest.fixture(scope="module")
def verdicts(runs):
    return {
        verdict.claim.id: verdict for verdict in evaluate_claims([runs], load_claims(find_claims_file("paper_small")))
    }


@pytest.fixture(scope="module")
def metrics():
    return paper_asdiv.read_finished_metrics()


def test_the_gain_includes_the_noise_of_the_base_model(verdicts, metrics):
    gain, half_width = paper_asdiv.compute_gain(metrics, "grpo")
    assert verdicts[1].gain[0].interval == pytest.approx((gain - half_width, gain + half_width))


@pytest.mark.parametrize(
    ("claim", "variant", "key"), [(2, "raftpp", all_wrong.ENTROPY), (4, "reinforce_rej", all_wrong.KL)]
)
def test_ratios_are_paired_t_tests_of_logarithms(verdicts, metrics, claim, variant, key):
    logs = np.log(all_wrong.last_quarter_means(metrics, key))
    _, low, high = all_wrong.mean_with_t_interval((logs[variant] - logs["grpo"]).dropna())
    assert verdicts[claim].findings[-1].interval == pytest.approx((low, high))


@pytest.mark.parametrize(("claim", "variant"), [(1, "raftpp"), (4, "reinforce_rej")])
def test_the_interval_of_a_share_ends_where_its_t_test_rejects(verdicts, metrics, claim, variant):
    base = paper_asdiv.get_base_score(metrics, paper_asdiv.ACCURACY)
    gains = all_wrong.last_quarter_means(metrics, paper_asdiv.ACCURACY)[[variant, "grpo"]].dropna() - base
    share = verdicts[claim].findings[0].share
    assert share.value == pytest.approx(gains[variant].mean() / gains["grpo"].mean())
    for end in share.interval():
        rest = gains[variant] - end * gains["grpo"]
        variance = rest.var() / len(rest) + (1 - end) ** 2 * base * (1 - base) / paper_asdiv.BASE_RESPONSES
        assert abs(rest.mean()) / np.sqrt(variance) == pytest.approx(stats.t.ppf(0.975, len(rest) - 1))


def test_the_figure_of_effects_compares_the_control_only_with_grpo(runs):
    contrasts = [row.effect.weights for row in measure_effects(runs)]
    assert [weights for weights in contrasts if "shuffled_rewards" in weights] == [{"shuffled_rewards": 1, "grpo": -1}]
