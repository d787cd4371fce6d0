"""What every figure promises: one look a variant, exactly the values of its table, a true caption."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.figures import FIGURES, METRIC_KEYS
from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.caption import build_caption
from minrl.analysis.figures.style import assign_series_styles, get_preset_name, normalize_variant_name
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.config.preset_files import list_presets
from minrl.core import keys
from tests.analysis.figures.percent import expected_points

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted, Store

FIGURE_4 = [
    "grpo",
    "reinforce",
    "mean_zero",
    "remove_all_correct",
    "remove_all_wrong",
    "remove_both",
    "remove_both_std",
]


Draw = Callable[[str, XAxis], Drawing | None]


@pytest.fixture(scope="module")
def pair(store: Store) -> Runs:
    return load_sweep_runs(store.uri, "pair", METRIC_KEYS)


@pytest.fixture(scope="module")
def draw(pair: Runs) -> Draw:
    """Each figure of `pair` once."""
    return cache(lambda name, x: FIGURES[name](pair, x))


CURVES = ["learning_curves", "ablation", "overlay", "group_composition", "paper_figure_3"]


@pytest.mark.parametrize("name", CURVES)
@pytest.mark.parametrize("x", [XAxis.step, XAxis.generated_tokens, XAxis.wall_time])
def test_a_figure_draws_every_row_of_its_table_and_nothing_else(name: str, x: XAxis, draw: Draw) -> None:
    drawing = draw(name, x)
    assert drawing is not None
    lines = [trace for trace in drawing.figure.data if trace.x[0] is not None and trace.fill != "toself"]
    shown = {pair for trace in lines for pair in zip(trace.x, trace.y, strict=True)}
    assert shown == expected_points(drawing.data, "mean")


@pytest.mark.parametrize("name", FIGURES)
def test_no_interval_is_drawn_or_mentioned_with_two_seeds(name: str, draw: Draw) -> None:
    drawing = draw(name, XAxis.step)
    assert drawing is None or not re.search(r"\bnan\b", drawing.figure.to_json(), re.IGNORECASE)


def bands_and_caption(name: str, runs: Runs) -> tuple[int, str]:
    """The number of bands in the first panel."""
    drawing = FIGURES[name](runs, XAxis.step)
    assert drawing is not None
    bands = [trace for trace in drawing.grid.data if trace.get("fill") == "toself" and trace["xaxis"] == "x"]
    return len(bands), drawing.grid.layout["meta"]["caption"]


@pytest.mark.parametrize("name", ["learning_curves", "ablation", "paper_figure_1"])
def test_more_than_four_curves_have_no_bands_and_the_caption_explains_it(name: str, planted: Planted) -> None:
    variants = ["grpo", "raft", "raftpp", "reinforce", "reinforce_rej"]
    five = planted({variant: {} for variant in variants}, range(2))
    bands, text = bands_and_caption(name, five)
    assert bands == 0
    assert "no bands: to see them, draw fewer variants" in text
    assert "band: lowest" not in text
    bands, text = bands_and_caption(name, five.select(variants[:4]))
    assert bands == 4
    assert "band: lowest" in text
    assert "no bands" not in text


def test_the_limit_on_bands_is_for_each_panel_and_single_seeds_miss_none(planted: Planted) -> None:
    five = {variant: {} for variant in ("grpo", "raft", "raftpp", "raftpp_no_clip", "raftpp_clip_higher")}
    bands, text = bands_and_caption("paper_figure_2", planted(five, range(2)))  # three curves in each panel
    assert bands == 3
    assert "band: lowest" in text
    assert "no bands" not in text
    assert "band" not in bands_and_caption("learning_curves", planted(five, [0]))[1]


def test_the_table_holds_the_means_over_seeds(draw: Draw) -> None:
    drawing = draw("learning_curves", XAxis.step)
    assert drawing is not None
    table = drawing.data[(drawing.data["key"] == keys.REWARD_ACCURACY) & (drawing.data["point"] == "grpo")]
    assert table["mean"].tolist() == pytest.approx([0.3, 0.4, 0.5, 0.6])
    assert table["low"].tolist() == pytest.approx([0.2, 0.3, 0.4, 0.5])
    assert set(drawing.data["key"]) >= {keys.val_key(keys.VAL_ALL, keys.average_at(4)), keys.ROLLOUT_KL_K3}


@pytest.mark.parametrize("x", [XAxis.step, XAxis.generated_tokens])
def test_seed_curves_draw_every_run_of_the_table_behind_its_mean(x: XAxis, draw: Draw) -> None:
    drawing = draw("seed_curves", x)
    assert drawing is not None
    lines = [trace for trace in drawing.figure.data if trace.fill != "toself"]
    shown = {(x, y) for trace in lines for x, y in zip(trace.x, trace.y, strict=True) if x == x}  # NaN between two runs
    table = drawing.data
    assert shown == expected_points(table, "value") | expected_points(table, "mean")
    assert table.groupby(["point", "key"])["run_id"].nunique().tolist() == [2] * 6


def test_the_mode_bar_stands_in_the_right_margin_and_uploads_nothing(draw: Draw) -> None:
    drawing = draw("learning_curves", XAxis.step)
    assert drawing is not None
    assert drawing.figure.layout.modebar.orientation == "v"
    assert drawing.figure.layout.margin.r >= 36  # pixels: the bar is 30 wide
    assert "sendChartToCloud" in drawing.figure.layout.modebar.remove


@pytest.mark.parametrize("name", ["learning_curves", "ablation", "overlay", "seed_curves"])
def test_kl_is_estimated_as_in_claims(name: str, pair: Runs) -> None:
    both = pair.metrics[pair.metrics["key"] == keys.ROLLOUT_KL_K3].assign(key=keys.ROLLOUT_KL_K1)
    metrics = pd.concat([pair.metrics.astype({"key": str}), both], ignore_index=True).astype({"key": "category"})
    drawing = FIGURES[name](replace(pair, metrics=metrics), XAxis.step)
    assert drawing is not None
    assert keys.ROLLOUT_KL_K1 in set(drawing.data["key"])
    assert keys.ROLLOUT_KL_K3 not in set(drawing.data["key"])


def test_shares_of_groups_add_up_to_one(draw: Draw) -> None:
    drawing = draw("group_composition", XAxis.step)
    assert drawing is not None
    assert drawing.data.groupby(["point", "x"])["mean"].sum().tolist() == pytest.approx([1.0] * 8)


def test_every_preset_has_a_distinct_name_and_style() -> None:
    assigned = assign_series_styles(list_presets("algorithm"))
    assert all(get_preset_name(normalize_variant_name(label)) != label for label in assigned)
    assert len({(look.colour, look.dash) for look in assigned.values()}) == len(assigned)


def test_the_seven_variants_of_figure_4_have_seven_colours_whatever_their_labels() -> None:
    assigned = assign_series_styles(FIGURE_4)
    assert len({look.colour for look in assigned.values()}) == 7
    [preset] = assign_series_styles(["reinforce_remove_all_wrong"]).values()
    assert (assigned["remove_all_wrong"].colour, assigned["remove_all_wrong"].dash) == (preset.colour, preset.dash)
    assert assigned["remove_all_wrong"].name == "remove_all_wrong"


def test_custom_labels_get_unused_styles_in_any_order() -> None:
    assigned = assign_series_styles(["mine", "grpo", "yours"])
    assert assigned == assign_series_styles(["yours", "mine", "grpo"])
    assert len({look.colour for look in assigned.values()}) == 3
    assert assigned["grpo"] == assign_series_styles(["grpo"])["grpo"]


def test_one_variant_gets_a_colour_per_axis_value_and_styles_never_run_out() -> None:
    assert len({look.colour for look in assign_series_styles([f"grpo, n={n}" for n in (4, 8, 16)]).values()}) == 3
    many = assign_series_styles([f"{variant}, n={n}" for variant in ("grpo", "rloo") for n in range(8)])
    assert len({(look.colour, look.dash) for look in many.values()}) == 16
    assert len(assign_series_styles([str(number) for number in range(100)])) == 100


def test_with_axes_colour_tells_the_variant_and_dash_the_value() -> None:
    assigned = assign_series_styles(["grpo, n=4", "grpo, n=8", "rloo, n=4"])
    assert assigned["grpo, n=8"].name == "grpo, n = 8"
    assert assigned["grpo, n=4"].colour == assigned["grpo, n=8"].colour
    assert assigned["grpo, n=4"].dash == assigned["rloo, n=4"].dash != assigned["grpo, n=8"].dash


def test_a_style_does_not_depend_on_the_selected_variants(pair: Runs) -> None:
    alone = FIGURES["ablation"](pair.select(["raftpp"]), XAxis.step)
    both = FIGURES["ablation"](pair, XAxis.step)
    assert alone is not None
    assert both is not None
    colours = [{t.line.color for t in d.figure.data if t.name == "raftpp"} for d in (alone, both)]
    assert colours[0] == colours[1]
    assert len(colours[0]) == 1


def test_axes_carry_units(draw: Draw) -> None:
    drawing = draw("ablation", XAxis.wall_time)
    assert drawing is not None
    assert drawing.figure.layout.xaxis.title.text == "training time (s)"
    titles = [axis.title.text for axis in drawing.figure.select_yaxes()]
    assert titles == ["percent", "nats per token (k3)", "nats per token"]


def test_the_caption_names_sweep_seeds_band_and_commit(pair: Runs) -> None:
    text = build_caption(pair)
    assert text == "Sweep pair (scale tiny). Mean over seeds 0-1, band: lowest to highest seed. Commit 0123456."


def test_the_caption_reports_unfinished_trials_and_uncommitted_code(pair: Runs) -> None:
    pair = replace(pair, runs=pair.runs.copy())
    pair.runs.loc[0, "state"] = "running"
    pair.runs.loc[1, "git_dirty"] = True
    text = build_caption(pair)
    assert "not complete: grpo: 1 not finished" in text
    assert text.endswith("Commit 0123456 (dirty).")


def test_seeds_are_written_as_ranges() -> None:
    assert format_seed_ranges([4, 0, 1, 2, 7]) == "0-2, 4, 7"


def test_the_overlay_is_left_out_where_it_would_hold_too_many_curves(store: Store) -> None:
    sizes = load_sweep_runs(store.uri, "sizes", METRIC_KEYS)
    four = Runs(sizes.sweep, sizes.runs, sizes.metrics, sizes.axes, sizes.points)
    four.runs.loc[len(four.runs)] = {**four.runs.iloc[0], "point": "grpo, n=32"}
    four = Runs(sizes.sweep, four.runs, sizes.metrics, sizes.axes, (*sizes.points, "grpo, n=32"))
    assert FIGURES["overlay"](four, XAxis.step) is None


def test_two_spellings_of_one_preset_get_different_styles() -> None:
    assigned = assign_series_styles(["reinforce_rej", "reinforce-rej", "grpo"])
    assert len({look.name for look in assigned.values()}) == 3
    assert len({(look.colour, look.dash) for look in assigned.values()}) == 3
    assert assigned["reinforce_rej"] == assign_series_styles(["reinforce_rej"])["reinforce_rej"]
