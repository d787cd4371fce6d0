"""The spread between seeds, and the number of seeds that follows from it."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from benchmarks.seeds_needed import (
    compute_seeds_needed,
    format_averaging_table,
    format_seed_tables,
    last_and_averaged_scores,
    pooled_difference_sd,
    read_final_evaluations,
)
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.api.opening import open_study


def test_the_spread_is_pooled_over_all_pairs() -> None:
    accuracy = pd.DataFrame({"a": [0.0, 0.0, 0.0], "b": [1.0, 2.0, 3.0], "c": [2.0, 4.0, 6.0]})
    assert pooled_difference_sd(accuracy) == pytest.approx(2**0.5)  # the variances are 1, 4 and 1


@pytest.mark.parametrize(("effect_size", "seeds"), [(0.5, 34), (0.8, 15), (1.0, 10)])
def test_seeds_are_those_of_the_usual_tables_for_a_paired_t_test(effect_size: float, seeds: int) -> None:
    assert compute_seeds_needed(effect_size * 0.03, 0.03) == seeds


def test_both_ends_are_compared_on_the_same_seeds():
    last = pd.DataFrame({"a": [0.5, 0.5, 0.5], "b": [0.56, 0.6, 0.64]})  # the differences have an SD of 0.04
    text = format_averaging_table({"last policy": last, "averaged weights": last / 2})
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in text.splitlines()[2:4]]
    assert rows[0] == ["last policy", "0.550", "0.0283", "0.0400", "0.0707", "34"]
    assert rows[1] == ["averaged weights", "0.275", "0.0141", "0.0200", "0.0354", "10"]
    assert "4.0 (4.0 to 4.0" in text
    assert last_and_averaged_scores(read_archive(BUILT_IN_ARCHIVES_DIR / "word_problems.zip")[0]) == {}, (
        "it has no averaged weights"
    )


def test_the_outcomes_of_the_included_study_give_its_logged_accuracies() -> None:
    metrics = open_study("word_problems.zip").metrics
    logged = metrics[metrics["key"] == "final/all/average_at_8"].set_index(["variant", "seed"])["value"].to_dict()
    assert len(logged) == 50
    assert read_final_evaluations("word_problems.zip")["accuracy"].to_dict() == pytest.approx(logged)


@pytest.mark.long
def test_the_page_has_the_numbers_of_the_included_studies() -> None:
    page = (Path(__file__).parents[2] / "benchmarks" / "studies" / "generated_problems.md").read_text()
    easy = format_seed_tables(read_final_evaluations("word_problems.zip"))
    [hard_runs] = read_archive(BUILT_IN_ARCHIVES_DIR / "hard_word_problems.zip")
    hard = format_averaging_table(last_and_averaged_scores(hard_runs))
    for table, printed, quoted in (
        (easy, "two methods: 0.031", "3.1 points between seeds"),
        (easy, "sampling alone: 0.005", "SD of 0.5 points"),
        (easy, "| Seeds | 79 | 22 | 11 | 6 |", "79, 22, 11 and 6 seeds"),
        (hard, "1.6 (1.1 to 2.4;", "by 1.6 (1.1 to 2.4)"),
    ):
        assert printed in table
        assert quoted in page
