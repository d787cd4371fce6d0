"""Applies to a comparison what follows from the choice of its variants' values."""

from collections.abc import Mapping
from dataclasses import replace

from minrl.analysis.compare.best_values import BestValues
from minrl.analysis.compare.difference_checks import make_shifted_case
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.rivals import NO_GAIN, Rivals, Scores
from minrl.analysis.compare.selection import RunSelection
from minrl.analysis.compare.unit_differences import UnitDifferences, average_side


def add_choice_effects(
    values: UnitDifferences, best: BestValues, selection: RunSelection, scores: Scores, share: float | None
) -> UnitDifferences:
    """Adds the luck. If a value that is not compared may be better, it also adds the cases in which the variant has it.

    scores: of the compared endpoint. share: as in `ComparisonRequest`.
    """
    rivals = {name: choice.rivals for name, choice in best.by_variant.items() if name in selection.variants}

    def average_sides(by_variant: Mapping[str, float]) -> tuple[float, float]:
        of, against = ([by_variant.get(name, 0.0) for name in side] for side in (selection.of, selection.against))
        return average_side(of), average_side(against, None if share is None else (share, 1 - share))

    bounds = {Doubt.removed_value: Rivals.bound_removed_gain, Doubt.unfinished_value: Rivals.bound_unfinished_gain}
    if any(map(scores.has_endpoint, best.unsearched)):
        bounds[Doubt.dropped_value] = Rivals.bound_dropped_gain
    cases = []
    for doubt, bound in bounds.items():
        gains = {name: bound(rivals[name], scores) for name in rivals}
        if any(gain != NO_GAIN for gain in gains.values()):
            low = average_sides({name: gain.low for name, gain in gains.items()})
            high = average_sides({name: gain.high for name, gain in gains.items()})
            cases += [make_shifted_case(values, shift, doubt) for shift in (low[0] - high[1], high[0] - low[1])]
    ends = zip(values.share_ends, (0.0, 1.0), strict=False)
    return replace(
        values,
        luck=average_sides({name: rivals[name].estimate_luck(scores) for name in rivals}),
        alternatives=(*values.alternatives, *cases),
        ratio=values.ratio and add_choice_effects(values.ratio, best, selection, scores._replace(is_log=True), share),
        share_ends=tuple(add_choice_effects(end, best, selection, scores, end_share) for end, end_share in ends),
    )
