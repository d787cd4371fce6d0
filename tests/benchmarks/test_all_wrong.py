"""The study of all-wrong groups has every planned trial, and pandas alone gives the numbers of minrl and the pages."""

from __future__ import annotations

from itertools import product

import numpy as np
import pandas as pd
import pytest

from benchmarks import all_wrong
from benchmarks.all_wrong import ACCURACY, ARCHIVE, KL, LENGTH, ROOT, effect, interval, late, share
from minrl import open_study
from minrl.sweeps.spec import load_spec

Archive = tuple[pd.DataFrame, pd.DataFrame]
PLAN = ROOT / "benchmarks" / "length_bias"
COMMIT_OF_THE_PLAN = "d5fd36abfd579a606a22748fed3d61ff94753c7f"


@pytest.fixture(scope="module")
def archive() -> Archive:
    return all_wrong.read(ARCHIVE)


def test_each_planned_trial_ran_once_at_the_commit_of_the_plan(archive: Archive) -> None:
    spec, (runs, _) = load_spec(PLAN / "toy.yaml"), archive
    assert sorted(zip(runs["variant"], runs["seed"], strict=True)) == sorted(product(spec.variants, spec.seeds))
    assert set(zip(runs["state"], runs["git_commit"], strict=True)) == {("done", COMMIT_OF_THE_PLAN)}
    assert {str(dirty).lower() for dirty in runs["git_dirty"]} == {"false"}
    assert runs["model.base_weights"].nunique() == len(runs.groupby(["seed", "model.base_weights"])) == len(spec.seeds)


def test_minrl_and_pandas_agree_on_the_planned_tests(archive: Archive) -> None:
    _, metrics = archive
    study = open_study(ARCHIVE)
    values = {
        "steady_score": late(metrics, ACCURACY),
        "length_ratio": late(metrics, LENGTH).apply(np.log),
        "kl_ratio": late(metrics, KL).apply(np.log),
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
        expected = interval(values[endpoint][of].mean(axis=1) - values[endpoint][against].mean(axis=1))
        found = study.compare(of, against, endpoint)
        assert (found.effect, found.low, found.high) == pytest.approx(expected)
        assert set(np.sign(expected)) == {sign}


def test_the_pages_have_the_numbers_of_the_archive(archive: Archive) -> None:
    _, metrics = archive
    findings = (ROOT / "docs" / "studies" / "findings.md").read_text()
    assert all_wrong.effects_table(metrics) in findings
    assert all_wrong.variants_table(metrics) in (ROOT / "benchmarks" / "studies" / "all_wrong.md").read_text()
    total, rest = (effect(late(metrics, ACCURACY), average) for average in ("per_response", "token_mean"))
    assert f"{all_wrong.points(rest - total).removeprefix('+')} points more" in findings
    assert "{:.0%} of their cost ({:.0%} to {:.0%})".format(*share(total - rest, total)) in findings


def test_a_share_of_a_constant_total_has_the_t_interval_of_the_part() -> None:
    part = pd.Series([1.0, 2.0, 4.0, 5.0])
    assert share(part, pd.Series([10.0] * 4)) == pytest.approx(interval(part / 10))
