"""Compares the held-out scores at step 0. A difference there is no effect of training.

This finds different evaluations whatever their cause, such as a parameter of a custom task.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from minrl.analysis.compare.compared import Compared
from minrl.analysis.compare.conditions import MEASURE, Condition, mismatch
from minrl.analysis.compare.estimator import two_sided
from minrl.analysis.compare.notes import Note, NoteKind
from minrl.analysis.measures.endpoints import HELD_OUT, SET_ACCURACY
from minrl.analysis.measures.evaluation_words import names_model, sets_sampling
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.runs.replicates import BASE_SEED, get_base_weights_ids
from minrl.analysis.statistics.means import Array, estimate
from minrl.analysis.statistics.sampling_noise import is_above_noise, responses_of_mean
from minrl.analysis.statistics.unpaired import welch
from minrl.core import keys
from minrl.trainer.config.measurement import SettingRole, classify_setting

_ALPHA = 0.001  # low, because a false alarm takes the answer from a sound study
_ROUNDING = 0.01  # of the scale: other hardware can change a greedy evaluation by this much


@dataclass(frozen=True)
class Start:
    """The result of comparing the scores at step 0.

    failure: one base model has different scores. note: the models differ, or may differ.
    scores: of each run, if a setting may have changed them. A test must then also hold for the gains from there.
    """

    failure: Condition | None = None
    note: Note | None = None
    scores: Mapping[str, float] | None = None


def before_training(runs: Compared) -> Start:
    if not runs.is_held_out or any(run.endswith(UNTRAINED_SUFFIX) for side in runs.sides for run in side):
        return Start()
    scores, model = _scores(runs), _other_model(runs)
    if scores is None:
        if model is None:
            return Start()
        return Start(note=_note(runs, f"has another {model}, so a difference may have been there before training"))
    of, against = (np.array([scores[run] for run in side]) for side in runs.sides)
    gap = float(of.mean() - against.mean())
    gap_text = f"{100 * gap / runs.max_score:+.1f} points" if runs.is_accuracy else f"{gap:+.3g}"
    gap_clause = f"a difference of {gap_text} from {runs.names[1]} was there before training"
    if model is not None:
        return Start(note=_note(runs, f"has another {model}, and {gap_clause}"))
    setting = runs.describe_setting_mismatch(
        lambda name: classify_setting(name) is SettingRole.unknown if runs.use_minrl_trainer else sets_sampling(name)
    )
    to_subtract = scores if setting is not None and gap else None
    if gap and _is_beyond_noise(runs, of, against):
        if not _has_one_base(runs):
            return Start(note=_note(runs, f"may have another model or evaluation: {gap_clause}"), scores=to_subtract)
        reason = f"one base model scores differently before training ({gap_text} at step 0)"
        remedy = f"use the same {setting}" if setting else "check that model, prompts and evaluation are the same"
        return Start(mismatch(MEASURE, reason, remedy, "differs at step 0"))
    if _has_other_copies(runs):
        return Start(note=_note(runs, f"has another copy of the base model, and {gap_clause}"), scores=scores)
    return Start(scores=to_subtract)


def _note(runs: Compared, clause: str) -> Note:
    return Note(NoteKind.before_training, runs.all_variants, f"{runs.names[0]} {clause}")


def _curve_keys(runs: Compared) -> list[str]:
    """The compared metrics. For a final evaluation, the same sets during training."""
    curves = []
    for key in runs.metrics:
        if not key.startswith(keys.AFTER_TRAINING):
            curves.append(key)
        elif match := SET_ACCURACY.fullmatch(key):
            curves.append(keys.val(match["set"], keys.AVERAGE_AT))
        else:
            curves.append(HELD_OUT)
    return curves


def _scores(runs: Compared) -> dict[str, float] | None:
    """The score of each run at step 0. None unless all have one on equally many problems, and have trained since."""
    parts = [runs.histories.logged(key, whole=True) for key in _curve_keys(runs)]
    if not all(len(part.steps) and part.steps[0] == 0 for part in parts) or runs.histories.runs.has_one_step:
        return None
    if runs.describe_setting_mismatch(lambda name: name == "heldout"):
        return None
    by_run = dict(
        zip(runs.histories.run_ids, np.mean([part.values[:, 0] for part in parts], axis=0).tolist(), strict=True)
    )
    scores = {run: by_run[run] for side in runs.sides for run in side}
    return None if np.isnan(list(scores.values())).any() else scores


def _other_model(runs: Compared) -> str | None:
    """The setting that gives the sides different base models, with its values."""
    if not runs.use_minrl_trainer:
        return None if runs.histories.runs.has_one_step else runs.describe_setting_mismatch(_names_base)
    return runs.describe_setting_mismatch(lambda name: classify_setting(name) is SettingRole.model)


def _names_base(name: str) -> bool:
    return names_model(name) and "model" in name.lower()


def _has_one_base(runs: Compared) -> bool:
    """Whether the files show that both sides have the same base models, given that no `_other_model` is recorded."""
    if not runs.use_minrl_trainer:
        model_settings = [name for name in runs.provenances(0)[0].settings if _names_base(name)]
        return any(
            len({run.settings.get(name) for side in (0, 1) for run in runs.provenances(side)}) == 1
            for name in model_settings
        )
    of, against = _bases(runs)
    return of == against


def _has_other_copies(runs: Compared) -> bool:
    """Whether the sides have base models of the same recipe and seeds, but from other machines."""
    copies = get_base_weights_ids(runs.histories.runs)
    of, against = ({copies[run] for run in side if run in copies} for side in runs.sides)
    if not of or not against or of == against:
        return False
    bases = _bases(runs)
    return bases[0] == bases[1]


def _bases(runs: Compared) -> list[dict[str, float]]:
    """For each side, the share of its runs on each seed of the base model."""
    pool = runs.histories.runs
    seeds = dict(zip(pool.read_column("run_id"), pool.read_column(BASE_SEED), strict=True))
    sides = [Counter(seeds[run] for run in set(side) if seeds[run] is not None) for side in runs.sides]
    return [{seed: count / counts.total() for seed, count in counts.items()} for counts in sides]


def _is_beyond_noise(runs: Compared, of: Array, against: Array) -> bool:
    """Whether the mean scores of the two sides, each [runs], differ by more than noise.

    The noise comes from the number of responses if the scores show it, and otherwise from the spread of the runs.
    """
    low, high = sorted((of / runs.max_score, against / runs.max_score), key=lambda side: float(side.mean()))
    if high.mean() - low.mean() <= _ROUNDING:
        return False
    responses = responses_of_mean(
        [runs.histories.logged(key, whole=True).values / runs.max_score for key in _curve_keys(runs)]
    )
    bases = _bases(runs)
    if responses is not None and bases[0] == bases[1]:
        # Runs with one value may share one evaluation, such as a greedy one.
        high, low = (side[:1] if np.ptp(side) == 0 else side for side in (high, low))
        return is_above_noise(high, low, responses)
    if min(len(of), len(against)) < 2:
        return False
    difference = welch(estimate(of), estimate(against))
    return two_sided(difference) < _ALPHA if difference.se else bool(high.mean() - low.mean() > 5 * _ROUNDING)
