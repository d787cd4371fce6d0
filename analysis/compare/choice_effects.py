"""Applies to a comparison what follows from the choice of its variants' values."""

from collections.abc import Callable
from dataclasses import replace

from minrl.analysis.compare.best_values import BestValues
from minrl.analysis.compare.difference_checks import make_shifted_case
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.rivals import Rivals, Scores
from minrl.analysis.compare.selection import RunSelection
from minrl.analysis.compare.unit_differences import UnitDifferences, average_side


def add_choice_effects(
    values: UnitDifferences, best: BestValues, selection: RunSelection, scores: Scores, share: float | None
) -> UnitDifferences:
    """Adds the luck. If a removed value was better, it also adds the case in which the variant has that value.

    scores: of the compared endpoint. share: as in `ComparisonRequest`.
    """

    def measure_sides(measure: Callable[[Rivals, Scores], float]) -> tuple[float, float]:
        of, against = (
            [measure(best.by_variant[name].rivals, scores) if name in best.by_variant else 0.0 for name in side]
            for side in (selection.of, selection.against)
        )
        return average_side(of), average_side(against, None if share is None else (share, 1 - share))

    forgone = measure_sides(Rivals.measure_forgone_gain)
    cases = [make_shifted_case(values, forgone[0] - forgone[1], Doubt.removed_value)] if any(forgone) else []
    ends = zip(values.share_ends, (0.0, 1.0), strict=False)
    return replace(
        values,
        luck=measure_sides(Rivals.estimate_luck),
        alternatives=(*values.alternatives, *cases),
        ratio=values.ratio and add_choice_effects(values.ratio, best, selection, scores._replace(is_log=True), share),
        share_ends=tuple(add_choice_effects(end, best, selection, scores, end_share) for end, end_share in ends),
    )
