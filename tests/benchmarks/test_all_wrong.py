"""The study of all-wrong groups has every planned trial, and pandas alone gives the numbers of minrl and the pages."""

from __future__ import annotations

from itertools import product

import numpy as np
import pandas as pd
import pytest

from benchmarks import all_wrong
from benchmarks.all_wrong import (
    ACCURACY,
    ARCHIVE,
    KL,
    LENGTH,
    REMEDIES,
    ROOT,
    all_wrong_effect,
    last_quarter_means,
    mean_with_t_interval,
    ratio_with_fieller_interval,
)
from minrl import open_study
from minrl.sweeps.file.spec import SPECS_DIR, load_spec

Archive = tuple[pd.DataFrame, pd.DataFrame]
PLAN = ROOT / "benchmarks" / "length_bias"
PAGE = (ROOT / "benchmarks" / "studies" / "all_wrong.md").read_text()


def read_column(table: str, name: str) -> dict[str, str]:
    """The cells of a Markdown table's column, by variant."""
    head, _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in table.strip().splitlines())
    return {row[0]: row[head.index(name)] for row in rows}


@pytest.fixture(scope="module")
def archive() -> Archive:
    return all_wrong.read_runs_and_metrics(ARCHIVE)


@pytest.mark.parametrize(
    ("sweep", "file", "commit", "bases"),
    [
        (PLAN / "toy.yaml", ARCHIVE, "d5fd36ab", 10),
        (PLAN / "smollm2.yaml", all_wrong.SMOLLM2, "35225a29", 1),
        (SPECS_DIR / "remedies.yaml", REMEDIES, "39bd5080", 1),
    ],
)
def test_each_planned_trial_ran_once_at_the_commit_of_the_plan(sweep, file, commit, bases) -> None:
    spec, (runs, _) = load_spec(sweep), all_wrong.read_runs_and_metrics(file)
    assert sorted(zip(runs["variant"], runs["seed"], strict=True)) == sorted(product(spec.variants, spec.seeds))
    assert set(zip(runs["state"], runs["git_commit"].str[:8], strict=True)) == {("done", commit)}
    assert {str(dirty).lower() for dirty in runs["git_dirty"]} == {"false"}
    assert runs["model.base_weights"].nunique() == bases
    assert set(runs.groupby("seed")["model.base_weights"].nunique()) == {1}


def test_minrl_and_pandas_agree_on_the_planned_tests(archive: Archive) -> None:
    _, metrics = archive
    study = open_study(ARCHIVE)
    values = {
        "steady_score": last_quarter_means(metrics, ACCURACY),
        "length_ratio": last_quarter_means(metrics, LENGTH).apply(np.log),
        "kl_ratio": last_quarter_means(metrics, KL).apply(np.log),
    }
    keep, drop, random = ([f"{groups}_token_mean", f"{groups}_constant"] for groups in ("keep", "drop", "random"))
    interaction = ["keep_per_response", "drop_token_mean"], ["keep_token_mean", "drop_per_response"]
    planned = [
        ("length_ratio", *interaction, 1),
        ("kl_ratio", *interaction, 1),
        ("steady_score", *interaction, -1),
        ("kl_ratio", keep, drop, 1),
        ("steady_score", keep, drop, -1),
        ("steady_score", drop, random, 1),
    ]
    for endpoint, of, against, sign in planned:
        expected = mean_with_t_interval(values[endpoint][of].mean(axis=1) - values[endpoint][against].mean(axis=1))
        found = study.compare(of, against, endpoint)
        assert (found.effect, found.low, found.high) == pytest.approx(expected)
        assert set(np.sign(expected)) == {sign}


def test_the_pages_have_the_numbers_of_the_archive(archive: Archive) -> None:
    _, metrics = archive
    assert all_wrong.format_effects_table(metrics) in PAGE
    variants = all_wrong.format_variants_table(metrics)
    assert read_column(variants, "Steps clipped")["keep_constant"] == "0.2%"
    assert read_column(variants, "At the length limit")["keep_per_response"] == "27%"
    assert read_column(variants, "Responses kept")["drop_token_mean"] == "12%"
    for quoted in ("only 0.2% of the steps", "27% of them reach the length limit", "leaves 12% of the responses"):
        assert quoted in PAGE
    total, rest = (
        all_wrong_effect(last_quarter_means(metrics, ACCURACY), average) for average in ("per_response", "token_mean")
    )
    assert f"{all_wrong.format_points(rest - total).removeprefix('+')} points more" in PAGE
    assert "{:.0%} of their cost ({:.0%} to {:.0%})".format(*ratio_with_fieller_interval(total - rest, total)) in PAGE
    steps = all_wrong.steps_to_equal_tokens(metrics, [*all_wrong.LOSS_AGGREGATIONS])
    assert f"at step {steps.min():.0f} to {steps.max():.0f} of" in PAGE
    assert f"`keep` for {steps.mean():.0f} on average" in PAGE


def test_minrl_pandas_and_the_pages_agree_on_smollm2() -> None:
    metrics = all_wrong.read_smollm2_metrics()
    length, accuracy = (
        last_quarter_means(metrics, LENGTH).apply(np.log),
        last_quarter_means(metrics, all_wrong.ACCURACY_OF_8),
    )
    values = {
        "steady_score": accuracy,
        "length_ratio": length,
        "kl_ratio": last_quarter_means(metrics, KL).apply(np.log),
    }
    sweeps = {
        "per_response": (open_study(all_wrong.CONFIRMATION), "reinforce", "reinforce_remove_all_wrong"),
        "token_mean": (open_study(all_wrong.SMOLLM2), "keep_token_mean", "drop_token_mean"),
    }
    for (average, (study, keep, drop)), endpoint in product(sweeps.items(), values):
        found = study.compare(keep, drop, endpoint)
        assert (found.effect, found.low, found.high) == pytest.approx(
            mean_with_t_interval(all_wrong_effect(values[endpoint], average))
        )
    assert all_wrong.format_effects_table(metrics, all_wrong.ACCURACY_OF_8) in PAGE
    assert all_wrong.format_ratio(all_wrong.aggregation_interaction(length)) in PAGE
    assert all_wrong.format_points(all_wrong.aggregation_interaction(accuracy)) in PAGE
    clipped = read_column(all_wrong.format_smollm2_table(metrics), "Steps clipped")
    assert f"at least {min(int(share.removesuffix('%')) for share in clipped.values())}% of the steps" in PAGE
    assert all_wrong.format_predictions_table(metrics) in PAGE


def test_the_commands_for_equal_trained_tokens_print_the_table_below_them(minrl) -> None:
    block, below = PAGE.partition("with all-wrong groups minus without them:")[2].split("```")[1:3]
    commands = [line.split()[1:] for line in block.replace("\\\n", " ").splitlines() if line.startswith("minrl")]
    for (command, archive, *options), average in zip(commands, ("token mean", "per response"), strict=True):
        [row] = [line for line in below.splitlines() if line.startswith(f"| {average} |")]
        printed = " ".join(minrl(command, str(ROOT / archive), *options).stdout.split())
        for cell in row.replace("\N{MINUS SIGN}", "-").split("|")[2:5]:
            assert cell in printed


def test_the_page_counts_the_seeds_on_which_both_sweeps_begin_alike() -> None:
    """Their base models come from two processors, and the study pairs them by seed."""
    metrics = all_wrong.read_smollm2_metrics()
    first = metrics[(metrics["step"] == 1) & metrics["key"].isin([LENGTH, "reward/accuracy"])]
    is_equal = first.groupby(["key", "seed"], observed=True)["value"].nunique().groupby("seed").max() == 1
    assert f"equal for {is_equal.sum()} of the {len(is_equal)} seeds" in PAGE


@pytest.fixture(scope="module")
def remedies():
    """The planned test of each remedy."""
    verdicts = open_study(REMEDIES).test_claims(PLAN / "remedies_claims.yaml").verdicts
    variants = ("sample_more", "hint", "replay", "curriculum")
    return {variant: verdict.findings[0] for variant, verdict in zip(variants, verdicts, strict=True)}


def test_minrl_pandas_and_the_pages_agree_on_the_remedies(remedies) -> None:
    runs, metrics = all_wrong.read_runs_and_metrics(REMEDIES)
    for variant, found in remedies.items():
        assert (found.effect, *found.interval) == pytest.approx(
            mean_with_t_interval(all_wrong.gain_at_equal_tokens(metrics, variant))
        )
    assert all_wrong.format_remedies_table(metrics) in PAGE
    last = last_quarter_means(metrics, all_wrong.ACCURACY_OF_8)
    leads = [all_wrong.format_points(last[name] - last["drop"]).removeprefix("+") for name in ("replay", "curriculum")]
    assert "replay leads by {} points and the curriculum by {}".format(*leads) in PAGE
    steps = read_column(all_wrong.format_costs_table(runs, metrics), "Steps")
    assert "`hint` takes {hint} steps, `sample_more` {sample_more}, and the others {drop}".format(**steps) in PAGE
    tuning = all_wrong.format_tuning_table(*all_wrong.read_runs_and_metrics(all_wrong.TUNING))
    chosen, next_best = (float(read_column(tuning, lr)["drop"].removesuffix("%")) for lr in ("3e-05", "1e-04"))
    assert f"a lead of {chosen - next_best:.1f} points" in PAGE


def test_only_a_comparison_at_steps_has_remarks_on_unequal_steps(remedies) -> None:
    at_steps = " ".join(open_study(REMEDIES).compare("sample_more", "drop", "steady_score").notes)
    at_tokens = " ".join(remedies["sample_more"].pairs.notes)
    for remark in ("--budget", "numbers of steps"):
        assert remark in at_steps
        assert remark not in at_tokens
    assert "more responses per step" in at_tokens


def test_a_share_of_a_constant_total_has_the_t_interval_of_the_part() -> None:
    part = pd.Series([1.0, 2.0, 4.0, 5.0])
    assert ratio_with_fieller_interval(part, pd.Series([10.0] * 4)) == pytest.approx(mean_with_t_interval(part / 10))
