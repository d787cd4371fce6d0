"""The mean held-out accuracy of each variant, from the evaluation that `minrl compare` uses.

It follows `Comparisons.resolve_endpoint` on the states of trials, because a live table cannot load all runs each time.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from minrl.core import keys, run_score
from minrl.core.guessed_verdicts import GUESSED_KEYS, rename_accuracy
from minrl.core.run_score import AVERAGED_PREFIX, CURVE_PREFIX, FINAL_PREFIX, read_accuracy
from minrl.core.values import join_truncated
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow

LATE_NOTE = f"{run_score.LATE_NAME}, because the trials do not share a final evaluation"
LAST_WEIGHTS_NOTE = f"{run_score.LAST_WEIGHTS_NAME}, because the trials differ in their averaging"
_MAX_NAMED = 3  # variants in a note


class VariantScore(NamedTuple):
    """mean: over finished trials, as a share. note: what it is, if it is not the usual held-out accuracy."""

    mean: float
    note: str
    is_final: bool  # it comes from the final evaluation


def measure_variant_scores(rows: Sequence[TrialRow]) -> dict[str, VariantScore]:
    """The score of each grid cell that has finished trials with a held-out evaluation, by label."""
    finished = [row for row in rows if row.state in FINISHED_STATES and row.metrics]
    by_variant: dict[str, list[TrialRow]] = {}
    by_label: dict[str, list[TrialRow]] = {}
    for row in finished:
        by_variant.setdefault(row.variant, []).append(row)
        by_label.setdefault(row.label, []).append(row)
    common = _choose_shared_evaluation(finished)
    prefixes = {variant: _choose_shared_evaluation(trials) for variant, trials in by_variant.items()}
    if len(prefixes) <= 2 or sum(prefix != common for prefix in prefixes.values()) < 2:
        prefixes = dict.fromkeys(prefixes, common)  # no pair of variants shares a better evaluation
    notes = {CURVE_PREFIX: LATE_NOTE}
    if any(read_accuracy(row.metrics, AVERAGED_PREFIX) is not None for row in finished):
        notes[FINAL_PREFIX] = LAST_WEIGHTS_NOTE
    guessed = {key for row in finished for key in GUESSED_KEYS if key in row.metrics}
    scores = {}
    for label, trials in by_label.items():
        prefix = prefixes[trials[0].variant]
        values = (row.late_accuracy if prefix == CURVE_PREFIX else read_accuracy(row.metrics, prefix) for row in trials)
        if measured := [value for value in values if value is not None]:
            note = rename_accuracy(notes.get(prefix, ""), guessed)
            scores[label] = VariantScore(fmean(measured), note, prefix != CURVE_PREFIX)
    return scores


def list_score_notes(scores: Mapping[str, VariantScore]) -> list[str]:
    """A line for each note, with the variants that have it."""
    lines = []
    for note in dict.fromkeys(score.note for score in scores.values() if score.note):
        labels = [label for label, score in scores.items() if score.note == note]
        lines.append(note if len(labels) == len(scores) else f"{join_truncated(labels, _MAX_NAMED, '; ')}: {note}")
    return lines


def _choose_shared_evaluation(rows: Sequence[TrialRow]) -> str:
    """The prefix of the best evaluation that all of these trials have, with equal settings."""
    if not _share_evaluation(rows, FINAL_PREFIX, keys.final_key(keys.VAL_ALL, keys.PROBLEMS)):
        return CURVE_PREFIX
    return AVERAGED_PREFIX if _share_evaluation(rows, AVERAGED_PREFIX, keys.AVERAGE_POWER) else FINAL_PREFIX


def _share_evaluation(rows: Sequence[TrialRow], prefix: str, setting: str) -> bool:
    are_evaluated = all(read_accuracy(row.metrics, prefix) is not None for row in rows)
    return are_evaluated and len({row.metrics.get(setting, 0.0) for row in rows}) == 1
