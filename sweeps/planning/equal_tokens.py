"""Finds out before training whether a sweep's evaluations allow a test at equal generated tokens."""

import math
from collections.abc import Collection, Iterator, Sequence

from minrl.config import TrialConfig
from minrl.config.choices import Rejected
from minrl.config.evaluation_steps import list_early_steps
from minrl.core.values import join_truncated
from minrl.sweeps.planning.trials import PlannedTrial

RESAMPLING_FACTOR = 4  # assumed for dynamic sampling: one group in four has both correct and wrong responses


def describe_sparse_evaluations(trials: Sequence[PlannedTrial], started: Collection[str]) -> Iterator[str]:
    """One line if a variant reaches the tokens of the cheapest one between evaluations that are too far apart.

    started: the ids of trials that have begun, whose early evaluations no setting can change.
    """
    compared = [trial for trial in trials if not trial.config.evaluation.tuning]
    responses = [_count_responses(trial.config) for trial in compared]
    min_responses = min(responses, default=0)
    if not 0 < min_responses < max(responses, default=0):
        return
    from minrl.analysis.compare.cost_ratio import LARGE_RATIO  # only here, because they bring pandas
    from minrl.analysis.measures.budget import MAX_EVALUATION_GAP

    ratios: dict[str, float] = {}
    intervals = []
    for trial, count in zip(compared, responses, strict=True):
        ratio, steps = count / min_responses, trial.config.trainer.steps
        max_interval = MAX_EVALUATION_GAP * steps / ratio
        interval = math.ceil(trial.config.evaluation.every / (2 if list_early_steps(trial.config) else 1))
        if ratio >= LARGE_RATIO and interval > max(1, max_interval) and trial.identity.trial_id not in started:
            ratios[trial.identity.variant] = max(ratio, ratios.get(trial.identity.variant, 0))
            intervals.append(max(1, int(max_interval / 2)))
    if ratios:
        yield (
            f"{join_truncated(list(ratios), 3)} may sample {max(ratios.values()):.3g} times as much as the cheapest "
            "trial, and the evaluations are then too sparse for a test at equal tokens: set "
            f"evaluation.every={min(intervals)}"
        )


def _count_responses(config: TrialConfig) -> int:
    responses = config.trainer.steps * config.rollout.prompts_per_step * config.rollout.n
    if config.algorithm.rejected is Rejected.resample:
        return responses * min(RESAMPLING_FACTOR, 1 + (config.algorithm.resample_rounds or 0))
    return responses
