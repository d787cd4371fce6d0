"""Table 1's form, against numbers worked by hand."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np
import pytest

from minrl.analysis.publication.tables.final import compute_final_scores, render_final_scores_markdown
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.statistics.intervals import t_interval
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


@pytest.fixture(scope="module")
def evaluated(shared_store: Store) -> Store:
    """GRPO ends at 0.4, 0.5, 0.6 over all problems and at 0.2 on `hard`; RAFT++ has one seed."""
    hard, everything = (keys.val_key(name, keys.average_at(4)) for name in ("hard", "all"))
    for seed, end in enumerate((0.4, 0.5, 0.6)):
        shared_store.trial("s", "grpo", seed, {everything: {0: 0.1, 8: end}, hard: {0: 0.0, 8: 0.2}})
    shared_store.trial("s", "raftpp", 0, {everything: {0: 0.1, 8: 0.7}})
    return shared_store


def test_the_interval_is_a_t_interval_over_runs(evaluated: Store) -> None:
    table = compute_final_scores(load_sweep_runs(evaluated.uri, "s")).set_index(["point", "set"])
    grpo = table.loc[("grpo", "all")]
    assert (grpo["method"], grpo["k"], grpo["runs"]) == ("grpo", 4, 3)
    assert grpo["mean"] == pytest.approx(0.5)
    assert grpo["high"] - 0.5 == pytest.approx(4.302653 * 0.1 / math.sqrt(3), rel=1e-6)
    assert table.loc[("", "all"), "mean"] == pytest.approx(0.1)
    assert math.isnan(table.loc[("raftpp", "all"), "high"])
    assert math.isnan(table.loc[("raftpp", "hard"), "mean"])


def test_the_markdown_has_a_column_a_set_and_the_papers_table_below(evaluated: Store) -> None:
    text = render_final_scores_markdown(load_sweep_runs(evaluated.uri, "s"))
    assert "| method | all, average@4 | hard, average@4 | runs |" in text
    assert "| grpo | 50.0 ± 24.8 | 20.0 ± 0.0 | 3 |" in text
    assert "| raftpp | 70.0 | - | 1 (1 without a value) |" in text
    assert "| Qwen2.5-Math-7B-base | Reinforce-Rej | 81.9 | 44.2 | 43.1 | 56.4 |" in text


def test_the_markdown_warns_if_base_and_methods_have_different_evaluations(evaluated: Store) -> None:
    [with_final] = read_archive(BUILT_IN_ARCHIVES_DIR / "word_problems.zip")
    assert "final evaluation" in render_final_scores_markdown(with_final)
    assert "final evaluation" not in render_final_scores_markdown(load_sweep_runs(evaluated.uri, "s"))


def test_each_family_of_models_has_its_own_base(shared_store: Store) -> None:
    everything = keys.val_key("all", keys.average_at(4))
    for family, start in (("qwen2", 0.1), ("llama", 0.3)):
        for seed in (0, 1):
            ends = {everything: {0: start, 8: start + 0.5}}
            shared_store.trial("families", "grpo", seed, ends, axes={"model.architecture": family})
    rows = compute_final_scores(load_sweep_runs(shared_store.uri, "families")).set_index("method")["mean"].to_dict()
    assert rows == {
        "Base, architecture = llama": pytest.approx(0.3),
        "Base, architecture = qwen2": pytest.approx(0.1),
        "grpo, architecture = llama": pytest.approx(0.8),
        "grpo, architecture = qwen2": pytest.approx(0.6),
    }


def test_runs_on_one_base_model_are_not_independent() -> None:
    """Base models differ by 0.05 and seeds by 0.01: an interval over all runs covers the mean too rarely."""
    rng, on = np.random.default_rng(0), np.repeat(range(5), 4).tolist()
    covers = {"by base": 0, "all runs": 0}
    for _ in range(300):
        values = (0.5 + rng.normal(0, 0.05, 5).repeat(4) + rng.normal(0, 0.01, 20)).tolist()
        for name, interval in {"by base": t_interval(values, bases=on), "all runs": t_interval(values)}.items():
            covers[name] += interval.low <= 0.5 <= interval.high
    assert covers["by base"] / 300 == pytest.approx(0.95, abs=0.03)
    assert covers["all runs"] / 300 < 0.75


def test_a_table_has_the_units_of_claims(shared_store: Store) -> None:
    everything = keys.val_key("all", keys.average_at(4))
    for base in range(5):
        for seed in range(2):
            end = {everything: {0: 0.1, 8: 0.4 + 0.1 * base + 0.01 * seed}}
            shared_store.trial("bases", "grpo", seed, end, axes={"model.base_seed": base})
    runs = pool_sweeps([load_sweep_runs(shared_store.uri, "bases")])
    row = compute_final_scores(runs).set_index("point").loc["grpo"]
    assert row["high"] - row["mean"] == pytest.approx(2.776445 * 0.158114 / math.sqrt(5), rel=1e-4)
    scope = "The runs start from 5 base models. The intervals apply to any base model trained the same way."
    assert scope in render_final_scores_markdown(runs)


def test_missing_evaluations_are_reported(shared_store: Store) -> None:
    shared_store.trial("silent", "grpo", 0, {keys.REWARD_ACCURACY: {1: 0.5}})
    assert "no run was evaluated" in render_final_scores_markdown(load_sweep_runs(shared_store.uri, "silent"))
