"""Compares the held-out scores at step 0. A difference there is no effect of training.

This finds different evaluations whatever their cause, such as a parameter of a custom task.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import SAME_MEASURE, Condition, make_acceptable_failure
from minrl.analysis.compare.estimator import two_sided_p_value
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, SET_ACCURACY, SET_SCORE
from minrl.analysis.measures.evaluation_settings import is_model_setting, is_sampling_setting
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.runs.replicates import BASE_SEED, get_base_weights_ids
from minrl.analysis.statistics.means import Array, estimate_mean
from minrl.analysis.statistics.sampling_noise import gap_exceeds_sampling_noise, infer_effective_responses
from minrl.analysis.statistics.unpaired import estimate_welch_difference
from minrl.config.measurement import SettingRole, classify_setting
from minrl.core import keys

_ALPHA = 0.001  # low, because a false alarm takes the answer from a sound study
_HARDWARE_TOLERANCE = 0.01  # of the scale: other hardware can change a greedy evaluation by this much


@dataclass(frozen=True)
class InitialScoreCheck:
    """The result of comparing the scores at step 0.

    failure: one base model has different scores. note: the models differ, or may differ.
    scores: of each run, if a setting may have changed them. A test must then also hold for the gains from there.
    """

    failure: Condition | None = None
    note: ComparisonNote | None = None
    scores: Mapping[str, float] | None = None


def check_initial_scores(runs: ComparedRuns) -> InitialScoreCheck:
    if not runs.is_held_out or any(run.endswith(UNTRAINED_SUFFIX) for side in runs.sides for run in side):
        return InitialScoreCheck()
    scores, model = _read_initial_scores(runs), _describe_model_mismatch(runs)
    if scores is None:
        if model is None:
            return InitialScoreCheck()
        return InitialScoreCheck(
            note=_make_note(runs, f"has another {model}, so a difference may have been there before training")
        )
    of, against = (np.array([scores[run] for run in side]) for side in runs.sides)
    gap = float(of.mean() - against.mean())
    gap_text = f"{100 * gap / runs.max_score:+.1f} points" if runs.is_accuracy else f"{gap:+.3g}"
    gap_clause = f"a difference of {gap_text} from {runs.names[1]} was there before training"
    if model is not None:
        return InitialScoreCheck(note=_make_note(runs, f"has another {model}, and {gap_clause}"))
    setting = runs.describe_setting_mismatch(
        lambda name: (
            classify_setting(name) is SettingRole.unknown if runs.has_standard_settings else is_sampling_setting(name)
        )
    )
    to_subtract = scores if setting is not None and gap else None
    if gap and _is_gap_beyond_noise(runs, of, against):
        if not _have_same_base_models(runs):
            return InitialScoreCheck(
                note=_make_note(runs, f"may have another model or evaluation: {gap_clause}"), scores=to_subtract
            )
        reason = f"one base model scores differently before training ({gap_text} at step 0)"
        remedy = f"use the same {setting}" if setting else "check that model, prompts and evaluation are the same"
        return InitialScoreCheck(make_acceptable_failure(SAME_MEASURE, reason, remedy, "differs at step 0"))
    if _have_different_base_copies(runs):
        return InitialScoreCheck(
            note=_make_note(runs, f"has another copy of the base model, and {gap_clause}"), scores=scores
        )
    return InitialScoreCheck(scores=to_subtract)


def _make_note(runs: ComparedRuns, clause: str) -> ComparisonNote:
    return ComparisonNote(NoteKind.before_training, runs.all_variants, f"{runs.names[0]} {clause}")


def _list_curve_keys(runs: ComparedRuns) -> list[str]:
    """The compared metrics. For a final evaluation, the same sets during training."""
    curves = []
    for key in runs.metrics:
        if not key.startswith(keys.AFTER_TRAINING):
            curves.append(key)
        elif match := SET_ACCURACY.fullmatch(key):
            curves.append(keys.val_key(match["set"], keys.AVERAGE_AT))
        elif match := SET_SCORE.fullmatch(key):
            curves.append(keys.val_key(match["set"], keys.SCORE))
        else:
            curves.append(HELD_OUT_PREFIX)
    return curves


def _read_initial_scores(runs: ComparedRuns) -> dict[str, float] | None:
    """The score of each run at step 0. None unless all have one on equally many problems, and have trained since."""
    parts = [runs.histories.logged(key, whole=True) for key in _list_curve_keys(runs)]
    if not all(len(part.steps) and part.steps[0] == 0 for part in parts) or runs.histories.runs.has_one_step:
        return None
    if runs.describe_setting_mismatch(lambda name: name == "heldout"):
        return None
    by_run = dict(
        zip(runs.histories.run_ids, np.mean([part.values[:, 0] for part in parts], axis=0).tolist(), strict=True)
    )
    scores = {run: by_run[run] for side in runs.sides for run in side}
    return None if np.isnan(list(scores.values())).any() else scores


def _describe_model_mismatch(runs: ComparedRuns) -> str | None:
    """The setting that gives the sides different base models, with its values."""
    if not runs.has_standard_settings:
        return None if runs.histories.runs.has_one_step else runs.describe_setting_mismatch(_is_base_model_setting)
    return runs.describe_setting_mismatch(lambda name: classify_setting(name) is SettingRole.model)


def _is_base_model_setting(name: str) -> bool:
    return is_model_setting(name) and "model" in name.lower()


def _have_same_base_models(runs: ComparedRuns) -> bool:
    """Whether the files show that both sides have the same base models, given that no `_describe_model_mismatch` is
    recorded.
    """
    if not runs.has_standard_settings:
        model_settings = [name for name in runs.provenances(0)[0].settings if _is_base_model_setting(name)]
        return any(
            len({run.settings.get(name) for side in (0, 1) for run in runs.provenances(side)}) == 1
            for name in model_settings
        )
    of, against = _compute_base_seed_shares(runs)
    return of == against


def _have_different_base_copies(runs: ComparedRuns) -> bool:
    """Whether the sides have base models of the same recipe and seeds, but from other machines."""
    copies = get_base_weights_ids(runs.histories.runs)
    of, against = ({copies[run] for run in side if run in copies} for side in runs.sides)
    if not of or not against or of == against:
        return False
    bases = _compute_base_seed_shares(runs)
    return bases[0] == bases[1]


def _compute_base_seed_shares(runs: ComparedRuns) -> list[dict[str, float]]:
    """For each side, the share of its runs on each seed of the base model."""
    pool = runs.histories.runs
    seeds = dict(zip(pool.read_column("run_id"), pool.read_column(BASE_SEED), strict=True))
    sides = [Counter(seeds[run] for run in set(side) if seeds[run] is not None) for side in runs.sides]
    return [{seed: count / counts.total() for seed, count in counts.items()} for counts in sides]


def _is_gap_beyond_noise(runs: ComparedRuns, of: Array, against: Array) -> bool:
    """Whether the mean scores of the two sides, each [runs], differ by more than noise.

    The noise comes from the number of responses if the scores show it, and otherwise from the spread of the runs.
    """
    low, high = sorted((of / runs.max_score, against / runs.max_score), key=lambda side: float(side.mean()))
    if high.mean() - low.mean() <= _HARDWARE_TOLERANCE:
        return False
    responses = infer_effective_responses(
        [runs.histories.logged(key, whole=True).values / runs.max_score for key in _list_curve_keys(runs)]
    )
    bases = _compute_base_seed_shares(runs)
    if responses is not None and bases[0] == bases[1]:
        # Runs with one value may share one evaluation, such as a greedy one.
        high, low = (side[:1] if np.ptp(side) == 0 else side for side in (high, low))
        return gap_exceeds_sampling_noise(high, low, responses)
    if min(len(of), len(against)) < 2:
        return False
    difference = estimate_welch_difference(estimate_mean(of), estimate_mean(against))
    return (
        two_sided_p_value(difference) < _ALPHA
        if difference.se
        else bool(high.mean() - low.mean() > 5 * _HARDWARE_TOLERANCE)
    )
