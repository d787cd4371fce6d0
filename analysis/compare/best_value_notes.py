"""Describes best values in words: which were chosen, which lie at an edge, and how to extend their axis."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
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


def _join_variants(variants: Iterable[str], names: DisplayNames) -> str:
    listed = list(names.name_variants(variants))
    return join_with_conjunction(listed) if len(listed) <= _MAX_NAMED else join_truncated(listed, _MAX_NAMED)


def format_values_by_variant(values: Mapping[str, Mapping[str, Any]], axes: Sequence[str], names: DisplayNames) -> str:
    """``3 for both grpo and raft; 1 for dapo``. values: by variant and axis."""
    by_text: dict[str, list[str]] = {}
    for variant, own in values.items():
        text = format_best_cell(own) if tuple(own) == tuple(axes) else " and ".join(format_axis_values(own))
        by_text.setdefault(text, []).append(variant)
    groups = [
        f"{text} for {'both ' if len(group) == 2 else ''}{_join_variants(group, names)}"
        for text, group in by_text.items()
        if text
    ]
    return join_truncated(groups, _MAX_NAMED, "; ")


def describe_untuned_variants(best: BestValues, variants: Collection[str], names: DisplayNames) -> str:
    """Names those of these variants that have had no choice; "" if there are none."""
    searched = {name for name, choice in best.by_variant.items() if len(choice.cells) > 1 or choice.rivals.removed}
    fixed = [name for name in variants if name not in searched]
    return f"Only one value was tried for {_join_variants(fixed, names)}" if fixed else ""


def _note_best_values(best: BestValues, variants: Collection[str], names: DisplayNames) -> ComparisonNote:
    values = {variant: choice.values for variant, choice in best.by_variant.items()}
    text = format_values_by_variant(values, best.axes, names)
    if untuned := describe_untuned_variants(best, variants, names):
        text += f". {untuned}"
    text += ". The same seeds chose the values and tested them, so the luck in this choice is subtracted"
    label = f"best {name_axes(best.axes)} by {best.endpoint.label}{best.limit}"
    return ComparisonNote(NoteKind.best_values, variants, text, label)


def _note_removed_values(choices: Mapping[str, VariantChoice], names: DisplayNames) -> Iterator[ComparisonNote]:
    for variant, choice in choices.items():
        better = choice.rivals.find_better_removed_value()
        if removed := [value for value in choice.rivals.removed if value.is_searched or value is better]:
            values = [" with ".join(format_axis_values(dict(value.first.values))) for value in removed]
            for index, value in enumerate(removed):
                values[index] += "" if value in choice.narrowed else " in an earlier version"
            if better is not None:
                values[removed.index(better)] += " (better)"
            text = f"{join_truncated(values, _MAX_NAMED)} for {names.name_variant(variant)}"
            is_searched = any(value.is_searched for value in removed)
            label = "tried earlier, so the luck in this choice is subtracted" if is_searched else "tried earlier"
            yield ComparisonNote(NoteKind.removed_values, [variant], text, label)


def _note_edges(best: BestValues, names: DisplayNames) -> Iterator[ComparisonNote]:
    """A learning rate keeps its note if the other values are removed."""
    rates = (axis for choice in best.by_variant.values() for axis in choice.ever_tried if is_learning_rate(axis))
    for axis in dict.fromkeys([*best.axes, *rates]):
        if at_edge := _list_variants_at_edge(best, axis):
            text = f"a better {name_axes([axis])} for {_join_variants(at_edge, names)} may lie beyond it"
            yield ComparisonNote(NoteKind.edge, at_edge, text, "best value at an end of the tried range")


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
    introduction = f"extend the {'search' if searched else 'axis'} and run the sweep again: " if has_file else ""
    alternative = "use the key search instead of axes, or " if has_file and not searched else ""
    return f"{alternative}{introduction}{'; '.join(lines)}."
