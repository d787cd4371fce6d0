"""Finds variants that training has not moved away from the base model.

Such variants are all alike. They would confirm every claim of equivalence and refute every claim of a difference, which
says nothing about the methods of a paper.
"""

from __future__ import annotations

from collections.abc import Collection

import numpy as np

from minrl.analysis.compare.conditions import Condition, State
from minrl.analysis.compare.estimator import two_sided
from minrl.analysis.measures.endpoints import HELD_OUT, endpoint_of
from minrl.analysis.measures.histories import Histories
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import Array, estimate
from minrl.core import keys

MIN_KL = 0.001  # nats a token; every curve of arXiv 2504.11343 is at twice this after 20 steps
MIN_ACCURACY_CHANGE = 0.01
MIN_ENTROPY_CHANGE = 0.1  # a log ratio
CHANGE_ALPHA = 0.001  # low, because one change among all variants and curves is enough

NOT_MOVED = Condition(
    "moved from the base model",
    State.fails,
    reason="none of the compared variants has moved from the base model",
    remedy="check that some responses are correct, then train longer or raise the learning rate",
    mark="not moved",
)


def have_not_moved(runs: Runs, variants: Collection[str]) -> bool:
    """Whether these variants have finished runs, and all are still like their base model at each value of the axes."""
    return runs.cached((have_not_moved, frozenset(variants)), lambda: _have_not_moved(runs, variants))


def _have_not_moved(runs: Runs, variants: Collection[str]) -> bool:
    ended = runs.runs[runs.runs["state"].isin(keys.ENDED) & runs.runs["variant"].isin(variants)]
    if ended.empty or (ended["state"] == "diverged").any():
        return False
    cells = ended.groupby("point", observed=True)["run_id"]
    return all(_is_like_base(Histories(runs).select_runs(list(run_ids))) for _, run_ids in cells)


def _is_like_base(histories: Histories) -> bool:
    """Whether the KL is small, and neither accuracy nor entropy has changed. False if the logs cannot show it."""
    kl = _late_kl(histories)
    if len(kl) and abs(kl.mean()) >= MIN_KL:
        return False
    changes = _changes(histories)
    large = [change for change in changes if abs(change.mean()) >= 1]
    if not len(kl):
        has_accuracy = any(len(histories.logged(key).steps) > 1 for key in (HELD_OUT, keys.REWARD_ACCURACY))
        return has_accuracy and bool(changes) and not large
    # With so little KL, a large change is noise unless the seeds agree on it.
    return all(two_sided(estimate(change)) > CHANGE_ALPHA for change in large)


def _late_kl(histories: Histories) -> Array:
    """The late KL of the runs that logged one. Other trainers may have only k3."""
    k1, k3 = (histories.values(endpoint_of(key)) for key in (keys.ROLLOUT_KL_K1, keys.ROLLOUT_KL_K3))
    return _finite(np.where(np.isnan(k1), k3, k1))


def _changes(histories: Histories) -> list[Array]:
    """For each logged curve, how far the runs end from their start [runs], in units of the smallest change."""

    def measure_endpoint(endpoint: str) -> Array:
        return histories.values(endpoint_of(endpoint))

    score_before = histories.curve(HELD_OUT).reindex(columns=[0]).to_numpy(dtype=float)[:, 0]
    with np.errstate(divide="ignore", invalid="ignore"):
        changes = [
            (measure_endpoint("score") - score_before) / MIN_ACCURACY_CHANGE,
            (measure_endpoint("accuracy_late") - measure_endpoint("accuracy_early")) / MIN_ACCURACY_CHANGE,
            np.log(measure_endpoint("entropy_late") / measure_endpoint("entropy_early")) / MIN_ENTROPY_CHANGE,
        ]
    return [_finite(change) for change in changes if np.isfinite(change).any()]


def _finite(values: Array) -> Array:
    return np.asarray(values[np.isfinite(values)])
