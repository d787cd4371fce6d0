"""Writes captions: the sweep, its model and task, seeds, commit, meaning of the band, and unfinished trials."""

from collections.abc import Iterator

import pandas as pd

from minrl.analysis.compare.best_value_notes import format_best_cell, name_axes
from minrl.analysis.figures.style import assign_series_styles
from minrl.analysis.measures.curves import BAND_LABEL, BAND_LABEL_OVER_BASES
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.outcomes import has_single_runs
from minrl.analysis.measures.statuses import describe_incomplete_cells
from minrl.analysis.runs import Runs
from minrl.analysis.runs.axis_rules import BEST, is_learning_rate
from minrl.analysis.runs.frames import format_setting_value, list_used_axis_values
from minrl.analysis.runs.replicates import BASE_SEED, format_seed_ranges, has_base_model_per_seed, list_base_seeds
from minrl.analysis.runs.setups import describe_run_setup
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.guessed_verdicts import GUESSED_NOTE, has_guessed_verdicts
from minrl.core.values import join_truncated


def build_caption(runs: Runs, *notes: str, band: bool = True, paired: bool = False, unfinished: bool = True) -> str:
    """One paragraph about the runs.

    For example: ``Sweep quickstart (scale tiny): toy Qwen2, 0.2 M parameters; arithmetic, 96 held-out problems. Mean
    over seeds 0-1, band: ... Commit 1a2b3c4.``

    band: whether to explain the band of curves.
    paired: the figure compares runs with the same seed and base model, and describes its means itself. Missing base
    models then cause no bias, so the caption does not warn about them.
    unfinished: whether to count the runs that are not complete.
    """
    table = runs.runs
    scales = " and ".join(sorted(set(table["scale"].dropna()))) or "not recorded"
    # minrl does not know the scale of another trainer.
    settings = [f"scale {scales}"] if runs.has_standard_settings else []
    settings += [f"{name} = {format_setting_value(value)}" for name, value in runs.held.items()]
    sweep = _format_sweep_names(runs)
    if settings:
        sweep += f" ({', '.join(settings)})"
    if model_and_task := describe_run_setup(runs):
        sweep += f": {model_and_task}"
    sentences = [sweep, _describe_seeds(runs, band, paired), describe_best_values(runs)]
    sentences += [*_describe_own_learning_rates(runs), *notes]
    shows_guessed_accuracy = has_guessed_verdicts(runs.all_keys) and choose_runs_measure(runs).is_share
    if shows_guessed_accuracy and not any(GUESSED_NOTE in note for note in notes if note):
        sentences.append(GUESSED_NOTE.capitalize())
    if unfinished:
        sentences += _describe_incomplete_runs(runs)
    sentences.append(_describe_commits(runs))
    return ". ".join(filter(None, sentences)) + "."


def describe_best_values(runs: Runs) -> str:
    """For the result of `select_best_runs`: the value of each variant. Empty for other runs."""
    axes = [axis for axis, rule in runs.axis_rules.items() if rule == BEST and axis not in runs.axes]
    cells = dict(zip(runs.read_column("variant"), list_used_axis_values(runs.runs, axes), strict=True))
    name_variant = runs.display_names.name_variant
    values = [f"{format_best_cell(values)} for {name_variant(variant)}" for variant, values in cells.items() if values]
    return f"At the best {name_axes(axes)}: {', '.join(values)}" if values else ""


def _describe_own_learning_rates(runs: Runs) -> Iterator[str]:
    """A sentence for each learning rate in which variants differ, although it is no axis."""
    table, variants = runs.runs, runs.read_column("variant")
    for key in filter(is_learning_rate, table.columns.difference([*runs.axes, *runs.axis_rules])):
        variants_by_value: dict[str, dict[str, None]] = {}
        for variant, value in zip(variants, table[key], strict=True):
            if pd.notna(value) and variant != UNTRAINED_VARIANT:
                variants_by_value.setdefault(format_setting_value(value), {})[variant] = None
        if len(variants_by_value) > 1:
            values = [f"{value} for {join_truncated(list(names), 3)}" for value, names in variants_by_value.items()]
            yield f"Variants differ in {key}: {'; '.join(values)}"


def _format_sweep_names(runs: Runs) -> str:
    names = runs.sweep.split(" + ")
    singular, plural = ("Sweep", "Sweeps") if runs.are_trials else ("Study", "Studies")
    return f"{singular} {names[0]}" if len(names) == 1 else f"{plural} {', '.join(names[:-1])} and {names[-1]}"


def _describe_seeds(runs: Runs, band: bool, paired: bool) -> str:
    if has_single_runs(runs):
        return "Single runs, without repeats"
    if len(list_base_seeds(runs)) > 1:
        return _describe_bases_and_seeds(runs, band, paired)
    seeds_by_cell = {tuple(sorted(group)) for _, group in runs.runs.groupby("point")["seed"]}
    common_seeds = set.intersection(*map(set, seeds_by_cell))
    all_seeds = sorted(set(runs.runs["seed"]))
    text = f"{'Seeds' if paired else 'Mean over seeds'} {format_seed_ranges(all_seeds)}" + (
        f", {BAND_LABEL}" if band else ""
    )
    if len(common_seeds) < len(all_seeds):
        text += "; not every variant has every seed"
    return text


def _describe_bases_and_seeds(runs: Runs, band: bool, paired: bool) -> str:
    """Describes the mean if there are several base models: their seeds, and those of the runs."""
    seeds_by_cell = [set(zip(group[BASE_SEED], group["seed"], strict=True)) for _, group in runs.runs.groupby("point")]
    common_seeds = set.intersection(*seeds_by_cell)
    all_seeds = set.union(*seeds_by_cell)
    seeds = format_seed_ranges({seed for _, seed in all_seeds})
    if has_base_model_per_seed(runs):
        opening = "Seeds" if paired else "Mean over seeds"
        text = f"{opening} {seeds}, each with its own base model"
        if band:
            text += f", {BAND_LABEL}"
    else:
        opening = "Base models" if paired else f"Mean over {len(all_seeds)} runs, base models"
        text = f"{opening} {format_seed_ranges(list_base_seeds(runs))} and seeds {seeds}"
        if band:
            text += f", {BAND_LABEL_OVER_BASES}"
    if {base for base, _ in common_seeds} != set(list_base_seeds(runs)) and not paired:
        text += "; not every variant has runs on every base, so curves may differ by their bases alone"
    elif len(common_seeds) < len(all_seeds):
        text += "; not every variant has every run"
    return text


def _describe_incomplete_runs(runs: Runs) -> list[str]:
    status_by_cell = describe_incomplete_cells(runs)
    if not status_by_cell:
        return []
    styles = assign_series_styles(list(dict.fromkeys([*runs.points, *status_by_cell])))
    listing = "; ".join(f"{styles[cell].name}: {status}" for cell, status in status_by_cell.items())
    text = f"Runs that are not complete: {listing}"
    if not has_single_runs(runs):
        text += ". Where a curve ends, the mean is over the others"
    return [text]


def _describe_commits(runs: Runs) -> str:
    commits = sorted(set(runs.runs["git_commit"].dropna().str[:7]))
    if not commits:
        return "Commit not recorded" if runs.has_standard_settings else ""
    dirty = " (dirty)" if runs.runs["git_dirty"].any() else ""
    return ("Commit " if len(commits) == 1 else "Commits ") + ", ".join(commits) + dirty
