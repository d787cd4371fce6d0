"""Describes best values in words: which were chosen, which lie at an edge, and how to extend their axis."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from minrl.analysis.compare.best_values import BestValues, VariantChoice, extend_axis, is_at_edge
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import is_learning_rate
from minrl.analysis.runs.searches import list_searched_settings
from minrl.core.values import format_axis_values, format_scalar, join_truncated
from minrl.records.display_names import DisplayNames
from minrl.records.plan import EMPTY_PLAN

_MAX_NAMED = 6  # variants, or groups of them with the same values


def name_axes(axes: Collection[str]) -> str:
    """``lr_scale and alpha``."""
    return join_with_conjunction(text.partition("=")[0] for text in format_axis_values(dict.fromkeys(axes)))


def format_best_cell(values: Mapping[str, Any]) -> str:
    """``3`` for one axis, and ``lr_scale=3 and alpha=0.2`` for several."""
    if len(values) == 1:
        return format_axis_values(values)[0].partition("=")[2]
    return " and ".join(format_axis_values(values))


def list_choice_notes(
    best: BestValues, variants: Collection[str], compared: Collection[str], names: DisplayNames
) -> list[ComparisonNote]:
    """The notes of a difference at these values. variants: all of the study that were trained."""
    notes = [_note_best_values(best, variants, names)] if best.axes else []
    choices = {name: choice for name, choice in best.by_variant.items() if name in compared}
    return [*notes, *_note_removed_values(choices, names), *_note_edges(best, names)]


def _note_best_values(best: BestValues, variants: Collection[str], names: DisplayNames) -> ComparisonNote:
    by_values: dict[str, list[str]] = {}
    for variant, choice in best.by_variant.items():
        is_only_axis = tuple(choice.values) == best.axes
        text = format_best_cell(choice.values) if is_only_axis else " and ".join(format_axis_values(choice.values))
        by_values.setdefault(text, []).append(names.name_variant(variant))
    groups = [f"{text} for {join_truncated(group, _MAX_NAMED)}" for text, group in by_values.items() if text]
    text = join_truncated(groups, _MAX_NAMED, "; ")
    searched = {name for name, choice in best.by_variant.items() if len(choice.cells) > 1 or choice.rivals.removed}
    if fixed := names.name_variants(name for name in variants if name not in searched):
        text += f". Only one value was tried for {join_truncated(fixed, _MAX_NAMED)}"
    text += ". The same seeds chose the values and tested them, so the luck in this choice is subtracted"
    label = f"best {name_axes(best.axes)} by {best.endpoint.label}{best.limit}"
    return ComparisonNote(NoteKind.best_values, variants, text, label)


def _note_removed_values(choices: Mapping[str, VariantChoice], names: DisplayNames) -> Iterator[ComparisonNote]:
    for variant, choice in choices.items():
        if removed := choice.rivals.removed:
            better = choice.rivals.find_better_removed_value()
            values = [" with ".join(format_axis_values(dict(value.first.values))) for value in removed]
            if better is not None:
                values[removed.index(better)] += " (better)"
            text = f"{join_truncated(values, _MAX_NAMED)} for {names.name_variant(variant)}"
            yield ComparisonNote(NoteKind.removed_values, [variant], text, "tried earlier, and counted as searched")


def _note_edges(best: BestValues, names: DisplayNames) -> Iterator[ComparisonNote]:
    """A learning rate keeps its note if the other values are removed."""
    rates = (axis for choice in best.by_variant.values() for axis in choice.ever_tried if is_learning_rate(axis))
    for axis in dict.fromkeys([*best.axes, *rates]):
        if at_edge := _list_variants_at_edge(best, axis):
            listed = join_truncated(names.name_variants(at_edge), _MAX_NAMED)
            text = f"a better {name_axes([axis])} for {listed} may lie beyond it"
            yield ComparisonNote(NoteKind.edge, at_edge, text, "best value at the edge of the axis")


def _list_variants_at_edge(best: BestValues, axis: str) -> list[str]:
    return [
        variant
        for variant, choice in best.by_variant.items()
        if axis in choice.kept
        and is_at_edge(choice.ever_tried[axis], choice.kept[axis])
        and choice.rivals.find_better_removed_value() is None
    ]


def advise_wider_axes(best: BestValues, runs: Runs) -> str | None:
    """The lines of the sweep file that add a value at each edge with a best value; None if there is none to add.

    A shared axis grows for all of its variants, so that each keeps equally many values.
    """
    planned, has_file = (runs.plan or EMPTY_PLAN).get("axes", {}), runs.plan is not None and "axes" in runs.plan
    lines, searched = [], list_searched_settings(runs)
    for axis in best.axes:
        by_place: dict[str, list[str]] = {}
        key = "search" if axis in searched else "axes"
        for variant in _list_variants_at_edge(best, axis):
            is_own = isinstance(planned.get(variant), dict) and axis in planned[variant]
            by_place.setdefault(f"{key}.{variant}" if is_own else key, []).append(variant)
        for place, variants in by_place.items():
            choices = [best.by_variant[variant] for variant in variants]
            tried = sorted({value for choice in choices for value in choice.ever_tried[axis]})
            wider = extend_axis(axis, tried, [choice.kept[axis] for choice in choices])
            if added := [format_scalar(value) for value in wider if value not in tried]:
                line = f"under {place}, write {axis}: [{', '.join(map(format_scalar, wider))}]"
                lines.append(line if has_file else f"also train at {axis} = {' and '.join(added)}")
    if not lines:
        return None
    introduction = "extend the axis and run the sweep again: " if has_file else ""
    alternative = "use the key search instead of axes, or " if has_file and not searched else ""
    return f"{alternative}{introduction}{'; '.join(lines)}."
