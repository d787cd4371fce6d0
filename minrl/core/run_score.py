"""Defines the one number that is a run's held-out accuracy, and finds the weights that earned it.

It is the number that `minrl compare` tests by default: the final evaluation of the averaged weights, or else that of
the last weights. Without a final evaluation, it is the mean of the held-out curve over the last quarter of the steps.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import isfinite, isnan
from pathlib import Path
from statistics import fmean

from minrl.core import keys

SCORE_NAME = "held-out accuracy"
LAST_WEIGHTS_NAME = f"{SCORE_NAME} of last weights"  # of a run that also has averaged weights
LATE_NAME = f"late {SCORE_NAME}"
CURVE_NAME = "held-out curve"  # a single evaluation during training

AVERAGED_PREFIX = keys.averaged_key(keys.VAL_ALL, keys.AVERAGE_AT)
FINAL_PREFIX = keys.final_key(keys.VAL_ALL, keys.AVERAGE_AT)
CURVE_PREFIX = keys.val_key(keys.VAL_ALL, keys.AVERAGE_AT)
_WEIGHTS_FOLDERS = {AVERAGED_PREFIX: "policies/averaged", FINAL_PREFIX: "policy"}


def find_score_key(logged: Collection[str]) -> str | None:
    """Which of a run's logged metrics gives its held-out accuracy; None if it has no held-out evaluation.

    If the key starts with `CURVE_PREFIX`, the accuracy is the late mean of that curve, and not its last value.
    """
    for prefix in (AVERAGED_PREFIX, FINAL_PREFIX, CURVE_PREFIX):
        endings = [key.removeprefix(prefix) for key in logged if key.startswith(prefix)]
        response_counts = [ending for ending in endings if ending.isdecimal()]
        if response_counts:
            return prefix + max(response_counts, key=int)
    return None


def find_scored_weights(trial_folder: Path, key: str) -> Path | None:
    """The folder of the model that the metric `key` has evaluated; None if the trial does not store it.

    It is also None for the held-out curve, because each point of a curve comes from other weights.
    """
    for prefix, name in _WEIGHTS_FOLDERS.items():
        if key.startswith(prefix) and (trial_folder / name).is_dir():
            return trial_folder / name
    return None


def read_accuracy(metrics: Mapping[str, float], prefix: str) -> float | None:
    """The accuracy of the evaluation with this prefix, such as `FINAL_PREFIX`; None if `metrics` lack it."""
    key = find_score_key([key for key in metrics if key.startswith(prefix)])
    return None if key is None else metrics[key]


def compute_late_accuracy(curve: Mapping[int, float], last_step: int, planned_steps: int) -> float | None:
    """The mean of a finished run's held-out curve over the last quarter of its planned steps; None without values.

    If the run has ended early, its last accuracy stands for the evaluations that it has missed, as in comparisons.
    """
    values = {step: value for step, value in sorted(curve.items()) if isfinite(value)}
    if values and last_step < planned_steps:
        steps = list(values)
        interval = steps[1] - steps[0] if len(steps) > 1 else planned_steps
        missed = [step for step in range(steps[0], planned_steps, interval) if step > last_step]
        values |= dict.fromkeys([*missed, planned_steps], values[steps[-1]])
    late = [value for step, value in values.items() if step > (1 - keys.LATE_SHARE) * planned_steps]
    return fmean(late) if late else None


def format_percent(share: float | None) -> str:
    """``39.8%`` for 0.398, with more decimals if it would look like 0. Empty if nothing was measured."""
    if share is None or isnan(share):
        return ""
    return f"{100 * share:.1g}%" if 0 < share < 0.0005 else f"{share:.1%}"
