"""The archives of the planned studies have every planned trial, and the numbers that plain pandas and scipy give."""

from itertools import product

import pytest
from scipy import stats

from minrl import open_study
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.sweeps.file.spec import find_sweep_file, load_spec

HARD = BUILT_IN_ARCHIVES_DIR / "hard_word_problems.zip"


@pytest.mark.parametrize("sweep", ["hard_word_problems", "paper_asdiv"])
def test_a_study_has_each_planned_trial_once_on_one_base_model(sweep):
    spec, [runs] = load_spec(find_sweep_file(sweep)), read_archive(BUILT_IN_ARCHIVES_DIR / f"{sweep}.zip")
    table = runs.runs
    assert sorted(zip(table["variant"], table["seed"], strict=True)) == sorted(product(spec.variants, spec.seeds))
    assert set(table["state"]) == {"done"}
    assert table["model.base_weights"].nunique() == table["code_hash"].nunique() == 1


def test_the_study_of_all_ablations_has_each_planned_trial_once_and_one_base_model_for_each_seed():
    spec = load_spec(find_sweep_file("ablations_asdiv"))
    table = read_archive(BUILT_IN_ARCHIVES_DIR / "ablations_asdiv.zip")[0].runs
    assert sorted(zip(table["variant"], table["seed"], strict=True)) == sorted(product(spec.variants, spec.seeds))
    assert set(table["state"]) == {"done"}
    assert set(table.groupby("seed")["model.base_weights"].nunique()) == {1}
    assert table["code_hash"].nunique() == 1


def test_the_effect_of_removing_all_wrong_groups_is_a_plain_paired_t_test():
    study = open_study(HARD)
    logged = study.metrics[study.metrics["key"] == "averaged/all/average_at_8"]
    accuracy = logged.pivot(index="seed", columns="variant", values="value")
    expected = stats.ttest_rel(accuracy["reinforce_remove_all_wrong"], accuracy["reinforce"])
    found = study.compare("reinforce_remove_all_wrong", "reinforce")
    assert (found.low, found.high) == pytest.approx(tuple(expected.confidence_interval()))


def test_only_a_comparison_at_steps_has_a_remark_on_unequal_steps():
    study = open_study("ablations_asdiv.zip")
    assert "numbers of steps" in " ".join(study.compare("grpo_long", "grpo").notes)
    assert "numbers of steps" not in " ".join(study.compare("grpo_long", "grpo", budget="generated_tokens").notes)
