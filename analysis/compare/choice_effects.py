"""Applies to a comparison what follows from the choice of its variants' values, and from earlier tries.

Luck is subtracted only from the endpoint that has chosen the values. Any other one keeps its measured difference. It
shares some of that luck, so its test must also hold without the luck that its own scores show.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from minrl.analysis.compare.best_value_notes import list_choice_notes
from minrl.analysis.compare.best_values import BestValues
from minrl.analysis.compare.choosing import ChosenRuns
from minrl.analysis.compare.difference_checks import make_shifted_case
from minrl.analysis.compare.estimator import Doubt, SensitivityCase
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.request import ComparisonRequest
from minrl.analysis.compare.rivals import NO_GAIN, Rivals, Scores, measure_scores
from minrl.analysis.compare.selection import RunSelection
from minrl.analysis.compare.tries import CountedTries, note_tries
from minrl.analysis.compare.unit_differences import UnitDifferences, average_side
from minrl.analysis.measures.benchmarks import find_untrained_variant
from minrl.analysis.runs import Runs
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT

LOG_SUFFIX = " (logarithm)"  # in `Declarations.luck`, after the name of an endpoint that is tested as a ratio
INDIRECT_SUFFIX = " (indirect)"  # in the same place, for an endpoint that has not chosen the values


def allow_for_choices(
    values: UnitDifferences, chosen: ChosenRuns, selection: RunSelection, request: ComparisonRequest
) -> UnitDifferences:
    """Adds the luck in the choice of each variant's values, and the notes on these."""
    runs, choices = chosen.runs, chosen.choices
    if not values.n:
        return values
    has_value_per_side = request.measured.unit == request.of_one_run.unit  # the step at which two curves cross has none
    if choices is not None:
        if has_value_per_side:
            scores = measure_scores(chosen.candidates, request.endpoint, request.of_one_run)
            values = _add_choice_effects(values, choices, selection, scores, request.share)
        trained = [name for name in runs.variants if name not in (UNTRAINED_VARIANT, find_untrained_variant(runs))]
        notes = list_choice_notes(choices, trained, selection.variants, runs.display_names)
        values = replace(values, remarks=(*values.remarks, *notes))
    if has_value_per_side and (stored := [name for name in selection.variants if name in runs.declared.luck]):
        names = " and ".join(runs.display_names.name_variants(stored))
        text = f"{names} was the best of several values, so the luck in this choice is subtracted"
        values = _add_stored_luck(values, runs, selection, request.endpoint, request.share)
        values = replace(
            values, remarks=(*values.remarks, ComparisonNote(NoteKind.best_values, stored, text, "baseline"))
        )
    return values


def allow_for_tries(values: UnitDifferences, tries: CountedTries, runs: Runs) -> UnitDifferences:
    """Adds the former rows for which p is corrected, and the note on them."""
    if not values.n or not tries.of_table:
        return values
    return replace(
        values,
        tries=tries,
        remarks=(*values.remarks, *note_tries(tries.of_table, runs.variants, runs.display_names)),
        ratio=values.ratio and allow_for_tries(values.ratio, tries, runs),
        share_ends=tuple(allow_for_tries(end, tries, runs) for end in values.share_ends),
    )


def _make_luck_cases(values: UnitDifferences, luck: tuple[float, float]) -> list[SensitivityCase]:
    return [replace(make_shifted_case(values, 0.0, Doubt.luck), luck=luck)] if any(luck) else []


def _average_sides(
    by_variant: Mapping[str, float], selection: RunSelection, share: float | None
) -> tuple[float, float]:
    of, against = ([by_variant.get(name, 0.0) for name in side] for side in (selection.of, selection.against))
    return average_side(of), average_side(against, None if share is None else (share, 1 - share))


def _add_stored_luck(
    values: UnitDifferences, runs: Runs, selection: RunSelection, name: str, share: float | None
) -> UnitDifferences:
    """Adds the luck that baseline files have recorded for the endpoint `name`."""
    (of, against), indirect = (
        _average_sides({variant: luck.get(key, 0.0) for variant, luck in runs.declared.luck.items()}, selection, share)
        for key in (name, name + INDIRECT_SUFFIX)
    )
    ends = zip(values.share_ends, (0.0, 1.0), strict=False)
    return replace(
        values,
        luck=(values.luck[0] + of, values.luck[1] + against),
        alternatives=(*values.alternatives, *_make_luck_cases(values, indirect)),
        ratio=values.ratio and _add_stored_luck(values.ratio, runs, selection, name + LOG_SUFFIX, share),
        share_ends=tuple(_add_stored_luck(end, runs, selection, name, end_share) for end, end_share in ends),
    )


def _add_choice_effects(
    values: UnitDifferences, best: BestValues, selection: RunSelection, scores: Scores, share: float | None
) -> UnitDifferences:
    """Adds the luck. If a value that is not compared may be better, it also adds the cases in which the variant has it.

    scores: of the compared endpoint. share: as in `ComparisonRequest`.
    """
    rivals = {name: choice.rivals for name, choice in best.by_variant.items() if name in selection.variants}
    average_sides = partial(_average_sides, selection=selection, share=share)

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
    luck = average_sides({name: rivals[name].estimate_luck(scores) for name in rivals})
    if not any(scores.has_endpoint(own.deciding.endpoint) for own in rivals.values()):
        cases, luck = [*cases, *_make_luck_cases(values, luck)], (0.0, 0.0)
    ends = zip(values.share_ends, (0.0, 1.0), strict=False)
    return replace(
        values,
        luck=luck,
        alternatives=(*values.alternatives, *cases),
        ratio=values.ratio and _add_choice_effects(values.ratio, best, selection, scores._replace(is_log=True), share),
        share_ends=tuple(_add_choice_effects(end, best, selection, scores, end_share) for end, end_share in ends),
    )
