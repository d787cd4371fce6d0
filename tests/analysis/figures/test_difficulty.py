"""The figure `draw_effect_by_difficulty`, against numbers worked by hand."""

import math
from dataclasses import replace

import plotly.graph_objects as go
import pytest

from minrl.analysis.compare.comparisons import compare_variants
from minrl.analysis.figures import METRIC_KEYS, SUMMARIES, get_figure_definitions, is_figure_applicable
from minrl.analysis.figures.difficulty import draw_effect_by_difficulty
from minrl.analysis.figures.printing import PRINT_SIZES, lay_out_for_print
from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys
from minrl.core.errors import ConfigError

AXIS = "task.params.data"
T_3 = 4.302653  # the t quantile at 0.975 with 2 degrees of freedom
# The late share of all-wrong groups of GRPO, and Reinforce's lead. The order of the names is not that of the shares.
LEVELS = {"<b>olympiad": (0.8, -0.2), "school": (0.1, 0.1), "college": (0.5, 0.0)}


def history(all_wrong, accuracy, kl=0.1):
    """Eight steps. Only the last two are late, and have this share."""
    steps = range(1, 9)
    return {
        keys.GROUP_ALL_WRONG: {step: all_wrong if step > 6 else 0.9 for step in steps},
        keys.ROLLOUT_KL_K1: dict.fromkeys(steps, kl),
        keys.val_key("all", keys.average_at(4)): {0: 0.1, 8: accuracy},
    }


def study(store, name, levels=LEVELS, axis=AXIS, seeds=3, without=()):
    """Reinforce's lead rises by 0.01 from seed to seed. Its own share is 0.05 higher than GRPO's."""
    for value, (share, lead) in levels.items():
        for seed in range(seeds):
            histories = {
                "grpo": history(share + 0.02 * (seed - 1), 0.4 + 0.05 * seed),
                "reinforce": history(share + 0.05, 0.4 + 0.05 * seed + lead + 0.01 * (seed - 1), 0.1 + share),
            }
            for variant, metrics in histories.items():
                if (variant, value) not in without:
                    store.trial(name, variant, seed, metrics, axis and {axis: value}, **_id(variant, value, seed))
    return load_sweep_runs(store.uri, name, METRIC_KEYS)


def _id(*parts):
    return {keys.TAG_TRIAL_ID: "-".join(map(str, parts))}


@pytest.fixture(scope="module")
def runs(shared_store):
    return study(shared_store, "levels")


def test_each_difference_stands_at_the_share_that_the_baseline_has_measured(runs):
    drawing = SUMMARIES["difficulty"](runs)
    accuracy, kl = (part for _, part in drawing.data.groupby("endpoint", sort=False))
    assert accuracy["all_wrong"].tolist() == pytest.approx([0.1, 0.5, 0.8])
    assert accuracy["mean"].tolist() == pytest.approx([0.1, 0.0, -0.2])
    assert (accuracy["high"] - accuracy["mean"]).tolist() == pytest.approx([T_3 * 0.01 / math.sqrt(3)] * 3)
    assert accuracy["significant"].tolist() == [True, False, True]
    assert kl["mean"].tolist() == pytest.approx([0.1, 0.5, 0.8])
    expected = compare_variants([runs], "reinforce", "grpo", at={AXIS: "school"})
    assert accuracy.iloc[0][["low", "high"]].tolist() == [expected.low, expected.high]
    line = drawing.figure.data[0]
    assert (list(line.x), list(line.y)) == (accuracy["all_wrong"].tolist(), (100 * accuracy["mean"]).tolist())
    assert list(line.marker.symbol) == ["circle", "circle-open", "circle"]
    assert "<b>" not in str(line.customdata)
    assert "10% all wrong: reinforce +10.0 ± 2.5 points; at 80% all wrong: reinforce -20.0" in drawing.heading.finding


def test_another_baseline_has_its_own_shares(runs):
    data = get_figure_definitions("reinforce")["difficulty"](runs).data
    assert data["all_wrong"][:3].tolist() == pytest.approx([0.15, 0.55, 0.85])
    assert data["mean"][:3].tolist() == pytest.approx([-0.1, 0.0, 0.2])


def test_another_study_adds_its_own_point_and_changes_no_other(runs, shared_store):
    other = study(shared_store, "other", {"only": (0.3, 0.05)}, axis=None)
    alone, both = draw_effect_by_difficulty(runs), draw_effect_by_difficulty(runs, others={"Another model": other})
    is_added = both.data["place"] == "Another model"
    assert both.data[~is_added].reset_index(drop=True).equals(alone.data)
    assert both.data[is_added].iloc[0][["all_wrong", "mean"]].tolist() == pytest.approx([0.3, 0.05])
    assert "Another model" in [note.text for note in both.figure.layout.annotations]
    assert both.heading == alone.heading
    with pytest.raises(ConfigError, match="grpo"):
        draw_effect_by_difficulty(runs, others={"Another model": other.select(["reinforce"])})


def test_two_seeds_have_no_interval_and_places_without_a_pair_are_named(shared_store):
    without = [("grpo", "college"), ("reinforce", "school")]
    drawing = draw_effect_by_difficulty(study(shared_store, "few", seeds=2, without=without))
    assert drawing.data["low"].isna().all()
    assert not drawing.data["significant"].any()
    assert list(drawing.figure.data[0].y) == pytest.approx([-20.5])
    text = drawing.grid.layout["meta"]["caption"]
    assert f"{AXIS} = college" in text
    assert f"reinforce at {AXIS} = school" in text


@pytest.mark.parametrize(
    ("name", "axis", "levels"),
    [
        ("rate", "optim.lr", {1e-5: (0.8, 0.0), 1e-4: (0.2, 0.0)}),  # the share follows from learning here
        ("alike", AXIS, {"first": (0.50, 0.0), "second": (0.52, 0.1)}),
    ],
)
def test_an_axis_must_change_the_difficulty(shared_store, name, axis, levels):
    runs = study(shared_store, name, levels, axis, seeds=1)
    assert SUMMARIES["difficulty"](runs) is None
    assert "no axis" in SUMMARIES["difficulty"].skip_reason(runs)


def test_without_axes_the_figure_is_not_reported_as_missing(runs):
    assert is_figure_applicable("difficulty", runs)
    assert not is_figure_applicable("difficulty", replace(runs, axes=()))


@pytest.mark.parametrize("width", PRINT_SIZES)
def test_the_difficulty_figure_fits_the_print_size(runs, width):
    [part], notes = lay_out_for_print(draw_effect_by_difficulty(runs), width)
    assert not notes
    assert sum(trace.showlegend is False for trace in go.Figure(part).data) == 2
