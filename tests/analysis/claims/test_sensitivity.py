"""Results at each value of an axis, on runs with planted effects."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.sensitivity import build_sensitivity_tables
from minrl.analysis.claims.sentences import describe_verdict
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.dependence import build_axis_value_tables
from minrl.analysis.figures.sensitivity import draw_setting_sensitivity, sensitivity_skip_reason
from minrl.analysis.runs import Runs
from minrl.analysis.runs.pool import pool_sweeps
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

GAINS = {0.0001: 0.05, 0.0003: 0.05, 0.001: -0.05}


@pytest.fixture
def sources(planted: Planted) -> list[Runs]:
    """`mine` is better at two learning rates, and worse at the third."""
    return [
        planted({"grpo": {}, "mine": {SCORE: gain}}, range(5), sweep=f"at {rate}", axes={"optim.lr": rate})
        for rate, gain in GAINS.items()
    ]


def test_a_comparison_shows_at_which_values_it_holds(sources: list[Runs]) -> None:
    comparisons = Comparisons(sources)
    [table] = build_axis_value_tables(comparisons, "grpo", "score")
    [(variant, *cells, count)] = table.rows
    assert (variant, count) == ("mine", "above at 2 and below at 1 of 3")
    effects = [comparisons.try_compare("mine", "grpo", "score", {"optim.lr": rate}).effect for rate in GAINS]
    assert effects == pytest.approx([*GAINS.values()], abs=0.005)
    assert cells == [f"{100 * effect:+.1f}*" for effect in effects]
    assert build_axis_value_tables(Comparisons(sources[:1]), "grpo", "score") == []


def test_a_verdict_shows_at_which_values_the_claim_holds(sources: list[Runs]) -> None:
    better = ComparisonRequest(
        "score", ("mine",), ("grpo",), HypothesisKind.superiority, Direction.greater, relevant=0.01
    )
    at_one = ComparisonRequest(
        "score", ("mine",), ("grpo",), HypothesisKind.equivalence, relevant=0.01, at={"optim.lr": 0.001}
    )
    claims = Claim(1, "Mine is better.", (better,)), Claim(2, "They are equal at the largest.", (at_one,))
    roles = {"mine": "mine", "grpo": "grpo"}
    for reference, used in (({"optim.lr": 0.0003}, "0.0003"), ({}, "best values")):
        catalogue = ClaimCatalogue(roles, reference, {"": ""}, claims)
        first, second = evaluate_claims(sources, catalogue, by_value=True)
        opening = "It" if reference else "If all variants share one value, it"
        assert describe_verdict(first).endswith(f"{opening} holds at 2 of 3 values of optim.lr.")
        assert not second.by_value
        [table] = build_sensitivity_tables([first, second], catalogue)
        assert table.title == f"Verdicts that change with optim.lr (above: {used}):"
        assert table.rows == [["1", "supported", "supported", "contradicted", "2 of 3"]]


def test_the_figure_has_a_line_for_each_variant(sources: list[Runs]) -> None:
    runs = pool_sweeps(sources)
    drawing = draw_setting_sensitivity(replace(runs, runs=runs.runs.assign(git_commit="0123456", git_dirty=False)))
    final = runs.metrics[(runs.metrics["key"] == SCORE) & (runs.metrics["step"] == 20)]
    means = final.groupby(["variant", "optim.lr"], observed=True)["value"].mean()
    assert drawing.data["mean"].tolist() == pytest.approx(means.tolist())
    assert set(drawing.data["n"]) == {5}
    lines = [trace for trace in drawing.figure.data if trace.error_y.array is not None]
    assert [len(line.x) for line in lines] == [3, 3]
    assert sensitivity_skip_reason(runs) is None
    assert (
        sensitivity_skip_reason(sources[0])
        == "the sweep varies no setting besides its variants: add axes, such as optim.lr"
    )


@pytest.mark.parametrize(("seeds", "farthest", "expected"), [(3, 0.125, "95% t intervals"), (2, 0, "too few seeds")])
def test_points_stay_near_their_value_and_the_caption_names_only_drawn_intervals(
    planted: Planted, seeds: int, farthest: float, expected: str
) -> None:
    variants = {f"v{number}": {} for number in range(13)}
    runs = pool_sweeps([planted(variants, range(seeds), sweep=f"at {rate}", axes={"optim.lr": rate}) for rate in GAINS])
    figure = draw_setting_sensitivity(
        replace(runs, runs=runs.runs.assign(git_commit="0123456", git_dirty=False))
    ).figure
    assert max(abs(trace.x[0]) for trace in figure.data if trace.error_y.array is not None) <= farthest
    assert expected in " ".join(each.text for each in figure.layout.annotations).replace("<br>", " ")
