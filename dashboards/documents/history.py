"""The sweeps of the runs folder, with their notes."""

from __future__ import annotations

from collections import Counter
from statistics import fmean
from typing import Any

from minrl.dashboards.documents.session import Session
from minrl.sweeps.progress.history import Past
from minrl.sweeps.progress.history import history as past_sweeps


def history(shown: Session) -> dict[str, Any]:
    """sweeps, newest first: name, submitted (text), about, notes, states, accuracy, shown, problem.

    states: the number of trials by state. accuracy: of the worst and the best variant, as means over seeds; None if
    there is none. shown: whether this page shows the sweep.
    """
    return {"sweeps": [_told(past, past.name in shown.stored) for past in past_sweeps(shown.runs_dir, glance=True)]}


def _told(past: Past, here: bool) -> dict[str, Any]:
    found: dict[str, list[float]] = {}
    for row in past.rows:
        if (accuracy := row.accuracy) is not None:
            found.setdefault(row.label, []).append(accuracy)
    means = [fmean(each) for each in found.values()]
    return {
        "name": past.name,
        "submitted": past.date,
        "about": past.about,
        "notes": list(past.notes),
        "states": dict(Counter(str(row.standing) for row in past.rows)),
        "accuracy": [min(means), max(means)] if means else None,
        "shown": here,
        "problem": past.problem,
    }
