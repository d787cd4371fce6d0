"""Each usual design gets the effect and the cost of each part. A large cost stands next to every verdict."""

from dataclasses import replace
from itertools import combinations

import numpy as np
import pandas as pd
import pytest

from minrl import Study, open_study

PARTS = {
    "d": {"algorithm.keep_all_wrong": (True, False), "algorithm.rejected": ("drop", "resample")},
    "c": {"algorithm.clip_ratio_high": (0.2, 0.28)},
    "t": {"algorithm.loss_agg_mode": ("seq_mean_token_mean", "token_mean")},
    "k": {"algorithm.kl_loss_coef": (0.001, 0.0)},
}
FACTORIAL = ["".join(parts) for count in range(1, 5) for parts in combinations("dctk", count)]


def study_of(variants, every=1, cost=4, gain=lambda parts: 0):
    """A variant's letters are its parts. All learn equally from each token, and "d" takes `cost` times as many."""
    noise, rows = np.random.default_rng(0), []
    for variant in ("grpo", *variants):
        for seed in range(4):
            for step in range(13):
                tokens = step * (cost if "d" in variant else 1)
                score = noise.normal(0.2 + tokens / 200 + gain(variant) * bool(step), 0.002)
                rows.append((variant, seed, step, 1000 * tokens, np.nan if step % every else score))
    table = pd.DataFrame(rows, columns=["variant", "seed", "step", "perf/generated_tokens", "val_accuracy"])
    [runs] = open_study(table)._sources
    settings = {
        key: [values[letter in variant] for variant in runs.runs["variant"]]
        for letter, part in PARTS.items()
        for key, values in part.items()
    }
    return Study([replace(runs, runs=runs.runs.assign(**settings))])


@pytest.mark.parametrize(
    ("variants", "pair", "sign"),
    [
        (["d", "c", "t", "k", "dctk"], ("d", "grpo"), 1),
        (["dctk", "ctk", "dtk", "dck", "dct"], ("ctk", "dctk"), -1),
        (["c", "ct", "dct", "dctk"], ("dct", "ct"), 1),
        (FACTORIAL, ("d", "grpo"), 1),
    ],
    ids=["add one", "leave one out", "ladder", "factorial"],
)
def test_the_part_with_two_settings_is_found_with_its_cost(variants, pair, sign):
    table = study_of(variants).table("grpo")
    assert len(table.parts.effects) == len(table.record["parts"]) == 4
    assert list(table.brief.parts) == table.parts.lines
    [effect] = [effect for effect in table.parts.effects if effect.ranked.is_clear]
    difference = effect.ranked.difference
    assert (effect.label, difference.sides[1][0]) == pair
    assert effect.changes.keys() == PARTS["d"].keys()
    assert difference.effect == pytest.approx(sign * 3 * 11 / 200, abs=0.003), "steps 10 to 12"
    assert difference.cost.value == pytest.approx(4.0**sign)
    assert effect.at_equal_tokens.difference.effect == pytest.approx(0, abs=0.003)


def test_a_part_whose_sign_depends_on_another_gets_no_mean():
    study = study_of(FACTORIAL, gain=lambda parts: ("c" in parts) * (0.2 if "t" in parts else -0.05))
    effects = [effect for effect in study.table("grpo").parts.effects if effect.changes.keys() == PARTS["c"].keys()]
    assert sorted(effect.ranked.verdict for effect in effects) == ["better"] * 4 + ["worse"] * 4


def test_methods_that_differ_in_several_parts_get_no_table():
    assert study_of(["dc", "dt", "ct"]).table("grpo").parts is None


def test_the_figure_shows_each_part_and_names_the_other_variants():
    drawn = study_of(["d", "c", "t", "dct"]).figure("effects").to_json()
    assert "keep_all_wrong, rejected" in drawn
    assert "dct" in drawn
    assert "keep_all_wrong, rejected" in study_of(["d"]).figure("effects").to_json()


@pytest.mark.parametrize(("cost", "every"), [(4, 1), (4, 6), (1.2, 6)])
def test_a_large_cost_stands_next_to_each_verdict_even_without_a_test_at_equal_tokens(cost, every):
    study = study_of(["d"], every, cost)
    publication, gate = study.publication("grpo"), study.require("accuracy >= -0.02", against="grpo")
    brief = study.table("grpo").brief
    texts = [brief.table[1], gate.text(), publication.summary(), publication.table("md"), publication.methods()]
    for text in (*texts, repr(study.compare("d", "grpo"))):
        assert ("times the generated tokens" in text) == (cost == 4), text
    assert ("evaluate d after every step" in repr(brief)) == ((cost, every) == (4, 6))


def test_each_variant_without_a_test_at_equal_tokens_gets_its_advice():
    caveats = study_of(["d", "c", "dc"], every=6).table("grpo").brief.caveats
    advised = [line for line in caveats if "no test at equal tokens" in line]
    assert sorted((line.split()[0], line.rpartition(": ")[2]) for line in advised) == [
        ("d", "evaluate d after every step."),
        ("dc", "evaluate dc after every step."),
    ]
