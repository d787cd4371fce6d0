"""Gives each run of another tool its seed and state, places values without a step, and collects what checks need."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Any

import numpy as np

from minrl.analysis.imports import LoggedRun, Series
from minrl.analysis.imports.checks import named, warnings_of
from minrl.analysis.imports.endings import reported_state, with_states
from minrl.analysis.imports.groups import sets_by_key
from minrl.analysis.imports.pieces import NO_STEP, Note
from minrl.analysis.imports.scores import ByStep, agree, behind, with_shared_ids
from minrl.analysis.imports.study import Cell
from minrl.analysis.imports.summaries import with_summaries
from minrl.analysis.measures.evaluation_words import (
    counts_problems,
    counts_training,
    describes_evaluation,
    sets_evaluation,
)
from minrl.analysis.measures.histories import NEARLY


@dataclass
class Joined:
    """A run from all of its pieces. run: the curves. finals: the values without a step.

    problems: for each metric that is a mean over problems, their ids. scores: the result on each.
    is_numbered: `seed` only numbers repeated runs.
    """

    variant: str
    seed: int | None
    axes: Mapping[str, str]
    run: LoggedRun
    finals: dict[str, float] = field(default_factory=dict)
    problems: dict[str, frozenset[str]] = field(default_factory=dict)
    scores: dict[str, ByStep] = field(default_factory=dict)
    is_numbered: bool = False

    @property
    def has_seed(self) -> bool:
        return self.seed is not None and not self.is_numbered

    @property
    def keys(self) -> set[str]:
        return {*self.run.metrics, *self.finals}


def cells_of(runs: Sequence[Joined], reference: str | None, notes: list[Note], lasting: list[str]) -> list[Cell]:
    """Gives each run its seed and state, and each value a step. reference: the variant whose one result is exact."""
    _place_finals(runs, reference, notes)
    return with_states(_with_seeds(runs, reference, notes, lasting))


def evidence_of(
    cells: Sequence[Cell], is_cut: bool, is_described: bool = False
) -> tuple[dict[str, Any], list[str], list[str]]:
    """What the plan keeps for conditions and warnings, the settings for the run table, and warnings for this time.

    is_described: settings of numbers have not become metrics, so the conditions must find them here.
    """
    lasting, once, settings = warnings_of(cells)
    found = {"reported": _reported(cells, is_cut), "evaluations": _evaluations(cells, is_described)}
    plan = {"warnings": lasting, **{key: value for key, value in found.items() if value}}
    return plan, settings, [*_ended_badly(cells), *once]


def _reported(cells: Sequence[Cell], is_cut: bool) -> dict[str, str]:
    """By run_id, the status of the complete runs that their files call failed, or that planned many more steps."""
    found = {}
    for cell in (cell for cell in cells if cell.state == "done"):
        planned = cell.run.settings.get("max_steps", "")
        is_short = cell.run.has_curves and planned.isdecimal() and cell.run.last_step < NEARLY * int(planned)
        if word := reported_state(cell) or "unfinished" * (is_short and not is_cut):
            found[cell.run_id] = word
    return found


def _evaluations(cells: Sequence[Cell], with_numbers: bool) -> dict[str, dict[str, str]]:
    """By run_id, the settings that the conditions read. The run table has only those of whole variants."""
    tests = (describes_evaluation, counts_training, *((counts_problems, sets_evaluation) * with_numbers))
    names = {name for name in {name for it in cells for name in it.run.settings} if any(it(name) for it in tests)}
    unlimited = {name: "none" for name in names if name.startswith("limit.")}
    own = {
        cell.run_id: unlimited | {name: cell.run.settings[name] for name in sorted(names & cell.run.settings.keys())}
        for cell in cells
    }
    return {run: settings for run, settings in own.items() if settings}


def _place_finals(runs: Sequence[Joined], reference: str | None, notes: list[Note]) -> None:
    """Puts values without a step at the end of their run. Those of the reference apply to every step."""
    others = [entry for entry in runs if entry.variant != reference]
    longest = max((entry.run.last_step for entry in others), default=0) or NO_STEP
    differing = {
        key
        for entry in others
        for key, final in entry.finals.items()
        if key in entry.run.metrics and not agree(final, entry.run.metrics[key][1][-1])
    }
    for entry in others:
        last, metrics = entry.run.last_step or longest, dict(entry.run.metrics)
        for key, value in entry.finals.items():
            if key not in metrics or key in differing:  # otherwise every run repeats the end of its curve
                metrics[key] = _with_final(metrics.get(key), value, last, notes)
        entry.run = replace(entry.run, metrics=metrics)
    for entry in runs:
        if entry.variant == reference:
            _repeat_at_all_steps(entry, [other.run for other in others], longest)


def _repeat_at_all_steps(reference: Joined, others: Sequence[LoggedRun], longest: int) -> None:
    """Gives the reference its last value of each metric at all steps at which other runs have that metric."""
    lasts = {key: float(values[-1]) for key, (_, values) in reference.run.metrics.items()} | reference.finals
    metrics = {}
    for key, value in lasts.items():
        logged = [run.metrics[key][0] for run in others if key in run.metrics]
        steps = np.unique(np.concatenate(logged)) if logged else np.array([longest])
        metrics[key] = steps.astype(np.int64), np.full(len(steps), value)
    reference.run = replace(reference.run, metrics=metrics)
    scores = {key: by_step for key, by_step in reference.scores.items() if by_step}
    reference.scores = {key: {None: by_step.get(None) or [*by_step.values()][-1]} for key, by_step in scores.items()}


def _with_final(curve: Series | None, value: float, last: int, notes: list[Note]) -> Series:
    if curve is None:
        return np.array([last]), np.array([value])
    steps, values = curve
    if last <= steps[-1]:
        last = int(steps[-1] + (steps[-1] - steps[-2] if len(steps) > 1 else 1))
        notes.append(Note("a final evaluation without a step counts as the next one after the last numbered one"))
    return np.append(steps, last), np.append(values, value)


def _with_seeds(runs: Sequence[Joined], reference: str | None, notes: list[Note], lasting: list[str]) -> list[Cell]:
    """Gives every run a seed, because comparisons pair runs by it. The reference gets a copy for each."""
    by_variant = sets_by_key((entry.variant, entry.seed) for entry in runs)
    known = sorted({entry.seed for entry in runs if entry.seed is not None and entry.variant != reference})
    are_single = all(len(seeds) == 1 for seeds in by_variant.values())
    if are_single and len(known) > 1:
        notes.append(Note("each variant has one run, with different seeds: these runs are compared"))
        known = known[:1]
    if reference is not None and len(by_variant[reference]) == 1 < len(known):
        lasting.append(f"{reference} has one result, which counts as exact: intervals show only how the others vary")
    cells: list[Cell] = []
    metrics = [entry.run.metrics for entry in runs]
    scores = with_shared_ids(with_summaries(metrics, [behind(entry.run.metrics, entry.scores) for entry in runs]))
    for entry, by_problem in zip(runs, scores, strict=True):
        run = replace(entry.run, settings={key: value for key, value in entry.run.settings.items() if value})
        cell = Cell(run, entry.variant, 0, entry.axes, "done", entry.variant == reference, are_single, entry.problems)
        seeds = _seeds_of(entry.seed, by_variant[entry.variant], known, cell.is_reference, notes)
        cells += [replace(cell, seed=seed, has_seed=entry.has_seed, scores=by_problem) for seed in seeds]
    return cells


def _seeds_of(
    seed: int | None, of_variant: set[int | None], known: list[int], is_reference: bool, notes: list[Note]
) -> list[int]:
    """The seeds for which a run counts. known: those of all runs but the reference."""
    if is_reference and len(of_variant) == 1:
        return known or [seed or 0]
    if of_variant == {None}:
        return known[:1] or [0]
    if seed is None:
        seed = next(number for number in count() if number not in of_variant)
        notes.append(Note(f"a run without a seed next to others with one gets the number {seed}"))
    return [seed]


def _ended_badly(ended: Sequence[Cell]) -> list[str]:
    groups = {
        "diverged": [cell for cell in ended if cell.state == "diverged"],
        "without any value, counted as failed": [cell for cell in ended if not cell.run.metrics],
    }
    return [f"{what}: {named(group)}" for what, group in groups.items() if group]
