"""Rewards of 1 and -1 for `minimal_rl.yaml`. The released code loads this file in its own environment."""

from __future__ import annotations

from importlib import import_module


def compute_score(**response: object) -> dict[str, float]:
    """Grades with the released code's own checker. It trains on `score`, and reports `acc` as held-out accuracy."""
    accuracy = import_module("verl.utils.reward_score")._default_compute_score(**response)
    return {"score": 2 * accuracy - 1, "acc": accuracy}
