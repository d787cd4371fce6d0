"""Finds variants that training has not moved away from the base model, or has only harmed.

Such variants are all alike. They would confirm every claim of equivalence and refute every claim of a difference, which
says nothing about the methods of a paper.
"""

from collections.abc import Collection

import numpy as np

from minrl.analysis.compare.conditions import Condition, ConditionState
from minrl.analysis.compare.estimator import two_sided_p_value
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, choose_runs_measure, get_endpoint
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.statistics.means import Array, estimate_mean
from minrl.core import keys

MIN_KL = 0.001  # nats a token; every curve of arXiv 2504.11343 is at twice this after 20 steps
MIN_ACCURACY_CHANGE = 0.01
MIN_ENTROPY_CHANGE = 0.1  # a log ratio
CHANGE_ALPHA = 0.001  # low, because one change among all variants and curves is enough

NOT_MOVED = Condition(
    "moved from the base model",
    ConditionState.fails,
    reason="none of the compared variants has moved from the base model",
    remedy="check that some responses are correct, then train longer or raise the learning rate",
    mark="not moved",
)
NO_GAIN = Condition(
    "gain from training",
    ConditionState.fails,
    reason="no gain from training is shown",
    remedy="check the learning rate and the rewards, or train longer or with more seeds",
    mark="no gain",
)


def has_training_only_harmed(runs: Runs) -> bool:
    """Whether held-out accuracy has fallen in every variant, and the runs agree on that."""
    return runs.cached(has_training_only_harmed, lambda: _have_all_cells_fallen(runs))


def _have_all_cells_fallen(runs: Runs) -> bool:
    ended = runs.runs["run_id"][runs.runs["state"].isin(keys.ENDED)]
    trained = [run for run in ended if not run.endswith(UNTRAINED_SUFFIX)]
    if not trained:
        return False
    histories = RunHistories(runs).select_runs(trained)
    changes = _compute_score_changes(histories)
    by_cell = [_drop_non_finite(changes[histories.points == cell]) for cell in set(histories.points)]
    if not all(len(cell) and cell.mean() <= -MIN_ACCURACY_CHANGE for cell in by_cell):
        return False
    return two_sided_p_value(estimate_mean(_drop_non_finite(changes))) <= CHANGE_ALPHA


def _compute_score_changes(histories: RunHistories) -> Array:
    """Late held-out accuracy minus that at step 0 [runs]; NaN if either is missing."""
    endpoint = get_endpoint("score", choose_runs_measure(histories.runs))
    before = histories.curve(endpoint.key).reindex(columns=[0]).to_numpy(dtype=float)[:, 0]
    return np.asarray(histories.values(endpoint) - before)


def are_still_like_base(runs: Runs, variants: Collection[str]) -> bool:
    """Whether these variants have finished runs, and all are still like their base model at each value of the axes."""
    return runs.cached((are_still_like_base, frozenset(variants)), lambda: _are_all_cells_like_base(runs, variants))


def _are_all_cells_like_base(runs: Runs, variants: Collection[str]) -> bool:
    ended = runs.runs[runs.runs["state"].isin(keys.ENDED) & runs.runs["variant"].isin(variants)]
    if ended.empty or (ended["state"] == "diverged").any():
        return False
    cells = ended.groupby("point", observed=True)["run_id"]
    return all(_is_like_base(RunHistories(runs).select_runs(list(run_ids))) for _, run_ids in cells)


def _is_like_base(histories: RunHistories) -> bool:
    """Whether the KL is small, and neither accuracy nor entropy has changed. False if the logs cannot show it."""
    kl = _compute_late_kl(histories)
    if len(kl) and abs(kl.mean()) >= MIN_KL:
        return False
    changes = _compute_scaled_changes(histories)
    large = [change for change in changes if abs(change.mean()) >= 1]
    if not len(kl):
        has_accuracy = any(len(histories.logged(key).steps) > 1 for key in (HELD_OUT_PREFIX, keys.REWARD_ACCURACY))
        return has_accuracy and bool(changes) and not large
    # With so little KL, a large change is noise unless the seeds agree on it.
    return all(two_sided_p_value(estimate_mean(change)) > CHANGE_ALPHA for change in large)


def _compute_late_kl(histories: RunHistories) -> Array:
    """The late KL of the runs that logged one. Other trainers may have only k3."""
    k1, k3 = (histories.values(get_endpoint(key)) for key in (keys.ROLLOUT_KL_K1, keys.ROLLOUT_KL_K3))
    return _drop_non_finite(np.where(np.isnan(k1), k3, k1))


def _compute_scaled_changes(histories: RunHistories) -> list[Array]:
    """For each logged curve, how far the runs end from their start [runs], in units of the smallest change."""

    def measure_endpoint(endpoint: str) -> Array:
        return histories.values(get_endpoint(endpoint, choose_runs_measure(histories.runs)))

    with np.errstate(divide="ignore", invalid="ignore"):
        changes = [
            _compute_score_changes(histories) / MIN_ACCURACY_CHANGE,
            (measure_endpoint("accuracy_late") - measure_endpoint("accuracy_early")) / MIN_ACCURACY_CHANGE,
            np.log(measure_endpoint("entropy_late") / measure_endpoint("entropy_early")) / MIN_ENTROPY_CHANGE,
        ]
    return [_drop_non_finite(change) for change in changes if np.isfinite(change).any()]


def _drop_non_finite(values: Array) -> Array:
    return np.asarray(values[np.isfinite(values)])
