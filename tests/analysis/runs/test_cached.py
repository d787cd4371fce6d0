"""Results that are computed once for a set of runs."""

import copy
import gc
import weakref
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from minrl.analysis.compare.comparisons import Comparisons, compare_variants
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import find_varying_columns
from minrl.analysis.runs.completeness import get_trial_states
from tests.analysis.conftest import SCORE, Planted


@pytest.fixture
def runs(planted: Planted) -> Runs:
    return planted({"grpo": {}, "raftpp": {SCORE: 0.1}}, seeds=range(4), noise=0.0)


def gain(runs: Runs) -> float:
    return compare_variants([runs], "raftpp", "grpo").effect


def test_changed_runs_get_new_results(runs: Runs) -> None:
    assert gain(runs) == pytest.approx(0.1)
    assert gain(replace(runs, metrics=runs.metrics.assign(value=2 * runs.metrics["value"]))) == pytest.approx(0.2)
    copied = copy.deepcopy(runs)
    copied.metrics["value"] *= 3
    assert gain(copied) == pytest.approx(0.3)
    assert gain(runs) == pytest.approx(0.1)


def test_a_caller_can_change_the_table_that_it_got(runs: Runs) -> None:
    trials, scores = get_trial_states(runs), RunHistories(runs).measure(ENDPOINTS["score"])
    trials["standing"], scores[:] = "failed", 0.0
    assert set(get_trial_states(runs)["standing"]) == {"done"}
    assert gain(runs) == pytest.approx(0.1)


def test_the_two_rules_for_stopped_runs_do_not_share_values(planted: Planted) -> None:
    runs = planted({"grpo": {}}, seeds=range(2), stopped={("grpo", 0): 10})
    carried, zero = (RunHistories(runs, rule).measure(ENDPOINTS["score"]).iloc[0] for rule in ("carry", "zero"))
    assert carried > 0.3
    assert zero == 0


def test_cached_results_do_not_keep_old_runs_in_memory(runs: Runs) -> None:
    fresh = replace(runs)
    gain(fresh)
    compute_mean_curves(fresh, SCORE)
    gc.collect()
    alive = weakref.ref(fresh)
    del fresh
    assert alive() is None


def test_comparisons_of_all_variants_share_their_results(runs: Runs) -> None:
    first, second = (Comparisons([runs], ["grpo", "raftpp"]).try_compare("raftpp", "grpo", "score") for _ in range(2))
    assert first.accounts is second.accounts
    first.units.loc[0, ["seed", "difference"]] = [99, 5.0]
    assert compare_variants([runs], "raftpp", "grpo", "score").units.iloc[0].tolist() == ["0", 0, pytest.approx(0.1)]


def test_each_comparison_warns_of_accepted_differences(runs: Runs, caplog: pytest.LogCaptureFixture) -> None:
    mixed = replace(runs, runs=runs.runs.assign(**{"optim.lr": [1e-3] * 4 + [1e-4] * 4}))
    for _ in range(2):
        caplog.clear()
        compare_variants([mixed], "raftpp", "grpo", accept=True)
        assert "optim.lr" in caplog.text


def test_columns_have_plain_values(runs: Runs) -> None:
    table = runs.runs[:2].assign(
        seed=[0, 1], text=pd.array(["a", None], dtype="string"), rate=[np.nan, 0.5], flag=[True, 1]
    )
    two_runs = replace(runs, runs=table)
    columns = [two_runs.read_column(name) for name in ("seed", "text", "rate", "flag", "unknown")]
    assert repr(columns) == "[[0, 1], ['a', None], [None, 0.5], [True, 1], [None, None]]"
    assert {"seed", "text", "rate", "flag"} <= set(find_varying_columns(two_runs, table["run_id"].tolist()))
    assert find_varying_columns(two_runs, table["run_id"].tolist()[:1]) == []


@pytest.mark.parametrize("rows", [0, 3, 200])
def test_steps_of_runs_agree_with_pandas_for_rows_in_any_order(runs: Runs, rows: int) -> None:
    metrics = runs.metrics.sample(rows, random_state=0)
    metrics["value"] = metrics["value"].mask(metrics["step"] % 2 == 0)
    shuffled = runs.replace_metrics(metrics)

    def reduce_steps(table: pd.DataFrame, reduction: str) -> pd.Series:
        return table["step"].groupby(table["run_id"].astype(str)).agg(reduction).reindex(runs.runs["run_id"])

    np.testing.assert_array_equal(shuffled.step_ranges, [reduce_steps(metrics, "min"), reduce_steps(metrics, "max")])
    np.testing.assert_array_equal(shuffled.last_steps, reduce_steps(metrics.dropna(subset="value"), "max"))
