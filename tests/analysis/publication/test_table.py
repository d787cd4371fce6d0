"""The table for a paper: its numbers are recalculated with scipy, and its caption explains what it has."""

import re
from collections.abc import Iterable
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from scipy import stats

from minrl.analysis.runs import Runs
from minrl.api.study import Study
from minrl.core import keys
from minrl.core.errors import ConfigError
from tests.analysis.conftest import ENTROPY, SCORE
from tests.analysis.publication.reading import Page
from tests.analysis.single import imported

SETS = {name: f"val/{name}/average_at_1" for name in "abcdef"}
ACCURACY = "val/all/average_at_1"


def scores(gains: dict[str, float], seeds: int = 10) -> dict[str, np.ndarray]:
    """[seeds, benchmarks] for each variant."""
    rng = np.random.default_rng(0)
    return {name: np.linspace(0.2, 0.7, 6) + gain + rng.normal(0, 0.01, (seeds, 6)) for name, gain in gains.items()}


def on_benchmarks(values: dict[str, np.ndarray], without: tuple[str, int, str] | None = None, **plan) -> Study:
    runs = {
        (name, seed): {
            key: value for key, value in zip(SETS.values(), row, strict=True) if (name, seed, key) != without
        }
        for name, rows in values.items()
        for seed, row in enumerate(rows)
    }
    return Study([imported(runs, benchmarks=SETS, **plan)])


def accuracies(**variants: list[float]) -> Study:
    runs = {(name, seed): {ACCURACY: it} for name, values in variants.items() for seed, it in enumerate(values)}
    return Study([imported(runs)])


def page(study: Study, against: str = "old", **options) -> Page:
    return Page(study.publication(against, **options).table("md"))


def written(new: np.ndarray, test) -> str:
    low, high = test.confidence_interval()
    effect = 50 * (low + high)
    points = f"{effect:+.2f}" if abs(effect) < 0.05 else f"{effect:+.1f}"
    return f"{100 * new.mean():.1f} ({100 * new.std(ddof=1):.1f})\n{points} ± {50 * (high - low):.1f}"


def test_ten_paired_seeds_on_six_benchmarks() -> None:
    values = scores({"old": 0, "new": 0.014, "same": 0})
    publication = on_benchmarks(values).publication("old")
    table = Page(publication.table("md"))
    assert table.rows[0] == ["Variant", "Seeds", *SETS, "Mean"]
    values = {name: np.column_stack([rows, rows.mean(axis=1)]) for name, rows in values.items()}
    tests = {
        (name, at): stats.ttest_rel(values[name][:, at], values["old"][:, at])
        for name in ("new", "same")
        for at in range(7)
    }
    stars = set()
    for is_mean in (True, False):
        ordered = sorted((cell for cell in tests if (cell[1] == 6) == is_mean), key=lambda cell: tests[cell].pvalue)
        holm = np.maximum.accumulate([(len(ordered) - at) * tests[cell].pvalue for at, cell in enumerate(ordered)])
        stars |= {cell for cell, p in zip(ordered, holm, strict=True) if p < 0.05}
    assert 0 < len(stars) < sum(test.pvalue < 0.05 for test in tests.values())
    for (name, at), test in tests.items():
        assert table.cells[name][table.rows[0][2 + at]] == written(values[name][:, at], test) + "*" * (
            (name, at) in stars
        )
    assert {row["Seeds"] for row in table.cells.values()} == {"10"}
    assert all(words in table.text for words in ("paired t test", "Holm", "12 comparisons", "in percent"))
    body = publication.table("tex").partition(r"\midrule")[2]
    assert body.count("{*}") == len(stars)
    in_markdown = re.findall(r"\d+\.\d", " ".join(cell for row in table.rows[1:] for cell in row))
    assert sorted(re.findall(r"\d+\.\d", body)) == sorted(in_markdown)


def test_unpaired_runs_have_welchs_interval() -> None:
    old, new = np.array([0.5, 0.52, 0.49, 0.51, 0.53]), np.array([0.6, 0.64, 0.61])
    table = page(accuracies(old=[*old], new=[*new]), unpaired=True)
    assert table.rows[2][1:] == ["3", written(new, stats.ttest_ind(new, old, equal_var=False)) + "*"]
    assert "Welch" in table.text
    assert "paired" not in table.text


def test_single_runs_have_no_spread_interval_or_star_and_the_untrained_model_is_first() -> None:
    values = scores({"old": 0, "new": 0.1, "qwen": -0.1}, seeds=1)
    table = page(on_benchmarks(values, base="qwen", has_seeds=False))
    assert [row[:2] for row in table.rows] == [["Variant", "Runs"], ["qwen", "1"], ["old", "1"], ["new", "1"]]
    new, old = (100 * values[name].mean() for name in ("new", "old"))
    assert table.cells["new"]["Mean"] == f"{new:.1f}\n{new - old:+.1f}"
    assert not any(words in table.text for words in ("*", "±", "Holm", "deviation"))


def test_the_range_of_repeats_is_not_taken_for_a_test() -> None:
    old = [0.5, 0.52, 0.49, 0.51, 0.53]
    table = page(accuracies(old=old, new=[0.7]))
    half = stats.t.ppf(0.975, 4) * np.std(old, ddof=1) * np.sqrt(1 + 1 / 5)
    assert table.rows[2][2] == f"70.0\n+19.0 ± {100 * half:.1f}^a"
    assert "repeated runs" in table.footnote(table.rows[2][2])
    assert "confidence" not in table.text


def test_a_collapsed_run_is_counted_and_marked() -> None:
    table = page(accuracies(old=[0.5, 0.52, 0.49, 0.51, 0.5], new=[0.6, 0.61, 0.1, 0.62, 0.6]))
    assert table.rows[2][2].startswith("50.6 (")
    assert "1 of 5 collapsed" in table.footnote(table.rows[2][0])


def test_missing_cells_are_dashes_and_change_the_number_of_seeds() -> None:
    table = page(on_benchmarks(scores({"old": 0, "new": 0.1, "gap": 0}, seeds=1), ("gap", 0, SETS["c"])))
    assert [name for name, cell in table.cells["gap"].items() if cell == "\N{EN DASH}"] == ["c", "Mean"]
    table = page(on_benchmarks(scores({"old": 0, "new": 0.1}, seeds=5), ("new", 4, SETS["c"])))
    assert table.cells["new"]["Seeds"] == "4\N{EN DASH}5"
    assert "1 without a value" in table.footnote(table.cells["new"]["Variant"])


def test_a_difference_that_depends_on_failed_runs_has_a_footnote_and_no_star(planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: 0.05}}, range(5), stopped={("new", 1): 10})
    table = page(Study([runs]))
    assert "failed runs" in table.footnote(table.rows[-1][2])
    assert "1 diverged" in table.footnote(table.rows[-1][0])


def test_scores_in_percent_and_other_units_are_not_multiplied(planted) -> None:
    runs = imported(
        {"old": {"val/a/score": 40.0, "val/b/score": 60.0}, "new": {"val/a/score": 45.0, "val/b/score": 61.0}},
        benchmarks={"a": "val/a/score", "b": "val/b/score"},
    )
    assert page(Study([runs])).cells["new"]["Mean"] == "53.0\n+3.0"
    study = Study([planted({"old": {}, "new": {ENTROPY: 0.1}}, range(5))])
    level, difference = page(study, metrics="entropy").cells["new"]["Late entropy (nats)"].split("\n")
    assert float(level.split()[0]) == pytest.approx(0.4, abs=0.03)
    assert float(difference.split()[0]) == pytest.approx(0.1, abs=0.01)


def test_a_narrow_interval_does_not_look_like_none() -> None:
    table = page(accuracies(old=[0.5, 0.6, 0.7], new=[0.5101, 0.6102, 0.7100]))
    assert table.rows[2][2].endswith("+1.0 ± 0.02*")


def test_another_budget_has_differences_without_levels(planted) -> None:
    runs = planted({"old": {}, "new": {SCORE: 0.05}}, range(4))
    tokens = runs.metrics[runs.metrics["key"] == ENTROPY]
    tokens = tokens.assign(key=keys.PERF_GENERATED_TOKENS, value=100.0 * tokens["step"])
    study = Study([replace(runs, metrics=pd.concat([runs.metrics, tokens], ignore_index=True))])
    expected = study.compare("new", "old", budget="generated_tokens")
    table = page(study, budget="generated_tokens")
    assert table.rows[2][:3] == [
        "new",
        "4",
        f"{100 * expected.effect:+.1f} ± {50 * (expected.high - expected.low):.1f}*",
    ]
    assert table.rows[1][:3] == ["old", "4", "baseline"]
    assert "at equal generated tokens" in table.text
    assert "at equal generated tokens" in study.publication("old", budget="generated_tokens").methods()


def test_the_spread_is_that_of_seeds_if_results_are_means_over_an_axis(planted) -> None:
    parts = [
        planted({"old": {SCORE: n / 20}, "new": {}}, range(4), sweep=f"n{n}", axes={"rollout.n": n}) for n in (2, 8)
    ]
    study = Study(parts)
    late = study.metrics.query("variant == 'old' and key == @SCORE and step == 20").groupby("seed")["value"].mean()
    table = page(study)
    assert table.rows[2][1:3] == ["4", f"{100 * late.mean():.1f} ({100 * late.std():.1f})"]
    assert "means over rollout.n = 2, 8" in table.text
    assert "Only runs with rollout.n = 8" in page(study, at={"rollout.n": 8}).text


def on_sets(runs: Runs, names: Iterable[str]) -> Study:
    own = runs.metrics[runs.metrics["key"] == SCORE]
    noise = np.random.default_rng(0).normal(0, 0.004, len(own))
    sets = [own.assign(key=f"val/{name}/average_at_4", value=own["value"] + k * noise) for k, name in enumerate(names)]
    return Study([replace(runs, metrics=pd.concat([runs.metrics, *sets], ignore_index=True))])


@pytest.mark.parametrize(
    ("names", "settings"), [(("out_of_reach", "within_reach"), {}), ("ab", {"task.params.group_by": "topic"})]
)
@pytest.mark.parametrize("gain", [0, 0.05])
def test_the_parts_of_a_benchmark_are_details(planted, names, settings, gain) -> None:
    study = on_sets(planted({"old": {}, "new": {SCORE: gain}}, range(6), **settings), names)
    table = page(study)
    [cell] = table.rows[-1][2:]
    assert cell.endswith("*") == ("*:" in table.text) == ("is better" in study.table("old").brief.answer) == bool(gain)
    assert "Holm" not in table.text + study.publication("old").methods()
    assert page(study, details=True).rows[0][2:5] == [*(name.replace("_", " ").capitalize() for name in names), "All"]


def test_held_out_sets_of_a_sweep_have_the_stars_of_its_table_of_benchmarks(planted) -> None:
    study = on_sets(planted({"old": {}, "new": {SCORE: 0.008}, "same": {}}, range(6)), "ab")
    table = page(study)
    assert "all 6 comparisons on A, B and their unweighted mean, and separately for the main result." in table.text
    assert table.rows[0][2:] == ["A", "B", "All"], "the main result is the only mean"
    for row in study.benchmarks("old").query("point != '' and set != 'mean'").to_dict("records"):
        cell = table.cells[row["point"]][row["set"].upper()]
        assert (cell.split()[0], cell.endswith("*")) == (f"{100 * row['mean']:.1f}", row["significant"])


def test_metrics_that_differ_only_in_their_benchmark_get_its_name() -> None:
    runs = {
        (name, seed): {f"eval/{benchmark}/accuracy": level + seed / 100 for benchmark in ("gsm8k", "math")}
        for name, level in {"old": 0.5, "new": 0.6}.items()
        for seed in range(3)
    }
    assert page(Study([imported(runs)])).rows[0][2:] == ["gsm8k", "math"]


def test_an_unknown_format_and_a_study_of_one_variant_are_rejected() -> None:
    with pytest.raises(ConfigError, match="'html'"):
        accuracies(old=[0.5], new=[0.6]).publication().table("html")
    with pytest.raises(ConfigError, match="old"):
        accuracies(old=[0.5, 0.6]).publication().table()
