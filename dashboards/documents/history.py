"""The sweeps of the runs folder, with their notes."""

from collections import Counter
from statistics import fmean
from typing import Any

from minrl.analysis.runs.axis_rules import list_planned_best_axes
from minrl.core.guessed_verdicts import GUESSED_NOTE, has_guessed_verdicts
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.plan import EMPTY_PLAN, Plan, read_intact_plan
from minrl.sweeps.progress.history import SubmittedSweep, list_submitted_sweeps
from minrl.sweeps.progress.variant_scores import choose_sweep_measure, measure_variant_scores


def history(session: DashboardSession) -> dict[str, Any]:
    """Returns `sweeps`, newest first. Each has name, submitted (text), about, notes, states, accuracy, shown, problem.

    states: the number of trials by state. accuracy: of the worst and the best variant, as means over seeds; None if
    there is none. shown: whether this page shows the sweep.
    """
    return {
        "sweeps": [
            _summarize_sweep(
                sweep, read_intact_plan(session.runs_dir / sweep.name), sweep.name in session.live_sweep_names
            )
            for sweep in list_submitted_sweeps(session.runs_dir, glance=True)
        ]
    }


def _summarize_sweep(sweep: SubmittedSweep, plan: Plan | None, is_shown: bool) -> dict[str, Any]:
    measure = choose_sweep_measure(sweep.rows)
    accuracies: dict[str, list[float]] = {}
    for row in sweep.rows:
        if (accuracy := row.read_newest_result(measure)) is not None:
            accuracies.setdefault(row.label, []).append(accuracy)
    is_guessed = measure.is_share and any(has_guessed_verdicts(row.metrics) for row in sweep.rows)
    scores = measure_variant_scores(sweep.rows)
    by_cell = {label: scores[label].mean if label in scores else fmean(values) for label, values in accuracies.items()}
    # A variant is at its best value. A value that a search has dropped has fewer seeds.
    rivals: dict[str, list[tuple[int, float]]] = {}
    for row in (row for row in sweep.rows if row.label in by_cell):
        chosen = list_planned_best_axes(plan or EMPTY_PLAN, row.axes, is_standard=True)
        others = [pair for pair in row.axes.items() if pair[0] not in chosen]
        rivals.setdefault(repr((row.variant, others)), []).append((len(accuracies[row.label]), by_cell[row.label]))
    means = [max(cells)[1] for cells in rivals.values()]
    return {
        "name": sweep.name,
        "submitted": sweep.date,
        "about": sweep.about,
        "notes": [*sweep.notes, GUESSED_NOTE.capitalize()] if is_guessed else list(sweep.notes),
        "states": dict(Counter(row.state_name for row in sweep.rows)),
        "measure": measure.word,
        "accuracy": [min(means), max(means)] if means else None,
        "shown": is_shown,
        "problem": sweep.problem,
    }
