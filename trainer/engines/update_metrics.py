"""Turns the totals of micro-batches and ranks into the metrics of an update."""

import math
from collections.abc import Callable, Mapping, Sequence

from minrl.config import AlgorithmConfig
from minrl.config.choices import Objective
from minrl.core import keys
from minrl.trainer.algorithm.custom_loss import average_custom_metrics

_REDUCERS: Mapping[str, Callable[[Sequence[float]], float]] = {"highest": max, "lowest": min}


def merge_loss_totals(shares: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """The totals of a mini-batch from those of its shares: extremes for the log-ratio, sums for everything else.

    A missing total adds nothing. For log-ratios, 0 is right, because it means no change.
    """
    names = dict.fromkeys(name for share in shares for name in share)
    return {name: _REDUCERS.get(name, sum)([share.get(name, 0.0) for share in shares]) for name in names}


def compute_actor_metrics(
    totals: Mapping[str, float], grad_norm: float, lr: float, algorithm: AlgorithmConfig
) -> dict[str, float]:
    """The actor/* metrics of one update, from the totals of `MicroBatchRunner.forward_backward`."""
    metrics = {
        keys.ACTOR_KL_LOSS: totals["kl"],
        keys.TRAINED_ENTROPY: totals["entropy"],
        keys.ACTOR_PPO_KL: totals["old_minus_new"] / totals["passed"],
        keys.ACTOR_RATIO_MAX: math.exp(totals["highest"]),  # finite: no sampled token has a probability of e**-700
        keys.ACTOR_RATIO_MIN: math.exp(totals["lowest"]),
        keys.ACTOR_GRAD_NORM: grad_norm,
        keys.ACTOR_LR: lr,
    }
    metrics |= {keys.actor_key(name): value for name, value in average_custom_metrics(totals).items()}
    if algorithm.clip_ratio_low is not None and algorithm.loss is None:  # otherwise nothing is clipped here
        metrics[keys.ACTOR_PG_CLIPFRAC] = totals["clipped"] / totals["tokens"]
    if algorithm.tis_clip is not None:
        metrics[keys.ACTOR_TIS_CLIPFRAC] = totals["truncated"] / totals["tokens"]
    if algorithm.objective is Objective.surrogate:
        return {keys.ACTOR_PG_LOSS: totals["policy"], **metrics}
    return {
        keys.ACTOR_DPO_LOSS: totals["policy"],
        keys.ACTOR_DPO_ACCURACY: totals["won"] / totals["pairs"],
        keys.ACTOR_DPO_MARGIN: totals["margin"] / totals["pairs"],
        **metrics,
    }
