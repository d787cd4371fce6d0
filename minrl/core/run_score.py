"""Defines the one number that is a run's held-out accuracy, and finds the weights that earned it.

It is the number that `minrl compare` tests by default: the final evaluation of the averaged weights, or else that of
the last weights. Without a final evaluation, it is the mean of the held-out curve over the last quarter of the steps.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from minrl.core import keys

SCORE_NAME = "held-out accuracy"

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
