"""The archives of the planned studies have every planned trial, and the numbers that plain pandas and scipy give."""

from __future__ import annotations

from itertools import product

import pytest
from scipy import stats

from benchmarks.bench import MEASURED
from minrl import open_study
from minrl.analysis.runs.archive import BUILT_IN, read_archive
from minrl.sweeps.spec import SPECS_DIR, load_spec

HARD = BUILT_IN / "hard_word_problems.zip"


@pytest.mark.parametrize("archive", [HARD, MEASURED / "hard_word_problems_responses.zip"])
def test_the_hard_study_has_each_planned_trial_once_on_one_base_model(archive):
    spec, [runs] = load_spec(SPECS_DIR / "hard_word_problems.yaml"), read_archive(archive)
    table = runs.runs
    assert sorted(zip(table["variant"], table["seed"], strict=True)) == sorted(product(spec.variants, spec.seeds))
    assert set(table["state"]) == {"done"}
    assert table["model.base_weights"].nunique() == table["code_hash"].nunique() == 1


@pytest.mark.parametrize("archive", [HARD])
def test_the_effect_of_removing_all_wrong_groups_is_a_plain_paired_t_test(archive):
    study = open_study(archive)
    logged = study.metrics[study.metrics["key"] == "averaged/all/average_at_8"]
    accuracy = logged.pivot(index="seed", columns="variant", values="value")
    expected = stats.ttest_rel(accuracy["reinforce_remove_all_wrong"], accuracy["reinforce"])
    found = study.compare("reinforce_remove_all_wrong", "reinforce")
    assert (found.low, found.high) == pytest.approx(tuple(expected.confidence_interval()))
