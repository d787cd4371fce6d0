"""Describes each earlier try of a study as it ran, for the methods."""

from collections.abc import Iterator, Sequence
from typing import Any

from minrl.analysis.compare.former_cells import CellSettings, read_trial_history
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.compare.tries import Try
from minrl.analysis.publication.results import PublicationResults
from minrl.analysis.publication.settings_table import format_stated_value, name_setting_in_words
from minrl.analysis.runs.axis_rules import are_numbers
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.core.masking import mask_secrets


def describe_tries(results: PublicationResults) -> Iterator[str]:
    """A sentence for each. An earlier version is described by its variant, and a removed one by the baseline."""
    if (history := read_trial_history(results.comparisons.runs)) is None:
        return
    for tried in results.comparisons.tries:
        reference = tried.variant or results.against
        name, planned = results.name_variant(reference), history.list_planned(reference)
        changes = _list_changes(tried, [settings for settings, _ in planned])
        if tried.inputs.isdisjoint(inputs for _, inputs in planned):
            changes.insert(0, "other code or data")
        seeds = {seed for seed, _ in tried.seeds}
        seed_note = f"{'seeds' if len(seeds) > 1 else 'seed'} {format_seed_ranges(seeds)}"
        how = f"with {'; '.join(changes)}" if changes else "with the same settings"
        if tried.variant is None:
            yield f"We also tried {tried.name}, which is not reported ({seed_note}): like {name}, {how}."
        else:
            label = "" if tried.name == tried.variant else f", named {tried.name},"
            yield f"An earlier version of {name}{label} was trained {how} ({seed_note})."


def _list_changes(tried: Try, planned: Sequence[CellSettings]) -> list[str]:
    """Its searched values, and its settings that differ from the `planned` ones."""
    own, present = _collect_values(tried.cells), _collect_values(planned)
    searched = {name for cell in tried.cells for name in cell.chosen}
    changes = []
    for name in sorted(own.keys() | present.keys()):
        values, others = own.get(name, [None]), present.get(name, [None])
        if values != others or (name in searched and len(values) > 1):
            texts = ("none" if value is None else format_stated_value(mask_secrets(value, name)) for value in values)
            changes.append(f"{name_setting_in_words(name)} at {join_with_conjunction(texts)}")
    return changes


def _collect_values(cells: Sequence[CellSettings]) -> dict[str, list[Any]]:
    by_name: dict[str, dict[str, Any]] = {}
    for cell in cells:
        for name, value in (*cell.values.items(), *cell.length):
            by_name.setdefault(name, {})[repr(value)] = value
    lists = {name: list(values.values()) for name, values in by_name.items()}
    return {name: sorted(values, key=None if are_numbers(values) else repr) for name, values in lists.items()}
