"""The table of variants by benchmarks: its levels, its mean, its base model and its stars."""

from dataclasses import replace

import numpy as np
import pytest
from scipy import stats

from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.ranking import rank_variants
from minrl.analysis.measures.benchmarks import find_benchmark_metrics
from minrl.analysis.measures.end_scores import END_SCORE
from minrl.analysis.measures.headlines import choose_headline_endpoints
from minrl.analysis.publication.tables.final import render_final_scores_markdown
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.api.study import Study
from minrl.core.errors import ConfigError
from minrl.extras.gate import requirements as require
from tests.analysis.single import imported

A, B = "val/a/average_at_1", "val/b/average_at_1"
PERCENT = {"GSM8K": "val/GSM8K/score", "AIME": "val/AIME/score"}


def scores(**variants: tuple[float, float]) -> dict:
    return {name: dict(zip(PERCENT.values(), values, strict=True)) for name, values in variants.items()}


def levels(study: Study) -> dict[tuple[str, str], float]:
    return study.benchmarks().set_index(["point", "set"])["mean"].to_dict()


def test_levels_mean_and_the_untrained_variant() -> None:
    runs = imported(scores(dapo=(80, 30), grpo=(76, 20), qwen=(60, 4)), benchmarks=PERCENT, base="qwen")
    table = Study([runs]).benchmarks()
    assert list(table["point"][:3]) == ["qwen", "grpo", "dapo"]
    mean = table[table["set"] == "mean"].set_index("point")
    assert mean["mean"].to_dict() == {"qwen": 32, "grpo": 48, "dapo": 55}
    assert mean["effect"].dropna().to_dict() == {"qwen": -16, "dapo": 7}
    assert "| dapo | 80.00 | 30.00 | 55.00 | +7.0 |" in render_final_scores_markdown(runs)
    assert sum(column.is_headline for column in compare_with_baseline(Comparisons([runs]), "grpo")) == 1


def test_pooled_studies_keep_their_benchmarks() -> None:
    first = imported(scores(ours=(80, 30)), benchmarks=PERCENT)
    second = replace(imported(scores(qwen=(60, 4)), benchmarks=PERCENT, base="qwen"), sweep="other")
    table = Study([first, second]).benchmarks().set_index(["point", "set"])
    assert (table.loc[("ours", "mean"), "against"], table.loc[("ours", "mean"), "effect"]) == ("qwen", 23)


def test_held_out_sets_are_benchmarks_and_step_0_is_the_base_model() -> None:
    def run(end: float) -> dict:
        return {A: {0: 0.2, 4: end}, B: {0: 0.1, 4: end / 2}, "val/level_1/average_at_1": {0: 0.9, 4: 1.0}}

    by_cell = levels(Study([imported({"grpo": run(0.4), "dapo": run(0.8)})]))
    assert {name for _, name in by_cell} == {"a", "b", "mean"}
    assert [by_cell[point, "mean"] for point in ("", "grpo", "dapo")] == pytest.approx([0.15, 0.3, 0.6])


def test_the_mean_is_that_of_the_columns_if_they_are_evaluated_at_other_steps() -> None:
    runs = imported(
        {name: {A: {7: top - 0.2, 8: top}, B: {4: 0.0, 8: 0.1}} for name, top in (("grpo", 0.4), ("dapo", 0.8))}
    )
    assert Comparisons([runs]).variant_mean("dapo", "mean") == pytest.approx(0.4)
    assert levels(Study([runs]))["dapo", "mean"] == pytest.approx(0.4)


def test_a_run_without_a_benchmark_has_no_mean_and_is_named() -> None:
    runs = {(name, seed): {A: 0.5 + gain, B: 0.1} for name, gain in (("grpo", 0), ("dapo", 0.2)) for seed in range(4)}
    runs["dapo", 3] = {A: 1.0}
    difference = Comparisons([imported(runs)]).difference("dapo", "grpo", "mean")
    assert (difference.n, difference.effect) == (3, pytest.approx(0.1))
    assert any("dapo seed 3" in line for line in difference.notes)


def test_the_mean_and_a_benchmark_can_be_required() -> None:
    runs = {}
    for seed in range(6):
        runs["old", seed] = scores(run=(50, 20))["run"]
        runs["new", seed] = scores(run=(56 + seed / 10, 18 + seed / 10))["run"]
    requirements = [*map(require.parse_requirement, ("mean >= 1", "aime >= -1"))]
    outcomes = require.evaluate_requirements(
        Comparisons([imported(runs, benchmarks=PERCENT)]), "new", "old", requirements
    )
    assert [each.difference.effect for each in outcomes] == pytest.approx([2.25, -1.75])
    assert [each.answer for each in outcomes] == [require.GateOutcome.shown, require.GateOutcome.opposite]


def test_a_sweep_keeps_its_headline_and_uses_its_final_evaluation() -> None:
    [runs] = read_archive(BUILT_IN_ARCHIVES_DIR / "tuned.zip", "group_size_tuned")
    assert choose_headline_endpoints(runs) == [END_SCORE]
    table = Study([runs]).benchmarks().set_index(["point", "set"])["mean"]
    point = runs.points[0]
    rows = runs.metrics[runs.metrics["point"] == point]
    parts = [
        rows.loc[rows["key"] == f"final/{name}/average_at_32", "value"].mean() for name in find_benchmark_metrics(runs)
    ]
    assert table[point, "mean"] == pytest.approx(np.mean(parts))


def test_a_benchmark_table_needs_two_sets() -> None:
    with pytest.raises(ConfigError):
        Study([imported({"grpo": {A: 0.1}, "dapo": {A: 0.2}})]).benchmarks()


def of_values(values: np.ndarray, names: list[str]) -> Runs:
    """values: [variant, seed, metric]."""
    return imported(
        {
            (variant, seed): dict(zip(names, row, strict=True))
            for variant, rows in zip(("grpo", "dapo"), values, strict=True)
            for seed, row in enumerate(rows)
        }
    )


SIX = [f"val/{name}/average_at_1" for name in "abcdef"]


def p_values(values: np.ndarray) -> np.ndarray:
    """SciPy's p of each benchmark and of their mean. values: [..., variant, seed, benchmark]."""
    gaps = values[..., 1, :, :] - values[..., 0, :, :]
    return stats.ttest_1samp(np.concatenate([gaps, gaps.mean(axis=-1, keepdims=True)], axis=-1), 0, axis=-2).pvalue


def test_the_family_wise_error_rate_is_at_most_5_percent() -> None:
    """SciPy tests 4000 tables. minrl must agree with it on tables with and without a star."""
    values = np.random.default_rng(0).normal(0.5, 0.02, (4000, 2, 5, 6))
    p = p_values(values)
    before, after = p[:, :6].min(axis=1) < 0.05, 6 * p[:, :6].min(axis=1) < 0.05
    assert before.mean() == pytest.approx(1 - 0.95**6, abs=0.02)
    assert after.mean() == pytest.approx(1 - (1 - 0.05 / 6) ** 6, abs=0.007)
    for table in (*np.flatnonzero(after)[:4], *np.flatnonzero(before & ~after)[:4], *np.flatnonzero(~before)[:2]):
        runs = of_values(values[table], SIX)
        comparisons = Comparisons([runs])
        mean, *ranked = (each for column in compare_with_baseline(comparisons, "grpo") for each in column.ranked)
        assert mean.p == pytest.approx(p[table, 6])  # the main result is tested alone
        assert min(each.p for each in ranked) == pytest.approx(min(1, 6 * p[table, :6].min()))
        assert Study([runs]).benchmarks()["significant"].any() == (after[table] or p[table, 6] < 0.05)
        assert any(rank_variants(comparisons, "grpo", name)[0].is_clear for name in SIX) == before[table]


def test_headlines_of_equal_meaning_are_corrected_together() -> None:
    values = np.random.default_rng(1).normal(0.5, 0.02, (2, 5, 6))
    values[1, :, 4] += 0.1
    columns = compare_with_baseline(Comparisons([of_values(values, [f"set{name}_acc" for name in "abcdef"])]), "grpo")
    assert min(column.ranked[0].p for column in columns) == pytest.approx(6 * p_values(values)[:6].min())
    assert sum(column.is_headline for column in columns) == 3
