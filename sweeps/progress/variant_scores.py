"""The mean result of each variant, from the evaluation that `minrl compare` uses.

It follows `EndpointLookup.resolve` on the states of trials, because a live table cannot load all runs each time.
"""

from collections.abc import Iterable, Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from minrl.core import keys
from minrl.core.run_score import ACCURACY, AVERAGED, CURVE, FINAL, Measure, choose_measure
from minrl.core.values import join_truncated
from minrl.sweeps.planning.ledger import TrialRow

LATE_NOTE = "{measure.late_name}, because the trials do not share a final evaluation"
_ONLY_LATE_NOTE = "{measure.late_name}"
LAST_WEIGHTS_NOTE = "{measure.last_weights_name}, because the trials differ in their averaging"
_MAX_NAMED = 3  # variants in a note


class VariantScore(NamedTuple):
    """mean: over finished trials. note: what it is, if it is not the usual result."""

    mean: float
    note: str


def list_summary_metrics(measure: Measure) -> tuple[str, ...]:
    """The training accuracy or score, the entropy and the KL."""
    return measure.training_key, keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K1


def choose_sweep_measure(rows: Iterable[TrialRow]) -> Measure:
    """What the results of these trials measure."""
    return choose_measure(*(row.metrics for row in rows))


def measure_variant_scores(rows: Sequence[TrialRow]) -> dict[str, VariantScore]:
    """The score of each grid cell that has finished trials with a held-out evaluation, by label."""
    finished = [row for row in rows if row.has_result and row.metrics]
    by_variant: dict[str, list[TrialRow]] = {}
    by_label: dict[str, list[TrialRow]] = {}
    for row in finished:
        by_variant.setdefault(row.variant, []).append(row)
        by_label.setdefault(row.label, []).append(row)
    common = _choose_shared_evaluation(finished)
    prefixes = {variant: _choose_shared_evaluation(trials) for variant, trials in by_variant.items()}
    if len(prefixes) <= 2 or sum(prefix != common for prefix in prefixes.values()) < 2:
        prefixes = dict.fromkeys(prefixes, common)  # no pair of variants shares a better evaluation
    notes = {CURVE: LATE_NOTE if any(row.has_final_evaluation for row in finished) else _ONLY_LATE_NOTE}
    if any(ACCURACY.find_key(row.metrics, [AVERAGED]) for row in finished):
        notes[FINAL] = LAST_WEIGHTS_NOTE
    measure = choose_sweep_measure(rows)
    scores = {}
    for label, trials in by_label.items():
        prefix = prefixes[trials[0].variant]
        values = (
            row.read_late_result(measure) if prefix == CURVE else measure.read(row.metrics, [prefix]) for row in trials
        )
        if measured := [value for value in values if value is not None]:
            scores[label] = VariantScore(fmean(measured), notes.get(prefix, "").format(measure=measure))
    return scores


def measure_named_scores(rows: Sequence[TrialRow], measure: Measure) -> dict[str, dict[str, float]]:
    """For each named evaluation, the mean over all its problems in each grid cell that has it, by label."""
    evaluated: dict[str, list[TrialRow]] = {}
    for row in rows:
        named_keys = (key for key in row.metrics if key.startswith(keys.EVALUATIONS))
        for name in filter(None, {keys.split_evaluation_key(key)[0] for key in named_keys}):
            evaluated.setdefault(name, []).append(row)
    scores = {}
    for name, trials in sorted(evaluated.items()):
        powers = {row.metrics.get(keys.evaluation_key(name, keys.AVERAGE_POWER)) for row in trials}
        prefix = keys.evaluation_key(name, AVERAGED if len(powers) == 1 and None not in powers else FINAL)
        by_label: dict[str, list[float]] = {}
        for row in trials:
            if (value := measure.read(row.metrics, [prefix])) is not None:
                by_label.setdefault(row.label, []).append(value)
        scores[name] = {label: fmean(values) for label, values in by_label.items()}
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
    if not _share_evaluation(rows, FINAL, keys.final_key(keys.VAL_ALL, keys.PROBLEMS)):
        return CURVE
    return AVERAGED if _share_evaluation(rows, AVERAGED, keys.AVERAGE_POWER) else FINAL


def _share_evaluation(rows: Sequence[TrialRow], prefix: str, setting: str) -> bool:
    accuracy_keys = {ACCURACY.find_key(row.metrics, [prefix]) for row in rows}  # they name the number of responses
    return None not in accuracy_keys and len(accuracy_keys) == len({row.metrics.get(setting, 0.0) for row in rows}) == 1
